//! Parses the text of a system file into a [`SystemFile`].
//!
//! The sibling modules parse the individual tables. This one puts them together, parses `[run]`, and rejects tables
//! that contradict each other.

use std::sync::Arc;

use harness::plan::{Field, Fields, Nanos, PlanError, Problem, Size, Spot, Vocabulary, read_file};
use machine::disk::DiskModel;

use super::settings::SearchPart;
use super::{
    Client, Installed, Limits, MACHINES_MAX, ParsedSystem, SystemFile, choices, client, container, date,
    declared::Registry,
    faults, keys, known, node, operations,
    operator::Operator,
    paths::Paths,
    settings::{read_list, read_patterns},
    steps,
    test::Test,
    workloads,
};
use crate::migrate::system_file as old_names;

/// The top-level tables that a system file may contain. Reenact itself adds the last three for a test.
const TOP_LEVEL_TABLES: [&str; 16] = [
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
    "monitor",
    "scenario",
    "path",
    "shell",
    "baseline",
    "rerun",
];

impl SystemFile {
    /// Returns this file with a `[rerun]` table, and with the same choices. Returns `None` if that is not a valid file.
    pub(crate) fn with_rerun(&self, rerun: &super::test::Rerun) -> Option<Self> {
        let file = Self::parse(&rerun.add_to(&self.text), &self.directory).ok()?;
        Some(super::choices::carry_over(&file, self).0)
    }

    /// Parses the text of a system file that the user wrote, and checks that it can produce random plans with both the
    /// smallest and the largest value of each `count` list. `directory` is the one that contains the file.
    pub fn parse(text: &str, directory: &str) -> Result<Self, PlanError> {
        let generates_plans = true;
        let system = Self::read_text(text, directory, generates_plans)?;

        // With the fewest machines, a procedure may name one that doesn't exist. With the most, there may be too many.
        for largest in [false, true] {
            let variant = choices::pick_values(&system.text, |choice| choice.extreme_count_index(largest));
            if variant != system.text
                && let Err(error) = Self::parse_for_plan(&variant, directory)
            {
                // The error's position is in the rewritten text, so point to the start of the file instead.
                let problem = Problem::Conflict(format!("with another value of `count`, {}", error.problem));
                return Err(PlanError::at(&system.text, 0..0, problem));
            }
        }
        Ok(system)
    }

    /// Parses the copy of a system file that a plan embeds. The plan already has its steps, so unlike [`Self::parse`],
    /// this does not check that the file can produce random plans.
    pub fn parse_for_plan(text: &str, directory: &str) -> Result<Self, PlanError> {
        let generates_plans = false;
        Self::read_text(text, directory, generates_plans)
    }

    /// Parses the text of a system file, using the first value of each list of choices.
    ///
    /// If `generates_plans` is true, the `[run]` table must also allow random plans to do something.
    ///
    /// The result's `text` may differ from the argument: old names and aliases are replaced, and a test with
    /// `surroundings = "shell"` gains a `[shell]` table that records the current environment.
    fn read_text(text: &str, directory: &str, generates_plans: bool) -> Result<Self, PlanError> {
        // The shell would treat a carriage return as part of a word.
        let text = &text.replace("\r\n", "\n");
        let system = parse_toml(text, |file| {
            let system = Self(Arc::new(read_tables(text, directory, file)?));
            if generates_plans && let Some(run) = file.spot("run") {
                system.validate_for_random_plans(&run.fields("the table `run`")?)?;
            }
            Ok(system)
        })?;

        let with_shell_table = || system.test.as_ref().and_then(|test| test.append_shell_table(text, directory));
        match with_current_names(text).or_else(with_shell_table) {
            Some(rewritten) => Self::read_text(&rewritten, directory, generates_plans),
            None => Ok(system),
        }
    }

    /// Rejects a `[run]` table with which random plans would do nothing: its `time` is below 1 ms, or none of the
    /// `faults` that it lists applies to this system.
    fn validate_for_random_plans(&self, run: &Fields<'_, '_>) -> Result<(), PlanError> {
        if let Some(spot) = run.spot("time")
            && self.limits.time < Nanos::millis(1)
        {
            return Err(spot.wrong_value("faults and operations need at least 1ms"));
        }

        let Some(spot) = run.spot("faults") else { return Ok(()) };
        if self.limits.faults.is_empty() || !faults::applicable_faults(self).is_empty() {
            return Ok(());
        }
        let reason = if faults::is_listed_in_faults(self, steps::StepKind::Upgrade) {
            "no node has `upgrade`; add the command of the other release to one"
        } else if faults::is_listed_in_faults(self, steps::StepKind::Damage) {
            "`damage` needs three machines with data, and a node whose key `damage` names its files"
        } else {
            "these faults need a second machine; add a client, or other faults"
        };
        Err(spot.wrong_value(reason))
    }
}

/// Parses the text of a system file as TOML, and calls `read` with its top-level table.
pub(super) fn parse_toml<T>(
    text: &str,
    read: impl FnOnce(&Fields<'_, '_>) -> Result<T, PlanError>,
) -> Result<T, PlanError> {
    read_file(text, "the system file", &Vocabulary::default(), read)
}

/// Returns the entries of the table called `name` in `file`, without validating anything. There are none if the key is
/// absent or is not a table.
pub(super) fn table_entries<'a, 'i>(
    file: &Fields<'a, 'i>,
    name: &str,
) -> impl Iterator<Item = Spot<'a, 'i>> + use<'a, 'i> {
    let table = file.spot(name).and_then(|spot| spot.fields("").ok());
    table.into_iter().flat_map(|table| table.spots()).map(|(_, spot)| spot)
}

/// Parses every table of a system file, and checks that they are consistent. `file` is the top-level table of `text`.
fn read_tables(text: &str, directory: &str, file: &Fields<'_, '_>) -> Result<ParsedSystem, PlanError> {
    file.only(&TOP_LEVEL_TABLES)?;

    let test = Test::read(file)?;
    let is_standalone_test = test.as_ref().is_some_and(|test| test.is_standalone);
    let machines_spot = file.spot("node").or(file.spot("test")).ok_or_else(|| node::no_nodes_error(file))?;
    let (nodes, requested_nodes) = match &test {
        Some(test) if is_standalone_test => (vec![node::for_standalone_test(test, &machines_spot)?], 1),
        _ => node::read_all(file, &machines_spot)?,
    };

    let client_table = file.spot("client").map(|spot| spot.fields("the client")).transpose()?;
    let run_table = file.spot("run").map(|spot| spot.fields("the table `run`")).transpose()?;
    let run_key = |key| run_table.as_ref().and_then(|run| run.spot(key));

    let workload_tables = workloads::read(file)?;
    // `[workload.operations]` runs on the machine for admin commands, so it needs no client machine.
    let needs_client_machine = workloads::table_names(file)?.iter().any(|name| name != operations::NAME)
        || (test.is_some() && !is_standalone_test);
    let has_workloads = needs_client_machine || file.spot("workload").or(file.spot("monitor")).is_some();
    let client = match &client_table {
        Some(fields) => client::read(fields, &nodes, has_workloads)?,
        None if needs_client_machine => Client::implied(),
        None => Client::default(),
    };

    let node_kinds: Vec<&str> = nodes.iter().map(|node| node.kind.as_str()).collect();
    let known = known::read(run_key("known"))?;
    let mut system = ParsedSystem {
        text: text.to_owned(),
        directory: directory.to_owned(),
        limits: read_limits(run_table.as_ref())?,
        alarms: read_patterns(run_key("alarms"))?,
        named_scenarios: super::scenarios::read(file, text)?,
        facts: read_patterns(run_key("facts"))?,
        exempt: read_patterns(run_key("exempt"))?,
        default_work: run_key("work").map(|spot| u64::read(&spot)).transpose()?,
        excuses_panics: run_key("excuse-panics").map_or(Ok(true), |spot| bool::read(&spot))?,
        crates: read_patterns(run_key("crates"))?.iter().map(|name| name.replace('-', "_")).collect(),
        has_rollback: read_or(run_key("rollback"), true)?,
        is_rolling: read_or(run_key("rolling"), true)?,
        choices: choices::read_variables(file)?,
        paths: Paths::read(file)?,
        digests: container::read_digests(file)?,
        start_dependencies: container::read_start_dependencies(file, &node_kinds)?,
        template: run_key("template").map(|spot| String::read(&spot)).transpose()?,
        operator: Operator::read(file, &nodes)?,
        has_faults: !is_standalone_test
            && (run_key("faults").is_none() || !read_patterns(run_key("faults"))?.is_empty()),
        disabled_search_parts: read_list(run_key("without"), read_search_part)?.into_iter().flatten().collect(),
        known: known.accepted,
        known_hints: known.hints,
        date_ns: date::read(run_key("date"))?,
        nodes,
        client,
        workloads: Vec::new(),
        workload_tables,
        test,
    };

    // With an upgrade directory, a node can upgrade by running the same command with a different `PATH`.
    if system.paths.upgrade.is_some() {
        for node in &mut system.nodes {
            node.upgrade.get_or_insert_with(|| node.command.clone());
        }
    }

    if let Some(spot) = file.spot("test")
        && system.client.login.container.is_some()
    {
        return Err(spot.wrong_value("a test uses the programs of this host, so the client can have no `image`"));
    }
    validate_machines(&system, &machines_spot, requested_nodes)?;
    if system.client.count > 0 && system.data_nodes().is_empty() {
        let problem = "the client has no machine to ask: all have `stores = \"nothing\"`";
        return Err(client_table.as_ref().unwrap_or(file).error(Problem::Conflict(problem.to_owned())));
    }

    system.operator.has_generators = system.named_scenarios.iter().any(|scenario| scenario.is_generated);
    // A role or a `ready` key needs its fact, even if `facts` does not list it.
    let roles = system.operator.roles.iter().filter_map(|(_, role)| role.fact());
    for fact in roles.chain(system.nodes.iter().filter_map(|node| node.ready_fact.as_deref())) {
        if !system.facts.iter().any(|listed| listed == fact) {
            system.facts.push(fact.to_owned());
        }
    }

    system.workloads = <Installed as Registry>::read(&system, file)?;
    Ok(system)
}

/// Rejects a set of machines with which no run could work: all are spare, all set `keep-up`, a node has a client's
/// name, or there are too many.
///
/// `table` is the `node` or `test` table that defines them, and `requested_nodes` is the number that it asks for.
fn validate_machines(system: &ParsedSystem, table: &Spot<'_, '_>, requested_nodes: u64) -> Result<(), PlanError> {
    let clients = system.client.count;
    if system.members().next().is_none() {
        return Err(table.wrong_value("every machine sets `spare`, so none would start"));
    }
    for (_, spot) in table.fields("the table of nodes")?.spots() {
        if clients > 0 && looks_like_client_name(spot.key) {
            return Err(spot.wrong_value("a client machine already uses this name; choose another one"));
        }
    }
    if system.members().all(|node| system.nodes[node].is_kept_up) {
        return Err(table.wrong_value("every machine sets `keep-up`, so faults have no target"));
    }
    if system.nodes.len() as u64 + clients > MACHINES_MAX {
        let why = format!("{requested_nodes} nodes and {clients} clients are more than {MACHINES_MAX} machines");
        return Err(table.wrong_value(why));
    }
    Ok(())
}

/// Whether a node's name could collide with that of a client machine: it is `client`, optionally followed by a number.
fn looks_like_client_name(name: &str) -> bool {
    name.strip_prefix("client").is_some_and(|rest| rest.trim_start_matches('-').chars().all(char::is_numeric))
}

/// Parses the time limits, size limits, disk model and fault kinds in `[run]`, with defaults for whatever is absent.
/// Also rejects unknown keys in that table.
fn read_limits(run: Option<&Fields<'_, '_>>) -> Result<Limits, PlanError> {
    if let Some(run) = run {
        run.only(&keys::in_table("run"))?;
    }
    let run_key = |key| run.and_then(|run| run.spot(key));

    let mut limits = Limits {
        time: read_or(run_key("time"), super::DEFAULT_TIME)?,
        recovery: read_or(run_key("recovery"), Nanos::secs(60))?,
        faults: read_list(run_key("faults"), read_fault)?,
        added_faults: read_list(run_key("with-faults"), read_fault)?,
        removed_faults: read_list(run_key("without-faults"), read_fault)?,
        out_max: run_key("at-most-out").map(|spot| u64::read(&spot)).transpose()?,
        disk: DiskModel::Ext4,
        disk_space: read_or(run_key("disk-space"), Size(1 << 30))?,
        log_space: read_or(run_key("log-space"), Size(32 << 20))?,
    };
    if let Some(spot) = run_key("disk") {
        // A list stands for its first value, but all of them must be valid.
        let models = choices::one_or_many(spot)?.iter().map(DiskModel::read).collect::<Result<Vec<_>, _>>()?;
        limits.disk = models[0];
    }
    Ok(limits)
}

fn read_fault(item: &Spot<'_, '_>) -> Result<String, PlanError> {
    let (alias, name) = steps::CLEAN_RESTART;
    let kind = if item.text("") == Ok(alias) { name } else { item.word("kind of step", &steps::kind_names())? };
    Ok(kind.to_owned())
}

/// Parses an entry of the `without` key. Returns `None` if it has no effect.
fn read_search_part(entry: &Spot<'_, '_>) -> Result<Option<SearchPart>, PlanError> {
    if old_names::is_removed_search_part(entry) {
        return Ok(None);
    }
    match old_names::renamed_search_part(entry) {
        Some(name) => Ok(SearchPart::ALL.iter().copied().find(|part| part.as_str() == name)),
        None => SearchPart::read(entry).map(Some),
    }
}

/// Rewrites the text of a valid system file without old names and aliases. Returns `None` if it has none.
fn with_current_names(text: &str) -> Option<String> {
    let find_edits = |file: &Fields<'_, '_>| {
        let mut edits = old_names::edits(file);
        let (alias, name) = steps::CLEAN_RESTART;
        if let Some(faults) = table_entries(file, "run").find(|spot| spot.key == "faults") {
            let aliases = faults.items("")?.filter(|fault| fault.text("") == Ok(alias));
            edits.extend(aliases.map(|fault| (fault.value.span(), format!("\"{name}\""))));
        }
        Ok(edits)
    };
    let mut edits = parse_toml(text, find_edits).ok().filter(|edits| !edits.is_empty())?;

    // Work from the end, so that an edit does not shift the spans of the remaining ones.
    edits.sort_by_key(|(span, _)| span.start);
    let mut text = text.to_owned();
    for (span, replacement) in edits.into_iter().rev() {
        text.replace_range(span, &replacement);
    }
    Some(text)
}

/// Parses the value of an optional key, or returns `default` if the key is absent.
fn read_or<T: Field>(spot: Option<Spot<'_, '_>>, default: T) -> Result<T, PlanError> {
    spot.map_or(Ok(default), |spot| T::read(&spot))
}
