//! Test programs for signals: handlers, fatal signals and interrupted calls.

use std::{
    io::{self, Read as _, Write as _},
    mem,
    os::fd::AsRawFd as _,
    process::Command,
    ptr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst},
        mpsc,
    },
    thread,
    time::Duration,
};

use libc::{SIGABRT, SIGALRM, SIGCHLD, SIGPIPE, SIGSEGV, SIGUSR1, SIGUSR2};

use super::c::{self, block, fork, handle, raise, sleep_ms, unblock, wait};

/// The signals that arrived, as the digits of a number: 1 for `SIGUSR1`, and so on.
static ARRIVED: AtomicU64 = AtomicU64::new(0);

/// The thread in which the last handler ran.
static THREAD: AtomicI64 = AtomicI64::new(0);

extern "C" fn note(signal: libc::c_int) {
    let digit = if signal == SIGUSR1 { 1 } else { 2 };
    ARRIVED.store(ARRIVED.load(SeqCst) * 10 + digit, SeqCst);
    THREAD.store(c::thread_number(), SeqCst);
}

extern "C" fn raise_another(signal: libc::c_int) {
    note(signal);
    raise(SIGUSR2);
    note(signal);
}

fn arrived() -> u64 {
    ARRIVED.swap(0, SeqCst)
}

pub fn handlers() -> io::Result<()> {
    let flag = Arc::new(AtomicBool::new(false));
    signal_hook::flag::register(SIGUSR1, Arc::clone(&flag))?;
    signal_hook::low_level::raise(SIGUSR1)?;
    println!("handled: {}", flag.swap(false, SeqCst));
    let own = std::process::id().to_string();
    println!("{:?}", Command::new("sh").args(["-c", &format!("kill -USR1 {own}")]).status()?.code());
    while !flag.load(SeqCst) {
        sleep_ms(1);
    }
    println!("handled a signal of another process");

    handle(SIGUSR1, raise_another, 0, &[]);
    handle(SIGUSR2, note, 0, &[]);
    raise(SIGUSR1);
    println!("one handler inside of the other: {}", arrived());
    handle(SIGUSR1, raise_another, 0, &[SIGUSR2]);
    raise(SIGUSR1);
    println!("one handler blocks the other: {}", arrived());
    handle(SIGUSR1, note, 0, &[]);
    block(&[SIGUSR1, SIGUSR2]);
    raise(SIGUSR2);
    raise(SIGUSR1);
    raise(SIGUSR1);
    println!("blocked: {}", arrived());
    unblock(&[SIGUSR1, SIGUSR2]);
    println!("unblocked at once: {}", arrived());
    Ok(())
}

/// The ends of processes that a signal causes.
pub fn ends() -> io::Result<()> {
    let reset = fork(|| {
        handle(SIGUSR1, note, libc::SA_RESETHAND, &[]);
        raise(SIGUSR1);
        println!("a handler for one signal: {}", arrived());
        raise(SIGUSR1);
        0
    });
    println!("{}", wait(reset, 0));
    let abort = fork(|| {
        sleep_ms(10_000);
        0
    });
    c::kill(abort, SIGABRT)?;
    println!("abort: {}", wait(abort, 0));
    // Programs of Rust ignore this signal.
    let pipe = fork(|| {
        // SAFETY: the calls take numbers.
        unsafe { libc::signal(SIGPIPE, libc::SIG_DFL) };
        let (reader, mut writer) = io::pipe().expect("there are descriptors");
        drop(reader);
        i32::from(writer.write(b"x").is_err())
    });
    println!("a closed pipe: {}", wait(pipe, 0));
    let division = fork(|| {
        // SAFETY: the process ends here.
        unsafe {
            std::arch::asm!("xor edx, edx", "mov eax, 1", "xor ecx, ecx", "div ecx", out("edx") _, out("eax") _, out("ecx") _)
        };
        0
    });
    println!("a division by zero: {}", wait(division, 0));
    let fault = fork(|| {
        handle(SIGSEGV, note, 0, &[]);
        raise(SIGSEGV);
        println!("a fault that was sent: {}", arrived());
        0
    });
    println!("{}", wait(fault, 0));
    println!("nobody: {}", c::show(c::kill(fault, 0)));
    Ok(())
}

/// Signals to a thread that waits in a call.
pub fn interruptions() -> io::Result<()> {
    for restarts in [true, false] {
        handle(SIGUSR1, note, if restarts { libc::SA_RESTART } else { 0 }, &[]);
        let (mut reader, mut writer) = io::pipe()?;
        let (sender, receiver) = mpsc::channel();
        let waiting = thread::spawn(move || {
            sender.send(c::thread_number()).expect("the receiver waits");
            let mut byte = [0u8];
            let read = reader.read(&mut byte).map(|length| length as i64);
            (c::thread_number(), c::show(read), reader)
        });
        let tid = receiver.recv().expect("the thread sends its number");
        sleep_ms(30);
        c::kill_thread(tid, SIGUSR1);
        sleep_ms(30);
        writer.write_all(b"x")?;
        let (tid, read, _reader) = waiting.join().expect("no thread panics");
        drop(writer);
        println!("restarts: {restarts}, the read returned {read}");
        println!("the handler ran once: {}, in this thread: {}", arrived() == 1, THREAD.load(SeqCst) == tid);
    }
    handle(SIGALRM, note, libc::SA_RESTART, &[]);
    let alarm = |after| {
        // SAFETY: the structure outlives the call.
        unsafe {
            let mut time: libc::itimerval = mem::zeroed();
            time.it_value.tv_usec = after;
            libc::setitimer(libc::ITIMER_REAL, &time, ptr::null_mut());
        }
    };
    alarm(20_000);
    let (time, mut rest) = (libc::timespec { tv_sec: 5, tv_nsec: 0 }, libc::timespec { tv_sec: 9, tv_nsec: 0 });
    // SAFETY: the structures outlive the call.
    let slept = c::checked(unsafe { libc::nanosleep(&time, &mut rest) }.into());
    println!("a sleep: {}, {} seconds are left", c::show(slept), rest.tv_sec);
    alarm(20_000);
    // SAFETY: there are no descriptors.
    println!("a poll: {}", c::show(c::checked(unsafe { libc::poll(ptr::null_mut(), 0, 5_000) }.into())));
    let (reader, _writer) = io::pipe()?;
    alarm(20_000);
    // SAFETY: the set outlives the calls, and all zeroes are an empty one.
    unsafe {
        let (fd, mut set): (_, libc::fd_set) = (reader.as_raw_fd(), mem::zeroed());
        libc::FD_SET(fd, &mut set);
        let selected = libc::select(fd + 1, &mut set, ptr::null_mut(), ptr::null_mut(), ptr::null_mut());
        println!("a select: {}, the set stays: {}", c::show(c::checked(selected.into())), libc::FD_ISSET(fd, &set));
    }
    arrived();
    Ok(())
}

/// Programs that take signals without a handler.
pub fn without_handlers() -> io::Result<()> {
    let queued = libc::SIGRTMIN() + 3;
    block(&[SIGUSR1, queued, SIGCHLD]);
    // SAFETY: the structures outlive the calls, and all zeroes are valid values.
    unsafe {
        let set = c::set_of(&[queued]);
        for value in [7, 8] {
            let value = libc::sigval { sival_ptr: ptr::without_provenance_mut(value) };
            libc::sigqueue(libc::getpid(), queued, value);
        }
        let mut pending: libc::sigset_t = mem::zeroed();
        libc::sigpending(&mut pending);
        println!("pending: {} {}", libc::sigismember(&pending, queued), libc::sigismember(&pending, SIGUSR1));
        let mut information: libc::siginfo_t = mem::zeroed();
        for _ in 0..2 {
            let signal = libc::sigwaitinfo(&set, &mut information);
            let value = information.si_value().sival_ptr.addr();
            println!("{} with {value}, of this process: {}", signal == queued, information.si_pid() == libc::getpid());
        }
        let soon = libc::timespec { tv_sec: 0, tv_nsec: 5_000_000 };
        println!("no more: {}", c::show(c::checked(libc::sigtimedwait(&set, ptr::null_mut(), &soon).into())));

        let fd = libc::signalfd(-1, &c::set_of(&[SIGUSR1, SIGCHLD]), 0);
        let mut poll = libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
        println!("readable: {}", libc::poll(&mut poll, 1, 5));
        let own = libc::getpid();
        let child = fork(|| {
            sleep_ms(20);
            i32::from(c::kill(own, SIGUSR1).is_err())
        });
        println!("readable: {}", libc::poll(&mut poll, 1, 5_000));
        for _ in 0..2 {
            let mut found: libc::signalfd_siginfo = mem::zeroed();
            let length = libc::read(fd, (&raw mut found).cast(), 128);
            println!("{length} bytes: signal {} of the child: {}", found.ssi_signo, found.ssi_pid == child as u32);
        }
        println!("{}", wait(child, 0));
    }
    let (mut reader, writer) = io::pipe()?;
    let waiting = thread::spawn(move || {
        // SAFETY: the number and the set outlive the call.
        unsafe {
            let mut signal = 0;
            libc::sigwait(&c::set_of(&[SIGUSR1]), &mut signal);
            libc::write(writer.as_raw_fd(), b"x".as_ptr().cast(), 1);
            signal == SIGUSR1
        }
    });
    thread::sleep(Duration::from_millis(10));
    c::kill(std::process::id() as i32, SIGUSR1)?;
    println!("{} byte", reader.read(&mut [0; 8])?);
    println!("a thread waited for it: {}", waiting.join().expect("no thread panics"));
    Ok(())
}
