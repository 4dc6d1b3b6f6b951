# Forms the cluster. As with `redis-cli --cluster create`, each primary gets an epoch of its own.
set -e
redis-cli -e -h other cluster set-config-epoch 1
redis-cli -e -h other cluster addslotsrange 0 8191
redis-cli -e -h primary cluster set-config-epoch 2
redis-cli -e -h primary cluster addslotsrange 8192 16383
for pair in other:primary other:replica primary:replica; do
    redis-cli -e -h "${pair%:*}" cluster meet "$(getent hosts "${pair#*:}" | cut -d ' ' -f 1)" 6379
done
id=$(redis-cli -e -h primary cluster myid)
until redis-cli -e -h replica cluster replicate "$id"; do sleep 0.5; done
until redis-cli -h replica info replication | grep -q link_status:up; do sleep 0.5; done
for node in other primary replica; do
    until redis-cli -h $node cluster info | grep -q state:ok; do sleep 0.5; done
    until redis-cli -h $node cluster nodes | grep -q "slave $id"; do sleep 0.5; done
done
