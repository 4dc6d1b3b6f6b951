#!/bin/bash
# A consumer that gets no entry exists only on the primary.
. "$(dirname "$0")/server.bash"
start_replica
write xgroup create s g 0 mkstream
write xautoclaim s g claimer 0 0
write xreadgroup group g reader streams s '>'
state() { send "$1" xinfo groups s; }
compare_copies
