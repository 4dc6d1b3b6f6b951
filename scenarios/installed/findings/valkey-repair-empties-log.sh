#!/bin/bash
# One failed read makes `valkey-check-aof --fix` empty a sound log. It needs valkey 9.1.0 and strace in PATH.
# The status is 1 if the bug shows, and 2 if these programs do not work.
set -eu
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd -P "$directory"
printf '*3\r\n%s3\r\nSET\r\n%s1\r\nk\r\n%s1\r\nv\r\n' '$' '$' '$' >log.aof
strace -o /dev/null valkey-check-aof log.aof >/dev/null || exit 2
for read in 1 2 3 4; do
    cp log.aof copy.aof
    echo y | strace -o /dev/null -P "$PWD/copy.aof" -e "inject=read:error=EIO:when=$read" \
        valkey-check-aof --fix copy.aof >output 2>&1 || true
    if ! cmp --silent log.aof copy.aof; then
        cat output
        echo "read $read has failed, and $(wc -c <copy.aof) of $(wc -c <log.aof) bytes are left"
        exit 1
    fi
done
echo "the log is whole"
