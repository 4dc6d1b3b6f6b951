#!/bin/bash
# Shows without the simulation that a restart of etcd 3.4 applies a write that it has refused. See FINDINGS.md.
# It needs curl, and uses the loopback ports 23794 and 23804. The status is 1 if the bug shows.
set -u
folder=$(mktemp -d) || exit 2
url=http://127.0.0.1:23794
trap 'exec 2>/dev/null; kill $pid; wait; rm -r "$folder"' EXIT

control() { ETCDCTL_API=3 etcdctl --endpoints $url "$@"; }

start() {
    etcd --data-dir "$folder/data" --listen-client-urls $url --advertise-client-urls $url \
        --listen-peer-urls http://127.0.0.1:23804 2>>"$folder/log" &
    pid=$!
    control --command-timeout 30s get key >/dev/null 2>&1 || { echo "etcd does not start"; exit 2; }
}

start
control put key acknowledged || exit 2
# No lease has this number yet.
control put key refused --lease 1 2>/dev/null && exit 2
curl --silent --fail --data '{"ID": 1, "TTL": 600}' $url/v3/lease/grant >/dev/null || exit 2
echo "before the restart: $(control get key --print-value-only)"
kill $pid
wait $pid 2>/dev/null
start
value=$(control get key --print-value-only) || exit 2
echo "after the restart: $value"
[ "$value" = acknowledged ]
