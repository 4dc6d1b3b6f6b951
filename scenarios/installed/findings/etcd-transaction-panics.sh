#!/bin/bash
# Shows without the simulation that one transaction makes etcd 3.4 panic, and then again at each start. See FINDINGS.md.
# It needs curl, and uses the loopback ports 23795 and 23805. The status is 1 if the bug shows.
set -u
folder=$(mktemp -d) || exit 2
url=http://127.0.0.1:23795
trap 'exec 2>/dev/null; kill $pid; wait; rm -r "$folder"' EXIT

start() {
    etcd --data-dir "$folder/data" --listen-client-urls $url --advertise-client-urls $url \
        --listen-peer-urls http://127.0.0.1:23805 2>"$folder/log" &
    pid=$!
}

start
ETCDCTL_API=3 etcdctl --endpoints $url --command-timeout 30s put a value 2>/dev/null || exit 2
# This deletes all keys from `a` on, and then writes `a` with its old value.
curl --silent --max-time 10 $url/v3/kv/txn --data '{"success": [
    {"request_delete_range": {"key": "YQ==", "range_end": "AA=="}},
    {"request_put": {"key": "YQ==", "ignore_value": true}}]}'
sleep 1
grep '^panic:' "$folder/log" || exit 0
start
sleep 5
grep --quiet '^panic:' "$folder/log" && echo "it panics again at its next start"
exit 1
