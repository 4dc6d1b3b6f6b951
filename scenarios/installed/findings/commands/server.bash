# What the scripts of this folder share. Each shows a bug of FINDINGS.md on a real server, without the simulation.
# They take redis-server and redis-cli from `PATH`, and use the loopback ports 7111 and 7112.
# The status is 1 if the bug shows, 0 if it does not, and 2 if the script cannot tell.
set -u
folder=$(mktemp -d) || exit 2
declare -A ports=([primary]=7111 [replica]=7112) pids=()
trap 'exec 2>/dev/null; kill -9 "${pids[@]}"; wait; rm -r "$folder"' EXIT
differs=0

cannot_tell() {
    echo "$1, so this shows nothing" >&2
    exit 2
}

# Sends a command to the server `$1`, and prints the answer as one line. It fails if that is an error.
send() {
    local answer
    answer=$(redis-cli -e -p "${ports[$1]}" "${@:2}" 2>&1) || { echo "$answer" >&2; return 1; }
    echo "${answer//$'\n'/ }"
}

# Runs a command until it succeeds, for up to ten seconds.
soon() {
    for _ in {1..100}; do
        "$@" && return
        sleep 0.1
    done &>/dev/null
    return 1
}

# Starts the server `$1` with further options. It fails if the server does not answer.
start() {
    ! send "$1" ping &>/dev/null || cannot_tell "another server has the port ${ports[$1]}"
    mkdir -p "$folder/$1"
    redis-server --bind 127.0.0.1 --port "${ports[$1]}" --dir "$folder/$1" --save '' --appendonly yes \
        --appendfsync always --repl-diskless-sync-delay 0 --enable-debug-command local "${@:2}" >>"$folder/$1.log" &
    pids[$1]=$!
    soon send "$1" dbsize
}

# Sends a command to the primary, and shows it with its answer.
write() {
    local answer
    answer=$(send primary "$@") || cannot_tell "the server refuses $1"
    echo "$* => $answer"
}

replica_has_all() {
    [ "$(printf 'INCR writes\nWAIT 1 100\n' | send primary | cut -d' ' -f2)" = 1 ]
}

start_replica() {
    if ! start replica --replicaof 127.0.0.1 "${ports[primary]}" || ! soon replica_has_all; then
        cannot_tell "the replica does not follow"
    fi
}

rewrite_has_ended() {
    send primary info persistence | grep aof_rewrite_in_progress:0
}

rewrite_log() {
    write bgrewriteaof
    soon rewrite_has_ended || cannot_tell "the rewrite does not end"
}

# Stops the primary cleanly, and starts it again. If it crashes then, that is a bug.
restart() {
    kill "${pids[primary]}"
    wait "${pids[primary]}"
    start primary && return
    grep -e 'is not true' -e 'crashed by' "$folder/primary.log" || cannot_tell "the server does not answer"
    echo "the server does not start again"
    exit 1
}

# Shows what the function `state` reads on the server `$1`, and notes whether the primary had something else.
compare() {
    local found
    found=$(state "$1") || cannot_tell "the $2 refuses the reading"
    echo "$2: $found"
    [ "$found" = "${expected=$found}" ] || differs=1
}

# Ends the script. The primary, its replica if there is one, and the restarted primary must have the same state.
compare_copies() {
    compare primary primary
    if [ -n "${pids[replica]-}" ]; then
        soon replica_has_all || cannot_tell "the replica does not follow"
        compare replica replica
    fi
    restart
    compare primary "restarted primary"
    exit $differs
}

redis-server --version | cut -d' ' -f1-3
start primary || cannot_tell "the server does not start"
