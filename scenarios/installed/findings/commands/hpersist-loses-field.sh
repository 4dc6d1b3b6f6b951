#!/bin/bash
# A restart loses a field whose time to live `HPERSIST` has removed.
. "$(dirname "$0")/server.bash"
write hset h field value
write hexpire h 2 fields 1 field
write hpersist h fields 1 field
sleep 2.5
state() { send "$1" hgetall h; }
compare_copies
