//! The test programs. Each prints results that are the same in every run on the real kernel.

mod arguments;
pub mod c;
mod descriptors;
mod devices;
mod fifos;
mod mappings;
mod memory;
mod processes;
mod resources;
mod signals;
mod sockets;
mod storage;
mod timers;
mod traps;
mod users;

use std::{
    fs::{self, File, OpenOptions, TryLockError},
    io::{self, PipeReader, PipeWriter, Read as _, Seek as _, SeekFrom, Write as _},
    os::unix::{
        fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, symlink},
        net::UnixStream,
    },
    process::Command,
    sync::{
        Arc, Barrier, Condvar, Mutex, RwLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant, SystemTime},
};

pub use self::{c::fork, memory::remap_file, storage::attributes, traps::traps};

type Row = (&'static str, fn() -> io::Result<()>);

const PROGRAMS: &[Row] = &[
    ("files", files),
    ("names", names),
    ("errors", errors),
    ("bad-arguments", arguments::bad_arguments),
    ("path-descriptors", descriptors::path_only),
    ("sync-ranges", descriptors::sync_ranges),
    ("write-flags", arguments::write_flags),
    ("utimes", arguments::utimes),
    ("fallocate", storage::reservations),
    ("copies", storage::copies),
    ("aio", storage::asynchronous),
    ("resources", resources::resources),
    ("locks", locks),
    ("threads", threads),
    ("waits", waits),
    ("spins", spins),
    ("time", time),
    ("pipes", pipes),
    ("named-pipes", fifos::named_pipes),
    ("events", events),
    ("handlers", signals::handlers),
    ("ends", signals::ends),
    ("interruptions", signals::interruptions),
    ("without-handlers", signals::without_handlers),
    ("traps", traps::traps),
    ("traps-without-handler", traps::without_handler),
    ("timers", timers::with_signals),
    ("timer-descriptors", timers::with_descriptors),
    ("shells", processes::shells),
    ("children", processes::children),
    ("groups", processes::groups),
    ("users", users::users),
    ("futexes", memory::futexes),
    ("reservations", memory::reservations),
    ("sparse-mapping", mappings::keep_holes),
    ("generated-code", memory::generated_code),
    ("unix-sockets", sockets::unix_sockets),
    ("randomness", devices::randomness),
    ("devices", devices::devices),
    ("machine", devices::machine),
    ("watches", devices::watches),
];

/// The error of a program that compares nothing because root must run it.
pub const NEEDS_ROOT: &str = "only root can do this";

pub fn names_of_all() -> impl Iterator<Item = &'static str> {
    PROGRAMS.iter().map(|(name, _)| *name)
}

/// Programs with checks of their own: one connects to a path, another writes a file.
pub const CONNECT: &str = "connect";
pub const WRITE: &str = "write";

/// The program that shows what is special about the disk. A real one does the same, but not a tmpfs.
pub const DISK: &str = "disk";

/// The program that makes files, and describes them after a power loss.
pub const LOSS: &str = "loss";

/// A program whose answers the real kernel never repeats.
pub const CHANCE: &str = "chance";

/// The same for a thread that counts the rounds of its wait.
pub const ROUNDS: &str = "rounds";

/// The program that changes a mapped file in each way. The length of the mapping follows.
pub const MAPPING: &str = "mapping";

/// The same for a file without holes.
pub const DENSE_MAPPING: &str = "mapping-dense";

/// The program that looks at the patches of its own code.
pub const GO: &str = "go-calls";

pub fn run(name: &str) {
    processes::lead_session();
    let result = match name.split_once(' ') {
        Some((CONNECT, path)) => connect(path),
        Some((DENSE_MAPPING, length)) => {
            mappings::change_behind_the_page_table(length.parse().expect("it is a number"))
        }
        Some((MAPPING, length)) => mappings::change_in_each_way(length.parse().expect("it is a number")),
        _ if name == WRITE => write_in_parts().and_then(|()| arguments::write_flags()).and_then(|()| write_in_memory()),
        _ if name == DISK => use_disk(),
        _ if name == LOSS => memory::see_power_loss(),
        _ if name == CHANCE => devices::chance(),
        _ if name == GO => memory::call_like_go(),
        _ if name == ROUNDS => count_rounds(),
        _ => {
            let (_, program) = PROGRAMS.iter().find(|(known, _)| *known == name).expect("the name is in the table");
            program()
        }
    };
    if let Err(error) = result {
        println!("failed: {error}");
    }
}

fn connect(path: &str) -> io::Result<()> {
    println!("{:?}", UnixStream::connect(path).map_err(|error| error.kind()));
    Ok(())
}

fn use_disk() -> io::Result<()> {
    let open = || OpenOptions::new().read(true).write(true).create(true).truncate(false).open("file");
    let files = [open()?, open()?];
    files[0].write_all_at(&[1; 4096], 0)?;
    let mut syncs: Vec<bool> = [0, 1, 0, 1].map(|file: usize| files[file].sync_all().is_ok()).to_vec();
    syncs.push(open()?.sync_all().is_ok());
    println!("syncs succeed: {syncs:?}");
    let direct = OpenOptions::new().read(true).write(true).custom_flags(libc::O_DIRECT).open("file")?;
    let error = |result: io::Result<usize>| result.map_err(|error| c::name_of(&error));
    println!("{:?} {:?}", error(direct.write_at(&[1; 100], 0)), error(direct.read_at(&mut [0; 100], 0)));
    fs::create_dir("folder")?;
    let names: Vec<String> = (0..300).map(|number| format!("folder/{number}")).collect();
    names.iter().try_for_each(|name| File::create(name).map(drop))?;
    let (mut order, mut removed) = (Vec::new(), 0);
    for entry in fs::read_dir("folder")? {
        let path = entry?.path();
        fs::remove_file(&path)?;
        order.push(path);
        removed += 1;
    }
    let is_sorted = order.is_sorted() || order.iter().rev().is_sorted();
    println!("removed {removed}, {} are left, sorted: {is_sorted}", fs::read_dir("folder")?.count());
    Ok(())
}

fn write_in_parts() -> io::Result<()> {
    let mut file = File::create("file")?;
    file.write_all(&[1; 24])?;
    let parts = [[2; 100].as_slice(), &[3; 9_900]].map(io::IoSlice::new);
    println!("{}", file.write_vectored(&parts)?);
    Ok(())
}

/// Changes two pages of a file through a mapping, and the first one again after a sync.
fn write_in_memory() -> io::Result<()> {
    let file = OpenOptions::new().read(true).write(true).open("file")?;
    let (protection, fd) = (libc::PROT_READ | libc::PROT_WRITE, std::os::fd::AsRawFd::as_raw_fd(&file));
    // SAFETY: the kernel chooses the place, and the file has these bytes.
    unsafe {
        let bytes = libc::mmap(std::ptr::null_mut(), 6000, protection, libc::MAP_SHARED, fd, 4096).cast::<u8>();
        bytes.add(4090).write_bytes(9, 10);
        file.sync_all()?;
        bytes.add(5).write(9);
    }
    Ok(())
}

fn files() -> io::Result<()> {
    let open = |options: &mut OpenOptions| options.open("file");
    let mut file = open(OpenOptions::new().create(true).read(true).write(true))?;
    file.write_all(b"hello, world")?;
    println!("position {}", file.stream_position()?);
    file.seek(SeekFrom::Start(7))?;
    file.write_all(b"disk!")?;
    file.write_all_at(b"J", 0)?;
    println!("{}", fs::read_to_string("file")?);
    let mut appending = open(OpenOptions::new().append(true))?;
    appending.write_all(b" more")?;
    println!("{} bytes, position {}", file.metadata()?.len(), appending.stream_position()?);
    file.set_len(3)?;
    println!("{:?}", fs::read("file")?);
    file.set_len(6)?;
    println!("{:?}", fs::read("file")?);
    file.write_all_at(b"x", 10_000)?;
    println!("{} bytes in a file with a hole", file.metadata()?.len());
    file.sync_all()?;
    file.sync_data()?;
    File::open(".")?.sync_all()?;
    let truncated = open(OpenOptions::new().write(true).truncate(true))?;
    println!("{} bytes after opening with truncation", truncated.metadata()?.len());
    let durable = open(OpenOptions::new().write(true).custom_flags(0o4010000))?;
    println!("{} bytes written durably", durable.write_at(b"abc", 5)?);
    fs::copy("file", "copy")?;
    println!("{:?}", fs::read("copy")?);
    fs::set_permissions("copy", fs::Permissions::from_mode(0o640))?;
    println!("mode {:o}, {} links", fs::metadata("copy")?.mode(), fs::metadata("copy")?.nlink());
    Ok(())
}

fn list(folder: &str) -> io::Result<()> {
    let mut names = fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort();
    println!("{folder}: {names:?}");
    Ok(())
}

fn names() -> io::Result<()> {
    fs::create_dir_all("a/b/c")?;
    fs::write("a/b/file", "text")?;
    fs::rename("a/b", "d")?;
    list(".")?;
    list("d")?;
    fs::hard_link("d/file", "link")?;
    println!("{} links", fs::metadata("link")?.nlink());
    symlink("d/file", "symlink")?;
    println!("{} through {:?}", fs::read_to_string("symlink")?, fs::read_link("symlink")?);
    fs::write("other", "new")?;
    fs::rename("other", "link")?;
    println!("{} and {}", fs::read_to_string("link")?, fs::read_to_string("d/file")?);
    let open = File::open("link")?;
    fs::remove_file("link")?;
    println!("{} links, {:?}", open.metadata()?.nlink(), io::read_to_string(open)?);
    fs::remove_dir_all("d")?;
    list(".")?;
    println!("{}", fs::canonicalize("a/../a")?.ends_with("a"));
    Ok(())
}

fn errors() -> io::Result<()> {
    fs::create_dir("folder")?;
    fs::write("folder/file", "")?;
    let show = |what: &str, error: Option<io::Error>| println!("{what}: {:?}", error.and_then(|e| e.raw_os_error()));
    show("missing", File::open("missing").err());
    show("exists", File::create_new("folder/file").err());
    show("full folder", fs::remove_dir("folder").err());
    show("folder as file", fs::read("folder").err());
    show("file as folder", fs::read_dir("folder/file").err());
    show("through a file", File::create("folder/file/x").err());
    show("rename missing", fs::rename("missing", "x").err());
    show("rename into itself", fs::rename("folder", "folder/x").err());
    show("write to a reader", File::open("folder/file")?.write(b"x").err());
    show("long name", File::create("x".repeat(300)).err());
    show("no program", Command::new("/missing").status().err());
    Ok(())
}

fn locks() -> io::Result<()> {
    let (first, second) = (File::create("lock")?, File::open("lock")?);
    first.lock()?;
    println!("{}", matches!(second.try_lock(), Err(TryLockError::WouldBlock)));
    let waits = thread::spawn(move || {
        second.lock()?;
        println!("second");
        second.unlock()
    });
    thread::sleep(Duration::from_millis(20));
    println!("first");
    drop(first);
    waits.join().expect("the thread does not panic")?;
    let shared = (File::open("lock")?, File::open("lock")?);
    shared.0.lock_shared()?;
    println!("{}", shared.1.try_lock_shared().is_ok());
    println!("{}", matches!(File::open("lock")?.try_lock(), Err(TryLockError::WouldBlock)));
    Ok(())
}

fn threads() -> io::Result<()> {
    let total = Arc::new(Mutex::new(0u64));
    let threads: Vec<_> = (0..8)
        .map(|number| {
            let total = Arc::clone(&total);
            thread::spawn(move || {
                for _ in 0..200 {
                    *total.lock().expect("no thread panics") += number;
                }
                number
            })
        })
        .collect();
    let sum: u64 = threads.into_iter().map(|thread| thread.join().expect("no thread panics")).sum();
    println!("{sum} {}", *total.lock().expect("no thread panics"));
    // Stacks and numbers of threads that have ended are used again.
    for round in 0..40 {
        let ended = thread::spawn(move || vec![round; 1000].len()).join();
        assert_eq!(ended.expect("no thread panics"), 1000);
    }
    let (barrier, leaders) = (Barrier::new(4), AtomicUsize::new(0));
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| leaders.fetch_add(barrier.wait().is_leader().into(), Ordering::SeqCst));
        }
    });
    println!("{} leader", leaders.into_inner());
    println!("{}", thread::spawn(|| panic!("expected")).join().is_err());
    Ok(())
}

fn waits() -> io::Result<()> {
    let pair = Arc::new((Mutex::new(false), Condvar::new()));
    let (lock, condition) = &*pair;
    let guard = lock.lock().expect("no thread panics");
    let (guard, end) = condition.wait_timeout(guard, Duration::from_millis(5)).expect("no thread panics");
    println!("timed out: {}", end.timed_out());
    let other = Arc::clone(&pair);
    let thread = thread::spawn(move || {
        *other.0.lock().expect("no thread panics") = true;
        other.1.notify_all();
    });
    let guard = condition.wait_while(guard, |is_set| !*is_set).expect("no thread panics");
    println!("set: {}", *guard);
    thread.join().expect("no thread panics");
    let (sender, receiver) = mpsc::sync_channel(1);
    let thread = thread::spawn(move || (0..100).try_for_each(|number| sender.send(number)));
    println!("received {}", receiver.iter().sum::<u64>());
    println!("{:?}", thread.join().expect("no thread panics"));
    let main = thread::current();
    let thread = thread::spawn(move || main.unpark());
    thread::park();
    thread.join().expect("no thread panics");
    let lock = RwLock::new(0);
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..50).for_each(|_| *lock.write().expect("no thread panics") += 1));
            scope.spawn(|| (0..50).for_each(|_| assert!(*lock.read().expect("no thread panics") <= 200)));
        }
    });
    println!("{}", lock.into_inner().expect("no thread panics"));
    Ok(())
}

fn spins() -> io::Result<()> {
    // The first loop makes no call at all, the second gives way.
    for gives_way in [false, true] {
        let flag = Arc::new(AtomicBool::new(false));
        let other = Arc::clone(&flag);
        let thread = thread::spawn(move || {
            thread::sleep(Duration::from_millis(1));
            other.store(true, Ordering::Release);
        });
        while !flag.load(Ordering::Acquire) {
            if gives_way { thread::yield_now() } else { std::hint::spin_loop() }
        }
        thread.join().expect("no thread panics");
        println!("the loop ends");
    }
    // Two loops can give the turn to each other, and the time must still go on.
    static IS_AWAKE: AtomicBool = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !IS_AWAKE.load(Ordering::Acquire) {
                    std::hint::spin_loop();
                }
            });
        }
        thread::sleep(Duration::from_millis(1));
        IS_AWAKE.store(true, Ordering::Release);
    });
    Ok(())
}

/// The loop makes no call. Its count is in memory alone, as in the statistics of a mutex.
fn count_rounds() -> io::Result<()> {
    static ROUNDS: AtomicUsize = AtomicUsize::new(0);
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    static mut MUTEX: libc::pthread_mutex_t = libc::PTHREAD_MUTEX_INITIALIZER;
    fn locked<T>(work: impl FnOnce() -> T) -> T {
        // SAFETY: only the C library touches the mutex.
        unsafe { libc::pthread_mutex_lock(&raw mut MUTEX) };
        let result = work();
        // SAFETY: this thread holds it.
        unsafe { libc::pthread_mutex_unlock(&raw mut MUTEX) };
        result
    }
    let thread = thread::spawn(|| {
        thread::sleep(Duration::from_millis(1));
        locked(|| IS_DONE.store(true, Ordering::Relaxed));
    });
    while !locked(|| IS_DONE.load(Ordering::Relaxed)) {
        // SAFETY: the instruction changes only the atomic number.
        unsafe { std::arch::asm!("lock inc qword ptr [{}]", "xor eax, eax", in(reg) ROUNDS.as_ptr(), out("eax") _) };
    }
    thread.join().expect("no thread panics");
    println!("{}", ROUNDS.load(Ordering::Relaxed));
    Ok(())
}

fn time() -> io::Result<()> {
    let start = Instant::now();
    thread::sleep(Duration::from_millis(30));
    println!("slept: {}", start.elapsed() >= Duration::from_millis(30));
    while start.elapsed() < Duration::from_millis(40) {}
    let years = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |time| time.as_secs() / 31_556_952);
    println!("later than 2020: {}", years >= 50);
    fs::write("old", "")?;
    thread::sleep(Duration::from_millis(30));
    fs::write("new", "")?;
    println!("newer: {}", fs::metadata("new")?.modified()? > fs::metadata("old")?.modified()?);
    let order = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for wait in [30, 10, 20] {
            let order = &order;
            scope.spawn(move || {
                thread::sleep(Duration::from_millis(wait));
                order.lock().expect("no thread panics").push(wait);
            });
        }
    });
    println!("{order:?}");
    let before = counter();
    thread::sleep(Duration::from_millis(10));
    println!("the processor counts: {}", counter() > before);
    Ok(())
}

/// The cycle counter of the processor.
#[expect(unsafe_code, reason = "there is no safe form of the instruction")]
fn counter() -> u64 {
    // SAFETY: every x86-64 processor has the instruction.
    unsafe { std::arch::x86_64::_rdtsc() }
}

fn pipes() -> io::Result<()> {
    let (mut reader, mut writer): (PipeReader, PipeWriter) = io::pipe()?;
    // More than a pipe holds, so both sides wait for each other.
    let thread = thread::spawn(move || {
        let block = [7u8; 50_000];
        (0..10).try_for_each(|_| writer.write_all(&block))
    });
    let mut bytes = Vec::new();
    println!("{} bytes", reader.read_to_end(&mut bytes)?);
    println!("{:?}", thread.join().expect("no thread panics").is_ok());
    let (reader, mut writer) = io::pipe()?;
    drop(reader);
    println!("{:?}", writer.write(b"x").map_err(|error| error.kind()));
    Ok(())
}

fn events() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(3).enable_all().build()?;
    runtime.block_on(async {
        let tasks: Vec<_> = (0..20u64)
            .map(|number| {
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(number % 5)).await;
                    number
                })
            })
            .collect();
        let mut sum = 0;
        for task in tasks {
            sum += task.await.unwrap_or_default();
        }
        println!("{sum}");
        let end = tokio::time::timeout(Duration::from_millis(5), std::future::pending::<()>()).await;
        println!("timed out: {}", end.is_err());
        let text = tokio::task::spawn_blocking(|| fs::write("file", "text").and_then(|()| fs::read_to_string("file")));
        println!("{:?}", text.await.map(|text| text.unwrap_or_default()).unwrap_or_default());
    });
    Ok(())
}
