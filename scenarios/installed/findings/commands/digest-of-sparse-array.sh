#!/bin/bash
# `DEBUG DIGEST` hangs on an array whose only element has a high index.
. "$(dirname "$0")/server.bash"
write arset a 281474976710655 x
timeout 10 redis-cli -e -p "${ports[primary]}" debug digest
case $? in
0) exit 0 ;;
124) echo "there is no answer within ten seconds" && exit 1 ;;
*) cannot_tell "the server refuses the digest" ;;
esac
