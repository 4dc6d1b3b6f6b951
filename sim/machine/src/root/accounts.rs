//! Generates the machines' `/etc/passwd`, `/etc/group` and `/etc/shadow`.
//!
//! The host's own files cannot be used, because their contents depend on which packages are installed.

/// The name, ID and home directory of each account on a machine. Every account is both a user and a group, with the
/// same ID. All of them exist in Debian, or are created by its server packages.
const ACCOUNTS: [(&str, u32, &str); 38] = [
    ("root", 0, "/disk"),
    ("daemon", 1, "/usr/sbin"),
    ("bin", 2, "/bin"),
    ("sys", 3, "/dev"),
    ("adm", 4, "/"),
    ("tty", 5, "/"),
    ("disk", 6, "/"),
    ("mail", 8, "/var/mail"),
    ("proxy", 13, "/bin"),
    ("www-data", 33, "/var/www"),
    ("backup", 34, "/var/backups"),
    ("shadow", 42, "/"),
    ("utmp", 43, "/"),
    ("staff", 50, "/"),
    ("users", 100, "/"),
    ("cassandra", 201, "/disk"),
    ("clickhouse", 202, "/disk"),
    ("consul", 203, "/disk"),
    ("couchdb", 204, "/disk"),
    ("epmd", 205, "/disk"),
    ("etcd", 206, "/disk"),
    ("haproxy", 207, "/disk"),
    ("influxdb", 208, "/disk"),
    ("kafka", 209, "/disk"),
    ("memcache", 210, "/disk"),
    ("mongodb", 211, "/disk"),
    ("mosquitto", 212, "/disk"),
    ("mysql", 213, "/disk"),
    ("nats", 214, "/disk"),
    ("postgres", 215, "/disk"),
    ("rabbitmq", 216, "/disk"),
    ("redis", 217, "/disk"),
    ("ssl-cert", 218, "/"),
    ("vault", 219, "/disk"),
    ("zookeeper", 220, "/disk"),
    ("user", 1000, "/disk"),
    ("nogroup", 65533, "/"),
    ("nobody", 65534, "/nonexistent"),
];

/// Returns the name and ID of every user that exists on a simulated machine.
pub fn users() -> impl Iterator<Item = (&'static str, u32)> {
    ACCOUNTS.iter().map(|(name, id, _)| (*name, *id))
}

/// Returns the name and contents of `passwd`, `group` and `shadow`, in that order.
pub fn files() -> [(&'static str, String); 3] {
    let lines = |format_line: fn(&(&str, u32, &str)) -> String| ACCOUNTS.iter().map(format_line).collect::<String>();
    [
        ("passwd", lines(|(name, id, home)| format!("{name}:x:{id}:{id}:{name}:{home}:/bin/sh\n"))),
        ("group", lines(|(name, id, _)| format!("{name}:x:{id}:\n"))),
        ("shadow", lines(|(name, ..)| format!("{name}:*:19000:0:99999:7:::\n"))),
    ]
}
