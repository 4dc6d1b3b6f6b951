//! `init`: writes a system file that comes with the program, and its client, into the current directory.

use std::{fs, path::Path};

use harness::{
    System as _,
    cli::{exit, input::Refused, output},
};

use crate::spec::{Installed, date};

/// Makes a list of the files of the directory `systems`, each with its name.
macro_rules! files {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../../systems/", $name)))),*] };
}

/// A system that comes with the program: its name, what it is, and its files. The first one is the system file.
type Shipped = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

const REDIS: &[(&str, &str)] = files![
    "redis.toml",
    "redis.py",
    "redis-admin.py",
    "redis-stream.py",
    "redis-state.py",
    "resp.py",
    "wire.py",
    "effects.py"
];
const COMMANDS: &[(&str, &str)] = files![
    "redis-commands.toml",
    "redis-generate.py",
    "redis-apply.py",
    "redis-state.py",
    "redis-operate.py",
    "wire.py"
];
const CLUSTER: &[(&str, &str)] = files!["redis-cluster.toml", "cluster.py", "resp.py"];

const SYSTEMS: &[Shipped] = &[
    (
        "etcd",
        "etcd with three members, or one",
        files!["etcd.toml", "etcd.py", "etcd-admin.py", "etcd-workloads.py", "effects.py"],
    ),
    (
        "etcd-requests",
        "etcd with random requests for keys, leases, users and roles",
        files!["etcd-requests.toml", "etcd-generate.py", "etcd-apply.py", "etcd-state.py", "etcd.py"],
    ),
    ("galera", "MariaDB with Galera on three machines", files!["galera.toml", "galera.py", "galera-start.py"]),
    ("memcached", "one memcached", files!["memcached.toml", "memcached.py"]),
    ("mongodb", "a replica set of MongoDB", files!["mongodb.toml", "mongodb.py", "mongodb-transactions.py"]),
    (
        "mongodb-sharded",
        "MongoDB with two shards",
        files!["mongodb-sharded.toml", "mongodb-sharded.py", "mongodb-transactions.py"],
    ),
    (
        "nats",
        "NATS with a stream on three members, or one",
        files!["nats.toml", "nats.py", "nats-admin.py", "nats-stream.py", "effects.py"],
    ),
    ("nginx", "nginx as a proxy", files!["nginx.toml", "nginx.conf", "nginx.sh"]),
    ("patroni", "PostgreSQL with a standby under Patroni", files!["patroni.toml", "patroni_client.py"]),
    (
        "postgres",
        "PostgreSQL with a standby, or alone",
        files!["postgres.toml", "postgres.py", "postgres-admin.py", "effects.py"],
    ),
    (
        "postgres-transactions",
        "one PostgreSQL with serializable transactions",
        files!["postgres-transactions.toml", "postgres-transactions.py"],
    ),
    ("rabbitmq", "RabbitMQ with a quorum queue on three nodes", files!["rabbitmq.toml", "rabbitmq.py"]),
    ("redis", "redis with a replica, or alone", REDIS),
    ("redis-cluster", "Redis Cluster with six machines", CLUSTER),
    ("redis-commands", "redis with random commands of all types", COMMANDS),
    ("redis-sentinel", "redis with a replica and three sentinels", files!["redis-sentinel.toml", "redis-sentinel.sh"]),
    (
        "shop",
        "an API with PostgreSQL and a worker, and a planted bug",
        files!["shop.toml", "shop.py", "shop-client.py"],
    ),
    (
        "skeleton",
        "a commented starting point for your own system",
        files!["skeleton.toml", "skeleton-server.py", "skeleton-client.py"],
    ),
    ("valkey", "valkey with a replica, or alone", REDIS),
    ("valkey-cluster", "a cluster of valkey with six machines", CLUSTER),
    ("valkey-commands", "valkey with random commands of all types", COMMANDS),
    (
        "zookeeper",
        "ZooKeeper with three members, or one",
        files!["zookeeper.toml", "zookeeper.py", "zookeeper-lock.py"],
    ),
];

/// Arguments of `init`.
#[derive(clap::Args)]
pub struct Args {
    /// The template [default: lists them]
    #[arg(value_name = "NAME")]
    name: Option<String>,
}

impl Args {
    /// Writes the files, or lists the systems.
    pub fn init(&self) -> Result<u8, Refused> {
        let command = Installed::command();
        let Some(name) = &self.name else {
            let rows: String = SYSTEMS.iter().map(|(name, about, _)| format!("{name:<23}{about}\n")).collect();
            output::print(&format!(
                "{rows}\n`{command} init NAME` writes the files of a system into this directory.\n"
            ));
            return Ok(exit::PASSED);
        };
        let name = &name.trim_end_matches(".toml").to_lowercase().replace("postgresql", "postgres");
        let Some((_, _, files)) = SYSTEMS.iter().find(|(known, ..)| known == name) else {
            let names: Vec<&str> = SYSTEMS.iter().map(|(name, ..)| *name).collect();
            return Err(Refused(format!(
                "there is no built-in template `{name}`; the templates are: {}",
                names.join(", ")
            )));
        };
        let mut files = adapted(name, files);
        files[0].1 = with_date(&files[0].1, &fs::read_to_string(&files[0].0).unwrap_or_default());
        let differs = |(file, text): &&(String, String)| {
            Path::new(file).symlink_metadata().is_ok() && fs::read(file).map_or(true, |known| known != text.as_bytes())
        };
        if let Some((file, _)) = files.iter().find(differs) {
            return Err(Refused(format!(
                "{file} already exists with different contents; move it, or use an empty directory"
            )));
        }
        for (file, text) in files.iter().filter(|(file, _)| !Path::new(file).exists()) {
            fs::write(file, text).map_err(|error| Refused(format!("cannot write {file}: {error}")))?;
        }
        let names: Vec<&str> = files.iter().map(|(file, _)| &file[..]).collect();
        output::print(&format!("wrote {}\nnext: {command} run {name}.toml --seeds 1..3\n", names.join(", ")));
        Ok(exit::PASSED)
    }
}

/// The files under the name of their system, and the module for Python if they need it. valkey differs from redis only
/// in the names of its programs.
fn adapted(name: &str, files: &[(&str, &str)]) -> Vec<(String, String)> {
    let module =
        files.iter().any(|(_, text)| text.contains("import reenact")).then_some(&("reenact.py", crate::run::MODULE));
    let adapt = |(file, text): &(&str, &str)| match name.starts_with("valkey")
        && !["resp.py", "wire.py", "reenact.py"].contains(file)
    {
        true => (file.replace("redis", "valkey").replace("cluster.py", "valkey-cluster.py"), as_valkey(text)),
        false => ((*file).to_owned(), (*text).to_owned()),
    };
    files.iter().chain(module).map(adapt).collect()
}

/// Adds the present day to a system file, or the date that an earlier `init` has written.
fn with_date(text: &str, earlier: &str) -> String {
    let today = format!("date = {} # the clocks begin here, so a later certificate is not yet valid", date::today());
    let line = earlier.lines().find(|line| line.starts_with("date = ")).unwrap_or(&today);
    match text.split_once("\n[run]\n") {
        Some((before, after)) => format!("{before}\n[run]\n{line}\n{after}"),
        None => format!("{text}\n[run]\n{line}\n"),
    }
}

fn as_valkey(text: &str) -> String {
    let text = text.replace("redis", "valkey").replace("Redis", "Valkey").replace(" cluster.py", " valkey-cluster.py");
    // Its scripts in Lua reach the server through the object `server`.
    text.replace("valkey.call(", "server.call(").replace("valkey.register_function(", "server.register_function(")
}
