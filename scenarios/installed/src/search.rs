//! The scenarios of a system file, and their random plans.
//!
//! Each admin table has a scenario that aims faults into it, and so has an upgrade. The scenario `faults` mixes these
//! with all other situations. `search/README.md` describes each family of plans.
//!
//! | module | contents |
//! |---|---|
//! | `turns` | the families of plans, and the one that a seed gets |
//! | `settings`, `loads` | the knobs of a plan, and those for hot keys and full logs |
//! | `delivery` | the knobs for writes in pieces and for duplicates |
//! | `situation` | the situations of a system, and the steps that bring them about |
//! | `recording`, `recordings` | a run that records file operations and log lines, and all such runs of a system |
//! | `points` | the crash points in a recording run |
//! | `places` | the functions in a recording run at which threads can be held |
//! | `draw`, `single` | a plan in the making, and single steps |
//! | `chain` | steps that follow each other |
//! | `letters`, `covering` | the letters of the grammar, and the order in which rounds get them |
//! | `rounds` | the steps of the grammar |
//! | `crashes`, `rotation`, `holds`, `sweeps` | the other families |
//! | `survival`, `operations` | the plans for the states that survive, and their operations without a model |
//! | `delays` | the delays of threads, and the plans of a test without a system |

mod chain;
mod covering;
mod crashes;
mod delays;
mod delivery;
mod draw;
mod holds;
mod letters;
mod loads;
mod operations;
mod places;
mod points;
pub mod recording;
mod recordings;
mod rotation;
mod rounds;
mod settings;
mod single;
mod situation;
mod survival;
mod sweeps;
mod turns;

use harness::{GenerateOptions, Plan, Scenario, Seed, Stream, evidence::Row, plan::Nanos, system::Unplanned};

use self::{
    delivery::draw_delivery,
    draw::Draw,
    operations::Operations,
    recordings::Recordings,
    rounds::Pace,
    settings::{draw_knobs, draw_knobs_of_admin, draw_knobs_of_survival},
    situation::Situation,
    survival::Turn,
    turns::Family,
};
use crate::spec::{
    Installed, SystemFile, choices::Of, faults::suitable, kernel, knobs, operator::UPGRADE, settings::SearchPart,
    steps::Kind,
};

/// Random faults for the system that the command names.
pub const FAULTS: Scenario<Installed> = Scenario {
    name: "faults",
    doc: "Random faults, then time to recover, and questions to every machine.",
    histories: &[],
    generate: |seed, options| {
        let system = SystemFile::parse(IDLE, ".").expect("the text is valid");
        Planner { recordings: Recordings::default(), ..Planner::new(&system) }.plan("faults", seed, options)
    },
};

/// A result that a failed recording run prevents.
type OrUnplanned<T> = Result<T, Box<Unplanned<Installed>>>;

/// The system of a program that asks for a plan without a system file. No command does.
const IDLE: &str = "node.server.command = 'sleep infinity'";

/// Steps that follow each other may outlast the `time` of the system file by this multiple of it.
const OVERTIMES: u64 = 5;
const OVERTIME_MAX: Nanos = Nanos::secs(3600);

/// The knobs that a large campaign need not reach.
pub fn knobs_left_out(system: &SystemFile) -> Vec<&'static str> {
    let has_admin = system.operator.admins.iter().any(|admin| admin.is_drawn);
    let is_drawn = |name: &str| match name {
        _ if let Some(test) = system.lone_test() => delays::is_drawn(test, name),
        _ if system.has_only_operations() => name == knobs::SETTLED.name(),
        _ if delays::is_own(name) => false,
        _ if name == knobs::FORKS.name() => system.searches_with(SearchPart::Forks),
        _ if kernel::KERNELS.former_knobs.contains(&name) => false,
        _ if [knobs::OVERTIME.name(), knobs::PATIENCE.name(), knobs::FILL.name(), knobs::TCP_BREAKS.name()]
            .contains(&name) =>
        {
            false
        }
        _ if name == knobs::WORKLOAD.name() => system.workload_tables.len() > 1,
        _ if !system.has_faults => false,
        _ if delays::is_of_nodes(name) => has_delays(system),
        _ if name == knobs::SYNC_TIME.name() => system.searches_with(SearchPart::SlowSyncs),
        _ if name == knobs::TCP_SEGMENT.name() => system.searches_with(SearchPart::SplitWrites),
        _ if name == knobs::UDP_DUPLICATES.name() => system.searches_with(SearchPart::Duplicates),
        _ if name == knobs::REST.name() => system.searches_with(SearchPart::EarlyEnds),
        _ if name == knobs::VALUE_SIZE.name() => system.client.value_size.0 > 0,
        _ if [knobs::PACE, knobs::HOT_KEYS, knobs::CROWD].iter().any(|knob| knob.name() == name) => {
            system.searches_with(SearchPart::HotLoads)
        }
        _ if name == knobs::QUIET.name() => has_admin,
        _ if name == knobs::ONLY_KEYS.name() => has_admin && !system.workload_tables.is_empty(),
        _ => true,
    };
    knobs::TABLE.iter().map(|knob| knob.name).filter(|name| !is_drawn(name)).collect()
}

/// Whether plans may delay the threads of nodes. A delay is a short hold.
fn has_delays(system: &SystemFile) -> bool {
    system.searches_with(SearchPart::Delays) && suitable(system).contains(&Kind::Hold)
}

/// Makes the plans of one system file.
pub struct Planner {
    system: SystemFile,
    recordings: Recordings,
    operations: Operations,
    is_of_costs: bool,
}

impl Planner {
    pub fn new(system: &SystemFile) -> Self {
        let operations = Operations::default();
        let recordings = Recordings::of(system);
        Self { system: system.clone(), recordings, operations, is_of_costs: false }
    }

    /// Returns a planner for the measurement of costs. It draws only plans that need no recording run, without hot
    /// loads and checks, because steps that wait for the system would change with its costs.
    pub fn of_costs(self) -> Self {
        Self { is_of_costs: true, ..self }
    }

    /// Returns the position of the first of these scenarios and seeds whose plan needs no recording run.
    pub fn first_at_hand(self, wanted: &[(&str, u64)], options: &GenerateOptions) -> Option<usize> {
        // A plan with operations needs no recording run, but it may wait for `learn`.
        if self.system.operator.operations.is_some() {
            return None;
        }
        let planner = Self { recordings: self.recordings.withheld(), ..self };
        wanted.iter().position(|(scenario, seed)| {
            planner.plan(scenario, *seed, options);
            !planner.recordings.take_asked()
        })
    }

    /// Makes the recording runs, up to the first one with a violation that is not known. Returns its plan.
    pub fn failed_recording(&self) -> Option<Plan<Installed>> {
        self.recordings.first_violated().cloned()
    }

    /// The plan of a scenario and a seed, unless the set-up of a recording run that it needs has failed.
    pub fn try_plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> OrUnplanned<Plan<Installed>> {
        self.plan_with_evidence(scenario, seed, options).map(|(plan, _)| plan)
    }

    /// The plan of a scenario and a seed, with the evidence of the recording runs that it has needed.
    pub fn plan_with_evidence(
        &self,
        scenario: &str,
        seed: u64,
        options: &GenerateOptions,
    ) -> OrUnplanned<(Plan<Installed>, Vec<Row>)> {
        let (plan, evidence) = self.draw(scenario, seed, options);
        Ok((plan, evidence?))
    }

    /// The plan of a scenario and a seed, for callers that cannot fail. After a failed recording run, the plan lacks
    /// the aimed steps.
    pub fn plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> Plan<Installed> {
        self.draw(scenario, seed, options).0
    }

    fn draw(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> (Plan<Installed>, OrUnplanned<Vec<Row>>) {
        let (root, recordings) = (Seed::new(seed).split(scenario), self.recordings.reader());
        if let Some(test) = self.system.lone_test() {
            let mut plan = Plan::new(scenario, seed, self.choose(root, 1));
            delays::draw(&mut plan, test, &mut root.split("delays").stream());
            return (plan, Ok(Vec::new()));
        }
        let admin = self.system.operator.admins.iter().position(|admin| admin.name == scenario);
        let subject = admin.map(Situation::Admin).or((scenario == UPGRADE).then_some(Situation::Upgrade));
        let among_others = match survival::turn(&self.system, seed) {
            Some((Turn::Other, number)) => number.wrapping_add(1),
            Some((Turn::Clients, _)) if self.is_of_costs => seed,
            Some(turn) => return self.of_survival((scenario, seed), subject, turn, options),
            None => seed,
        };
        let (family, number, batch) = self.family(&recordings, subject, among_others, root);
        let choices = &mut root.split("choices").stream();
        let mut system = match (family, &batch) {
            (_, Some(batch)) => batch.variant.drawn(&self.system, batch.is_repeated, choices),
            // Other choices might start other programs, which lack the functions.
            (Family::Holds, _) => recordings.variants()[0].drawn(&self.system, false, choices),
            (Family::Rotation, _) => self.with_machines(true, choices),
            (Family::Fill, _) => self.with_machines(false, choices),
            // Replicas hide bugs, and each machine adds to the cost of a state.
            (Family::Sweep, _) => self.with_machines(number % 3 == 2, choices),
            (Family::Damage, _) => self.with_machines(true, choices),
            (Family::Rounds | Family::Blind | Family::Crashes, _) => {
                self.choose(root, admin.map_or(1, |admin| self.system.operator.admins[admin].machines))
            }
        };
        system.without.extend([SearchPart::HotLoads, SearchPart::Checks].into_iter().filter(|_| self.is_of_costs));
        let mut plan = Plan::<Installed>::new(scenario, seed, system.clone());
        plan.defects.clone_from(&options.defects);
        if system.has_faults {
            draw_knobs(&mut plan, &system, &mut root.split("knobs").stream(), family);
        }
        // The other families aim at the times of a recording run, which pieces and delays would move.
        let is_of_grammar = matches!(family, Family::Rounds | Family::Blind);
        if system.has_faults && is_of_grammar && !self.is_of_costs {
            draw_delivery(&mut plan, &system, &mut root.split("delivery").stream());
            if has_delays(&system) {
                delays::draw_for_nodes(&mut plan, &mut root.split("delays").stream());
            }
        }
        let time = system.limits.time.min(plan.knobs.get(knobs::TIME));
        let mut draw = Draw::new(&system, time, recordings, root.stream());
        let pace = match family {
            Family::Blind | Family::Damage => Pace::Blind,
            Family::Rounds if !draw.recordings.can_check() => Pace::Timed,
            _ => Pace::Waiting,
        };
        match (family, &batch) {
            (_, Some(batch)) => draw.crashes(batch, plan.knobs.get(knobs::SYNC_TIME)),
            (Family::Rotation, _) => draw.rotation(&mut plan, number),
            (Family::Holds, _) => draw.holds(subject, number),
            (Family::Fill, _) => draw.fill(&mut plan),
            (Family::Sweep, _) => draw.sweep(&mut plan, number),
            (Family::Damage, _) => draw.damage(),
            (Family::Rounds | Family::Blind | Family::Crashes, _) => {
                draw.rounds_of_grammar(subject, pace, (Seed::new(0).split(scenario), number));
            }
        }
        plan.trigger.extend(subject.map(trigger));
        if system.has_faults && (is_of_grammar || family == Family::Crashes) && !system.operator.admins.is_empty() {
            draw_knobs_of_admin(&mut plan, &system, &mut root.split("admin").stream(), family);
        }
        plan.knobs.set(knobs::FORKS, system.searches_with(SearchPart::Forks));
        if let count @ 2.. = system.workload_tables.len() as u64 {
            plan.knobs.set(knobs::WORKLOAD, workload_in_turn(among_others, admin, count));
        }
        if pace == Pace::Waiting {
            plan.knobs
                .set(knobs::OVERTIME, Nanos(time.0.saturating_mul(OVERTIMES) + draw.overtime.0).min(OVERTIME_MAX));
            if system.operator.admins.iter().any(|admin| !admin.is_command) {
                plan.knobs.set(knobs::PATIENCE, Nanos(system.limits.recovery.0 / 2));
            }
        }
        let evidence = draw.recordings.failure().map_or_else(|| Ok(draw.recordings.evidence()), |it| Err(Box::new(it)));
        plan.steps = draw.finish();
        (plan, evidence)
    }

    /// Draws a plan that tests the states that survive. The turn has the number of the plan among those of its kind.
    fn of_survival(
        &self,
        (scenario, seed): (&str, u64),
        subject: Option<Situation>,
        (turn, number): (Turn, u64),
        options: &GenerateOptions,
    ) -> (Plan<Installed>, OrUnplanned<Vec<Row>>) {
        let root = Seed::new(seed).split(scenario);
        let admin = if let Some(Situation::Admin(admin)) = subject { Some(admin) } else { None };
        let system = self.choose(root, admin.map_or(1, |it| self.system.operator.admins[it].machines));
        let mut plan = Plan::<Installed>::new(scenario, seed, system.clone());
        plan.defects.clone_from(&options.defects);
        let table = system.operator.operations.as_ref().filter(|_| turn == Turn::Operations);
        let operations = table.map(|table| self.operations.of(table, (&self.system, &system), (root, number)));
        let operations = match operations.transpose() {
            Ok(operations) => operations.unwrap_or_default(),
            Err(why) => return (plan.clone(), Err(Box::new(Unplanned::new(plan, why)))),
        };
        draw_knobs_of_survival(&mut plan, &system, &mut root.split("knobs").stream());
        if let count @ 2.. = system.workload_tables.len() as u64 {
            plan.knobs.set(knobs::WORKLOAD, workload_in_turn(number.wrapping_add(1), admin, count));
        }
        let mut draw = Draw::new(&system, system.limits.time, self.recordings.reader(), root.stream());
        draw.survival(subject, operations);
        plan.steps = draw.finish();
        plan.trigger.extend(subject.map(trigger));
        (plan, Ok(Vec::new()))
    }

    /// Returns the family of a seed's plan, the plan's number in it, and its crashes. A family that has nothing to aim
    /// at gives way to the grammar, with a number far from those that the grammar's own seeds get.
    fn family<'a>(
        &'a self,
        recordings: &recordings::Reader<'a>,
        subject: Option<Situation>,
        seed: u64,
        root: Seed,
    ) -> (Family, u64, Option<crashes::Batch<'a>>) {
        const FAR: u64 = 1 << 40;
        let largest = self.system.chosen(|choice| choice.extreme(true));
        let draw = Draw::new(&largest, largest.limits.time, self.recordings.reader(), root.stream());
        let (in_turn, number) = draw.turn(subject, seed);
        let instead = (Family::Rounds, number.wrapping_add(FAR), None);
        match in_turn {
            _ if self.is_of_costs => (Family::Blind, seed, None),
            Family::Holds if recordings.places(subject.unwrap_or(Situation::Work)).is_none() => instead,
            // Other clients do not wait for the sweep, and their data may be wrong until they have ended.
            Family::Sweep if !recordings.can_check() => instead,
            Family::Crashes => crashes::batch(recordings, subject, number)
                .map_or((Family::Rounds, number.wrapping_add(2 * FAR), None), |it| (Family::Crashes, number, Some(it))),
            other => (other, number, None),
        }
    }

    /// Draws the choices of the system file, with its most or its fewest machines.
    fn with_machines(&self, has_most: bool, stream: &mut Stream) -> SystemFile {
        self.system.chosen(|choice| match choice.of {
            Of::Count => choice.extreme(has_most),
            Of::Variable | Of::Disk => stream.below(choice.values.len() as u64) as usize,
        })
    }

    /// Draws the choices of the system file, with at least `machines` machines if the file allows that.
    fn choose(&self, seed: Seed, machines: u64) -> SystemFile {
        const ATTEMPTS: u64 = 16;
        let attempt = |number: u64| {
            let stream = &mut seed.split("choices").split(number).stream();
            self.system.chosen(|choice| stream.below(choice.values.len() as u64) as usize)
        };
        let mut all = (0..ATTEMPTS).map(attempt);
        all.find(|system| system.members().count() as u64 >= machines).unwrap_or_else(|| attempt(0))
    }
}

/// The fact that shows that a run has reached the subject of its scenario.
fn trigger(subject: Situation) -> String {
    if subject == Situation::Upgrade { "upgraded" } else { "admin-ended" }.to_owned()
}

/// Returns the number of a plan's workload, from 1 to `count`. `admin` is the position of the scenario's admin table.
///
/// The workloads take turns, so that few seeds or few scenarios reach them all. The families of plans take turns, too.
/// So the order shifts by one after each round, and each workload meets every family.
fn workload_in_turn(seed: u64, admin: Option<usize>, count: u64) -> u64 {
    /// The longest cycle of the families.
    const ROUND_MIN: u64 = 12;
    /// The fewest turns of each workload in a round.
    const TURNS_MIN: u64 = 3;
    let turn = turns::place(seed);
    let round = turn / ROUND_MIN.max(count * TURNS_MIN);
    let scenario = admin.map_or(0, |admin| admin as u64 + 1);
    1 + (turn % count + round + scenario) % count
}

/// Draws a time between `least` and `most`, with two significant digits. Each time is about as likely as its half.
fn spread(stream: &mut Stream, least: Nanos, most: Nanos) -> Nanos {
    let (least, most) = (least.0.clamp(1, most.0.max(1)), most.0.max(1));
    let low = least << stream.below(u64::from((most / least).ilog2()).max(1));
    let time = stream.range(low..=most.min(low.saturating_mul(3)));
    let unit = 10_u64.pow(time.ilog10().saturating_sub(1));
    Nanos(time / unit * unit)
}
