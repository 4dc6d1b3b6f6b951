#!/bin/bash
# Only the primary counts that a consumer has read a pending entry again.
. "$(dirname "$0")/server.bash"
start_replica
write xgroup create s g 0 mkstream
write xadd s 1-1 f v
write xreadgroup group g c streams s '>'
write xreadgroup group g c streams s 0
state() { send "$1" xpending s g - + 1 | cut -d' ' -f4; }
compare_copies
