//! Tests what the harness learns about file operations, and what programs see of the harness's own.

use std::{
    fs::{self, File},
    io,
    os::unix::net::UnixListener,
    ptr,
    time::SystemTime,
};

use machine::{
    cluster::{FileChange, HostId, NOTES, Watched},
    disk::DiskModel,
};
use rustix::{
    fs::{AtFlags, CWD, RenameFlags, StatxFlags},
    mm::{self, MapFlags, MsyncFlags, ProtFlags},
};

use super::{Program, Row};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[
    ("disk-names", syncs_name_each_file),
    ("disk-damage", damage_keeps_the_mtime),
    ("disk-times", real_stamps_stay_hidden),
    ("disk-statx", statx_agrees_with_stat),
];
pub const PROGRAMS: &[Program] = &[
    ("files-create", create),
    ("files-exchange", exchange),
    ("files-mtime", mtime),
    ("files-stamps", stamps),
    ("files-statx", statx),
];

fn create() -> io::Result<()> {
    fs::write("one", "1")?;
    fs::write("two", "2")?;
    rustix::fs::sync();
    Ok(())
}

fn syncs_name_each_file(stage: &mut Stage, [host, _]: [HostId; 2]) {
    stage.run(host, "files-create");
    let watched = Watched { files: true, ..Watched::default() };
    stage.cluster.watch(watched, 2);
    stage.start(host, "files-exchange");
    let mut changes = Vec::new();
    while stage.cluster.take_events().is_empty() {
        stage.cluster.go_on(u64::MAX / 2).expect("the run continues");
        changes.extend(stage.cluster.take_file_changes().into_iter().map(|(_, change)| change));
    }
    assert_eq!(changes, ["one", "two"].map(|path| FileChange::Synced(path.into())));
}

fn exchange() -> io::Result<()> {
    rustix::fs::renameat_with(CWD, "one", CWD, "two", RenameFlags::EXCHANGE)?;
    map_and_sync(&["one", "two"])
}

/// Maps the first pages of some files next to each other, and syncs them with one call.
#[allow(unsafe_code, reason = "mapping memory is unsafe")]
pub fn map_and_sync(paths: &[&str]) -> io::Result<()> {
    const PAGE: usize = 4096;
    let length = paths.len() * PAGE;
    // SAFETY: the files replace only the reserved range, and nothing accesses it.
    unsafe {
        let start = mm::mmap_anonymous(ptr::null_mut(), length, ProtFlags::empty(), MapFlags::PRIVATE)?;
        for (index, path) in paths.iter().enumerate() {
            let file = File::options().read(true).write(true).open(path)?;
            mm::mmap(
                start.byte_add(index * PAGE),
                PAGE,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::SHARED | MapFlags::FIXED,
                file,
                0,
            )?;
        }
        Ok(mm::msync(start, length, MsyncFlags::SYNC)?)
    }
}

fn damage_keeps_the_mtime(stage: &mut Stage, [host, _]: [HostId; 2]) {
    stage.run(host, "files-create");
    stage.cluster.lose_power(host, DiskModel::Posix, 0).expect("the disk can be laid out");
    stage.cluster.power_on(host);
    let before = stage.run(host, "files-mtime");
    let path = stage.cluster.real_path(host, "one".as_ref()).expect("it is on the disk");
    stage.cluster.overwrite(host, &path, 0, b"x").expect("the file exists");
    assert_eq!(stage.run(host, "files-mtime"), before);
}

fn mtime() -> io::Result<()> {
    println!("{:?}", fs::metadata("one")?.modified()?);
    Ok(())
}

fn real_stamps_stay_hidden(stage: &mut Stage, [host, _]: [HostId; 2]) {
    stage.run(host, "files-create");
    stage.cluster.lose_power(host, DiskModel::Posix, 0).expect("the disk can be laid out");
    stage.cluster.power_on(host);
    assert_eq!(stage.run(host, "files-stamps"), "");
}

/// Makes the real kernel stamp some files, and prints those that show the host's date, which is years ahead.
#[allow(unsafe_code, reason = "mapping memory is unsafe")]
fn stamps() -> io::Result<()> {
    UnixListener::bind("socket")?;
    let file = File::options().read(true).write(true).open("one")?;
    // SAFETY: the kernel chooses the address, and the file has this byte.
    unsafe { mm::mmap(ptr::null_mut(), 1, ProtFlags::WRITE, MapFlags::SHARED, file, 0)?.cast::<u8>().write(0) };
    for path in ["socket", ".", "one"] {
        if fs::metadata(path)?.modified()? > SystemTime::now() {
            println!("{path}");
        }
    }
    Ok(())
}

fn statx_agrees_with_stat(stage: &mut Stage, [host, _]: [HostId; 2]) {
    assert_eq!(stage.run(host, "files-statx"), "");
}

fn statx() -> io::Result<()> {
    let notes = File::options().write(true).open(NOTES)?;
    let stat = rustix::fs::fstat(&notes)?;
    let statx = rustix::fs::statx(&notes, "", AtFlags::EMPTY_PATH, StatxFlags::BASIC_STATS)?;
    assert_eq!((statx.stx_mode.into(), statx.stx_rdev_major), (stat.st_mode, rustix::fs::major(stat.st_rdev)));
    Ok(())
}
