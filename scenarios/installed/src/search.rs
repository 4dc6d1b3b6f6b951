//! The scenarios of a system file, and their random plans.
//!
//! Each admin table has a scenario that aims faults into it, and so has an upgrade. The scenario `faults` mixes these
//! with all other situations.
//!
//! | module | contents |
//! |---|---|
//! | `shapes` | the kinds of plans |
//! | `situations` | groups of steps after which systems often fail |
//! | `survey` | records the file operations and log lines of a system |
//! | `aims` | faults that strike at the moments that a survey has found |
//! | `flapping` | short faults, again and again |
//! | `single` | single steps |

mod aims;
mod flapping;
mod shapes;
mod single;
mod situations;
pub mod survey;

use harness::{
    GenerateOptions, Plan, Scenario, Seed, Stream,
    plan::{Nanos, Ratio, Size},
    system::Unplanned,
};

use self::{aims::Surveys, shapes::Shape, situations::Draw};
use crate::spec::{
    Description, Installed, knobs,
    operator::UPGRADE,
    settings::{SearchPart, Settings},
};

/// Random faults for the system that the command names.
pub const FAULTS: Scenario<Installed> = Scenario {
    name: "faults",
    doc: "Random faults, then time to recover, and questions to every machine.",
    histories: &[],
    generate: |seed, options| {
        let system = Description::parse(IDLE, ".").expect("the text is valid");
        Planner { surveys: Surveys::none(), settings: system.settings(), system }.plan("faults", seed, options)
    },
};

/// The system of a program that asks for a plan without a system file. No command does.
const IDLE: &str = "node.server.command = 'sleep infinity'";

/// The knobs that no plan of a system has.
pub fn knobs_left_out(settings: &Settings) -> Vec<&'static str> {
    let has_admin = settings.operator.admins.iter().any(|admin| admin.is_drawn);
    let is_drawn = |name: &str| match name {
        _ if name == knobs::FORKS.name() => true,
        _ if name == knobs::WORKLOAD.name() => settings.workloads.len() > 1,
        _ if !settings.has_faults => false,
        _ if name == knobs::SYNC_TIME.name() => settings.searches_with(SearchPart::SlowSyncs),
        _ if name == knobs::REST.name() => settings.searches_with(SearchPart::EarlyEnds),
        _ if name == knobs::VALUE_SIZE.name() => settings.value_size.0 > 0,
        _ if name == knobs::QUIET.name() => has_admin,
        _ if name == knobs::ONLY_KEYS.name() => has_admin && !settings.workloads.is_empty(),
        _ => true,
    };
    knobs::TABLE.iter().map(|knob| knob.name).filter(|name| !is_drawn(name)).collect()
}

/// Makes the plans of one system file.
pub struct Planner {
    system: Description,
    settings: Settings,
    surveys: Surveys,
}

impl Planner {
    pub fn new(system: &Description) -> Self {
        let settings = system.settings();
        Self { system: system.clone(), surveys: Surveys::of(system, &settings), settings }
    }

    /// The plan of a scenario and a seed, unless a survey that it needs has failed.
    pub fn try_plan(
        &self,
        scenario: &str,
        seed: u64,
        options: &GenerateOptions,
    ) -> Result<Plan<Installed>, Box<Unplanned<Installed>>> {
        match self.draw(scenario, seed, options) {
            (plan, None) => Ok(plan),
            (_, Some(unplanned)) => Err(Box::new(unplanned)),
        }
    }

    /// The same for callers that cannot fail. After a failed survey, the plan lacks the aimed steps.
    pub fn plan(&self, scenario: &str, seed: u64, options: &GenerateOptions) -> Plan<Installed> {
        self.draw(scenario, seed, options).0
    }

    fn draw(
        &self,
        scenario: &str,
        seed: u64,
        options: &GenerateOptions,
    ) -> (Plan<Installed>, Option<Unplanned<Installed>>) {
        let root = Seed::new(seed).split(scenario);
        let admins = &self.settings.operator.admins;
        let admin = admins.iter().position(|admin| admin.name == scenario);
        let (system, settings) = self.choose(root, admin.map_or(1, |admin| admins[admin].machines));
        let mut plan = Plan::new(scenario, seed, system.clone());
        plan.defects.clone_from(&options.defects);
        if settings.has_faults {
            draw_knobs(&mut plan, &settings, &mut root.split("knobs").stream());
        }
        let time = system.limits.time.min(plan.knobs.get(knobs::TIME));
        let mut draw = Draw::new((&system, &settings), time, self.surveys.reader(), root.stream());
        let shape = match admin {
            Some(admin) => Shape::Admin(admin),
            None if scenario == UPGRADE => Shape::Upgrade,
            None => draw.shape(),
        };
        let trigger = draw.steps(shape).filter(|_| scenario != FAULTS.name);
        plan.trigger.extend(trigger.map(str::to_owned));
        if settings.has_faults && matches!(shape, Shape::Admin(_) | Shape::Tour) {
            draw_knobs_of_admin(&mut plan, &settings, &mut root.split("admin").stream(), shape);
        }
        plan.knobs.set(knobs::FORKS, true);
        // The workloads take turns, so that few seeds or few scenarios reach them all.
        if let count @ 2.. = settings.workloads.len() as u64 {
            let position = admin.map_or(0, |admin| admin as u64 + 1);
            plan.knobs.set(knobs::WORKLOAD, 1 + (seed.wrapping_sub(1) % count + position) % count);
        }
        if draw.time != time {
            plan.knobs.set(knobs::TIME, draw.time);
        }
        let unplanned = draw.surveys.failure();
        plan.steps = draw.finish();
        (plan, unplanned)
    }

    /// Draws the choices of the system file, with at least so many machines if it allows that.
    fn choose(&self, seed: Seed, machines: u64) -> (Description, Settings) {
        const ATTEMPTS: u64 = 16;
        let attempt = |number: u64| {
            let stream = &mut seed.split("choices").split(number).stream();
            self.system.chosen(|choice| stream.below(choice.values.len() as u64) as usize)
        };
        let mut all = (0..ATTEMPTS).map(attempt);
        all.find(|(_, settings)| settings.members().count() as u64 >= machines).unwrap_or_else(|| attempt(0))
    }
}

/// The shortest time of a run that is shorter than its system file allows.
const TIME_MIN: Nanos = Nanos::secs(8);

fn draw_knobs(plan: &mut Plan<Installed>, settings: &Settings, stream: &mut Stream) {
    let time = plan.setup.limits.time;
    // Short runs have more faults for their cost, and long ones reach the timers of programs.
    let shorter = Nanos::millis((time.0 / stream.range(1..=3)).max(TIME_MIN.0) / 1_000_000);
    plan.knobs.set(knobs::TIME, shorter.min(time));
    let (least, most) = if stream.ratio(1, 4) { (20_000, 300_000) } else { (100, 20_000) };
    let sync_time = spread(stream, Nanos(least * 1000), Nanos(most * 1000));
    if settings.searches_with(SearchPart::SlowSyncs) {
        plan.knobs.set(knobs::SYNC_TIME, sync_time);
    }
    // Otherwise, one bug of the first start would hide all others.
    if stream.ratio(7, 8) {
        plan.knobs.set(knobs::SETTLED, true);
    }
    // A pause must stay short enough for several bursts in a run.
    let burst_max = (shorter.min(time).0 / plan.setup.client.every.0.max(1) / 6).max(1);
    if let Some(burst) = stream.pick(&[None, None, Some(2), Some(32)]).copied().flatten() {
        plan.knobs.set(knobs::BURST, burst_max.min(burst));
    }
    if stream.ratio(1, 2) {
        plan.knobs.set(knobs::REMOVALS, Ratio::percent(40));
    }
    if settings.value_size.0 > 0 && stream.ratio(1, 2) {
        plan.knobs.set(knobs::VALUE_SIZE, Size(settings.value_size.0 >> (2 * stream.below(3))));
    }
    plan.knobs.set(knobs::THROTTLE, true);
    if stream.ratio(2, 3) {
        plan.knobs.set(knobs::IMPATIENT, true);
    }
    // Some bugs show only when a timer of the system ends, long after the fault.
    if stream.ratio(3, 4) && settings.searches_with(SearchPart::EarlyEnds) {
        plan.knobs.set(knobs::REST, Nanos::secs(stream.range(2..=4)));
    }
}

/// Load hides the states that an admin command leaves, and so do the writes of a workload.
fn draw_knobs_of_admin(plan: &mut Plan<Installed>, settings: &Settings, stream: &mut Stream, shape: Shape) {
    if stream.ratio(2, 3) {
        plan.knobs.set(knobs::QUIET, Nanos::millis(stream.range(4..=10) * 100));
    }
    if shape != Shape::Tour && !settings.workloads.is_empty() && stream.ratio(2, 3) {
        plan.knobs.set(knobs::ONLY_KEYS, true);
    }
}

/// A time between two others, with two digits. Each time is about as likely as its half.
fn spread(stream: &mut Stream, least: Nanos, most: Nanos) -> Nanos {
    let (least, most) = (least.0.clamp(1, most.0.max(1)), most.0.max(1));
    let low = least << stream.below(u64::from((most / least).ilog2()).max(1));
    let time = stream.range(low..=most.min(low.saturating_mul(3)));
    let unit = 10_u64.pow(time.ilog10().saturating_sub(1));
    Nanos(time / unit * unit)
}
