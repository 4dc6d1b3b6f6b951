#!/bin/sh
# The first process of the virtual machine that ci/jobs/old-kernel boots. Its argument is the number of seeds.
#
# Before Linux 6.6, an overlay in memory cannot replace a directory, so Reenact must keep its writes on a disk.
set -u
export PATH=/usr/bin
seeds=1..$1
failures=0

# Runs a command as the current user, and checks its exit status.
expect() {
    status=$1 name=$2
    shift 2
    output=$(setpriv --reuid "$user" --regid "$user" --clear-groups "$@" 2>&1)
    found=$?
    # The next test may check this output.
    echo "$output" >/output
    if [ $found = "$status" ]; then
        echo "ok      user $user: $name"
    else
        failures=$((failures + 1))
        printf 'FAILED  user %s: %s: status %s instead of %s\n%s\n' "$user" "$name" $found "$status" "$output"
    fi
}

# Creates a home directory with a project, and enters the project. Only the baseline and the build see `out` through an
# overlay. Simulated runs copy it, but have overlays for `node_modules` and the home directory.
create_project() {
    export HOME="$1"
    for directory in project/out project/node_modules/out cache/out; do
        mkdir -p "$HOME/$directory"
        echo old >"$HOME/$directory/old"
    done
    cd "$HOME/project" || exit
    cat >replace.sh <<'END'
set -e
for directory in out node_modules/out ~/cache/out; do
    rm -r "$directory"
    mkdir "$directory"
    [ -z "$(ls "$directory")" ]
done
END
    echo 'uname -r | grep -q reenact || ! echo baseline-got-here' >only-simulated.sh
    # This mock of Go replaces a directory during the build, and then hands its test program to the recorder.
    cat >go <<'END'
#!/bin/sh
set -e
case $1 in
env) printf '%s\n' ~/go/objects ~/go/modules ~/go ;;
test) rm -r out; mkdir out; cp program "$TMPDIR/a.test"; $3 "$TMPDIR/a.test" ;;
esac
END
    printf '#!/bin/sh\necho "--- PASS: TestIt (0s)"\n' >program
    printf '%s\n' '[test]' 'command = "sh replace.sh && cat node_modules/out/old"' 'surroundings = "shell"' >broken.toml
    chmod +x go program
    chown -R "$user:$user" "$HOME"
}

busybox mount -t proc proc /proc
busybox mount -t sysfs sys /sys
busybox mount -t devtmpfs dev /dev
busybox insmod /usr/lib/overlay.ko
chown -R 0:0 /etc /home /tmp /usr /var
chmod 1777 /tmp /var/tmp
echo "Linux $(uname -r)"

for user in 0 1000; do
    create_project /home/$user
    expect 0 "doctor accepts the host" reenact doctor
    expect 0 "doctor accepts the overlays" grep "^ok .*overlays" /output
    expect 0 "a test replaces directories" reenact test --seeds "$seeds" -- sh replace.sh
    expect 1 "a test fails only in the baseline" reenact test --seed 1 -- 'sh replace.sh && sh only-simulated.sh'
    expect 0 "the baseline replaced the directories" grep baseline-got-here /output
    expect 0 "a build replaces a directory" reenact test --seeds "$seeds" -- ./go test
    expect 1 "a broken test fails" reenact run broken.toml --seed 1
    expect 0 "its failure replays" reenact replay --as-recorded target/reenact/faults-1.toml
    expect 0 "no real file changes" cat out/old node_modules/out/old ../cache/out/old
    expect 1 "no layers remain" sh -c 'ls /tmp /var/tmp target/reenact | grep reenact-layers'
done

busybox mount -t tmpfs none /tmp
busybox mount -t tmpfs none /var/tmp
create_project /tmp/home
expect 0 "doctor accepts a host without a suitable disk" reenact doctor
expect 0 "doctor warns about it" grep "^warning .*TMPDIR" /output
expect 3 "a test then has no verdict" reenact test --seed 1 -- sh replace.sh
expect 0 "TMPDIR names a disk" env "TMPDIR=/home/$user" reenact test --seed 1 -- sh replace.sh

[ $failures != 0 ] || echo "all tests passed"
busybox reboot -f
