//! The changes of a cluster's members: nodes are lost, lose their disk or a part of a file, or join.
//!
//! They come on top of any other plan, so they meet its faults and operations. A plan has only one kind, because the
//! generator cannot know when the system has replaced the data that a node has lost.

use harness::{
    Stream,
    plan::{Nanos, Node, Step, When},
};

use super::{Declaration, Menu, one_of, rounded, time, traps};
use crate::runner::Action;

/// One in this many plans has each change that the system survives.
const PLANS: u64 = 8;

/// The changes that a system survives.
#[derive(Default)]
pub(crate) struct Changes {
    /// The groups of nodes that may each lose a minority.
    pub(crate) losing_groups: Vec<Vec<String>>,
    pub(crate) has_wipes: bool,
    /// The patterns of the files that may be damaged.
    pub(crate) damaged_files: Vec<&'static str>,
    pub(crate) spares: Vec<String>,
}

/// Adds a change to some plans, within their first `lasting`.
pub(super) fn add(steps: &mut Vec<Step<Action>>, menu: &Menu, lasting: Nanos, mut stream: Stream) {
    let Changes { losing_groups, has_wipes, damaged_files, spares } = &menu.changes;
    let any_time = |stream: &mut Stream| When::At(Nanos(rounded(stream.range(0..=lasting.0))));
    let (when, node) = (any_time(&mut stream), Node::new(menu.draw_victim(&mut stream)));
    let drawn = match stream.below(PLANS) {
        0 if menu.has("lose") => Some(Declaration::LostMinority),
        1 if *has_wipes && menu.has("wipe") => Some(Declaration::Wipe),
        2 if !spares.is_empty() && menu.has("admin") => Some(Declaration::Spare(one_of(&mut stream, spares))),
        3 if !damaged_files.is_empty() && menu.has("damage-file") => {
            Some(Declaration::Damage(one_of(&mut stream, damaged_files)))
        }
        _ => None,
    };
    match menu.declaration.clone().or(drawn) {
        Some(Declaration::LostMinority) => {
            for group in losing_groups.iter().filter(|group| group.len() > 2) {
                let mut nodes = group.clone();
                stream.shuffle(&mut nodes);
                for node in &nodes[..stream.range(1..=(group.len() as u64 - 1) / 2) as usize] {
                    steps.push(Step { when: any_time(&mut stream), action: Action::Lose { node: Node::new(node) } });
                }
            }
            return;
        }
        Some(Declaration::Wipe) => steps.push(Step { when, action: Action::Wipe { node } }),
        Some(Declaration::Spare(spare)) => {
            steps.push(Step { when, action: Action::Restart { node: Node::new(spare), release: None } });
        }
        Some(Declaration::Damage(pattern)) => {
            let path = pattern.to_owned();
            let lasting = Some(menu.paced(time(&mut stream, Nanos::millis(500), Nanos::secs(5))));
            steps.push(Step { when, action: Action::DamageFile { node, path, lasting } });
            // Most files are read only at a start.
            if menu.has("restart") && stream.ratio(3, 4) {
                let when = When::After { step: steps.len() as u64, wait: Nanos::ZERO };
                steps.push(Step { when, action: Action::Restart { node: Node::new("same"), release: None } });
            }
        }
        _ => return,
    }

    // The node must catch up, and the run must last long enough for that to go wrong.
    let (change, catch_up) = (steps.len() as u64, menu.paced(time(&mut stream, Nanos::millis(500), Nanos::secs(4))));
    steps.push(Step { when: When::After { step: change, wait: catch_up }, action: Action::Note {} });
    if stream.ratio(1, 2) {
        traps::add(steps, menu, change, catch_up, &mut stream);
    }
}
