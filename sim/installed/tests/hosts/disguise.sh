#!/bin/sh
# disguise.sh KIND COMMAND...: runs a command as on another computer. All changes stay in namespaces of their own.
set -eu
kind=$1
shift

# Runs the command in new namespaces, after a script has prepared them. $0 is a folder for the script.
after() {
    folder=$(mktemp -d)
    trap 'chmod -R u+w "$folder"; rm -r "$folder"' EXIT
    script=$1
    shift
    unshare --map-root-user --mount sh -ec "$script"'; exec "$@"' "$folder" "$@"
}

# The copy has other inodes, and another order of names. It keeps the times, as packages do, because Python
# compares that of `sitecustomize.py`. An ordinary user cannot read all files.
# shellcheck disable=SC2016 # The inner shell expands the variables.
copy='cp -RP --preserve=mode,timestamps /etc "$0/etc" 2>/dev/null || true; cd "$0/etc"'
# shellcheck disable=SC2016
use='cd "$OLDPWD"; mount --bind "$0/etc" /etc'

case $kind in
plain)
    exec "$@"
    ;;
laptop)
    after "$copy"'
        rm -f localtime resolv.conf timezone machine-id services
        ln -s /usr/share/zoneinfo/Europe/Berlin localtime
        ln -s ../run/systemd/resolve/stub-resolv.conf resolv.conf
        echo Europe/Berlin > timezone
        echo "multi on" > host.conf
        echo "precedence ::ffff:0:0/96 100" > gai.conf
        echo "hosts: files mdns4_minimal [NOTFOUND=return] dns" > nsswitch.conf
        mkdir -p NetworkManager security
        echo "* hard nofile 999" > security/limits.conf
        '"$use" "$@"
    ;;
limits)
    umask 077
    exec nice -n 3 prlimit --nofile=512:4096 --nproc=20000 --sigpending=1000 --memlock=65536 --msgqueue=1000 --core=0 \
        --stack=16777216:33554432 --cpu=100000 "$@"
    ;;
user)
    if [ "$(id -u)" = 0 ]; then exec setpriv --reuid=65534 --regid=65534 --clear-groups "$@"; fi
    exec unshare --map-user=4321 --map-group=4321 "$@"
    ;;
settings)
    # No program can hide AVX2 from another one, but the C library does it on request.
    exec env GLIBC_TUNABLES=glibc.cpu.hwcaps=-AVX2 TZ=Asia/Tokyo LANG=de_DE.UTF-8 \
        unshare --map-root-user --uts sh -ec 'hostname elsewhere; exec "$@"' sh "$@"
    ;;
pod)
    after 'mount --rbind /proc/sys /proc/sys; mount -o remount,bind,ro /proc/sys; mount --bind /dev/null /proc/version' "$@"
    ;;
*)
    echo "there is no disguise \`$kind\`" >&2
    exit 2
    ;;
esac
