//! Injects the faults of running processes, clocks, disks, failpoints and the network.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use harness::{
    System,
    event::{SimulatorEvent, path_matches},
    plan::{Action as _, Endpoint, Nanos, Node, Ratio},
};

use super::{Action, DiskFault, FilterAction, Hooks, Lasting, Machine};
use crate::{
    ProcessId,
    disk::{Fault, FaultRule},
    event::DiskOp,
    fabric::{Delivery, ProcessSet, Rule, RuleAction},
    run::ActiveFault,
};

/// How long a disk call stalls, and how long a filter delays a message, if the plan does not say.
pub const STALL: Nanos = Nanos::millis(500);

/// How long a `lossy` step delays a frame, so that later ones overtake it.
const REORDER_DELAY: Duration = Duration::from_millis(20);

/// The share of sectors that rot.
const ROTTEN_PER_MILLION: u32 = 100_000;

/// Injects the fault of the step at `position`, whose general form is `action`. The error says why it had no effect.
pub(super) fn inject<S: System>(
    hooks: &dyn Hooks<S>,
    own: &S::Action,
    action: &Action,
    position: usize,
) -> Result<Lasting, String> {
    match action {
        Action::Isolate { .. } | Action::Reset { .. } | Action::Forget { .. } => network(hooks, own, action),
        _ if let Some(node) = action.node() => {
            on_machine(hooks, hooks.runner().machine(node.as_str()), action, position)
        }
        _ => network(hooks, own, action),
    }
}

fn on_machine<S: System>(
    hooks: &dyn Hooks<S>,
    machine: &Arc<Machine>,
    action: &Action,
    position: usize,
) -> Result<Lasting, String> {
    let (runner, process) = (hooks.runner(), &machine.process);
    let (recorder, ending) = (runner.run.recorder.clone(), machine.clone());
    let until = |lasting: &Option<Nanos>, end: Box<dyn FnOnce() + Send>| Ok((vec![ActiveFault::Other(end)], *lasting));
    match action {
        Action::Pause { lasting, .. } => {
            machine.pause(position);
            return until(lasting, Box::new(move || ending.end_pause(position)));
        }
        Action::Resume { .. } => process.resume(),
        Action::Clock { drift_ppm, wall_step, .. } => {
            process.clock().set_drift_ppm(i32::try_from(*drift_ppm).unwrap_or(i32::MAX));
            if wall_step.0 != 0 {
                process.clock().step_wall_ns(wall_step.0);
            }
        }
        Action::HoldTask { task, lasting, .. } => {
            let (hold, why) = (process.hold_task(task), format!("no task `{task}` wanted to run"));
            let end = move || {
                if !hold.has_held() {
                    recorder.step_did_nothing(position, why);
                }
            };
            return until(lasting, Box::new(end));
        }
        Action::Failpoint { site, action, .. } => {
            let spec = harness::plan::vocabulary::sites::<S>().find(|spec| spec.name() == site.as_str());
            let actions = action.as_str().parse::<failpoints::Actions>().map_err(|error| error.to_string())?;
            if actions.waiting().is_some() && spec.is_some_and(|spec| !spec.waits()) {
                return Err(format!("`{site}` is in synchronous code and cannot wait; use `return`"));
            }
            machine.set_failpoint(site.as_str(), action.as_str()).map_err(|error| error.to_string())?;
            let failpoint = (process.id(), site.to_string());
            if action.as_str() == "off" {
                runner.active_failpoints.lock().remove(&failpoint);
            } else {
                runner.active_failpoints.lock().insert(failpoint);
                runner.failpoint_steps.lock().push((position, site.to_string()));
            }
        }
        Action::DiskFault { kind, path, count, delay, lasting, .. } => {
            let guard = process.disk().inject(disk_rule(*kind, path.as_deref(), *count, *delay));
            let end = move || {
                if guard.hits() == 0 {
                    recorder.step_did_nothing(position, format!("no call matched `{}`", guard.paths()));
                }
            };
            return until(lasting, Box::new(end));
        }
        Action::HangDisk { lasting, .. } => {
            let hang = process.disk().hang();
            let end = move || {
                if !hang() {
                    recorder.step_did_nothing(position, "no call came to the disk");
                }
            };
            return until(lasting, Box::new(end));
        }
        Action::DamageFile { path, lasting, .. } => {
            return Ok((vec![damage_file(hooks, machine, path, position)?], *lasting));
        }
        Action::UnreadableStats { lasting, .. } => {
            machine.state.lock().unreadable_stats += 1;
            process.disk().set_io_stats_fail(true);
            let end = move || {
                let mut state = ending.state.lock();
                state.unreadable_stats -= 1;
                ending.process.disk().set_io_stats_fail(state.unreadable_stats > 0);
            };
            return until(lasting, Box::new(end));
        }
        Action::RemoveFiles { path, .. } => {
            let removed = process.disk().remove_matching(path);
            if removed.is_empty() {
                return Err(format!("no file matched `{path}`"));
            }
            for path in removed {
                recorder.fault("file-removed");
                let event = SimulatorEvent::FileRemoved { path: path.into() };
                recorder.simulator(runner.run.sim.stamp(), process.id(), process.incarnation(), event);
            }
        }
        other => unreachable!("`{}` is not a fault of a machine", other.kind()),
    }
    Ok((Vec::new(), None))
}

/// Makes one durable byte of a random file that matches `files` read wrong.
fn damage_file<S: System>(
    hooks: &dyn Hooks<S>,
    machine: &Machine,
    files: &str,
    position: usize,
) -> Result<ActiveFault, String> {
    let (process, disk) = (&machine.process, machine.process.disk());
    let damageable = |path: &str| {
        let durable = disk.durable_len(path)?;
        Some(hooks.damageable_len(process.name(), path).unwrap_or(durable).min(durable)).filter(|len| *len > 0)
    };
    let paths = disk.visible_paths().into_iter().filter(|path| path_matches(files, path));
    let all: Vec<_> = paths.filter_map(|path| Some((damageable(&path)?, path))).collect();
    let mut stream = hooks.runner().run.sim.stream(&format!("damage of step {position}"));
    let (len, path) = stream.pick(&all).ok_or_else(|| format!("no file with durable bytes matched `{files}`"))?;
    hooks.runner().record(process.id(), SimulatorEvent::DiskFault { kind: "rot".into(), path: path.clone().into() });
    Ok(ActiveFault::Disk(disk.inject(FaultRule::new(path, Fault::RotAt { offset: stream.below(*len), len: 1 }))))
}

fn network<S: System>(hooks: &dyn Hooks<S>, own: &S::Action, action: &Action) -> Result<Lasting, String> {
    let runner = hooks.runner();
    let fabric = runner.run.sim.fabric();
    let id = |end: &Endpoint| runner.id(end.as_str());
    let (guards, lasting) = match action {
        Action::Partition { sides, symmetric, lasting } => {
            // A role may stand for a process that a later side names. That process is only on the earlier side.
            let mut placed = BTreeSet::new();
            let mut place = |side: &Vec<Endpoint>| side.iter().map(id).filter(|id| placed.insert(*id)).collect();
            let sides: Vec<Vec<_>> = sides.0.iter().map(&mut place).collect();
            let mut guards = Vec::new();
            for (position, one) in sides.iter().enumerate() {
                for other in &sides[position + 1..] {
                    guards.push(if *symmetric { fabric.partition(one, other) } else { fabric.cut(one, other) });
                }
            }
            (guards, lasting)
        }
        Action::Isolate { node, lasting } => (vec![fabric.isolate(runner.id(node.as_str()))], lasting),
        Action::Cut { from, to, lasting } => {
            (vec![fabric.add(Rule::new(id(from), id(to), RuleAction::Stall))], lasting)
        }
        Action::SlowLink { from, to, delay, lasting } => {
            (vec![fabric.add(Rule::new(id(from), id(to), RuleAction::Delay(delay.duration())))], lasting)
        }
        Action::Lossy { from, to, drop, duplicate, reorder, lasting } => {
            let rule = |(share, effect): (&Ratio, _)| {
                Rule::new(id(from), id(to), effect).of(Delivery::Lossy).in_ratio(u64::from(share.as_ppm()), 1_000_000)
            };
            let late = RuleAction::Delay(REORDER_DELAY);
            let effects = [(drop, RuleAction::Drop), (duplicate, RuleAction::Duplicate), (reorder, late)];
            let effects = effects.into_iter().filter(|(share, _)| share.as_ppm() > 0);
            (effects.map(|effect| fabric.add(rule(effect))).collect(), lasting)
        }
        Action::Filter { action, from, to, delay, count, lasting, .. } => {
            let effect = match (action, delay) {
                (FilterAction::Delay, _) => RuleAction::Delay(delay.unwrap_or(STALL).duration()),
                (_, Some(_)) => return Err(format!("`delay` needs the action `delay`, not `{action}`")),
                (FilterAction::Drop, None) => RuleAction::Drop,
                (FilterAction::Duplicate, None) => RuleAction::Duplicate,
                (FilterAction::Hold, None) => RuleAction::Stall,
            };
            let rule = Rule::new(&peers(hooks, from.as_ref())[..], &peers(hooks, to.as_ref())[..], effect);
            (vec![fabric.add(hooks.select_messages(own, rule.at_most(count.unwrap_or(u64::MAX)))?)], lasting)
        }
        Action::Reset { node, with } | Action::Forget { node, with } => {
            let (process, with) = (runner.id(node.as_str()), with.as_ref().map_or(ProcessSet::All, |it| id(it).into()));
            let (count, fault) = match action {
                Action::Reset { .. } => (fabric.reset(process, with), "connection-reset"),
                _ => (fabric.forget(process, with), "connection-forgotten"),
            };
            if count == 0 {
                return Err(format!("{node} had no such connection"));
            }
            (0..count).for_each(|_| runner.run.recorder.fault(fault));
            (Vec::new(), &None)
        }
        other => unreachable!("`{}` is not a fault of the network", other.kind()),
    };
    Ok((guards.into_iter().map(ActiveFault::Network).collect(), *lasting))
}

/// The process of one node, or those of all peers.
pub(super) fn peers<S: System>(hooks: &dyn Hooks<S>, only: Option<&Node>) -> Vec<ProcessId> {
    let names = only.map_or_else(|| hooks.peers(), |node| vec![node.to_string()]);
    names.iter().map(|name| hooks.runner().id(name)).collect()
}

fn disk_rule(kind: DiskFault, path: Option<&str>, count: Option<u64>, delay: Option<Nanos>) -> FaultRule {
    let (fault, ops): (Fault, &[DiskOp]) = match kind {
        DiskFault::ReadEio => (Fault::Error(libc::EIO), &[DiskOp::Read]),
        DiskFault::ShortRead => (Fault::ShortRead, &[]),
        DiskFault::Stall => (Fault::Stall(delay.unwrap_or(STALL).duration()), &[]),
        DiskFault::WriteEio => (Fault::Error(libc::EIO), &[DiskOp::Write, DiskOp::Append]),
        DiskFault::SyncEio => (Fault::Error(libc::EIO), &[DiskOp::Sync]),
        DiskFault::NameEio => {
            (Fault::Error(libc::EIO), &[DiskOp::Create, DiskOp::Rename, DiskOp::Remove, DiskOp::SyncDir])
        }
        DiskFault::NoSpace => (Fault::Error(libc::ENOSPC), &[DiskOp::Write, DiskOp::Append, DiskOp::Create]),
        DiskFault::Rot => (Fault::Rot { sectors_per_million: ROTTEN_PER_MILLION }, &[]),
        DiskFault::MisdirectedWrite => (Fault::MisdirectedWrite, &[]),
        DiskFault::LostWrite => (Fault::LostWrite, &[]),
        DiskFault::FalseSync => (Fault::FalseSync, &[]),
    };
    let rule = FaultRule::new(path.unwrap_or("*"), fault);
    let rule = if ops.is_empty() { rule } else { rule.on(ops) };
    match count {
        Some(count) => rule.at_most(count),
        None => rule,
    }
}
