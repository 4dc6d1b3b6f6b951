//! Translates the definition of a cluster into a system file.

mod admin;

use std::{env::VarError, fmt::Write as _, path::PathBuf, time::Duration};

use cluster::{
    Definition, ROLLBACK, Script, Tolerate,
    definition::{Body, Group, Program, setting_variable},
    mistakes,
    property::Property,
    test::{Simulation, Workspace},
};
use env::event::Facts;
use failpoints::Site;
use runs::plan::{Nanos, field::quoted};

pub use self::admin::{LOSE, WIPE, join_table, restricted_tables};
use crate::{
    part::{DEFECTS_VARIABLE, Part},
    steps,
};

/// The name of the test's binary in the directory of the system file.
pub const TEST_LINK: &str = "test";

/// The system calls of a default test, which take about a CPU minute. A count gives the same seeds on every host.
pub const WORK_MAX: u64 = 1_500_000;

/// The default of `Cluster::recovers_within`.
const RECOVERY: Duration = Duration::from_secs(60);

/// The mean number of operations of a client in the fault phase.
const OPERATIONS_PER_CLIENT: u64 = 240;

/// The kinds of steps of `Cluster::without`, and the faults of a system file that each stands for.
const FAULTS: [(&str, &[&str]); 15] = [
    ("power-loss", &["power-loss", "sweep"]),
    ("restore", &["sweep"]),
    ("restart", &["kill", "restart"]),
    ("stop", &["restart"]),
    ("upgrade", &["upgrade"]),
    ("pause", &["pause"]),
    ("hold-task", &["hold"]),
    ("clock", &["clock"]),
    ("partition", &["partition"]),
    ("isolate", &["isolate"]),
    ("cut", &["cut"]),
    ("slow-link", &["slow-link"]),
    ("reset", &["reset"]),
    ("forget", &["forget"]),
    ("hang-disk", &["stall"]),
];

#[derive(Default)]
pub struct SystemFile {
    pub text: String,
    pub programs: Vec<LinkedProgram>,
    /// The scenarios that only madsim can run, each with the reason.
    pub unsupported: Vec<(&'static str, String)>,
    /// A description of everything that only madsim can run.
    pub left_out: Vec<String>,
}

/// A built program, and the name of the link to it.
pub struct LinkedProgram {
    pub link: String,
    pub path: PathBuf,
    /// Whether it is a declared release, which may be older than the sources.
    pub is_release: bool,
}

struct Writer<'a, F> {
    cluster: &'a Definition<F>,
    simulation: Option<&'a Simulation>,
    /// The `literal-env` key of nodes and clients.
    environment: String,
    file: SystemFile,
}

/// Returns the time for which a run waits for a start or an operation.
pub fn patience<F>(cluster: &Definition<F>) -> Nanos {
    Nanos(cluster.recovers_within.unwrap_or_default().max(RECOVERY).as_nanos() as u64)
}

/// Returns the machine of each client, in the order of `Definition::client_names`.
pub fn client_machines<F>(cluster: &Definition<F>) -> Vec<String> {
    let (with_keys, count) = (cluster.register_clients().len(), client_count(cluster));
    let numbers = (0..with_keys).chain(0..cluster.client_names().len() - with_keys);
    numbers
        .map(|number| if count == 1 { "client".to_owned() } else { format!("client-{}", number % count + 1) })
        .collect()
}

fn client_count<F>(cluster: &Definition<F>) -> usize {
    cluster.registers.as_ref().map_or(cluster.client_names().len(), |(count, _)| *count as usize)
}

/// Returns the built program that a group runs in a release, with the name of its link.
pub fn program_of<'a, F>(
    cluster: &'a Definition<F>,
    group: &'a Group<F>,
    release: &str,
) -> Option<(String, &'a Program)> {
    match cluster.release_programs.iter().find(|it| (it.0, it.1) == (group.name, release)) {
        Some((_, _, program)) => {
            let number = 1 + cluster.releases.iter().take_while(|other| **other != release).count();
            Some((format!("{}.release-{number}", group.name), program))
        }
        None if let Body::Program(program) = &group.body => Some((format!("{}.program", group.name), program)),
        None => None,
    }
}

impl SystemFile {
    pub fn new<F: Facts>(
        cluster: &Definition<F>,
        simulation: Option<&Simulation>,
        workspace: &Workspace,
        defects: &[String],
    ) -> Result<Self, String> {
        let mut writer = Writer { cluster, simulation, environment: String::new(), file: Self::default() };
        writer.file.text = "# `Cluster` writes this file at each start of its test.\n".to_owned();
        writer.add_variables(defects)?;
        cluster.groups.iter().for_each(|group| writer.add_group(group));
        writer.add_clients();
        writer.add_monitor();
        writer.add_roles();
        writer.add_settings();
        writer.add_operations();
        writer.add_member_changes();
        writer.add_scenarios()?;
        writer.add_run(workspace);
        if !cluster.messages.is_empty() {
            writer.file.left_out.push("filters for the kinds of `messages`".to_owned());
        }
        Ok(writer.file)
    }
}

fn list<T: AsRef<str>>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", items.into_iter().map(|item| quoted(item.as_ref())).collect::<Vec<_>>().join(", "))
}

impl<F: Facts> Writer<'_, F> {
    /// Adds a table, without the keys whose values are empty.
    fn table(&mut self, name: &str, keys: &[(&str, String)]) {
        let text = &mut self.file.text;
        writeln!(text, "\n[{name}]").expect("a String takes every write");
        let keys = keys.iter().filter(|(_, value)| !["", "[]"].contains(&value.as_str()));
        text.extend(keys.map(|(key, value)| format!("{key} = {value}\n")));
    }

    fn command(&self, part: &Part) -> String {
        part.command(self.simulation)
    }

    fn add_variables(&mut self, defects: &[String]) -> Result<(), String> {
        let mut entries = Vec::new();
        for name in &self.cluster.variables {
            match std::env::var(name) {
                // The value may be a secret, so each command takes it from its own environment.
                Ok(_) => entries.push(format!("{} = {}", quoted(name), quoted(&format!("${{env:{name}:0000:}}")))),
                Err(VarError::NotPresent) => {}
                Err(VarError::NotUnicode(_)) => return Err(format!("the variable `{name}` is not UTF-8; encode it")),
            }
        }
        if !defects.is_empty() {
            entries.push(format!("{DEFECTS_VARIABLE} = {}", quoted(&defects.join(" "))));
        }
        if !entries.is_empty() {
            self.environment = format!("{{ {} }}", entries.join(", "));
        }
        Ok(())
    }

    fn add_group(&mut self, group: &Group<F>) {
        let cluster = self.cluster;
        let mut commands = Vec::new();
        for release in 0..cluster.releases.len().max(1) {
            commands.push(self.command(&Part::Node { group: group.name.to_owned(), release }));
            let release = *cluster.releases.get(release).unwrap_or(&"");
            let is_release = cluster.release_programs.iter().any(|it| (it.0, it.1) == (group.name, release));
            if let Some((link, program)) = program_of(cluster, group, release) {
                self.file.programs.push(LinkedProgram { link, path: program.path.clone(), is_release });
            }
        }
        let command = commands.pop().expect("there is a release");
        let counts: Vec<u64> = group.counts.clone().into_iter().flatten().collect();
        let ready = cluster.ready.iter().find(|(name, _)| *name == group.name);
        let is_only_task = group.is_task() && cluster.release_programs.is_empty();
        let keys = [
            ("count", if let [count] = counts[..] { count.to_string() } else { format!("{counts:?}") }),
            ("command", quoted(&command)),
            ("older", list(commands)),
            ("ready", ready.map(|(_, fact)| format!("{{ fact = {} }}", quoted(fact))).unwrap_or_default()),
            // As on madsim, a stop completes tokio's `ctrl_c`.
            ("stop-signal", if is_only_task { quoted("SIGINT") } else { String::new() }),
            ("literal-env", self.environment.clone()),
            ("failpoints", if group.is_task() { self.failpoints() } else { String::new() }),
            ("damage", list(cluster.damaged_files().iter().filter(|_| !cluster.without.contains(&"damage-file")))),
        ];
        self.table(&format!("node.{}", group.name), &keys);
        if let Some(spare) = cluster.spare_of(group) {
            let shared = keys.into_iter().filter(|(key, _)| !["count", "damage"].contains(key));
            self.table(&format!("node.{spare}"), &Vec::from_iter(shared.chain([("spare", true.to_string())])));
        }
    }

    /// Returns the actions that random plans give each site.
    fn failpoints(&self) -> String {
        let sites = self.cluster.sites.iter().copied().flatten().filter(|site| !site.is_mark());
        let actions = |site: &Site| if site.waits() { list(["return", "sleep(200)"]) } else { list(["return"]) };
        let entries: Vec<String> = sites.map(|site| format!("{} = {}", quoted(site.name()), actions(site))).collect();
        let is_drawn = !entries.is_empty() && !self.cluster.without.contains(&"failpoint");
        if is_drawn { format!("{{ {} }}", entries.join(", ")) } else { String::new() }
    }

    fn fault_phase(&self) -> Nanos {
        Nanos(patience(self.cluster).0 / 5)
    }

    fn add_clients(&mut self) {
        let cluster = self.cluster;
        let own = cluster.own_clients();
        let mut keys = vec![
            ("programs", list(own.into_iter().map(|name| self.command(&Part::Client(name))))),
            ("count", client_count(cluster).max(1).to_string()),
            ("literal-env", self.environment.clone()),
        ];
        if cluster.registers.is_some() {
            keys.extend([
                ("command", quoted(&self.command(&Part::Keys))),
                ("linearizable", true.to_string()),
                ("numbers", true.to_string()),
                ("routes", true.to_string()),
                ("may-fail", if cluster.calls_may_fail { true.to_string() } else { String::new() }),
                ("keys", cluster.keys.to_string()),
                ("every", quoted(&Nanos(self.fault_phase().0 / OPERATIONS_PER_CLIENT).to_string())),
            ]);
        }
        self.table("client", &keys);
    }

    fn add_monitor(&mut self) {
        let Definition { invariants, goals, sometimes, groups, guards, .. } = self.cluster;
        let restricted: Vec<_> = guards.iter().flat_map(|guard| restricted_tables(self.cluster, guard.name)).collect();
        if invariants.len() + goals.len() + sometimes.len() + restricted.len() == 0 {
            return;
        }
        let names = |properties: &[Property<F>]| list(properties.iter().map(|property| property.name));
        let keys = [
            ("command", quoted(&self.command(&Part::Monitor))),
            ("invariants", names(invariants)),
            ("eventually", names(goals)),
            ("sometimes", names(sometimes)),
            ("restricts", list(restricted)),
            // They cost time, and only a definition for both simulators can expect them.
            ("reads", list(groups.iter().all(Group::is_task).then_some("files"))),
        ];
        self.table("monitor", &keys);
    }

    fn add_roles(&mut self) {
        let roles = self.cluster.roles.iter().map(|(name, fact)| (*name, format!("{{ fact = {} }}", quoted(fact))));
        if !self.cluster.roles.is_empty() {
            self.table("role", &roles.collect::<Vec<_>>());
        }
    }

    fn add_settings(&mut self) {
        let settings = &self.cluster.settings;
        let variables: Vec<String> = settings.iter().map(|(name, _)| setting_variable(name)).collect();
        let keys: Vec<_> =
            variables.iter().zip(settings).map(|(it, (_, values))| (it.as_str(), list(values))).collect();
        if !keys.is_empty() {
            self.table("choices", &keys);
        }
    }

    fn add_scenarios(&mut self) -> Result<(), String> {
        let nodes = steps::smallest_cluster(self.cluster);
        let mut procedures = Vec::new();
        for (position, (name, _)) in self.cluster.scenarios.iter().enumerate() {
            let plans = Script::SAMPLED_SEEDS.map(|seed| steps::translate(self.cluster, position, seed, &nodes));
            match plans.collect::<Result<Vec<_>, _>>() {
                Ok(plans) if plans[0].steps.is_empty() => return Err(mistakes::empty_scenario(name)),
                Ok(plans) => {
                    procedures.extend(plans.into_iter().flat_map(|plan| plan.procedures));
                    let command = self.command(&Part::Scenario((*name).to_owned()));
                    self.table(&format!("scenario.{name}"), &[("generate", quoted(&command))]);
                }
                Err(steps::Untranslated::Invalid(why)) => {
                    return Err(format!("the scenario `{name}` is invalid: {why}"));
                }
                Err(steps::Untranslated::Unsupported(why)) if !self.cluster.groups.iter().all(Group::is_task) => {
                    return Err(format!(
                        "the scenario `{name}` has {why}, which real processes do not support; remove it"
                    ));
                }
                Err(steps::Untranslated::Unsupported(why)) => {
                    self.file.left_out.push(format!("the scenario `{name}`, because of {why}"));
                    self.file.unsupported.push((name, why));
                }
            }
        }
        self.add_procedures_of_steps(&procedures);
        Ok(())
    }

    fn add_run(&mut self, workspace: &Workspace) {
        let cluster = self.cluster;
        let has_disk_errors =
            cluster.tolerated.contains(&Tolerate::DiskErrors) && !cluster.without.contains(&"disk-fault");
        let disk_errors = ["disk-fault", "disk-full"];
        let excluded = FAULTS.iter().filter(|(kind, _)| cluster.without.contains(kind)).flat_map(|(_, faults)| *faults);
        // A `Cluster` promises to survive only the errors that it declares.
        let undeclared = ["failed-call", "kill-process"].iter().chain(disk_errors.iter().filter(|_| !has_disk_errors));
        let recovery = cluster.recovery_limit().unwrap_or(patience(cluster));
        let keys = [
            ("time", quoted(&self.fault_phase().to_string())),
            ("recovery", quoted(&recovery.to_string())),
            ("work", WORK_MAX.to_string()),
            ("exempt", list(&cluster.exempt)),
            ("excuse-panics", false.to_string()),
            ("facts", list(F::kinds().iter().map(|kind| kind.name))),
            ("crates", if cluster.crates.is_empty() { list(&workspace.crates) } else { list(&cluster.crates) }),
            ("with-faults", list(disk_errors.iter().filter(|_| has_disk_errors))),
            ("without-faults", list(undeclared.chain(excluded))),
            ("at-most-out", cluster.out_max.map(|count| count.to_string()).unwrap_or_default()),
            ("rollback", if cluster.without.contains(&ROLLBACK) { false.to_string() } else { String::new() }),
        ];
        self.table("run", &keys);
    }
}
