#!/bin/bash
# `SORT` stores other elements on each copy if their weights are equal.
. "$(dirname "$0")/server.bash"
start_replica
write zadd z 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h
write sort z by 'name:*' alpha limit 0 3 store top
state() { send "$1" lrange top 0 -1; }
compare_copies
