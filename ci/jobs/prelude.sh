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
    cargo build --locked --profile sim --package reenact
    REENACT=$root/target/sim/reenact
}

fail() {
    echo "$(basename "$0"): $*" >&2
    exit 1
}

# wait_until WHAT COMMAND...: waits for a server that starts, for at most five minutes.
wait_until() {
    local deadline=$((SECONDS + 300))
    until "${@:2}" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "waited in vain until $1; the logs are in $out"
        sleep 1
    done
}

# start NAME COMMAND...: starts a server with the log `$out/NAME.log`. `stop_servers` ends them, the newest first.
servers=()
start() {
    "${@:2}" >"$out/$1.log" 2>&1 </dev/null &
    servers=("$!" "${servers[@]}")
}

stop_servers() {
    local server
    for server in "${servers[@]}"; do
        # A server may have ended by itself.
        kill "$server" 2>/dev/null || true
        wait "$server" || true
    done
    servers=()
}
