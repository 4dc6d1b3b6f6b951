//! Runs the system's checkers over a file of recorded events, for the `check` command.
//!
//! Events are streamed to the checkers, so the file is never held in memory. It may come from another program. Its
//! header says which sources (processes, simulator, clients) reported its events. A checker that needs a missing source
//! checks nothing.

use std::io::BufRead;

use crate::{
    any::{AnySystem, CheckedFile},
    check::Tally,
    cli::{
        check::{Args, escape_controls},
        output,
    },
    error::Refused,
    event::file::{FileError, VERSION},
    exit,
    plan::Nanos,
};

/// Feeds the events in `file` to the checkers, prints their violations, and returns the exit status. `name` is the file
/// name to print.
pub fn check_events(system: &AnySystem, name: &str, file: &mut dyn BufRead, args: &Args) -> anyhow::Result<u8> {
    let refused = |error: FileError| Refused(format!("{name}: {}", escape_controls(error)));
    let CheckedFile { version, nodes, events, tallies, partial, violations } =
        system.typed.check_events(file, &args.without_check)?.map_err(refused)?;
    if version != VERSION {
        output::hint(&format!("{name} has version {version} of the format; Reenact now writes {VERSION}"));
    }

    let has_reported = |tally: &Tally| violations.iter().any(|violation| violation.check == tally.check);
    let (active, idle): (Vec<_>, Vec<_>) = tallies.iter().partition(|tally| tally.reached > 0 || has_reported(tally));
    let mut text =
        format!("{name}: {events} events; {} of {} checkers had something to check\n", active.len(), tallies.len());
    let in_part = active.into_iter().filter(|tally| partial.contains(&&*tally.check)).collect();
    for (label, listed) in [("not checked", idle), ("checked in part, without the plan", in_part)] {
        let names: Vec<&str> = listed.iter().map(|tally| &*tally.check).collect();
        if !names.is_empty() {
            text.push_str(&format!("  {label}: {}\n", names.join(", ")));
        }
    }
    if args.all {
        for tally in tallies.iter() {
            text.push_str(&format!(
                "  {}: saw {} events, checked {} times\n",
                tally.check, tally.events, tally.reached
            ));
        }
    }
    for violation in &violations {
        let node = violation.node.and_then(|node| nodes.get(usize::from(node)));
        let node = node.map(|node| format!(" at {}", escape_controls(node))).unwrap_or_default();
        let seq = violation.seq.map_or_else(|| "end of the file".to_owned(), |seq| format!("event {seq}"));
        let class = violation.class;
        let time = Nanos(violation.time_ns);
        text.push_str(&format!("{class}: {}\n  {seq}, {time}{node}\n", escape_controls(violation)));
        text.push_str(&format!("  fingerprint: {}\n", escape_controls(violation.fingerprint())));
    }
    output::print(&text);

    Ok(if events == 0 {
        exit::NOTHING
    } else if violations.iter().any(|violation| violation.class.is_violation()) {
        exit::VIOLATION
    } else if violations.is_empty() {
        exit::PASSED
    } else {
        // The checkers reported something, but nothing that counts as a bug in the system.
        exit::VOID
    })
}
