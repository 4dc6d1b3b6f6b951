# shellcheck shell=bash
# The beginning of a script in this directory, which sources it. Each job of a workflow is one such script, so that a
# developer can run the job without GitHub. The first argument of a script is its budget.
#
# It goes to the root of the repository, and makes `$out`, the directory `target/jobs/NAME` for the output of the job.
set -euo pipefail
REENACT=${REENACT:+$(realpath "$(command -v "$REENACT" || echo "$REENACT")")}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# These would replace the flags in .cargo/config.toml.
unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS
root=$PWD
out=$root/target/jobs/$(basename "$0")
mkdir --parents "$out"

# Builds the program, unless REENACT names one.
need_program() {
    [ -z "$REENACT" ] || return 0
    cargo build --locked --profile sim --package reenact-cli
    REENACT=$root/target/sim/reenact
}

# Removes the output of an earlier run of the job.
clear_output() {
    find "$out" -mindepth 1 -delete
}

fail() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}
