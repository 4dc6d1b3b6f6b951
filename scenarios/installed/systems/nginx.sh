# shellcheck shell=sh
# Every answer must be the whole page, or none.
end=$(($(date +%s) + ${SECONDS_TO_RUN%.*}))
while [ "$(date +%s)" -lt "$end" ]; do
    if page=$(curl -sf -m 2 http://web/) && [ "$page" != hello ]; then
        echo "the page is \`$page\`"
        exit 1
    fi
    sleep 0.2
done
