//! The `init` command, which writes a built-in template (a system file and its scripts) into the current directory.
//!
//! The templates are embedded in the binary. `systems` links to them, so that this crate's package has them too.

use std::{fs, path::Path};

use harness::{System as _, cli::output, error::Refused, exit};

use crate::spec::{Installed, date};

/// Embeds the named files from the `systems` directory, as a slice of `(name, contents)` pairs.
macro_rules! files {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../../systems/", $name)))),*] };
}

/// A built-in example system that `init` can write.
struct Template {
    /// The name that the user passes to `init`.
    name: &'static str,
    /// The one-line description in the list of templates.
    description: &'static str,
    /// The name and contents of each file. The first one is the system file.
    files: &'static [(&'static str, &'static str)],
}

/// The files of the `redis` template, from which the `valkey` template is derived.
const REDIS_FILES: &[(&str, &str)] = files![
    "redis.toml",
    "redis.py",
    "redis-admin.py",
    "redis-stream.py",
    "redis-state.py",
    "resp.py",
    "wire.py",
    "effects.py"
];

/// The files of the `redis-commands` template, from which `valkey-commands` is derived.
const REDIS_COMMANDS_FILES: &[(&str, &str)] = files![
    "redis-commands.toml",
    "redis-generate.py",
    "redis-apply.py",
    "redis-state.py",
    "redis-operate.py",
    "wire.py"
];

/// The files of the `redis-cluster` template, from which `valkey-cluster` is derived.
const REDIS_CLUSTER_FILES: &[(&str, &str)] = files!["redis-cluster.toml", "cluster.py", "resp.py"];

/// All built-in templates, in the order in which `init` lists them.
const SYSTEMS: &[Template] = &[
    Template {
        name: "command",
        description: "one command that changes files, such as a migration",
        files: files!["command.toml", "command-migrate.sh"],
    },
    Template {
        name: "etcd",
        description: "etcd with three members, or one",
        files: files!["etcd.toml", "etcd.py", "etcd-admin.py", "etcd-workloads.py", "etcd-leaders.awk", "effects.py"],
    },
    Template {
        name: "etcd-requests",
        description: "etcd with random requests for keys, leases, users and roles",
        files: files!["etcd-requests.toml", "etcd-generate.py", "etcd-apply.py", "etcd-state.py", "etcd.py"],
    },
    Template {
        name: "galera",
        description: "MariaDB with Galera on three machines",
        files: files!["galera.toml", "galera.py", "galera-start.py"],
    },
    Template { name: "memcached", description: "one memcached", files: files!["memcached.toml", "memcached.py"] },
    Template {
        name: "mongodb",
        description: "a replica set of MongoDB",
        files: files!["mongodb.toml", "mongodb.py", "mongodb-transactions.py"],
    },
    Template {
        name: "mongodb-sharded",
        description: "MongoDB with two shards",
        files: files!["mongodb-sharded.toml", "mongodb-sharded.py", "mongodb-transactions.py"],
    },
    Template {
        name: "nats",
        description: "NATS with a stream on three members, or one",
        files: files!["nats.toml", "nats.py", "nats-admin.py", "nats-stream.py", "effects.py"],
    },
    Template { name: "nginx", description: "nginx as a proxy", files: files!["nginx.toml", "nginx.conf", "nginx.sh"] },
    Template {
        name: "patroni",
        description: "PostgreSQL with a standby under Patroni",
        files: files!["patroni.toml", "patroni_client.py"],
    },
    Template {
        name: "postgres",
        description: "PostgreSQL with a standby, or alone",
        files: files!["postgres.toml", "postgres.py", "postgres-admin.py", "effects.py"],
    },
    Template {
        name: "postgres-transactions",
        description: "one PostgreSQL with serializable transactions",
        files: files!["postgres-transactions.toml", "postgres-transactions.py"],
    },
    Template {
        name: "rabbitmq",
        description: "RabbitMQ with a quorum queue on three nodes",
        files: files!["rabbitmq.toml", "rabbitmq.py"],
    },
    Template { name: "redis", description: "redis with a replica, or alone", files: REDIS_FILES },
    Template { name: "redis-cluster", description: "Redis Cluster with six machines", files: REDIS_CLUSTER_FILES },
    Template {
        name: "redis-commands",
        description: "redis with random commands of all types",
        files: REDIS_COMMANDS_FILES,
    },
    Template {
        name: "redis-sentinel",
        description: "redis with a replica and three sentinels",
        files: files!["redis-sentinel.toml", "redis-sentinel.sh"],
    },
    Template {
        name: "shop",
        description: "an API with PostgreSQL and a worker, and a planted bug",
        files: files!["shop.toml", "shop.py", "shop-client.py"],
    },
    Template {
        name: "skeleton",
        description: "a commented starting point for your own system",
        files: files!["skeleton.toml", "skeleton-server.py", "skeleton-client.py"],
    },
    Template { name: "valkey", description: "valkey with a replica, or alone", files: REDIS_FILES },
    Template {
        name: "valkey-cluster",
        description: "a cluster of valkey with six machines",
        files: REDIS_CLUSTER_FILES,
    },
    Template {
        name: "valkey-commands",
        description: "valkey with random commands of all types",
        files: REDIS_COMMANDS_FILES,
    },
    Template {
        name: "zookeeper",
        description: "ZooKeeper with three members, or one",
        files: files!["zookeeper.toml", "zookeeper.py", "zookeeper-lock.py"],
    },
];

/// Arguments of `init`.
#[derive(clap::Args)]
pub struct Args {
    /// The template [default: lists them]
    #[arg(value_name = "NAME")]
    name: Option<String>,
}

impl Args {
    /// Runs the `init` command: writes the files of the named template, or lists the templates if there is no name. If
    /// one of the files already exists with different contents, it writes nothing. Returns the exit status.
    pub fn init(&self) -> Result<u8, Refused> {
        let command = harness::called::command(Installed::COMMAND);
        let Some(name) = &self.name else {
            let row = |Template { name, description, .. }: &Template| format!("{name:<23}{description}\n");
            let rows: String = SYSTEMS.iter().map(row).collect();
            output::print(&format!(
                "{rows}\n`{command} init NAME` writes the files of a system into this directory.\n"
            ));
            return Ok(exit::PASSED);
        };

        let name = name.trim_end_matches(".toml").to_lowercase().replace("postgresql", "postgres");
        let Some(template) = SYSTEMS.iter().find(|template| template.name == name) else {
            let names: Vec<&str> = SYSTEMS.iter().map(|template| template.name).collect();
            return Err(Refused(format!(
                "there is no built-in template `{name}`; the templates are: {}",
                names.join(", ")
            )));
        };

        let mut files = template.files_to_write();
        let (system_file_name, system_file_text) = &mut files[0];
        let existing_text = fs::read_to_string(system_file_name).unwrap_or_default();
        *system_file_text = with_date(system_file_text, &existing_text);

        if let Some((file, _)) = files.iter().find(|(file, text)| exists_with_other_contents(file, text)) {
            return Err(Refused(format!(
                "{file} already exists with different contents; move it, or use an empty directory"
            )));
        }
        for (file, text) in &files {
            if !Path::new(file).exists() {
                fs::write(file, text).map_err(|error| Refused(format!("cannot write {file}: {error}")))?;
            }
        }

        let names: Vec<&str> = files.iter().map(|(file, _)| file.as_str()).collect();
        let arguments = template.first_run_arguments();
        output::print(&format!("wrote {}\nnext: {command} run {name}.toml {arguments}\n", names.join(", ")));
        Ok(exit::PASSED)
    }
}

impl Template {
    /// Returns the arguments of the `run` command that `init` suggests. Files with many admin tables have as many
    /// scenarios, so they get only `faults`, with the seeds that fit into two CPU minutes on a slow host.
    fn first_run_arguments(&self) -> &'static str {
        match self.name {
            "redis" | "valkey" => "faults --seeds 1..20",
            "etcd" => "faults --seeds 1..10",
            "nats" => "faults --seeds 1..6",
            "postgres" => "faults --seeds 1..4",
            _ => "--seeds 1..3",
        }
    }

    /// Returns the name and contents of each file that `init` writes, starting with the system file. Adds the
    /// `reenact.py` module if a script imports it.
    ///
    /// The valkey templates reuse the redis files with the names replaced, because only the program names differ.
    fn files_to_write(&self) -> Vec<(String, String)> {
        /// The Python modules that the valkey templates use without any renaming.
        const SHARED_MODULES: [&str; 3] = ["resp.py", "wire.py", "reenact.py"];

        let mut files = self.files.to_vec();
        if files.iter().any(|(_, text)| text.contains("import reenact")) {
            files.push(("reenact.py", crate::run::FULL_PYTHON_MODULE));
        }

        let is_valkey = self.name.starts_with("valkey");
        let adapt = |(file, text): (&str, &str)| {
            if is_valkey && !SHARED_MODULES.contains(&file) {
                (file.replace("redis", "valkey").replace("cluster.py", "valkey-cluster.py"), redis_to_valkey(text))
            } else {
                (file.to_owned(), text.to_owned())
            }
        };
        files.into_iter().map(adapt).collect()
    }
}

/// Whether something exists at `path` that is not a readable file with exactly these contents. A dangling symlink
/// counts, too.
fn exists_with_other_contents(path: &str, contents: &str) -> bool {
    Path::new(path).symlink_metadata().is_ok() && !fs::read(path).is_ok_and(|existing| existing == contents.as_bytes())
}

/// Returns the system file `text` with today's `date` added to its `[run]` table.
///
/// `existing_text` is the file that an earlier `init` wrote, or empty. If it contains a date, that date is used
/// instead, so that repeating `init` on a later day produces the same file.
fn with_date(text: &str, existing_text: &str) -> String {
    let today = format!("date = {} # the clocks begin here, so a later certificate is not yet valid", date::today());
    let line = existing_text.lines().find(|line| line.starts_with("date = ")).unwrap_or(&today);
    match text.split_once("\n[run]\n") {
        Some((before, after)) => format!("{before}\n[run]\n{line}\n{after}"),
        None => format!("{text}\n[run]\n{line}\n"),
    }
}

/// Rewrites the contents of a redis template file for valkey, by replacing program and file names.
fn redis_to_valkey(text: &str) -> String {
    // Links to findings must keep their anchors.
    let rename = |word: &str| if word.contains(".md#") { word.to_owned() } else { word.replace("redis", "valkey") };
    let text: String = text.split_inclusive(char::is_whitespace).map(rename).collect();
    let text = text.replace("Redis", "Valkey").replace(" cluster.py", " valkey-cluster.py");
    // In valkey's Lua scripts, the `redis` object is called `server`, not `valkey`.
    text.replace("valkey.call(", "server.call(").replace("valkey.register_function(", "server.register_function(")
}
