# An image with Reenact and the programs of your system. Build it in the directory of an unpacked archive:
#
#     docker build --build-arg PACKAGES=redis-server --tag reenact .
#     sudo apparmor_parser --replace reenact-apparmor     # only on a host with AppArmor
#     docker run --rm --network none --security-opt seccomp=reenact-seccomp.json --security-opt apparmor=reenact \
#         --cap-drop ALL --user "$(id -u):$(id -g)" --volume "$PWD:/work" reenact run systems/redis.toml
#
# docs/install.md explains the options. Keep the image: a failure repeats with the same programs.
ARG BASE=debian:bookworm-slim
FROM $BASE

# Packages of Debian or Ubuntu, with spaces between them.
ARG PACKAGES=""
RUN if [ -n "$PACKAGES" ]; then \
        apt-get update \
        && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends $PACKAGES \
        && rm --recursive /var/lib/apt/lists; \
    fi

COPY reenact /usr/local/bin/reenact
WORKDIR /work
ENTRYPOINT ["reenact"]
