#!/bin/bash
# A vector set crashes each rewrite of a log that has no snapshot as its preamble.
. "$(dirname "$0")/server.bash"
write config set aof-use-rdb-preamble no
write vadd v values 2 1 1 a
rewrite_log
! grep -e 'crashed by' -e 'rewrite terminated' "$folder/primary.log" | grep -v 'with success'
