#!/bin/bash
# One `SET` gets two answers, so each later answer on its connection belongs to the command before it.
. "$(dirname "$0")/server.bash"
write set k old
write digest k
exec 3<>"/dev/tcp/127.0.0.1/${ports[primary]}" || cannot_tell "the server refuses a connection"
printf 'SET k new IFDEQ 1 GET\r\nQUIT\r\n' >&3
answers=$(tr -d '\r' <&3 | grep '^[-+$]')
printf 'SET k new IFDEQ 1 GET and QUIT get these answers:\n%s\n' "$answers"
[ "$(wc -l <<<"$answers")" -le 2 ]
