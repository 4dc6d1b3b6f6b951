#!/bin/bash
# The work of the GitHub action: installs an archive, prepares the host, and runs a system file or a test.
# action.yml describes the variables.
# shellcheck disable=SC2153
set -euo pipefail
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

if [ -z "${SYSTEM:-}${TEST:-}" ]; then
    echo "the action has nothing to run; give it the input \`system\` or \`test\`" >&2
    exit 2
fi
folder=$(mktemp --directory --tmpdir="$RUNNER_TEMP")
curl --fail --silent --show-error --location "$ARCHIVE" |
    tar --extract --gzip --strip-components=1 --directory="$folder"
echo "$folder" >>"$GITHUB_PATH"

read -ra packages <<<"${PACKAGES//$'\n'/ }"
if [ ${#packages[@]} -gt 0 ]; then
    as_root apt-get update
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends -- "${packages[@]}"
fi

# Ubuntu 24.04 forbids user namespaces. The action changes that only on a runner that ends with its job.
restriction=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
if [ "${RUNNER_ENVIRONMENT:-}" = github-hosted ] && grep --quiet --no-messages 1 $restriction; then
    # In a container the setting is read-only, and `doctor` names the remedy.
    as_root sysctl --write kernel.apparmor_restrict_unprivileged_userns=0 || true
fi
"$folder/reenact" doctor

read -ra options <<<"${OPTIONS//$'\n'/ }"
if [ -n "${TEST:-}" ]; then
    # The test gets the variables of the job, but not the inputs of the action.
    exec env -u SYSTEM -u TEST -u PACKAGES -u COMMAND -u OPTIONS -u ARCHIVE \
        "$folder/reenact" test ${SYSTEM:+"$SYSTEM"} "${options[@]}" -- "$TEST"
fi
exec "$folder/reenact" "$COMMAND" "$SYSTEM" "${options[@]}"
