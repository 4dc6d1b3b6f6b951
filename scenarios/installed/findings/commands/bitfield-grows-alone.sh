#!/bin/bash
# A `BITFIELD` whose writes all overflow creates a key, but only on the primary.
. "$(dirname "$0")/server.bash"
start_replica
write bitfield k overflow fail set u8 0 300
state() { send "$1" exists k; }
compare_copies
