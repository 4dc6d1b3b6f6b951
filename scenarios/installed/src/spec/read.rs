//! Parses the text of a system file, and refuses tables that contradict each other.

use std::sync::Arc;

use harness::plan::{Field, Fields, Nanos, PlanError, Problem, Size, Spot, Vocabulary, read_file};
use machine::disk::DiskModel;

use super::{
    Client, Installed, Limits, MACHINES_MAX, Parsed, SystemFile, aliases, choices, client, container, date,
    declared::Registry,
    faults, keys, node, operations,
    operator::Operator,
    paths::Paths,
    settings::{list, texts},
    steps,
    test::{self, Test},
    workloads,
};

/// The tables of a system file.
const TABLES: [&str; 13] = [
    "node",
    "images",
    "client",
    "workload",
    "test",
    "run",
    "choices",
    "role",
    "admin",
    "invariant",
    "path",
    "shell",
    "baseline",
];

impl SystemFile {
    /// Reads a system file. `folder` is the one that contains it.
    pub fn parse(text: &str, folder: &str) -> Result<Self, PlanError> {
        let system = Self::read_text(text, folder, true)?;
        // A procedure may name a machine that some runs lack, and some runs may have too many.
        for is_most in [false, true] {
            let text = choices::made(&system.text, |choice| choice.extreme(is_most));
            if text != system.text {
                let place = |problem| PlanError { problem, ..PlanError::at(&system.text, 0..0, Problem::Empty) };
                let explained = |error: PlanError| format!("with another value of `count`, {}", error.problem);
                Self::read_text(&text, folder, false).map_err(|error| place(Problem::Conflict(explained(error))))?;
            }
        }
        Ok(system)
    }

    /// Reads the text of a system file. With `draws_plans`, the file must also allow random plans. A plan has its steps
    /// already, so its file need not.
    pub fn read_text(text: &str, folder: &str, draws_plans: bool) -> Result<Self, PlanError> {
        // The shell would take a carriage return for a part of a word.
        let text = &text.replace("\r\n", "\n");
        let system = read_file(text, "the system file", &Vocabulary::default(), |file| {
            let system = Self(Arc::new(read_tables(text, folder, file)?));
            if let Some(run) = file.spot("run").filter(|_| draws_plans) {
                system.refuse_idle_plans(&run.fields("the table `run`")?)?;
            }
            Ok(system)
        })?;
        let recorded = || system.test.as_ref().and_then(|test| test.recorded(text, folder));
        match aliases::released_text(text).or_else(recorded) {
            Some(text) => Self::read_text(&text, folder, draws_plans),
            None => Ok(system),
        }
    }

    /// Whether a text is a system file, and not a plan. It may have errors.
    pub fn is_one(text: &str) -> bool {
        let begins =
            |word: &str| text.lines().any(|line| line.trim_start_matches('\u{feff}').trim_start().starts_with(word));
        (begins("[node") || begins("[test]")) && !begins("reenact")
    }

    /// Refuses a table `run` with which random plans would have none of the steps that it asks for.
    fn refuse_idle_plans(&self, run: &Fields<'_, '_>) -> Result<(), PlanError> {
        if let Some(spot) = run.spot("time").filter(|_| self.limits.time < Nanos::millis(1)) {
            return Err(spot.wrong_value("faults and operations need at least 1ms"));
        }
        let asked = &self.limits.faults;
        let Some(spot) = run.spot("faults").filter(|_| !asked.is_empty() && faults::suitable(self).is_empty()) else {
            return Ok(());
        };
        Err(spot.wrong_value(match faults::is_asked(self, steps::Kind::Upgrade) {
            true => "no node has `upgrade`; add the command of the other release to one",
            false if faults::is_asked(self, steps::Kind::Damage) => {
                "`damage` needs three machines with data, and a node whose key `damage` names its files"
            }
            false => "these faults need a second machine; add a client, or other faults",
        }))
    }
}

fn read_tables(text: &str, folder: &str, file: &Fields<'_, '_>) -> Result<Parsed, PlanError> {
    file.only(&TABLES)?;
    let test = Test::read(file)?;
    let is_lone_test = test.as_ref().is_some_and(|test| test.is_alone);
    let table = file.spot("node").or(file.spot("test")).ok_or_else(|| node::missing(file))?;
    let (nodes, wanted) = match test.as_ref().filter(|_| is_lone_test) {
        Some(test) => (vec![node::of_test(test, &table)?], 1),
        None => node::read_all(file, &table)?,
    };
    let of_client = file.spot("client").map(|spot| spot.fields("the client")).transpose()?;
    let run = file.spot("run").map(|spot| spot.fields("the table `run`")).transpose()?;
    let of_run = |key| run.as_ref().and_then(|run| run.spot(key));
    let workload_tables = workloads::read(file)?;
    // The operator applies the operations, so they need no machine of a client.
    let has_workloads =
        workloads::names(file)?.iter().any(|name| name != operations::NAME) || test.is_some() && !is_lone_test;
    let client = match &of_client {
        Some(fields) => client::read(fields, &nodes, has_workloads || file.spot("workload").is_some())?,
        None if has_workloads => Client::implied(),
        None => Client::default(),
    };
    let mut system = Parsed {
        text: text.to_owned(),
        folder: folder.to_owned(),
        limits: read_limits(run.as_ref())?,
        alarms: texts(of_run("alarms"))?,
        has_rollback: or_default(of_run("rollback"), true)?,
        is_rolling: or_default(of_run("rolling"), true)?,
        choices: choices::variables(file)?,
        paths: Paths::read(file)?,
        digests: container::digests(file)?,
        after: container::after(file, &nodes.iter().map(|node| &node.kind[..]).collect::<Vec<_>>())?,
        template: of_run("template").map(|spot| String::read(&spot)).transpose()?,
        operator: Operator::read(file, &nodes)?,
        has_faults: !is_lone_test && (of_run("faults").is_none() || !texts(of_run("faults"))?.is_empty()),
        without: list(of_run("without"), aliases::search_part)?,
        known: test::known(test.as_ref(), &texts(of_run("known"))?),
        date_ns: date::read(of_run("date"))?,
        nodes,
        client,
        workloads: Vec::new(),
        workload_tables,
        test,
    };
    for node in system.nodes.iter_mut().filter(|_| system.paths.upgrade.is_some()) {
        node.upgrade.get_or_insert_with(|| node.command.clone());
    }
    if let Some(spot) = file.spot("test").filter(|_| system.client.login.container.is_some()) {
        return Err(spot.wrong_value("a test uses the programs of this host, so the client can have no `image`"));
    }
    check_machines(&system, &table, wanted)?;
    if system.client.count > 0 && system.holders().is_empty() {
        let problem = "the client has no machine to ask: all have `stores = \"nothing\"`";
        return Err(of_client.as_ref().unwrap_or(file).error(Problem::Conflict(problem.to_owned())));
    }
    system.workloads = <Installed as Registry>::read(&system, file)?;
    Ok(system)
}

/// Refuses machines with which no run could work. `table` defines them, and asks for `wanted` ones.
fn check_machines(system: &Parsed, table: &Spot<'_, '_>, wanted: u64) -> Result<(), PlanError> {
    let clients = system.client.count;
    if system.members().next().is_none() {
        return Err(table.wrong_value("every machine sets `spare`, so none would start"));
    }
    let is_taken = |name: &str| {
        clients > 0 && name.starts_with("client") && name[6..].trim_start_matches('-').chars().all(char::is_numeric)
    };
    if let Some((_, spot)) = table.fields("the table of nodes")?.spots().find(|(_, spot)| is_taken(spot.key)) {
        return Err(spot.wrong_value("a client machine already uses this name; choose another one"));
    }
    if system.members().all(|node| system.nodes[node].is_kept_up) {
        return Err(table.wrong_value("every machine sets `keep-up`, so faults have no target"));
    }
    if system.nodes.len() as u64 + clients > MACHINES_MAX {
        let why = format!("{wanted} nodes and {clients} clients are more than {MACHINES_MAX} machines");
        return Err(table.wrong_value(why));
    }
    Ok(())
}

fn read_limits(run: Option<&Fields<'_, '_>>) -> Result<Limits, PlanError> {
    run.map(|run| run.only(&keys::of("run"))).transpose()?;
    let of_run = |key| run.and_then(|run| run.spot(key));
    let mut limits = Limits {
        time: or_default(of_run("time"), Nanos::secs(30))?,
        recovery: or_default(of_run("recovery"), Nanos::secs(60))?,
        faults: Vec::new(),
        disk: DiskModel::Ext4,
        disk_space: or_default(of_run("disk-space"), Size(1 << 30))?,
        log_space: or_default(of_run("log-space"), Size(32 << 20))?,
    };
    if let Some(spot) = of_run("disk") {
        limits.disk = choices::values(spot)?.iter().map(DiskModel::read).collect::<Result<Vec<_>, _>>()?[0];
    }
    if let Some(spot) = of_run("faults") {
        for item in spot.items("a list of steps")? {
            let released = aliases::released_word(&item, aliases::STEPS);
            limits.faults.push(released.map_or_else(|| item.word("kind of step", &steps::kinds()), Ok)?.to_owned());
        }
    }
    Ok(limits)
}

fn or_default<T: Field>(spot: Option<Spot<'_, '_>>, default: T) -> Result<T, PlanError> {
    spot.map_or(Ok(default), |spot| T::read(&spot))
}
