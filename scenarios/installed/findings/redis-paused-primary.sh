#!/bin/sh
# Shows without the simulation that a paused primary of Redis Cluster crashes when it loses a slot with keys.
# See FINDINGS.md. It uses the ports 7101, 7102, 17101 and 17102 of this computer.
# The status is 1 if the primary crashes.
set -eu
folder=$(mktemp -d)
servers=
trap 'kill -9 $servers 2>/dev/null || true; rm -r "$folder"' EXIT
for port in 7101 7102; do
    redis-server --bind 127.0.0.1 --port $port --dir "$folder" --cluster-enabled yes --cluster-config-file $port.conf \
        --appendonly yes --appendfilename $port.aof --logfile $port.log &
    servers="$servers $!"
    until redis-cli -p $port ping; do sleep 0.1; done
done >/dev/null 2>&1
{
    redis-cli -p 7101 cluster addslotsrange 0 16383
    redis-cli -p 7101 cluster meet 127.0.0.1 7102
    until redis-cli -p 7101 set key value | grep OK && redis-cli -p 7102 cluster info | grep state:ok; do sleep 0.1; done
    # A stop that waits for replicas, and a manual failover, pause the writes in the same way.
    redis-cli -p 7101 client pause 10000 write
    slot=$(redis-cli -p 7102 cluster keyslot key)
    redis-cli -p 7102 cluster setslot "$slot" importing "$(redis-cli -p 7101 cluster myid)"
    redis-cli -p 7102 cluster setslot "$slot" node "$(redis-cli -p 7102 cluster myid)"
    redis-cli -p 7102 cluster bumpepoch
} >/dev/null
sleep 3
grep 'is not true' "$folder/7101.log" && exit 1
redis-cli -p 7101 get key | grep -q MOVED || { echo "the primary has not lost the slot, so this shows nothing"; exit 2; }
echo "the primary has lost the slot, and goes on"
