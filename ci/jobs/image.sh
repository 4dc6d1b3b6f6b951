# shellcheck shell=bash disable=SC2154
# The image for jobs that run Reenact in a container. A job sources this file after servers.sh.

# Makes the image `reenact` from ci/deploy/docker/Dockerfile, on a Debian with redis. It needs no registry.
#
# `$work` is then a directory with the system files that ship with Reenact, and with `images.tar` for `redis.yaml`.
make_image() {
    ci/install-packages --only mmdebstrap
    scenarios/installed/systems/make-image debian-redis redis-server
    mkdir "$state/context"
    cp ci/deploy/docker/Dockerfile "$state/context"
    cp "$REENACT" "$state/context/reenact"
    DOCKER_BUILDKIT=0 docker build --quiet --network none --build-arg BASE=debian-redis --tag reenact "$state/context"
    work=$state/work
    cp --recursive scenarios/installed/systems "$work"
    docker save debian-redis >"$work/images.tar"
    chmod --recursive a+rX "$work"
}
