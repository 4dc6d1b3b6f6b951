//! Reads the invariants with `survives` until they are right, and reports the lines that stay wrong.

use std::collections::BTreeSet;

use harness::{
    event::Text,
    plan::Nanos,
    system::{always_accepts, may_accept},
};

use super::{
    settler::{Activity, FIRST_PAUSE, Grade, Next, Observation, STILL, Settler},
    state::{Answers, Copies, Expected},
    survival, survival_mut,
};
use crate::{
    check::state::{Difference, Leeway, Lines, listing},
    facts::{Change, Fact, excuse::Excused},
    run::{
        core::{CommandError, Core, Phase, Stop, Task, fail},
        parts::invariants::{OBJECTION, nodes_to_ask},
        script::{comeback::await_programs, recovery::lose_if_damaged, requests::QueryError},
        world::World,
    },
    spec::{
        obligations::Sort,
        operator::{Property, State},
        settings::Holds,
        steps::Action,
        terms::{Gap, Relaxed},
    },
};

/// The time that one answer may take. A state is far longer than the answer to another invariant.
const ANSWER_MAX: Nanos = Nanos::secs(60);

/// A line may vanish this long before its deadline, because clocks drift.
const EARLY: Nanos = Nanos::millis(100);

/// The answers of all nodes to one invariant.
pub struct Read {
    pub answers: Answers,
    pub copies: Copies,
    /// The time at which the last answer came, in seconds of Unix.
    now: f64,
}

/// Wrong lines of a node, and the words for what they were compared with.
struct Finding {
    node: usize,
    /// If the lines are those of all parts together, the node that had the first wrong one.
    holder: Option<usize>,
    against: String,
    differences: Vec<Difference>,
}

/// Reads each state before the first fault, to see whether its command works.
pub fn try_out(world: &mut World<'_>) -> Result<(), Stop> {
    for state in &world.system().operator.states {
        match world.persist(|world, _| read(world, state))? {
            Ok(read) => survival_mut(world).note_first(read.copies),
            Err(QueryError { node, error }) => {
                let name = &state.invariant.name;
                let machine = world.name(node);
                let problem = format!("before any fault, the invariant `{name}` of `{machine}` fails: {error}");
                return fail("invariant-works", problem);
            }
        }
    }
    Ok(())
}

/// Reads the state at this position until it is right, or until the time is over. It is right if its copies agree where
/// they must, and if it is as `expected`. Without `expected`, it must have come to rest.
pub fn settle(world: &mut World<'_>, number: usize, expected: Option<&Expected>) -> Result<Read, Stop> {
    let state = &world.system().operator.states[number];
    let mut settler = Settler::new(world.system().limits.recovery);
    let mut first_wrong_at = None;
    loop {
        await_calm(world)?;
        let activity = Activity { disturbances: disturbances(world), events: events(world) };
        settler.begin_reading(world.now_ns(), activity);
        let pause = match read(world, state)? {
            Err(failure) => match settler.after_silence(disturbances(world)) {
                Some(pause) => pause,
                None => return give_up(world, state, &failure).and_then(|()| settle(world, number, expected)),
            },
            Ok(read) => {
                let lines = grade(world, number, &read, expected, &mut first_wrong_at);
                let must_rest = expected.is_none() && may_move(world, state, &read);
                let observation = Observation { copies: &read.copies, now: read.now, lines, must_rest };
                match settler.next(disturbances(world), &observation) {
                    Next::Wait(pause) => pause,
                    Next::Right | Next::Wrong => return Ok(read),
                    Next::NeverRests(changes) => return never_rests(state, &changes),
                }
            }
        };
        world.pause(pause)?;
    }
}

/// Says whether the lines of a reading are right. `first_wrong_at` is the time since which they have been wrong. If
/// they are right only because deadlines have passed since then, the run notes that it could not check them.
fn grade(
    world: &mut World<'_>,
    number: usize,
    read: &Read,
    expected: Option<&Expected>,
    first_wrong_at: &mut Option<f64>,
) -> Grade {
    let state = &world.system().operator.states[number];
    let wrong = findings(world, number, (&read.copies, read.now), expected);
    if !wrong.is_empty() {
        first_wrong_at.get_or_insert(read.now);
        return if are_known(world.core(), state, &wrong) { Grade::Known } else { Grade::Wrong };
    }
    if first_wrong_at.take().is_some_and(|then| !findings(world, number, (&read.copies, then), expected).is_empty()) {
        world.gap(Gap::ExpiredLines.with(&[&state.invariant.name]));
    }
    Grade::Right
}

/// Reports the wrong lines in the result of [`settle`]. The run goes on if all differences are known.
pub fn judge(world: &mut World<'_>, number: usize, read: &Read, expected: Option<&Expected>) -> Result<(), Stop> {
    let state = &world.system().operator.states[number];
    loop {
        let all = findings(world, number, (&read.copies, read.now), expected);
        if all.is_empty() {
            note_success(world, number, read, expected);
            return Ok(());
        }
        for finding in &all {
            for alike in finding.differences.chunk_by(|one, other| (&one.kind, one.how) == (&other.kind, other.how)) {
                report(world, state, finding, alike)?;
                let keys = alike.iter().map(|difference| difference.key.clone());
                survival_mut(world).skip_keys(number, keys);
            }
        }
    }
}

/// The number of faults, starts and admin tables so far.
pub fn events(world: &World<'_>) -> u64 {
    let starts: u64 = world.machines().nodes().map(|node| u64::from(world.core().starts(node))).sum();
    disturbances(world) + starts
}

/// The number of faults and admin tables so far.
fn disturbances(world: &World<'_>) -> u64 {
    world.faults().count() + survival(world).admins()
}

/// Whether a node has the state before an operation in one invariant, and that after it in another one.
pub fn is_mixed(world: &World<'_>, reads: &[Read], expected: &Expected) -> bool {
    let wrong_nodes = |at: usize| -> BTreeSet<usize> {
        let one = expected.only(at);
        let mut all = Vec::new();
        for (number, read) in reads.iter().enumerate() {
            all.extend(findings(world, number, (&read.copies, read.now), Some(&one)));
        }
        all.iter().map(|finding| finding.node).collect()
    };
    reads.len() > 1 && expected.allowed.len() > 1 && !wrong_nodes(0).is_disjoint(&wrong_nodes(1))
}

fn is_part(core: &Core<'_>, node: usize) -> bool {
    core.system.nodes[node].holds == Holds::Part
}

/// Returns the node under which the parts of a sharded system count as one copy. Lines may move among the parts. If
/// all machines must give the same answer, the state is not sharded.
fn union_of_parts(core: &Core<'_>, state: &State) -> Option<usize> {
    core.machines.nodes().find(|node| is_part(core, *node)).filter(|_| !state.has_equal_copies())
}

/// Reads the answers to an invariant.
pub fn parse(world: &mut World<'_>, state: &State, answers: &Answers) -> Copies {
    let union = union_of_parts(world.core(), state);
    let mut copies = Copies::new();
    for (node, text) in answers {
        let (lines, ignored) = Lines::parse(text, &state.ignore);
        for kind in &ignored {
            world.count_excuse(Relaxed::IgnoredLines.with(&[&state.invariant.name, kind]));
        }
        if text.contains(char::REPLACEMENT_CHARACTER) {
            world.gap(Gap::NoText.with(&[&state.invariant.name]));
        }
        match union.filter(|_| is_part(world.core(), *node)) {
            Some(key) => copies.entry(key).or_default().add_part(*node, lines),
            None => drop(copies.insert(*node, lines)),
        }
    }
    // The other parts would seem to have lost the lines of one that does not answer.
    if nodes_to_ask(world.machines(), &state.invariant)
        .iter()
        .any(|node| is_part(world.core(), *node) && !answers.contains_key(node))
    {
        copies.retain(|node, _| Some(*node) != union);
    }
    copies
}

/// Waits until no fault lasts and no command runs. Programs that faults have stopped then run, and most of them listen.
fn await_calm(world: &mut World<'_>) -> Result<(), Stop> {
    let is_calm = |world: &World<'_>| {
        let is_down = world.core().tasks().any(|(_, task)| matches!(task, Task::Start(_)));
        let has_fault = world.phase() == Phase::Work && (world.faults().lasts() || is_down);
        !(has_fault || world.servers().is_any_stopping() || world.operator().has_commands())
    };
    // A program in a crash loop always has a start to come.
    world.go_on(u64::MAX, &|world| is_calm(world) || world.servers().crash_loop().is_some())?;
    let until_ns = world.after(STILL);
    let is_starting = |world: &mut World<'_>, node| world.servers().is_up(node) && world.is_listening(node).is_err();
    while world.now_ns() < until_ns && world.machines().members().into_iter().any(|it| is_starting(world, it)) {
        world.pause(FIRST_PAUSE)?;
    }
    Ok(())
}

/// Asks each node once. A damaged node need not answer.
fn read(world: &mut World<'_>, state: &State) -> Result<Result<Read, QueryError<CommandError>>, Stop> {
    let mut answers = Answers::new();
    for node in nodes_to_ask(world.machines(), &state.invariant) {
        let reply = match world.start_command(&state.invariant.command, node)? {
            Ok(program) => match world.wait_for(program, ANSWER_MAX)? {
                Err(why) if world.programs().status(program) == Some(OBJECTION) && world.phase() >= Phase::Work => {
                    return world.fail_invariant(&state.invariant, node, &why);
                }
                reply => reply,
            },
            Err(why) => Err(why),
        };
        match reply {
            Ok(text) => drop(answers.insert(node, text)),
            Err(_) if world.core().is_excused(node, Excused::Silence) && world.phase() == Phase::Work => {}
            Err(error) => return Ok(Err(QueryError { node, error })),
        }
    }
    let copies = parse(world, state, &answers);
    Ok(Ok(Read { answers, copies, now: latest_clock(world) }))
}

/// The time of Unix that no clock of a node has passed, in seconds.
fn latest_clock(world: &mut World<'_>) -> f64 {
    let now_ns = world.now_ns();
    let core = world.core();
    let mut ahead_ns = EARLY.0 as f64;
    for (position, step) in core.plan.steps.iter().enumerate() {
        if let (Action::Clock { by, drift, .. }, true) = (&step.action, core.has_had_effect(position)) {
            ahead_ns += by.0.max(0) as f64 + now_ns as f64 * (*drift).max(0) as f64 / 1e6;
        }
    }
    (core.system.date_ns as f64 + now_ns as f64 + ahead_ns) / 1e9
}

/// Whether a request of a client may be under way, or a copy may lag without that being a difference.
fn may_move(world: &World<'_>, state: &State, read: &Read) -> bool {
    let agree = || read.copies.values().zip(read.copies.values().skip(1)).all(|(one, other)| one.has_lines_of(other));
    let are_at_work = world.has_clients() && survival(world).holds_clients();
    are_at_work || !state.has_equal_copies() && world.phase() == Phase::Work && !agree()
}

fn never_rests<T>(state: &State, changes: &str) -> Result<T, Stop> {
    let name = &state.invariant.name;
    let remedy = "leave such lines out, or name them in `ignore`";
    fail("invariant-works", format!("`{name}` keeps changing while the clients stand still; {remedy}:{changes}"))
}

/// Reports that a node gives no state, unless damage excuses that. A program that does not come back is the better
/// explanation, so that check comes first.
fn give_up(world: &mut World<'_>, state: &State, failure: &QueryError<CommandError>) -> Result<(), Stop> {
    if lose_if_damaged(world, failure.node)? {
        return Ok(());
    }
    await_programs(world)?;
    world.fail_invariant(&state.invariant, failure.node, &failure.error)
}

/// Compares each copy with what it must be, and then the copies with each other. Deadlines up to `now` have passed.
fn findings(
    world: &World<'_>,
    number: usize,
    (copies, now): (&Copies, f64),
    expected: Option<&Expected>,
) -> Vec<Finding> {
    let state = &world.system().operator.states[number];
    let none = BTreeSet::new();
    let leeway = Leeway { now, keys: survival(world).known_keys(number).unwrap_or(&none) };
    let mut all = Vec::new();
    for ((node, lines), expected) in copies.iter().filter_map(|copy| Some((copy, expected?))) {
        let mut allowed = expected.of(number, *node, state.has_equal_copies()).unwrap_or_default();
        let adapted = expected
            .varying
            .get(&(number, *node))
            .zip(allowed.last())
            .map(|(varying, last)| varying.adapt(last, lines));
        if let Some((last, adapted)) = allowed.last_mut().zip(adapted.as_ref()) {
            *last = adapted;
        }
        let mut differences = lines.differences(&allowed, leeway);
        differences.iter_mut().filter(|_| expected.has_part).for_each(|it| it.how = Change::HalfDone);
        let holder =
            differences.first().and_then(|first| allowed.iter().chain([&lines]).find_map(|it| it.holder(first)));
        all.push(Finding { node: *node, holder, against: expected.origin.clone(), differences });
    }
    let reference = survival(world).reference().and_then(|node| copies.get_key_value(&node));
    if let Some((first, own)) = reference.or(copies.first_key_value()).filter(|_| state.has_equal_copies()) {
        for (node, lines) in copies.iter().filter(|(node, _)| *node != first) {
            let against = format!("the copy on {}", world.name(*first));
            all.push(Finding { node: *node, holder: None, against, differences: lines.differences(&[own], leeway) });
        }
    }
    all.retain(|finding| !finding.differences.is_empty());
    all
}

fn are_known(core: &Core<'_>, state: &State, findings: &[Finding]) -> bool {
    let all = findings.iter().flat_map(|finding| &finding.differences);
    let fingerprints: BTreeSet<String> = all.map(|it| it.fingerprint(&state.invariant.name)).collect();
    fingerprints.iter().all(|fingerprint| may_accept(&core.system.known, fingerprint))
}

/// Ends the run with differences that have one fingerprint, unless that is known. Only the whole run shows whether an
/// entry with a cause matches, so such a difference waits for the end.
fn report(world: &mut World<'_>, state: &State, finding: &Finding, alike: &[Difference]) -> Result<(), Stop> {
    let (name, Difference { kind, how, .. }) = (&state.invariant.name, &alike[0]);
    let fingerprint = alike[0].fingerprint(name);
    let known = &world.system().known;
    let node = finding.holder.unwrap_or(finding.node);
    let machine = match finding.holder {
        Some(_) => format!("all parts together, first on {},", world.name(node)),
        None => world.name(node),
    };
    let against = &finding.against;
    let detail = match how {
        Change::HalfDone => format!("`{name}` of {machine} has only a part of an operation; compared with {against}"),
        _ => format!("`{name}` of {machine} differs from {against}"),
    };
    let lines = listing(alike);
    let detail = format!("{detail}:{lines}");
    let others = crate::check::state::other_groups(&finding.differences, &alike[0]);
    let fact = Fact::StateDiffers {
        name: Text::from(&name[..]),
        kind: Text::from(&kind[..]),
        how: *how,
        detail,
        lines,
        others,
    };
    if always_accepts(known, &fingerprint) {
        survival_mut(world).note_known(fingerprint);
    } else if may_accept(known, &fingerprint) {
        survival_mut(world).defer(fingerprint, node, fact);
    } else {
        world.fact(node, fact);
        return Err(Stop::Violated);
    }
    Ok(())
}

/// Records the comparisons that have succeeded. One of empty states meets no obligation.
fn note_success(world: &mut World<'_>, number: usize, read: &Read, expected: Option<&Expected>) {
    let state = &world.system().operator.states[number];
    let name = &state.invariant.name;
    let has_copies = state.has_equal_copies() && read.copies.len() > 1;
    let is_tested = expected.is_some_and(|expected| expected.events != Some(events(world)));
    survival_mut(world).note_reading(number, &read.copies);
    for (node, lines) in &read.copies {
        let is_known = expected.map(|expected| expected.of(number, *node, state.has_equal_copies()).is_some());
        if is_known == Some(false) {
            world.gap(Gap::StateOfNewDisk.with(&[name]));
        }
        let met = [(Property::Survives, is_tested && is_known == Some(true)), (Property::EqualAtRest, has_copies)];
        for (property, _) in met.into_iter().filter(|(_, is_met)| *is_met && lines.has_any_after(read.now)) {
            world.witness().meet(Sort::Invariant.of(name, property.as_str()));
        }
        // After an interrupted operation, the lines of both allowed states were looked for.
        let allowed = expected.filter(|_| is_tested).and_then(|it| it.of(number, *node, state.has_equal_copies()));
        let compared = allowed.into_iter().flatten().chain(has_copies.then_some(lines));
        survival_mut(world).note_compared(number, compared.flat_map(|lines| lines.kinds(read.now)));
        if is_known == Some(true) || has_copies {
            world.fact(*node, Fact::StateSurvived { name: Text::from(&name[..]), lines: lines.count() });
        }
    }
}
