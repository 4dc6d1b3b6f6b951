//! Tests a full disk. The expected results are those of ext4, and are hard-coded because a test cannot mount one.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{FileExt as _, symlink},
};

use machine::{
    cluster::HostId,
    disk::DiskModel,
    kernel::fault::{Effect, Fault},
};
use rustix::fs::{FallocateFlags, fallocate};

use super::{Program, Row};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[("disk-full", a_full_disk_refuses_only_new_blocks)];
pub const PROGRAMS: &[Program] = &[("space-prepare", prepare), ("space-use", use_space), ("space-old", use_old_space)];

const BLOCK: u64 = 4096;

fn a_full_disk_refuses_only_new_blocks(stage: &mut Stage, [host, _]: [HostId; 2]) {
    assert_eq!(stage.run(host, "space-prepare"), "");
    stage.cluster.sync_disk(host);
    stage.cluster.add_disk_fault(host, Fault { effect: Effect::DiskIsFull, from_ns: 0, skip: 0, count: u64::MAX });
    let expected = "\
        overwrite 9, last block 3192, append full, hole full\n\
        reserved 9, punched full, behind the end 9, gap full, cut full\n\
        reserve again ok, reserve more full, punch ok\n\
        empty file ok, first byte full, mkdir full, mkdir again 17, short link ok, long link full\n";
    assert_eq!(stage.run(host, "space-use"), expected);
    stage.cluster.lose_power(host, DiskModel::Posix, 0).expect("the disk can be laid out");
    stage.cluster.power_on(host);
    assert_eq!(stage.run(host, "space-old"), "9\n");
}

fn open(name: &str) -> io::Result<File> {
    File::options().write(true).create(true).truncate(false).open(name)
}

fn prepare() -> io::Result<()> {
    fs::write("written", [0; 5000])?;
    open("sparse")?.set_len(BLOCK)?;
    let reserved = open("reserved")?;
    fallocate(&reserved, FallocateFlags::empty(), 0, 4 * BLOCK)?;
    fallocate(&reserved, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, BLOCK, BLOCK)?;
    fallocate(&reserved, FallocateFlags::KEEP_SIZE, 8 * BLOCK, BLOCK)?;
    let cut = open("cut")?;
    fallocate(&cut, FallocateFlags::empty(), 0, 2 * BLOCK)?;
    cut.set_len(BLOCK)?;
    fs::create_dir("old")
}

fn answer<T>(result: Result<T, impl Into<io::Error>>, show: fn(T) -> String) -> String {
    result.map_or_else(
        |error| match error.into().raw_os_error() {
            Some(libc::ENOSPC) => "full".to_owned(),
            other => other.unwrap_or(0).to_string(),
        },
        show,
    )
}

fn done<T>(result: Result<T, impl Into<io::Error>>) -> String {
    answer(result, |_| "ok".to_owned())
}

fn write(name: &str, offset: u64) -> String {
    answer(open(name).and_then(|file| file.write_at(&[1; 9], offset)), |count| count.to_string())
}

fn use_space() -> io::Result<()> {
    let mut log = File::options().append(true).open("written")?;
    let mut append = || answer(log.write(&[1; 5000]), |count| count.to_string());
    print!("overwrite {}, last block {}, append {}, ", write("written", 4090), append(), append());
    println!("hole {}", write("sparse", 0));
    let [first, punched, behind, gap] = [0, 1, 8, 6].map(|block| write("reserved", block * BLOCK));
    println!("reserved {first}, punched {punched}, behind the end {behind}, gap {gap}, cut {}", write("cut", BLOCK));
    let reserved = open("reserved")?;
    let reserve = |flags, block| done(fallocate(&reserved, flags | FallocateFlags::KEEP_SIZE, block * BLOCK, BLOCK));
    print!("reserve again {}, ", reserve(FallocateFlags::empty(), 2));
    println!("reserve more {}, punch {}", reserve(FallocateFlags::empty(), 9), reserve(FallocateFlags::PUNCH_HOLE, 0));
    print!("empty file {}, first byte {}, ", done(open("new")), write("new", 0));
    print!("mkdir {}, mkdir again {}, ", done(fs::create_dir("folder")), done(fs::create_dir("old")));
    println!("short link {}, long link {}", done(symlink("x", "short")), done(symlink("x".repeat(60), "long")));
    Ok(())
}

/// The blocks that `fallocate` has added to a file survive a power loss.
fn use_old_space() -> io::Result<()> {
    println!("{}", write("cut", 0));
    Ok(())
}
