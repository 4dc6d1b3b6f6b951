//! Generates random plans from the general steps, and offers their parts to systems with a generator of their own.
//!
//! A plan is a series of *episodes*. Each begins at a random time, at an event of the recording run, or relative to an
//! earlier episode. Each plan enables only some kinds of faults, as in swarm testing. All times have a logarithmic
//! scale, because the generator does not know the system's timeouts.
//!
//! If a system has several nodes, three plans in eight are *dense*: their episodes overlap on one node. Three more are
//! [`short`], and have no unrelated fault. Some plans are [`long`] instead, for the timers that a run without faults
//! does not reveal.

mod declarations;
mod episodes;
mod failpoints;
mod faults;
mod long;
mod members;
mod menu;
mod recovery;
mod short;
mod targets;
mod traps;

use harness::{
    Plan, Seed, Stream, System,
    plan::{Between, Nanos, Ratio, Step, When},
    shapes::Turn,
};

use self::recovery::Opening;
pub(crate) use self::{
    declarations::Declaration,
    members::Changes,
    menu::{Menu, OperationTargets},
    recovery::CATCH_UP,
};
pub use self::{
    failpoints::Failpoints,
    targets::{Target, declared_targets},
};
use super::{Action, knobs};

/// The name of the scenario of random plans.
pub(crate) const SCENARIO: &str = cluster::RANDOM;

/// The length of the recording run after the system's start. It covers timers of up to half a minute.
const RECORDING: Nanos = Nanos::secs(32);

/// The most faults in a plan of episodes.
const FAULTS_MAX: u64 = 24;

/// Returns a duration between 1 ms and 4 s. Its order of magnitude is drawn first.
pub fn any_duration(stream: &mut Stream) -> Nanos {
    let (least, most) = one_of(stream, &[(1, 10), (10, 100), (100, 1_000), (1_000, 4_000)]);
    Nanos::millis(stream.range(least..=most))
}

/// Returns the fault-free plan whose events random plans aim at.
pub(crate) fn recording_plan<S: System<Action = Action>>(setup: S::Setup) -> Plan<S> {
    let mut plan = Plan::new(SCENARIO, 1, setup);
    plan.steps = Opening::start().followed_by(vec![Step { when: When::At(RECORDING), action: Action::Note {} }]);
    // With zero latencies, a client without pauses would make this run far more expensive than the others.
    knobs::set(&mut plan, knobs::NET_DELAY, Between::new(Nanos::micros(500), Nanos::millis(2)));
    knobs::set(&mut plan, knobs::DISK_SYNC, Between::new(Nanos::micros(500), Nanos::millis(2)));
    plan
}

/// Adds knobs and steps to an empty plan. Returns the time within which its episodes begin.
pub(crate) fn add_faults<S: System<Action = Action>>(plan: &mut Plan<S>, mut menu: Menu) -> Nanos {
    let root = Seed::new(plan.seed).split(SCENARIO);
    let opening = match menu.declaration {
        None | Some(Declaration::LostMajority) => Opening::draw(&mut menu, root.split("recovery")),
        Some(_) => declarations::opening(&mut menu, &mut root.split("declaration").stream()),
    };
    // A system that starts slowly may still have quick timers, so some plans only wait for its start.
    let is_quick = menu.pace > 1 && root.split("pace").stream().ratio(1, 3);
    let turn = Turn::of(plan.seed);
    let is_dense = menu.nodes.len() > 1 && matches!(turn, Turn::Own(number) | Turn::Overlap(number) if number % 2 == 1);
    let awaits_start = (is_quick || is_dense || menu.limits_outages) && menu.has("settle");
    let start = if awaits_start { Opening::start() } else { Opening::default() };
    if is_quick {
        menu.pace = 1;
    }
    let (menu, opening_lasts, has_recovery) = (&menu, opening.lasting.0, !opening.is_empty());
    if let Some(limit) = menu.recovers_within {
        knobs::set(plan, knobs::RECOVERS_WITHIN, limit);
    }
    let short = || match turn {
        _ if is_dense => Some(episodes::draw_dense(menu, root)),
        // Consecutive numbers cover all pairs of options.
        Turn::Overlap(number) => short::draw(menu, Turn::Overlap(number / 2), root.split("short").stream()),
        _ => short::draw(menu, turn, root.split("short").stream()),
    };
    let finish = |mut steps, lasting| {
        members::add(&mut steps, menu, lasting, root.split("members").stream());
        start.followed_by(opening.followed_by(steps))
    };
    if let Some((steps, lasting)) = long::draw(menu, plan.seed, root.split("long").stream()).or_else(short) {
        add_latencies(plan, &mut root.split("knobs").stream(), Nanos::millis(5));
        plan.steps = finish(steps, lasting);
        return Nanos(opening_lasts + lasting.0);
    }

    let horizon = draw_horizon(&mut root.split("horizon").stream(), menu);
    let stream = &mut root.split("knobs").stream();
    let is_slow = stream.ratio(1, 8);
    add_latencies(plan, stream, if is_slow { Nanos::millis(50) } else { Nanos::millis(5) });
    // A recovery runs only once, so it must not lose its messages.
    if stream.ratio(1, 2) && !has_recovery {
        for knob in [knobs::NET_LOSS, knobs::NET_DUPLICATE, knobs::NET_REORDER] {
            if stream.ratio(2, 3) {
                knobs::set(plan, knob, Ratio::ppm(log_uniform(stream, 2_000, 200_000) as u32));
            }
        }
    }
    let lasting = Nanos(opening_lasts + horizon.0);
    knobs::set(plan, knobs::RUN_FOR, lasting);
    plan.steps = finish(episodes::draw(menu, horizon, FAULTS_MAX, root), horizon);
    lasting
}

/// Draws the speed of links and disks. A frame takes at most `slowest`, and a sync twice as long.
pub(crate) fn add_latencies<S: System>(plan: &mut Plan<S>, stream: &mut Stream, slowest: Nanos) {
    for (knob, least, most, share) in [
        (knobs::NET_DELAY, Nanos::micros(200), slowest, 4),
        (knobs::DISK_SYNC, Nanos::micros(500), Nanos(2 * slowest.0), 4),
        (knobs::DISK_WRITE, Nanos::micros(10), Nanos(slowest.0 / 5), 2),
        (knobs::DISK_NAMES, Nanos::micros(10), Nanos(slowest.0 / 5), 3),
        (knobs::DISK_READ, Nanos::micros(10), Nanos(slowest.0 / 10), 1),
    ] {
        let most = time(stream, least, most);
        let least = Nanos(most.0 / one_of(stream, &[2, 4, 10]));
        if stream.ratio(share, 4) {
            knobs::set(plan, knob, Between::new(least, most));
        }
    }
}

/// Long plans cost more, so they are rarer. Faults after the system's last event test little.
fn draw_horizon(stream: &mut Stream, menu: &Menu) -> Nanos {
    let (least, most) = if stream.ratio(1, 7) { (8_000, 40_000) } else { (500, 8_000) };
    let horizon = menu.paced(time(stream, Nanos::millis(least), Nanos::millis(most)));
    match menu.active_for {
        Some(active) if stream.ratio(3, 4) => horizon.min(Nanos(rounded(2 * active.0)).max(Nanos::millis(10))),
        _ => horizon,
    }
}

/// Returns a time from `least` to `most` on a logarithmic scale, with three significant digits.
pub fn time(stream: &mut Stream, least: Nanos, most: Nanos) -> Nanos {
    Nanos(rounded(log_uniform(stream, least.0, most.0)))
}

/// Returns a number from `least` to `most`, where each doubling is equally likely.
pub(crate) fn log_uniform(stream: &mut Stream, least: u64, most: u64) -> u64 {
    let least = least.clamp(1, most.max(1));
    let most = most.max(least);
    let doublings = u64::from((most / least).ilog2());
    loop {
        let low = least << stream.range(0..=doublings);
        let high = most.min(2 * low - 1);
        // The last doubling may be incomplete, and is then less likely.
        if doublings == 0 || stream.ratio(high - low + 1, low) {
            return stream.range(low..=high);
        }
    }
}

fn rounded(number: u64) -> u64 {
    let unit = 10u64.pow(number.max(1).ilog10().saturating_sub(2));
    number / unit * unit
}

pub(crate) fn one_of<T: Clone>(stream: &mut Stream, list: &[T]) -> T {
    stream.pick(list).expect("the list is not empty").clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_doubling_is_equally_likely_and_the_bounds_hold() {
        let (mut stream, mut counts) = (Seed::new(1).stream(), [0; 4]);
        for _ in 0..4_000 {
            counts[(log_uniform(&mut stream, 100, 1_599) / 100).ilog2() as usize] += 1;
        }
        assert!(counts.iter().all(|count| (900..1_100).contains(count)), "{counts:?}");
        for (least, most, only) in [(1, 1, 1), (0, 0, 1), (7, 7, 7), (9, 3, 3), (1 << 50, 1 << 50, 1 << 50)] {
            assert_eq!(log_uniform(&mut stream, least, most), only);
        }
    }
}
