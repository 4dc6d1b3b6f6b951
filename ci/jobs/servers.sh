# shellcheck shell=bash disable=SC2034,SC2154
# Functions for jobs that start servers. A job sources this file after prelude.sh. Its servers end when it exits.
[ "$(id -u)" = 0 ] || fail "this job starts servers in their own namespaces; run it as root"

servers=()
# The sockets and data of the servers. The path of a socket must be short.
state=$(mktemp --directory --tmpdir=/var/tmp)
chmod 755 "$state"

stop_servers() {
    local server
    for server in "${servers[@]}"; do
        # A server may have ended by itself.
        kill "$server" 2>/dev/null || true
        wait "$server" || true
    done
    rm --recursive --force --one-file-system "$state"
}
trap stop_servers EXIT

# start NAME COMMAND...: starts a server, with the log `$out/NAME.log`.
start() {
    "${@:2}" >"$out/$1.log" 2>&1 </dev/null &
    servers=("$!" "${servers[@]}")
}

# wait_until WHAT COMMAND...: waits until a command succeeds. It fails if a server ends, or after five minutes.
wait_until() {
    local deadline=$((SECONDS + 300)) server
    until "${@:2}" >/dev/null 2>&1; do
        for server in "${servers[@]}"; do
            kill -0 "$server" 2>/dev/null || fail "a server ended before $1; see the logs in $out"
        done
        [ $SECONDS -lt $deadline ] || fail "waited in vain until $1; see the logs in $out"
        sleep 1
    done
}

# Makes a network that has only the loopback interface. `"${inside[@]}" COMMAND...` runs a command in it.
start_network() {
    ci/install-packages --only iproute2
    # The C library resolves names for IPv4 only if there is an address besides 127.0.0.1.
    # shellcheck disable=SC2016
    start network unshare --net sh -ec 'ip link set lo up; ip address add 127.0.0.2/8 dev lo; touch "$0"
        exec sleep infinity' "$state/network"
    inside=(nsenter --net --target "${servers[0]}")
    wait_until "the network exists" test -e "$state/network"
}

# Starts a Docker engine, and makes the command `docker` use it.
#
# In the container of a job, the engine of the runner does not serve: it would mount the runner's `/usr` and not the
# container's, and it may refuse Debian's older client. A workflow must not set DOCKER_HOST itself, because the runner
# would use it to reach the container.
start_docker() {
    ci/install-packages --only docker.io
    export DOCKER_HOST=unix://$state/docker.sock
    echo '{}' >"$state/docker.json"
    # Without a network of its own, it would remove the bridge of another engine.
    start docker unshare --net --mount dockerd --host "$DOCKER_HOST" --config-file "$state/docker.json" \
        --data-root "$state/docker" --exec-root "$state/run" --pidfile "$state/docker.pid" \
        --containerd-namespace "reenact-$$" --containerd-plugins-namespace "reenact-plugins-$$" \
        --bridge none --iptables=false
    wait_until "Docker answers" docker info
}
