//! The keys of the system file. The parser and the reference both come from this table.

/// All keys: the table, the name, the default, and the meaning.
#[rustfmt::skip]
pub const KEYS: &[(&str, &str, &str, &str)] = &[
    ("node", "command", "", "starts the program, which stays in the foreground"),
    ("node", "count", "", "the number of such machines: `[node.db]` with `count = 2` gives `db-1` and `db-2`"),
    ("node", "setup", "", "runs once, before the first start"),
    ("node", "ready", "the program listens on its ports", "succeeds when the program can be used"),
    ("node", "upgrade", "", "starts another release on the same data, for the step `upgrade`"),
    ("node", "files", "", "files on the disk of the machine: `files = { \"server.conf\" = \"port 7000\" }`"),
    ("node", "holds", "`all`", "the data of clients that the machine has: `all`, `part` or `nothing`"),
    ("node", "logs", "", "log files that count as output, also for `alarms`; `*` stands for any text in a name"),
    ("node", "env", "", "variables of all commands of the machine: `env = { PATH = \"/opt/db/bin:$PATH\" }`"),
    ("node", "user", "`root`", "the user who runs these commands and owns the disk, by name or number"),
    ("client", "write", "", "stores `$VALUE` for `$KEY`"),
    ("client", "read", "", "prints the value of `$KEY` on `$NODE`, or nothing if the key does not exist"),
    ("client", "remove", "", "removes `$KEY`"),
    ("client", "dump", "", "prints all that `$NODE` has, as lines `KEY VALUE` or `{\"key\": …, \"value\": …}`"),
    ("client", "command", "", "a program that makes all operations, in place of `write` and `remove`"),
    ("client", "setup", "", "runs once, when all machines are ready"),
    ("client", "verify", "", "runs at the end, and fails if the system is wrong"),
    ("client", "linearizable", "", "`true`: one order must explain all results; `false`: reads may be stale"),
    ("client", "count", "1", "the number of clients, each on a machine of its own"),
    ("client", "keys", "80", "the number of keys, from `k0` on; half of them are written at most once"),
    ("client", "every", "`200ms`", "the mean time between two operations of a client"),
    ("client", "timeout", "`5s`", "the time after which `write`, `read` or `remove` is killed"),
    ("client", "env", "", "variables of all commands of the client"),
    ("client", "user", "`root`", "the user who runs these commands, by name or number"),
    ("run", "time", "`30s`", "the time with operations and faults"),
    ("run", "recovery", "`60s`", "the time in which programs must start, return their data, and accept a write"),
    ("run", "faults", "all but `disk-fault` and `disk-full`", "the kinds of steps in random plans; `[]` means none"),
    ("run", "disk", "`ext4`", "the rules for what a power loss leaves"),
    ("run", "alarms", "", "texts that no line of a log may have; `*` stands for any text"),
    ("run", "known", "", "parts of the fingerprints of known failures; `*` stands for any text"),
    ("run", "disk-space", "`1GiB`", "the limit of all files, and of all writes since the last power loss"),
    ("run", "log-space", "`32MiB`", "the limit of all output and log files"),
];

/// The names of the keys of a table.
pub fn of(table: &str) -> Vec<&'static str> {
    KEYS.iter().filter(|row| row.0 == table).map(|row| row.1).collect()
}
