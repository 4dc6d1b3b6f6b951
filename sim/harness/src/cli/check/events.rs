//! Runs the system's checkers over a file of recorded events, for the `check` command.
//!
//! Events are streamed to the checkers, so the file is never held in memory. It may come from another program. Its
//! header says which sources (processes, simulator, clients) reported its events. A checker that needs a missing source
//! checks nothing.

use std::io::BufRead;

use crate::{
    check::Checks,
    cli::{
        check::{Args, escape_controls},
        exit, input, output,
    },
    event::file::{FileError, Reader, VERSION},
    plan::Nanos,
    system::System,
};

/// Feeds the events in `file` to the checkers, prints their violations, and returns the exit status. `name` is the file
/// name to print.
pub fn check_events<S: System>(name: &str, file: impl BufRead, args: &Args) -> anyhow::Result<u8> {
    let refused = |error: FileError| input::Refused(format!("{name}: {}", escape_controls(error)));
    let reader = Reader::<S, _>::new(file).map_err(refused)?;
    if reader.version() != VERSION {
        output::hint(&format!("{name} has version {} of the format; Reenact now writes {VERSION}", reader.version()));
    }
    let nodes = reader.header().nodes.clone();
    let mut checks = Checks::<S>::without(reader.header(), &args.without_check)?;
    let mut events = 0u64;
    for event in reader {
        checks.on(&event.map_err(refused)?);
        events += 1;
    }
    checks.finish();

    let tallies = checks.tallies();
    let reached = tallies.iter().filter(|tally| tally.reached > 0).count();
    let mut text = format!("{name}: {events} events; {reached} of {} checkers had something to check\n", tallies.len());
    if args.all {
        for tally in tallies.iter() {
            text.push_str(&format!(
                "  {}: saw {} events, checked {} times\n",
                tally.check, tally.events, tally.reached
            ));
        }
    }
    for violation in checks.violations() {
        let node = violation.node.and_then(|node| nodes.get(usize::from(node)));
        let node = node.map(|node| format!(" at {}", escape_controls(node))).unwrap_or_default();
        let seq = violation.seq.map_or_else(|| "end of the file".to_owned(), |seq| format!("event {seq}"));
        let class = violation.class;
        let time = Nanos(violation.time_ns);
        text.push_str(&format!("{class}: {}\n  {seq}, {time}{node}\n", escape_controls(violation)));
        text.push_str(&format!("  fingerprint: {}\n", escape_controls(violation.fingerprint())));
    }
    output::print(&text);

    let violations = checks.violations();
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
