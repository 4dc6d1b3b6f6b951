#!/bin/bash
# Shows without the simulation that the members of etcd 3.4 have different keys after a forced recovery.
# See FINDINGS.md. It uses the loopback ports 23791 to 23793 and 23801 to 23803. The status is 1 if the keys differ.
set -eu
directory=$(mktemp -d)
cd "$directory"
pids=()
trap 'stop; rm -r "$directory"' EXIT
client=http://127.0.0.1:2379 peer=http://127.0.0.1:2380
export ETCDCTL_API=3

start() {
    etcd --name "$1" --data-dir "$1" --listen-peer-urls "$peer$1" --initial-advertise-peer-urls "$peer$1" \
        --listen-client-urls "$client$1" --advertise-client-urls "$client$1" "${@:2}" 2>"$1.log" &
    pids+=($!)
}

await() {
    for _ in {1..10}; do etcdctl --endpoints "$client$1" endpoint health &>/dev/null && return; done
    echo "member $1 does not start: $(tail -n 1 "$1.log")" >&2
    exit 2
}

stop() {
    { kill -9 "${pids[@]}" && wait "${pids[@]}"; } 2>/dev/null || true
    pids=()
}

value() { etcdctl --endpoints "$client$1" get key --print-value-only; }

for n in 1 2 3; do start $n --initial-cluster "1=${peer}1,2=${peer}2,3=${peer}3"; done
for n in 1 2 3; do await $n; done
etcdctl --endpoints "${client}1" put key value >/dev/null
# The write reaches the database within 100 ms, but its commit index reaches the log only with the next entry.
sleep 1
stop
rm -r 2 3

start 1 --force-new-cluster
await 1
etcdctl --endpoints "${client}1" member add 2 --peer-urls "${peer}2" >/dev/null
start 2 --initial-cluster "1=${peer}1,2=${peer}2" --initial-cluster-state existing
await 2
echo "member 1 has '$(value 1)', and member 2 has '$(value 2)'"
[ "$(value 1)" = "$(value 2)" ]
