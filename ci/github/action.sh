#!/bin/bash
# The work of the GitHub action: installs an archive, prepares the host, and runs a system file or a test.
# action.yml describes the variables.
# shellcheck disable=SC2153
set -euo pipefail
as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

refuse() {
    echo "$*" >&2
    exit 2
}

# Whether a text is a single call of a program, which bash would only split into words. Reenact must get such a call as
# it is, because it recognises the runner by its words, and compiles Go and Rust tests outside the simulation.
is_single_call() {
    local plain="[[:alnum:] _./:,+@=-]" single_quoted="'[^']*'" double_quoted=$'"[^"$`\\]*"' word words
    [[ $1 =~ ^($plain|$single_quoted|$double_quoted)+$ ]] || return 1
    read -ra words <<<"$1"
    for word in "${words[@]}"; do
        [[ $word = *=* ]] || break
    done
    [[ ! $(type -t -- "$word") =~ builtin|keyword ]]
}

# A block in YAML ends with a newline.
test=${TEST:-}
test=${test%"${test##*[![:space:]]}"}
[ -n "${SYSTEM:-}$test" ] || refuse "the action has nothing to run; give it the input \`system\` or \`test\`"
if [ -n "$test" ] && [[ ! ${COMMAND:-run} =~ ^(run|test)$ ]]; then
    refuse "\`command: $COMMAND\` does not work with \`test\`; save the output of" \
        "\`reenact test --print -- COMMAND\` in your repository, and pass that file as \`system\`"
fi

folder=$(mktemp --directory --tmpdir="$RUNNER_TEMP")
joined=${OPTIONS//$'\\\n'/}
# xargs understands quotes and backslashes, but expands nothing and runs nothing from its input. It would drop the
# backslash of a pattern such as `a\b`, so sed doubles each one that escapes no blank, quote or backslash.
escaped=$(sed -E $'s/(\'[^\']*\'|"[^"]*"|\\\\[[:blank:]\'"\\\\])|(\\\\)/\\1\\2\\2/g' <<<"$joined")
if xargs --no-run-if-empty printf '%s\0' <<<"$escaped" >"$folder/options" 2>/dev/null; then
    mapfile -d '' options <"$folder/options"
else
    echo "::warning::the input \`options\` has an unmatched quote, so it is split only at spaces"
    read -ra options <<<"${joined//$'\n'/ }"
fi
rm "$folder/options"
# The step that uploads the failures accepts no `.` or `..` in a path.
echo "failures=$PWD/target/reenact" >>"${GITHUB_OUTPUT:-/dev/null}"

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

if [ -n "$test" ]; then
    command=("$test")
    # GitHub runs a step with `bash -e`.
    is_single_call "$test" || command=(bash --noprofile --norc -e -c "$TEST")
    # The test gets the variables of the job, but not the inputs of the action.
    exec env -u SYSTEM -u TEST -u PACKAGES -u COMMAND -u OPTIONS -u ARCHIVE \
        "$folder/reenact" test ${SYSTEM:+"$SYSTEM"} "${options[@]}" -- "${command[@]}"
fi
exec "$folder/reenact" "$COMMAND" "$SYSTEM" "${options[@]}"
