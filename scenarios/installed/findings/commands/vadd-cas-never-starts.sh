#!/bin/bash
# The server never starts again after a `VADD` with `CAS`.
. "$(dirname "$0")/server.bash"
write vadd v values 2 1 1 a
write vadd v values 2 1 2 b cas
state() { send "$1" vcard v; }
compare_copies
