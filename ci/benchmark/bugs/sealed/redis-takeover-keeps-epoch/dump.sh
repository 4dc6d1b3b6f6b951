# Prints the keys of $NODE without their tag. A replica answers only after READONLY.
script="local lines = {'begin'} for i, key in ipairs(redis.call('keys', '*')) do"
script="$script lines[i + 1] = key:sub(4) .. ' ' .. redis.call('get', key) end return lines"
answer=$(printf 'readonly\neval_ro "%s" 0\n' "$script" | redis-cli -h "$NODE")
case $answer in
    OK?begin*) echo "$answer" | tail -n +3 ;;
    *) echo "$answer" >&2; exit 1 ;;
esac
