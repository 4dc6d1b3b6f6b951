# shellcheck shell=bash
# Functions of the benchmarks that use the example of docs/your-system.md.

# write_guide ROOT: writes the guide's files into the current directory, with its bug fixed.
write_guide() {
    mkdir src tests .cargo
    awk '/^```/ { file = ""; is_first = 1; next }
        is_first && /^(#|\/\/) [^ ]+\.(toml|rs)$/ { file = $2 }
        { is_first = 0 }
        file { print > file }' "$1/docs/your-system.md"
    sed --in-place "s|git = \"URL\"|path = \"$1/sim/reenact\"|" Cargo.toml
    sed --in-place 's|// env.disk.sync_dir|env.disk.sync_dir|' src/lib.rs
}

# cpu_seconds TEXT COMMAND...: prints the CPU seconds of a command and all its children. Its output must contain TEXT.
cpu_seconds() {
    local TIMEFORMAT='%U %S'
    { time "${@:2}" >log 2>&1 || true; } 2>&1 | awk '{ print $1 + $2 }'
    grep --quiet --fixed-strings "$1" log || { tail -30 log >&2 && exit 1; }
}
