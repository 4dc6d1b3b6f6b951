# shellcheck shell=sh
# Asks a sentinel for the primary, and writes there. In the end, a write must succeed.
end=$(($(date +%s) + ${SECONDS_TO_RUN%.*}))
written=0
while [ "$(date +%s)" -lt "$end" ] || [ "$written" = 0 ]; do
    written=0
    for sentinel in sentinel-1 sentinel-2 sentinel-3; do
        primary=$(timeout 2 redis-cli -e -h $sentinel -p 26379 sentinel get-master-addr-by-name main | head -n 1)
        if [ -n "$primary" ] && timeout 2 redis-cli -e -h "$primary" set key value >/dev/null; then
            written=1
            break
        fi
    done
    sleep 1
done
