#!/bin/bash
# Only the primary gets the new vector of an existing element.
. "$(dirname "$0")/server.bash"
start_replica
write vadd v values 2 1 1 a noquant
write vadd v values 2 5 1 a noquant
state() { send "$1" vemb v a; }
compare_copies
