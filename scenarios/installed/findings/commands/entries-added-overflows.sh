#!/bin/bash
# The count of a stream's added entries overflows, and a rewritten log then loses it.
. "$(dirname "$0")/server.bash"
write config set aof-use-rdb-preamble no
write xadd s 1-1 f v
write xsetid s 1-1 entriesadded 9223372036854775807
write xadd s 2-1 f v
rewrite_log
state() { send "$1" xinfo stream s | grep -o 'entries-added [-0-9]*'; }
compare_copies
