#!/bin/bash
# Shows without the simulation that a member of etcd 3.5 lacks keys if it loses the rename of a received database.
# See FINDINGS.md. It uses the loopback ports 23791 to 23793 and 23801 to 23803. The status is 1 if keys are missing.
set -eu
directory=$(mktemp -d)
cd "$directory"
pids=()
trap 'stop "${!pids[@]}"; rm -r "$directory"' EXIT
client=http://127.0.0.1:2379 peer=http://127.0.0.1:2380

start() {
    for n; do
        etcd --name "$n" --data-dir "$n" --snapshot-count 10 --initial-cluster "1=${peer}1,2=${peer}2,3=${peer}3" \
            --listen-peer-urls "$peer$n" --initial-advertise-peer-urls "$peer$n" \
            --listen-client-urls "$client$n" --advertise-client-urls "$client$n" 2>"$n.log" &
        pids[n]=$!
    done
    for n; do
        for _ in {1..10}; do etcdctl --endpoints "$client$n" endpoint health &>/dev/null && continue 2; done
        echo "member $n does not start: $(tail -n 1 "$n.log")" >&2
        exit 2
    done
}

stop() {
    for n; do
        kill -9 "${pids[n]}" || true
        wait "${pids[n]}" || true
        unset 'pids[n]'
    done 2>/dev/null
}

count() { etcdctl --endpoints "$client$1" get --prefix key --keys-only | grep -c key || true; }

start 1 2 3
stop 1 2 3
start 1 2
for key in key{1..30}; do etcdctl --endpoints "${client}1" put "$key" value >/dev/null; done
# A restart drops the entries before the last snapshot, so member 3 needs a whole database.
stop 1 2
start 1 2
ln 3/member/snap/db old
start 3
sleep 1
stop 3

# This undoes the rename, as a power loss can. No file's contents change.
snapshots=(3/member/snap/*.snap)
mv 3/member/snap/db "3/member/snap/${snapshots[-1]##*-}.db"
mv old 3/member/snap/db
start 3
echo "member 1 has $(count 1) keys, and member 3 has $(count 3)"
[ "$(count 1)" = "$(count 3)" ]
