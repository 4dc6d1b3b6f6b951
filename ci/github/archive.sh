#!/bin/bash
# Provides an archive for the GitHub action if the user has named none. action.yml describes the variables.
#
# `archive.sh locate` sets the step's output `url`. If no release is published, it also sets `file`, the path of the
# archive to build, and `key`, its name in the cache. `archive.sh build FILE` builds it from this checkout, and
# sets the output `built`.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
archive=reenact-x86_64-unknown-linux-gnu.tgz

locate() {
    local url=$GITHUB_SERVER_URL/$REPOSITORY/releases/download/${VERSION:-}/$archive
    if [[ ${VERSION:-} = v*.*.* ]] && curl --fail --silent --location --head --retry 2 "$url" >/dev/null; then
        echo "url=$url"
        return
    fi
    # The runner's checkout has no git history, and a branch can move, so the key is a hash of the files.
    local hash key
    hash=$(find . \( -path ./.git -o -path ./target \) -prune -o -type f -print0 | LC_ALL=C sort --zero-terminated |
        xargs --null sha256sum | sha256sum)
    # The program does not start with an older glibc than that of its build.
    key=reenact-$(uname --machine)-$(getconf GNU_LIBC_VERSION | tr ' ' -)-${hash:0:32}
    printf '%s\n' "key=$key" "file=$RUNNER_TEMP/$key.tgz" "url=file://$RUNNER_TEMP/$key.tgz"
}

build() {
    # A job can use the action twice, and may not be allowed to save to the cache.
    [ ! -f "$1" ] || return 0
    if ! command -v cargo >/dev/null; then
        echo "cargo is missing, so the action cannot build the pinned commit; install Rust, pin a release, or set" \
            "the input \`archive\`" >&2
        exit 2
    fi
    # The job's settings are meant for the user's project. RUSTFLAGS would replace the flags in .cargo/config.toml.
    unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_TARGET RUSTUP_TOOLCHAIN
    local target=$RUNNER_TEMP/reenact-target
    cargo build --locked --profile sim --package reenact-cli --target-dir "$target"
    tar --create --gzip --file="$1.part" --directory="$target" sim/reenact
    mv "$1.part" "$1"
    rm --recursive --force "$target"
    echo built=true >>"${GITHUB_OUTPUT:-/dev/null}"
}

case ${1:-} in
locate) locate >>"$GITHUB_OUTPUT" ;;
build) build "${2:?name the archive to write}" ;;
*)
    echo "usage: archive.sh locate | archive.sh build FILE" >&2
    exit 2
    ;;
esac
