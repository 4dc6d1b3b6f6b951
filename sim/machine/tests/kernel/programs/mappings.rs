//! Test programs for writable shared file mappings. The shim detects changes to these by comparing them with a copy.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::{
        fd::AsRawFd as _,
        unix::fs::{FileExt as _, MetadataExt as _},
    },
    ptr,
};

use super::c::{fork, wait};

const PAGE: usize = 4096;

fn open() -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(false).open("file")
}

/// Gives the file a length, and maps it. The descriptor is closed afterwards.
fn map(length: usize) -> io::Result<*mut u8> {
    let (file, protection) = (open()?, libc::PROT_READ | libc::PROT_WRITE);
    file.set_len(length as u64)?;
    // SAFETY: the kernel chooses the place.
    Ok(unsafe { libc::mmap(ptr::null_mut(), length, protection, libc::MAP_SHARED, file.as_raw_fd(), 0) }.cast())
}

/// A comparison that reads a hole fills it. So the space of the file shows how many pages the shim compares.
pub fn keep_holes() -> io::Result<()> {
    const LENGTH: usize = 1 << 28;
    let bytes = map(LENGTH)?;
    for at in [0, LENGTH / 2, LENGTH - 1] {
        // SAFETY: the place is in the mapping.
        unsafe { bytes.add(at).write_volatile(1) };
        fs::write("log", "line")?;
    }
    println!("most of the file is a hole: {}", fs::metadata("file")?.blocks() * 512 < LENGTH as u64 / 8);
    Ok(())
}

/// The check `mapping-record` lists the changes. Each sync puts those before it into the record.
pub fn change_in_each_way(length: usize) -> io::Result<()> {
    fs::write("file", "ab")?;
    let (bytes, sync) = (map(length)?, || open()?.sync_all());
    let (reader, mut writer) = io::pipe()?;
    writer.write_all(b"abc")?;
    // SAFETY: all places are in the mapping and in the file, and nothing uses the old address after `mremap`.
    unsafe {
        bytes.add(1).write_volatile(0);
        bytes.add(PAGE).write_volatile(1);
        libc::read(reader.as_raw_fd(), bytes.add(2 * PAGE).cast(), 3);
        sync()?;
        let child = fork(|| {
            bytes.add(3 * PAGE).write_volatile(1);
            0
        });
        wait(child, 0);
        open()?.write_all_at(b"ab", 4 * PAGE as u64)?;
        open()?.set_len(3 * PAGE as u64)?;
        open()?.set_len(length as u64)?;
        sync()?;
        bytes.add(3 * PAGE).write_volatile(1);
        let moved = libc::mremap(bytes.cast(), length, 2 * length, libc::MREMAP_MAYMOVE).cast::<u8>();
        moved.add(5 * PAGE).write_volatile(1);
    }
    Ok(())
}

/// Changes a file without holes in ways that leave no entry in the page table of the process that syncs it.
pub fn change_behind_the_page_table(length: usize) -> io::Result<()> {
    let (bytes, sync) = (map(length)?, || open()?.sync_all());
    // SAFETY: all places are in the mappings and in the file, and nothing uses a page while it is protected.
    unsafe {
        (0..length).step_by(PAGE).for_each(|at| bytes.add(at).write_volatile(0));
        sync()?;
        bytes.write_volatile(1);
        libc::madvise(bytes.cast(), PAGE, libc::MADV_DONTNEED);
        sync()?;
        bytes.add(PAGE).write_volatile(1);
        libc::mprotect(bytes.add(PAGE).cast(), PAGE, libc::PROT_NONE);
        sync()?;
        libc::mprotect(bytes.add(PAGE).cast(), PAGE, libc::PROT_READ | libc::PROT_WRITE);
        sync()?;
        let ((mut reader, writer), (mut orders, mut orderer)) = (io::pipe()?, io::pipe()?);
        let child = fork(|| {
            for page in [2, 3] {
                bytes.add(page * PAGE).write_volatile(1);
                (&writer).write_all(b".").and_then(|()| orders.read_exact(&mut [0])).expect("the parent lives");
            }
            0
        });
        reader.read_exact(&mut [0])?;
        sync()?;
        orderer.write_all(b".")?;
        reader.read_exact(&mut [0])?;
        libc::kill(child, libc::SIGKILL);
        wait(child, 0);
        sync()?;
        libc::fallocate(open()?.as_raw_fd(), libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE, 0, 1);
        sync()?;
        map(length)?.add(4 * PAGE).write_volatile(1);
    }
    Ok(())
}
