//! The scenarios of a system file, and their random plans.
//!
//! Each admin table has a scenario that aims faults into it, and so has an upgrade. The scenario `faults` mixes these
//! with all other situations. `search/README.md` describes each family of plans.
//!
//! | module | contents |
//! |---|---|
//! | `families`, `turns` | the table of the families of plans, and the one that a seed gets |
//! | `settings`, `loads` | the knobs of a plan, and those for hot keys and full logs |
//! | `delivery` | the knobs for writes in pieces and for duplicates |
//! | `situation` | the situations of a system, and the steps that bring them about |
//! | `recording`, `recordings` | a run that records file operations and log lines, and all such runs of a system |
//! | `points` | the crash points and the calls in a recording run |
//! | `places` | the functions in a recording run at which threads can be held |
//! | `draw`, `single` | a plan in the making, and single steps |
//! | `chain`, `marks` | steps that follow each other, and the removal of those that only order others |
//! | `focus` | the things on which a user wants the search to concentrate |
//! | `letters`, `covering` | the letters of the grammar, and the order in which rounds get them |
//! | `rounds`, `short` | the long and the short rounds of the grammar |
//! | `rotation`, `sweeps` | the other families |
//! | `survival`, `operations` | the plans for the states that survive, and their operations without a model |
//! | `delays` | the delays of threads, and the plans of a test without a system |

mod chain;
mod covering;
mod delays;
mod delivery;
mod draw;
mod families;
mod focus;
mod letters;
mod loads;
mod marks;
mod operations;
mod places;
mod points;
pub mod recording;
mod recordings;
mod rotation;
mod rounds;
mod settings;
mod short;
mod single;
mod situation;
mod survival;
mod sweeps;
mod turns;

use std::ops::RangeInclusive;

use harness::{
    GenerateOptions, Plan, Scenario, Seed, Stream, evidence::Row, explored::Steps, plan::Nanos, system::Unplanned,
};

use self::{
    delivery::draw_delivery,
    draw::Draw,
    families::{Choices, Family, Turn},
    focus::Focus,
    operations::Operations,
    recordings::Recordings,
    rounds::Pace,
    settings::{draw_knobs, draw_knobs_of_admin, draw_knobs_of_survival},
    situation::Situation,
};
use crate::spec::{
    Installed, SystemFile,
    choices::Of,
    faults::suitable,
    knobs::{self, Configuration},
    operator::UPGRADE,
    settings::SearchPart,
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

/// A plan, with the evidence of the recording runs that it has needed.
type Drawn = (Plan<Installed>, OrUnplanned<Vec<Row>>);

/// The system of a program that asks for a plan without a system file. No command does.
const IDLE: &str = "node.server.command = 'sleep infinity'";

/// The parts that plans for costs lack. Their steps would depend on the costs, or be unknown to an earlier release.
const NOT_OF_COSTS: [SearchPart; 3] = [SearchPart::HotLoads, SearchPart::Checks, SearchPart::FailedCalls];

/// Steps that follow each other may outlast the `time` of the system file by this multiple of it.
const OVERTIMES: u64 = 5;
const OVERTIME_MAX: Nanos = Nanos::secs(3600);

/// The knobs that a large campaign need not reach.
pub fn knobs_left_out(system: &SystemFile) -> Vec<&'static str> {
    let is_expected = |knob: &knobs::Usage| knob.expected_for.iter().any(|kind| has_configuration(system, *kind));
    knobs::USAGES.iter().filter(|knob| !is_expected(knob)).map(|knob| knob.name).collect()
}

/// Whether a system file is of this kind.
fn has_configuration(system: &SystemFile, configuration: Configuration) -> bool {
    if let Some(test) = system.lone_test() {
        return match configuration {
            Configuration::AnyTest => true,
            Configuration::TestWithDelays => test.delay > Nanos::ZERO,
            _ => false,
        };
    }
    if system.has_only_operations() {
        return matches!(configuration, Configuration::OnlyOperations);
    }

    let has_admin = system.operator.admins.iter().any(|admin| admin.is_drawn);
    match configuration {
        Configuration::AnyTest | Configuration::TestWithDelays | Configuration::OnlyOperations => false,
        Configuration::Forks => system.searches_with(SearchPart::Forks),
        Configuration::SeveralWorkloads => system.workload_tables.len() > 1,
        Configuration::Faults => system.has_faults,
        Configuration::Feature(part) => system.has_faults && system.searches_with(part),
        Configuration::NodeDelays => system.has_faults && has_delays(system),
        Configuration::LongValues => system.has_faults && system.client.value_size.0 > 0,
        Configuration::Admin => system.has_faults && has_admin,
        Configuration::AdminAndWorkloads => system.has_faults && has_admin && !system.workload_tables.is_empty(),
    }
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
    /// The focus that the user has given.
    focus: Option<Focus>,
}

impl Planner {
    pub fn new(system: &SystemFile) -> Self {
        let operations = Operations::default();
        let recordings = Recordings::of(system);
        Self { system: system.clone(), recordings, operations, is_of_costs: false, focus: None }
    }

    /// Returns a planner that concentrates on the things that these words name.
    pub fn with_focus(self, words: &[String]) -> Self {
        Self { focus: Some(Focus::new(&self.system, words)), ..self }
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

    fn draw(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> Drawn {
        let root = Seed::new(seed).split(scenario);
        if let Some(test) = self.system.lone_test() {
            let mut plan = Plan::new(scenario, seed, self.choose(root, None));
            delays::draw(&mut plan, test, &mut root.split("delays").stream());
            return (plan, Ok(Vec::new()));
        }
        let admin = self.system.operator.admins.iter().position(|admin| admin.name == scenario);
        let subject = admin.map(Situation::Admin).or((scenario == UPGRADE).then_some(Situation::Upgrade));
        let focus = self.focus.clone().unwrap_or_else(|| Focus::of_subject(subject));
        let request = Request { scenario, seed, root, admin, subject, focus, options };
        match survival::turn(&self.system, seed) {
            None => self.of_family(&request, seed),
            Some((survival::Turn::Other, number)) => self.of_family(&request, number.wrapping_add(1)),
            Some((survival::Turn::Clients, _)) if self.is_of_costs => self.of_family(&request, seed),
            Some((turn, number)) => self.of_survival(&request, turn, number),
        }
    }

    /// Draws a plan of the family whose turn it is. `position` counts the seeds that the families get, from 1.
    fn of_family(&self, request: &Request<'_>, position: u64) -> Drawn {
        let recordings = self.recordings.reader();
        let turn = self.turn(request, position, &recordings);
        let row = turn.family.row();
        let stream = &mut request.root.split("choices").stream();
        let mut system = match (row.choices)(&turn) {
            Choices::Any => self.choose(request.root, request.admin),
            Choices::MostMachines => self.with_machines(true, stream),
            Choices::FewestMachines => self.with_machines(false, stream),
            Choices::Recorded { variant, varies } => variant.drawn(&self.system, varies, stream),
        };
        system.without.extend(NOT_OF_COSTS.into_iter().filter(|_| self.is_of_costs));
        let mut plan = request.empty_plan(&system);
        self.draw_knobs_before_steps(&mut plan, &system, request.root, &turn);
        let time = system.limits.time.min(plan.knobs.get(knobs::TIME));
        let mut draw = Draw::new(&system, time, recordings, request.root.stream());
        (row.draw)(&mut draw, &mut plan, &turn);
        draw_knobs_after_steps(&mut plan, &draw, request.root, &turn);
        set_workload(&mut plan, position, request.admin);
        let own = turn.batch.as_ref().map(|batch| batch.variant).or(draw.recordings.variants().first());
        let mut evidence = own.map_or_else(Vec::new, |own| short::unknown_words(&draw.recordings, own, turn.focus));
        evidence.extend(draw.recordings.evidence());
        let failure = draw.recordings.failure();
        let aims = std::mem::take(&mut draw.aims);
        let numbers;
        (plan.steps, numbers) = marks::remove(draw.finish());
        plan.trigger.extend(request.subject.map(trigger));
        evidence.extend(turn.batch.into_iter().flat_map(|batch| batch.totals));
        evidence.extend(aims.into_iter().map(|mut aim| {
            aim.steps = aim.steps.map(|it| Steps { begin: numbers[it.begin - 1], fault: numbers[it.fault - 1] });
            Row::Aim(aim)
        }));
        (plan, failure.map_or(Ok(evidence), |failure| Err(Box::new(failure))))
    }

    /// Draws a plan that tests the states that survive. `number` is that of the plan among those of its kind.
    fn of_survival(&self, request: &Request<'_>, turn: survival::Turn, number: u64) -> Drawn {
        let system = self.choose(request.root, request.admin);
        let mut plan = request.empty_plan(&system);
        let table = system.operator.operations.as_ref().filter(|_| turn == survival::Turn::Operations);
        let operations = table.map(|table| self.operations.of(table, &self.system, &system, request.root, number));
        let (operations, mut evidence) = match operations.transpose() {
            Ok(operations) => operations.unwrap_or_default(),
            Err(error) => return (plan.clone(), Err(Box::new(Unplanned::new(plan, error.to_string())))),
        };
        draw_knobs_of_survival(&mut plan, &system, &mut request.root.split("knobs").stream());
        set_workload(&mut plan, number.wrapping_add(1), request.admin);
        let mut draw = Draw::new(&system, system.limits.time, self.recordings.reader(), request.root.stream());
        draw.survival(request.subject, operations);
        plan.steps = marks::remove(draw.finish()).0;
        plan.trigger.extend(request.subject.map(trigger));
        // These plans follow no focus, and such a system has no others.
        let ignored = self.focus.iter().filter(|_| system.has_only_operations()).flat_map(|focus| &focus.words);
        evidence.extend(ignored.map(focus::Word::unknown));
        (plan, Ok(evidence))
    }

    /// Returns the turn at a position. The largest system decides which families take part.
    fn turn<'a>(&'a self, request: &'a Request<'_>, position: u64, recordings: &recordings::Reader<'a>) -> Turn<'a> {
        if self.is_of_costs {
            return Turn::aimed(Family::Blind, position, request.subject, &request.focus, recordings);
        }
        let largest = self.system.chosen(|choice| choice.extreme(true));
        let draw = Draw::new(&largest, largest.limits.time, self.recordings.reader(), request.root.stream());
        let (family, number) = draw.turn(request.subject, &request.focus, position);
        let turn = Turn::aimed(family, number, request.subject, &request.focus, recordings);
        // The search for aims has looked at several variants.
        turn.batch
            .as_ref()
            .map(|batch| batch.variant)
            .or(recordings.variants().first())
            .inspect(|it| recordings.settle_on(it));
        turn
    }

    fn draw_knobs_before_steps(&self, plan: &mut Plan<Installed>, system: &SystemFile, root: Seed, turn: &Turn<'_>) {
        if !system.has_faults {
            return;
        }
        draw_knobs(plan, system, &mut root.split("knobs").stream(), turn);
        // The other families aim at the times of a recording run, which pieces and delays would move.
        if turn.family.is_of_grammar() && !self.is_of_costs {
            draw_delivery(plan, system, &mut root.split("delivery").stream());
            if has_delays(system) {
                delays::draw_for_nodes(plan, &mut root.split("delays").stream());
            }
        }
        if has_delays(system) && !self.is_of_costs && !matches!(turn.family, Family::Sweep | Family::Rotation) {
            delays::draw_stalls_for_nodes(plan, &mut root.split("stalls").stream(), !turn.family.is_of_grammar());
        }
    }

    /// Draws the choices of the system file, with its most or its fewest machines.
    fn with_machines(&self, has_most: bool, stream: &mut Stream) -> SystemFile {
        self.system.chosen(|choice| match choice.of {
            Of::Count => choice.extreme(has_most),
            Of::Variable | Of::Disk => stream.below(choice.values.len() as u64) as usize,
        })
    }

    /// Draws the choices of the system file, with enough machines for an admin table if the file allows that.
    fn choose(&self, seed: Seed, admin: Option<usize>) -> SystemFile {
        const ATTEMPTS: u64 = 16;
        let machines = admin.map_or(1, |admin| self.system.operator.admins[admin].machines);
        let attempt = |number: u64| {
            let stream = &mut seed.split("choices").split(number).stream();
            self.system.chosen(|choice| stream.below(choice.values.len() as u64) as usize)
        };
        let mut all = (0..ATTEMPTS).map(attempt);
        all.find(|system| system.members().count() as u64 >= machines).unwrap_or_else(|| attempt(0))
    }
}

/// The plan that a caller has asked for.
struct Request<'a> {
    scenario: &'a str,
    seed: u64,
    /// The root of the plan's random streams.
    root: Seed,
    /// The position of the scenario's admin table.
    admin: Option<usize>,
    subject: Option<Situation>,
    focus: Focus,
    options: &'a GenerateOptions,
}

impl Request<'_> {
    fn empty_plan(&self, system: &SystemFile) -> Plan<Installed> {
        let mut plan = Plan::<Installed>::new(self.scenario, self.seed, system.clone());
        plan.defects.clone_from(&self.options.defects);
        plan
    }
}

fn draw_knobs_after_steps(plan: &mut Plan<Installed>, draw: &Draw<'_>, root: Seed, turn: &Turn<'_>) {
    let system = draw.system;
    let runs_tables = turn.family.is_of_grammar() || turn.family == Family::Short;
    if system.has_faults && runs_tables && !system.operator.admins.is_empty() {
        draw_knobs_of_admin(plan, system, &mut root.split("admin").stream(), turn.family);
    }
    plan.knobs.set(knobs::FORKS, system.searches_with(SearchPart::Forks));
    if turn.pace == Pace::Waiting {
        let overtime = Nanos(draw.time.0.saturating_mul(OVERTIMES) + draw.overtime.0);
        plan.knobs.set(knobs::OVERTIME, overtime.min(OVERTIME_MAX));
        // After a failed call, the operator also insists on single commands.
        if system.operator.admins.iter().any(|admin| !admin.is_command || draw.allows(Kind::FailedCall)) {
            plan.knobs.set(knobs::PATIENCE, Nanos(system.limits.recovery.0 / 2));
        }
    }
}

/// Gives a plan its workload, if the system has several.
fn set_workload(plan: &mut Plan<Installed>, position: u64, admin: Option<usize>) {
    if let count @ 2.. = plan.setup.workload_tables.len() as u64 {
        plan.knobs.set(knobs::WORKLOAD, workload_in_turn(position, admin, count));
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
    Nanos(log_uniform(stream, least.0..=most.0))
}

/// Draws a number above 0, with two significant digits. Each number is about as likely as its half.
fn log_uniform(stream: &mut Stream, range: RangeInclusive<u64>) -> u64 {
    let most = (*range.end()).max(1);
    let least = (*range.start()).clamp(1, most);
    let low = least << stream.below(u64::from((most / least).ilog2()).max(1));
    let number = stream.range(low..=most.min(low.saturating_mul(3)));
    let unit = 10_u64.pow(number.ilog10().saturating_sub(1));
    number / unit * unit
}
