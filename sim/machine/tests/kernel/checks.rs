//! Tests behaviour of the simulated machine that cannot be compared with the real kernel, such as isolation, power
//! losses and replays.

use std::os::unix::net::UnixListener;

use machine::{
    BootOptions, Machine, Program,
    disk::{self, Disk, DiskModel, Timed},
    kernel::fault::{Effect, Fault},
    record::Operation,
};

use super::{job, programs, seeds};

/// A check returns the problems that it found.
type Check = fn() -> Vec<String>;

/// The checks.
pub const ALL: [(&str, Check); 10] = [
    ("outside", nothing_leads_out),
    ("writes", writes_are_cut_at_pages),
    ("mapping-record", the_record_has_each_change_of_a_mapping),
    ("mapping-touched", the_record_has_changes_that_the_page_table_lacks),
    ("disk", the_disk_is_a_real_one),
    ("loss", a_power_loss_keeps_times),
    ("sources", crate::sources::each_source_varies_alone),
    ("go-calls", only_the_calls_of_go_lose_their_load),
    ("chance", || replays_are_equal(programs::CHANCE)),
    ("rounds", || replays_are_equal(programs::ROUNDS)),
];

/// The real kernel lets programs connect to a socket even if they may only read its file system.
fn nothing_leads_out() -> Vec<String> {
    let path = super::visible_folder().join(format!("socket-{}", std::process::id()));
    let listener = UnixListener::bind(&path).expect("the folder is writable");
    listener.set_nonblocking(true).expect("it is a socket");
    let answers = machine::run_isolated(&job(&format!("{} {}", programs::CONNECT, path.display())), &[]);
    let answers = answers.unwrap_or_else(|error| error.to_string());
    std::fs::remove_file(&path).expect("the file is there");
    let mut problems = Vec::new();
    if listener.accept().is_ok() {
        problems.push("a program reached a socket of the real machine".to_owned());
    }
    if !answers.contains("ConnectionRefused") {
        problems.push(format!("the program got another error: {answers}"));
    }
    problems
}

/// A power loss can cut a write between two pages of the file, and nowhere else. The flags of `pwritev2` count,
/// and so do changes through memory.
fn writes_are_cut_at_pages() -> Vec<String> {
    let answer = machine::run_isolated(programs::WRITE, &[]).unwrap_or_else(|error| error.to_string());
    let parts = [(0, 24), (24, 4072), (4096, 4096), (8192, 1832)].map(|(at, length)| (at, length, false));
    let flags = [(0, 4, false), (1, 1, true), (2, 1, true), (4, 1, false), (5, 1, true)];
    let memory = [(8186, 6, false), (8192, 4, false), (4101, 1, false)];
    let expected = format!("{:?}", [&parts[..], &flags, &memory].concat());
    if answer == expected { Vec::new() } else { vec![format!("{answer} in place of {expected}")] }
}

/// The shim compares all pages of a small mapping, and skips the holes of a large one. The record is the same.
fn the_record_has_each_change_of_a_mapping() -> Vec<String> {
    let places = [
        // The write before the mapping, and those through memory: by the program, by `read` and by the child.
        &[(0, 2), (1, 1), (4096, 1), (8192, 3), (12_288, 1)][..],
        // A write by a call also changes the mapping.
        &[(16_384, 2), (16_384, 2)],
        // The truncation has emptied the last two of these pages, and then the program writes the same byte again.
        &[(12_288, 1), (16_384, 2), (12_288, 1)],
        // After `mremap`.
        &[(20_480, 1)],
    ];
    compare_records(programs::MAPPING, &places.concat())
}

/// Of a large mapping, the shim compares only the touched pages. The record is that of a small one all the same.
fn the_record_has_changes_that_the_page_table_lacks() -> Vec<String> {
    let places = [
        // Before `madvise`, before `mprotect`, by a child that waits, and by one that is killed.
        &[(0, 1), (4096, 1), (8192, 1), (12_288, 1)][..],
        // The hole is a write by a call, which also changes the mapping.
        &[(0, 1), (0, 1)],
        // Both mappings of the file see the change through one of them.
        &[(16_384, 1), (16_384, 1)],
    ];
    compare_records(programs::DENSE_MAPPING, &places.concat())
}

/// Runs a program with a small and with a large mapping. Both records must have writes with these places and lengths.
fn compare_records(program: &str, places: &[(u64, usize)]) -> Vec<String> {
    let expected: Vec<_> = places.iter().map(|(at, length)| (at, length, false)).collect();
    let run = |length: usize| machine::run_isolated(&format!("{program} {length}"), &[]);
    let answers = [1 << 15, 1 << 27].map(|length| run(length).unwrap_or_else(|error| error.to_string()));
    let wrong = answers.into_iter().filter(|answer| *answer != format!("{expected:?}"));
    wrong.map(|answer| format!("{answer} in place of {expected:?}")).collect()
}

/// After an error, each open descriptor gets it once. Direct access needs whole sectors. A directory lists its
/// names in an order of its own, and misses none.
fn the_disk_is_a_real_one() -> Vec<String> {
    let answer = machine::run_isolated(programs::DISK, &[]).unwrap_or_else(|error| error.to_string());
    let expected = "syncs succeed: [false, false, true, true, true]\nErr(\"EINVAL\") Err(\"EINVAL\")\n\
                    removed 300, 0 are left, sorted: false\n";
    if answer == expected { Vec::new() } else { vec![format!("{answer} in place of {expected}")] }
}

/// Runs the program that uses the disk, whose first sync fails, and answers with its output.
pub fn control_disk() {
    let mut machine = Machine::new().expect("the test can make a machine");
    machine.install(Disk::new(0)).expect("the disk can be mounted");
    let fault = Fault { effect: Effect::SyncFails, from_ns: 0, skip: 0, count: 1 };
    let mut options = BootOptions::default();
    options.faults[0] = Some(fault);
    machine::answer(&machine.boot(&Program::own(programs::DISK), options).expect("the program starts").output);
}

/// After a power loss, files have their times, and shared memory is empty. `msync` covers its range only.
fn a_power_loss_keeps_times() -> Vec<String> {
    let answer = machine::run_isolated(programs::LOSS, &[]).unwrap_or_else(|error| error.to_string());
    let expected = "synced: [0..4096]\ntimes stay: true, files in shared memory: 0\n\
                    the named pipe stays one: true\n";
    if answer == expected { Vec::new() } else { vec![format!("{answer} in place of {expected}")] }
}

/// Runs the program before and after a power loss.
pub fn control_loss() {
    let mut machine = Machine::new().expect("the test can make a machine");
    let mut disk = machine.install(Disk::new(0)).expect("the disk can be mounted");
    let first = machine.boot(&Program::own(programs::LOSS), BootOptions::default()).expect("the program starts");
    let record: Vec<Timed> = first.record.into_iter().map(|entry| (entry.now_ns, entry.operation)).collect();
    let synced = record.iter().filter_map(|(_, operation)| match operation {
        Operation::SyncRange { range, .. } => Some(range.clone()),
        _ => None,
    });
    let synced = format!("synced: {:?}\n", synced.collect::<Vec<_>>());
    disk::follow(&mut disk, &record, first.now_ns, DiskModel::Kill);
    let items = disk.items(DiskModel::Kill);
    machine.install(disk.after_loss(&items, &vec![true; items.len()])).expect("the disk can be mounted");
    let second = machine.boot(&Program::own(programs::LOSS), BootOptions::default()).expect("the program starts");
    machine::answer(&(synced + &second.output));
}

/// The second result is `ENOSYS`, with which the machine refuses locks with inheritance of priority.
fn only_the_calls_of_go_lose_their_load() -> Vec<String> {
    let answer = machine::run_isolated(&format!("1 {}", programs::GO), &[]).unwrap_or_else(|error| error.to_string());
    let expected = r#"["[0, -38, 0], patched: true\n[0, -38, 0], patched: false\n"]"#;
    if answer == expected { Vec::new() } else { vec![format!("{answer} in place of {expected}")] }
}

/// The same seeds give the same answers again, also from files with random texts, or from a loop that waits.
fn replays_are_equal(name: &str) -> Vec<String> {
    let [first, second] = [0, 1].map(|_| machine::run_isolated(&job(name), &[]).unwrap_or_default());
    let answers: Vec<String> = serde_json::from_str(&first).unwrap_or_default();
    if first == second && answers.len() as u64 == seeds() && answers[0] != answers[1] {
        return Vec::new();
    }
    vec![format!("the first run: {first}\nthe second run: {second}")]
}

/// Runs a program that writes, and answers with the place, length and durability of each write in the record.
pub fn control_writes(name: &str) {
    let mut machine = Machine::new().expect("the test can make a machine");
    machine.install(Disk::new(0)).expect("the disk can be mounted");
    let boot = machine.boot(&Program::own(name), BootOptions::default()).expect("the program starts");
    let writes = boot.record.iter().filter_map(|entry| match &entry.operation {
        Operation::Write { offset, bytes, durable, .. } => Some((*offset, bytes.len(), *durable)),
        Operation::WriteThroughMemory { offset, bytes, .. } => Some((*offset, bytes.len(), false)),
        _ => None,
    });
    machine::answer(&format!("{:?}", writes.collect::<Vec<_>>()));
}
