#!/bin/sh
# print-json.sh PROGRAM DIRECTORY: saves the `--json` output of some cheap commands in that directory.
#
# Every command has the same outcome with all seeds and in all releases since 0.6.0, so the outputs are comparable.
set -eu
program=$(realpath "$1")
mkdir -p "$2"
out=$(realpath "$2")
project=$(mktemp -d)
trap 'rm -rf "$project"' EXIT
cd "$project"

# save NAME STATUS COMMAND ARGUMENTS...
save() {
    name=$1 expected=$2 command=$3
    shift 3
    status=0
    env -i PATH=/usr/bin:/bin "$program" "$command" --json --jobs 1 "$@" >"$out/$name.json" || status=$?
    [ "$status" = "$expected" ] || {
        echo "$name: the status is $status, not $expected" >&2
        exit 1
    }
}

cat >exits.toml <<'END'
[node.db]
command = "sleep 3; echo 'error: no space' >&2; exit 7"
ready = "true"
[run]
time = "5s"
faults = ["clock"]
END
sed 's/^faults.*/&\nknown = ["programs-go-on"]/' exits.toml >known.toml
echo "echo 'ok - loads'; echo 'not ok - saves'" >short.sh
echo "dd if=/dev/zero of=/dev/null bs=1 count=51000; . ./short.sh" >long.sh

save run 1 run exits.toml --seed 1
save replay 0 replay target/reenact/faults-1.toml
save confirm 1 confirm target/reenact/faults-1.toml
save known 3 run known.toml --seeds 1..2
save fuzz 1 fuzz exits.toml --seeds 1..2 --no-shrink
save test 1 test --seed 1 --results - -- sh short.sh
save long-suite 1 test --seed 1 --results - -- sh long.sh
