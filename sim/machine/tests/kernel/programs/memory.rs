//! Test programs for memory that processes share, and the locks in it.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::fs::FileTypeExt as _},
    process::Command,
    ptr,
    time::Duration,
};

use super::c::{self, fork, shared_page, sleep_ms, wait};

fn wait_for_post(semaphore: *mut libc::sem_t) -> bool {
    // SAFETY: the semaphore lies in a mapping that stays.
    unsafe { libc::sem_wait(semaphore) == 0 }
}

/// Maps a file of `/dev/shm` behind other memory, so that each process has it at another address.
fn map_file(name: &str, behind: usize) -> io::Result<*mut libc::sem_t> {
    let file = fs::OpenOptions::new().create(true).truncate(false).read(true).write(true).open(name)?;
    file.set_len(4096)?;
    // SAFETY: the kernel chooses the places.
    unsafe {
        libc::mmap(ptr::null_mut(), behind, libc::PROT_READ, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1, 0);
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        Ok(libc::mmap(ptr::null_mut(), 4096, protection, libc::MAP_SHARED, file.as_raw_fd(), 0).cast())
    }
}

/// The shim patches the code of a frequent call. The pages must keep their protection, also if the code lies in two.
pub fn generated_code() -> io::Result<()> {
    const PAGE: usize = 4096;
    // mov eax, SYS_read; syscall; cmp rax, -4095; ret
    const READ: [u8; 14] = [0xb8, 0, 0, 0, 0, 0x0f, 0x05, 0x48, 0x3d, 0x01, 0xf0, 0xff, 0xff, 0xc3];
    let (fixed, writable) = (libc::PROT_READ | libc::PROT_EXEC, libc::PROT_READ | libc::PROT_EXEC | libc::PROT_WRITE);
    let zeros = File::open("/dev/zero")?;
    for protections in [[writable, writable], [writable, fixed], [fixed, writable], [fixed, fixed]] {
        for offset in [64, PAGE - 7] {
            // SAFETY: the memory is new, and the code is a function of this type. No read overwrites it.
            unsafe {
                let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
                let first = libc::mmap(ptr::null_mut(), 2 * PAGE, writable, flags, -1, 0);
                let (code, pages) = (first.add(offset), [first, first.add(PAGE)]);
                code.cast::<[u8; 14]>().write(READ);
                for (page, protection) in pages.into_iter().zip(protections) {
                    libc::mprotect(page, PAGE, protection);
                }
                let read: extern "C" fn(i32, *mut u8, usize) -> isize = std::mem::transmute(code);
                let results = [(); 2].map(|()| read(zeros.as_raw_fd(), &mut 1, 1));
                let writes = pages.map(|page| libc::read(zeros.as_raw_fd(), page, 1));
                println!("{protections:?} at {offset}: calls give {results:?}, and writes {writes:?}");
            }
        }
    }
    Ok(())
}

/// Calls `futex` with the code of Go's runtime, and with code in which the same last bytes belong to another
/// instruction. Prints the results, and whether the shim has replaced the five bytes in front of `syscall`.
pub fn call_like_go() -> io::Result<()> {
    // mov r8, [rsp + 32]; mov r9d, [rsp + 40]; mov eax, SYS_futex
    const GO: [u8; 15] = [0x4c, 0x8b, 0x44, 0x24, 0x20, 0x44, 0x8b, 0x4c, 0x24, 0x28, 0xb8, 202, 0, 0, 0];
    // nop; nop; mov eax, SYS_futex; mov dword [rsp - 72], SYS_futex
    const OTHER: [u8; 15] = [0x90, 0x90, 0xb8, 202, 0, 0, 0, 0xc7, 0x44, 0x24, 0xb8, 202, 0, 0, 0];
    // syscall; ret
    const END: [u8; 3] = [0x0f, 0x05, 0xc3];
    for start in [GO, OTHER] {
        let (protection, word) = (libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC, 1u32);
        // SAFETY: the memory is new, and the code is a function of this type. It writes only to its red zone.
        unsafe {
            let code = libc::mmap(ptr::null_mut(), 4096, protection, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, -1, 0);
            code.cast::<[u8; 15]>().write(start);
            code.add(start.len()).cast::<[u8; 3]>().write(END);
            let futex: extern "C" fn(&u32, i32, u32) -> i64 = std::mem::transmute(code);
            let results = [libc::FUTEX_WAKE, libc::FUTEX_LOCK_PI, libc::FUTEX_WAKE].map(|what| futex(&word, what, 1));
            println!("{results:?}, patched: {}", code.cast::<[u8; 15]>().read_volatile() != start);
        }
    }
    Ok(())
}

pub fn futexes() -> io::Result<()> {
    let semaphore: *mut libc::sem_t = shared_page().cast();
    // SAFETY: the memory is large enough.
    unsafe { libc::sem_init(semaphore, 1, 0) };
    let post = |semaphore: *mut libc::sem_t| {
        sleep_ms(10);
        // SAFETY: the semaphore lies in a mapping that stays.
        unsafe { libc::sem_post(semaphore) }
    };
    let child = fork(|| post(semaphore));
    println!("a semaphore in anonymous memory: {} {}", wait_for_post(semaphore), wait(child, 0));

    let name = format!("/dev/shm/reenact-{}", std::process::id());
    let here = map_file(&name, 4096)?;
    // SAFETY: the memory is large enough.
    unsafe { libc::sem_init(here, 1, 0) };
    let child = fork(|| {
        let there = map_file(&name, 1 << 20).expect("the file is there");
        post(there) + i32::from(there == here)
    });
    println!("a semaphore in a file: {} {}", wait_for_post(here), wait(child, 0));
    fs::remove_file(&name)?;

    // SAFETY: the locks lie in memory that stays, and all calls get valid pointers.
    unsafe {
        let lock: *mut libc::pthread_mutex_t = shared_page().cast();
        let mut attributes = std::mem::zeroed();
        libc::pthread_mutexattr_init(&mut attributes);
        libc::pthread_mutexattr_setpshared(&mut attributes, 1);
        libc::pthread_mutexattr_setrobust(&mut attributes, libc::PTHREAD_MUTEX_ROBUST);
        libc::pthread_mutex_init(lock, &attributes);
        for end in ["exits", "is killed"] {
            let owner = fork(|| {
                libc::pthread_mutex_lock(lock);
                sleep_ms(20);
                if end == "is killed" {
                    sleep_ms(10_000);
                }
                0
            });
            sleep_ms(10);
            let killer = fork(|| {
                sleep_ms(20);
                i32::from(end == "is killed" && c::kill(owner, libc::SIGKILL).is_err())
            });
            let result = libc::pthread_mutex_lock(lock);
            println!("the owner {end}: {}", if result == libc::EOWNERDEAD { "EOWNERDEAD" } else { "another result" });
            libc::pthread_mutex_consistent(lock);
            libc::pthread_mutex_unlock(lock);
            println!("{} {}", wait(owner, 0), wait(killer, 0));
        }
        let place = lock.addr();
        let owner = std::thread::spawn(move || {
            libc::pthread_mutex_lock(ptr::with_exposed_provenance_mut(place));
            sleep_ms(20);
        });
        sleep_ms(10);
        println!("a thread ends: {}", libc::pthread_mutex_lock(lock) == libc::EOWNERDEAD);
        println!("{}", owner.join().is_ok());
    }
    Ok(())
}

/// Moves a part of a shared mapping of the disk, which the machine does not support.
pub fn remap_file() -> io::Result<()> {
    let mapping = map_file("file", 4096)?;
    // SAFETY: nothing uses the mapping.
    unsafe {
        let whole = libc::mremap(mapping.cast(), 4096, 8192, libc::MREMAP_MAYMOVE);
        libc::mremap(whole, 4096, 16384, libc::MREMAP_MAYMOVE);
    }
    Ok(())
}

pub fn reservations() -> io::Result<()> {
    let (protection, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // SAFETY: the kernel chooses the places, or they are free.
    unsafe {
        let reserved = libc::mmap(ptr::null_mut(), 64 << 30, protection, flags | libc::MAP_NORESERVE, -1, 0);
        println!("64 GiB: {}", reserved != libc::MAP_FAILED);
        // The heap of a program that AddressSanitizer checks.
        let heap = ptr::without_provenance_mut(0x6000_0000_0000);
        let fixed = flags | libc::MAP_NORESERVE | libc::MAP_FIXED_NOREPLACE;
        println!("the heap of AddressSanitizer: {}", libc::mmap(heap, 1 << 42, libc::PROT_NONE, fixed, -1, 0) == heap);
    }
    Ok(())
}

/// The first time, leaves files for the time after a power loss. Then describes them.
pub fn see_power_loss() -> io::Result<()> {
    if fs::exists("older")? {
        let modified = ["older", "newer"].map(|name| fs::metadata(name).and_then(|file| file.modified()));
        let [older, newer] = modified;
        let later = newer?.duration_since(older?).is_ok_and(|later| later >= Duration::from_millis(20));
        println!("times stay: {later}, files in shared memory: {}", fs::read_dir("/dev/shm")?.count());
        println!("the named pipe stays one: {}", fs::metadata("pipe")?.file_type().is_fifo());
        return Ok(());
    }
    fs::write("/dev/shm/file", "text")?;
    Command::new("mkfifo").arg("pipe").status()?;
    fs::write("older", "text")?;
    sleep_ms(20);
    fs::write("newer", [1; 8192])?;
    let file = File::options().read(true).write(true).open("newer")?;
    file.sync_all()?;
    let protection = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: the kernel chooses the place, which the file covers.
    unsafe {
        let map = libc::mmap(ptr::null_mut(), 8192, protection, libc::MAP_SHARED, file.as_raw_fd(), 0).cast::<u8>();
        (*map, *map.add(5000)) = (2, 2);
        libc::msync(map.cast(), 100, libc::MS_SYNC);
    }
    Ok(())
}
