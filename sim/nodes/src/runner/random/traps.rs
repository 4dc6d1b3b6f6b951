//! Power losses that wait for a rare fact.
//!
//! Work such as the installation of a snapshot is rare and has only a few file operations, so a fault at a random time
//! misses it. A trap that never fires leaves the run unchanged, so a plan can set several.

use harness::{
    Stream,
    event::file_events,
    plan::{Nanos, Node, On, Step, When},
};

use super::{Menu, one_of, time};
use crate::{disk::CrashKeep, runner::Action};

const TRAPS_MAX: usize = 4;

/// Sets traps at facts that the recording run lacks. They wait from the step `after`, for the time `within`.
pub(super) fn add(steps: &mut Vec<Step<Action>>, menu: &Menu, after: u64, within: Nanos, stream: &mut Stream) {
    if !menu.has("power-loss") {
        return;
    }
    let mut facts = menu.unseen_facts();
    stream.shuffle(&mut facts);
    for fact in facts.into_iter().take(TRAPS_MAX) {
        let mut on = On { within, ..fact.on.clone() }.after(after);
        if stream.ratio(3, 4) {
            steps.push(Step { when: When::On(on), action: Action::Note {} });
            on = next_file_operation(menu, stream).after(steps.len() as u64);
        }
        let keep = one_of(stream, &[CrashKeep::Seeded, CrashKeep::Nothing, CrashKeep::Everything]);
        let down = time(stream, Nanos::millis(1), menu.paced(Nanos::millis(300)));
        steps.push(Step { when: When::On(on), action: Action::PowerLoss { node: Node::new("reporter"), keep, down } });
    }
}

/// Draws one of the reporter's next file operations. It prefers the kinds that the system is known to use.
fn next_file_operation(menu: &Menu, stream: &mut Stream) -> On {
    let mut kinds = file_events();
    let is_seen = |name: &str| menu.targets.iter().any(|it| it.on.fact == name && !it.sightings.is_empty());
    if kinds.iter().any(|kind| is_seen(kind.name)) && stream.ratio(3, 4) {
        kinds.retain(|kind| is_seen(kind.name));
    }
    let on = On::new(one_of(stream, &kinds).name, menu.paced(Nanos::secs(1))).by(&Node::new("reporter"));
    On { nth: one_of(stream, &[1, 1, 1, 2, 2, 3]), ..on }
}
