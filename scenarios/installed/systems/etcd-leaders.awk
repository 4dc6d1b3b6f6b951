# Reads the events of a run, and checks that no two members lead the same term. It uses awk, which starts faster than
# Python; see docs/event-invariants.md for the same rule with `reenact.events()`.
function field(name) {
    match($0, "\"" name "\":\"?[^\",]*")
    value = substr($0, RSTART, RLENGTH)
    sub(/^[^:]*:"?/, "", value)
    return value
}

# These procedures found a new cluster, which may count its terms again.
/"kind":"admin-began"/ && /"name":"(restore|force-new-cluster)"/ { founds = 1 }
/"kind":"process-started"/ && founds { split("", leaders) }
/"kind":"admin-ended"/ && /"name":"(restore|force-new-cluster)"/ { founds = 0 }

match($0, /became leader at term [0-9]+/) {
    term = substr($0, RSTART + 22, RLENGTH - 22)
    machine = field("machine")
    if (term in leaders && leaders[term] != machine) {
        broken = field("number") " " leaders[term] " has already led term " term
        exit
    }
    leaders[term] = machine
    checked++
}

END {
    # This rule matches only the text of a log line, so it needs no valid JSON.
    print broken ? broken : (checked + 0) " handles-null"
    exit broken ? 99 : 0
}
