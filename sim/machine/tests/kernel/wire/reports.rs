//! Tests what a cluster reports about its programs: their output, their traps, and why they cannot continue.

use std::{io, time::Duration};

use machine::cluster::{Happened, HostId};

use super::{Program, Row};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[
    ("cluster-characters", output_has_whole_characters),
    ("cluster-unsupported", an_unsupported_call_is_explained),
    ("cluster-full", a_full_table_is_explained),
    ("cluster-descriptors", the_real_limit_of_open_files_is_explained),
    ("cluster-ring", io_uring_is_refused_and_reported),
    ("cluster-traps", breakpoints_do_not_change_the_traps_of_a_program),
];

pub const PROGRAMS: &[Program] = &[
    ("cluster-bytewise", write_bytewise),
    ("cluster-remap", crate::programs::remap_file),
    ("cluster-threads", start_threads),
    ("cluster-descriptors", open_files),
    ("cluster-ring", ask_for_ring),
    ("cluster-traps", crate::programs::traps),
];

/// Writes to both descriptors in turn, and ends inside a character.
fn write_bytewise() -> io::Result<()> {
    for (printed, complained) in "☃😀é".bytes().zip("€😀ü".bytes()).take(8) {
        rustix::io::write(io::stdout(), &[printed])?;
        rustix::io::write(io::stderr(), &[complained])?;
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

fn output_has_whole_characters(stage: &mut Stage, [one, two]: [HostId; 2]) {
    for program in [one, one, two].map(|host| stage.start(host, "cluster-bytewise")) {
        stage.pass(Duration::from_secs(1), Some(program));
        assert_eq!(stage.output(program), "☃€😀😀\u{fffd}\u{fffd}");
    }
    // Only the network makes the traces of the seeds differ.
    stage.run(one, "wire-asker");
}

fn breakpoints_do_not_change_the_traps_of_a_program(stage: &mut Stage, [one, two]: [HostId; 2]) {
    /// The program calls each of its three functions with a trap seven times.
    const ENTRIES: u64 = 21;
    stage.cluster.use_breakpoints(1, vec!["*trap_by_*".to_owned()], None);
    stage.cluster.await_entry(0, None, ENTRIES + 1, u64::MAX);
    let without = stage.run(two, "cluster-traps");
    assert!(without.starts_with("int3, default, blocked []:\n  killed by 5\n"), "{without}");
    assert_eq!(stage.run(one, "cluster-traps"), without);
    // Only the network makes the traces of the seeds differ.
    stage.run(one, "wire-asker");
    // If no breakpoint was lost, the awaited entry is the first one of the next start.
    stage.start(one, "cluster-traps");
    let entry = loop {
        assert!(stage.cluster.is_running(one), "the program has met too few breakpoints");
        stage.cluster.go_on(u64::MAX).expect("the program runs");
        stage.cluster.take_deaths();
        stage.cluster.take_events();
        if let Some((entry, _)) = stage.cluster.take_entry() {
            break entry;
        }
    };
    assert!(entry.function.ends_with("trap_by_int3"), "{entry:?}");
}

fn start_threads() -> io::Result<()> {
    loop {
        std::thread::Builder::new().stack_size(1 << 16).spawn(|| std::thread::sleep(Duration::from_secs(60)))?;
    }
}

/// The error of the cluster if the second host starts a program.
fn error_of(stage: &mut Stage, [one, two]: [HostId; 2], name: &str) -> String {
    stage.run(one, "wire-asker");
    let mut result = stage.cluster.start(two, &machine::Program::own(name)).map(drop);
    while result.is_ok() && stage.cluster.is_running(two) {
        result = stage.cluster.go_on(u64::MAX);
        stage.cluster.take_events();
    }
    let error = result.expect_err("the machine ends the run").to_string();
    let now = Duration::from_millis(stage.cluster.now_ns() / 1_000_000);
    assert!(error.starts_with(&format!("at {now:?}, `reenact` on `two` cannot go on: ")), "{error}");
    assert_eq!(stage.cluster.kill(two), 1, "the harness can still end the program");
    error
}

fn an_unsupported_call_is_explained(stage: &mut Stage, hosts: [HostId; 2]) {
    let error = error_of(stage, hosts, "cluster-remap");
    assert!(error.contains("`reenact list calls`"), "{error}");
    assert!(error.contains("`mremap(") && error.contains("not for a part of a shared mapping"), "{error}");
}

fn a_full_table_is_explained(stage: &mut Stage, hosts: [HostId; 2]) {
    let error = error_of(stage, hosts, "cluster-threads");
    assert!(error.contains("its limit of 8191 threads and processes"), "{error}");
}

fn open_files() -> io::Result<()> {
    let high = rustix::process::Rlimit { current: Some(100_000), maximum: Some(100_000) };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, high)?;
    loop {
        std::mem::forget(rustix::io::dup(io::stdin())?);
    }
}

fn the_real_limit_of_open_files_is_explained(stage: &mut Stage, hosts: [HostId; 2]) {
    let error = error_of(stage, hosts, "cluster-descriptors");
    assert!(error.contains("its limit of 16384 open files in one process"), "{error}");
}

#[expect(unsafe_code, reason = "there is no safe form of the call")]
fn ask_for_ring() -> io::Result<()> {
    // SAFETY: the parameters outlive the call.
    unsafe { libc::syscall(libc::SYS_io_uring_setup, 8, &mut [0u8; 120]) };
    println!("{:?}", io::Error::last_os_error().raw_os_error());
    Ok(())
}

fn io_uring_is_refused_and_reported(stage: &mut Stage, [one, two]: [HostId; 2]) {
    stage.run(one, "wire-asker");
    stage.cluster.start(two, &machine::Program::own("cluster-ring")).expect("the program starts");
    let mut events = Vec::new();
    while !matches!(events.last(), Some(Happened::Ended(_))) {
        stage.cluster.go_on(u64::MAX).expect("the run goes on");
        events.extend(stage.cluster.take_events().into_iter().map(|event| event.what));
    }
    let expected = [Happened::Missed("io_uring_setup(0x8, 0x0, …)".into()), Happened::Printed("Some(38)\n".into())];
    assert_eq!(events[..2], expected);
}
