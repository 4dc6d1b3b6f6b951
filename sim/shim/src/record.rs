//! Writes down operations on the disk, and output, and keeps the model's part of each file.

use crate::{
    calls::maps,
    kernel::{
        File,
        fault::Effect,
        record::{Head, Kind},
    },
    prelude::*,
};

/// Adds an entry to the record, behind all changes through memory.
pub fn push(task: &mut Task, kind: Kind, words: [u64; 3], parts: &[&[u8]]) {
    maps::record_changes(task);
    push_as_is(task, kind, words, parts);
}

/// Adds an entry to the record.
pub fn push_as_is(task: &mut Task, kind: Kind, words: [u64; 3], parts: &[&[u8]]) {
    let mut payload = reserve(task, kind, words, parts.iter().map(|part| part.len()).sum());
    for part in parts {
        payload.split_off_mut(..part.len()).expect("it is reserved").copy_from_slice(part);
    }
}

/// The same as [`push_as_is`] for bytes of the program. A call with many entries looks for changes through memory once.
pub fn push_from(task: &mut Task, kind: Kind, words: [u64; 3], parts: &[Bytes]) -> Result<()> {
    let before = task.kernel.recorded;
    let mut payload = reserve(task, kind, words, parts.iter().map(|part| part.length).sum());
    let copy = |part: &Bytes| part.at.read(payload.split_off_mut(..part.length).expect("it is reserved"));
    parts.iter().try_for_each(copy).inspect_err(|_| task.kernel.recorded = before)
}

/// Writes the head of an entry. Returns the place of its payload.
fn reserve<'a>(task: &'a mut Task, kind: Kind, [a, b, c]: [u64; 3], bytes: usize) -> &'a mut [u8] {
    let thread = task.schedule().holder | task.schedule().process() << 16;
    let now_ns = task.now_ns();
    task.kernel.notice_entry(kind);
    let Some(at) = task.kernel.reserve(bytes) else { turn::full(task, Table::Record) };
    let (head, payload) = task.record[at..].split_at_mut(size_of::<Head>());
    // SAFETY: the slice has the size of a head.
    unsafe {
        head.as_mut_ptr().cast::<Head>().write_unaligned(Head { kind, thread, now_ns, a, b, c, bytes: bytes as u64 })
    };
    &mut payload[..bytes]
}

/// Whether a file is on the simulated disk.
pub fn is_on_disk(task: &Task, stat: &Stat) -> bool {
    stat.st_dev == task.kernel.settings.disk
}

/// The description of a file, if there is one on the simulated disk.
pub fn on_disk(task: &Task, stat: Result<Stat>) -> Option<Stat> {
    stat.ok().filter(|stat| is_on_disk(task, stat))
}

/// Whether a file belongs to the machine itself, and has this inode.
pub fn is_special(task: &Task, stat: &Stat, inode: u64) -> bool {
    stat.st_dev == task.kernel.settings.system && stat.st_ino == inode
}

/// Whether a file is the notes that all programs of a cluster share.
pub fn is_notes_of_cluster(task: &Task, stat: &Stat) -> bool {
    task.kernel.settings.cluster && is_special(task, stat, task.kernel.settings.notes)
}

/// The model's part of a file.
pub fn file<'a>(task: &'a mut Task, inode: u64) -> &'a mut File {
    if task.files.get(inode).is_none() {
        turn::full(task, Table::Files);
    }
    task.files.get_mut(inode).expect("the table has room")
}

/// A file changed now.
pub fn touch(task: &mut Task, inode: u64, has_new_contents: bool) {
    let now_ns = task.clock().wall_ns(task.now_ns());
    let file = file(task, inode);
    file.changed_ns = now_ns;
    if has_new_contents {
        file.modified_ns = now_ns;
    }
    task.files.set_dirty(inode, task.kernel.pace.sync_ns > 0);
}

/// A file has got another length.
pub fn resize(task: &mut Task, inode: u64, length: u64) {
    maps::note_change(task, inode, length as usize..usize::MAX);
    push(task, Kind::Length, [inode, length, 0], &[]);
    file(task, inode).size = length;
}

/// Waits as long as a sync takes. One that has nothing to write waits only for a disk that stands still.
pub fn wait_for_sync(task: &mut Task, has_work: bool) {
    let until_ns = task.kernel.sync_end_ns(has_work);
    waits::until(task, until_ns);
}

/// Gives the harness the turn if it watches the call that has just ended. It may keep the thread in this call.
pub fn report(task: &mut Task) {
    if core::mem::take(&mut task.kernel.pace.has_news) {
        let until_ns = ask_for_hold(task);
        waits::in_hold(task, until_ns);
    }
}

/// Gives the harness the turn at once. Returns the time until which a step holds this thread, or zero.
pub fn ask_for_hold(task: &mut Task) -> u64 {
    let thread = task.thread().tid;
    let now_ns = task.now_ns();
    (task.kernel.pace.reporter, task.kernel.schedule.harness_ns) = (thread, now_ns);
    turn::pass(task);
    task.kernel.pace.take_hold(thread)
}

/// A fault may affect a call on a file of the simulated disk.
pub fn meet_faults(task: &mut Task, inode: u64, call: Affected) -> Result<()> {
    meet_faults_among(task, inode, |effect| effect.affects() == call)
}

/// A fault with one of some effects may affect a call on a file of the simulated disk.
pub fn meet_faults_among(task: &mut Task, inode: u64, is_possible: impl Fn(Effect) -> bool) -> Result<()> {
    const STALL_NS: u64 = 200_000_000;
    let Some(effect) = task.kernel.disk_fault_among(is_possible) else { return Ok(()) };
    push(task, Kind::Fault, [inode, effect as u64, 0], &[]);
    match effect {
        Effect::WriteFails | Effect::SyncFails => return Err(EIO),
        Effect::DiskIsFull => return Err(ENOSPC),
        Effect::SyncStalls => waits::until(task, task.now_ns() + STALL_NS),
    }
    Ok(())
}
