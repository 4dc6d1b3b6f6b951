//! Test programs for capabilities, timers and signals.

#![allow(unsafe_code, reason = "std and rustix have no safe form of these calls")]

use std::{
    fs,
    io::{self, Write as _},
    mem,
    process::Command,
    ptr, thread,
};

use rustix::{
    thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities},
    time::{self, TimerfdClockId, TimerfdFlags},
};

use super::show;
use crate::programs::c;

pub fn dropped_capabilities() -> io::Result<()> {
    let all = capabilities(None)?;
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    println!("thread: {:?}", thread::spawn(|| capabilities(None)).join());
    show("regained", set_capabilities(None, all));
    show("own directory", fs::read_dir(format!("/proc/{}/fd", std::process::id())).map(drop));
    rustix::thread::set_no_new_privs(true)?;
    show("grandchild", Command::new("sh").args(["-c", "(exit 7); exit $?"]).status());
    Ok(())
}

/// Dequeues a blocked signal, if it is pending.
fn take_signal(signal: i32) -> Option<libc::siginfo_t> {
    // SAFETY: all zeroes are a valid `siginfo` and a valid timeout, and both outlive the call.
    unsafe {
        let mut info = mem::zeroed();
        (libc::sigtimedwait(&c::set_of(&[signal]), &mut info, &mem::zeroed()) == signal).then_some(info)
    }
}

pub fn timer_details() -> io::Result<()> {
    let duplicate = time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::empty())?.try_clone()?;
    show("duplicate", time::timerfd_gettime(duplicate));

    // A delivery stands for its overruns and one more expiration, so the sum cannot exceed the elapsed intervals.
    c::block(&[libc::SIGALRM]);
    let millisecond = libc::timespec { tv_sec: 0, tv_nsec: 1_000_000 };
    let mut timer = ptr::null_mut();
    let start = std::time::Instant::now();
    // SAFETY: the arguments outlive the calls, and `timer_create` initialises the timer.
    let overruns = unsafe {
        libc::timer_create(libc::CLOCK_MONOTONIC, ptr::null_mut(), &mut timer);
        libc::timer_settime(
            timer,
            0,
            &libc::itimerspec { it_interval: millisecond, it_value: millisecond },
            ptr::null_mut(),
        );
        [(); 3].map(|()| {
            c::sleep_ms(5);
            libc::sigwaitinfo(&c::set_of(&[libc::SIGALRM]), ptr::null_mut());
            libc::timer_getoverrun(timer) as u128
        })
    };
    println!("counted once: {}", (1..start.elapsed().as_millis()).contains(&overruns.iter().sum()));
    Ok(())
}

pub fn signal_details() -> io::Result<()> {
    extern "C" fn ignore(_: i32) {}

    c::block(&[libc::SIGPIPE, libc::SIGCHLD]);
    c::handle(libc::SIGCHLD, ignore, libc::SA_NOCLDSTOP, &[]);
    let child = c::fork(|| {
        let grandchild = c::fork(|| {
            c::raise(libc::SIGSTOP);
            0
        });
        c::wait(grandchild, libc::WUNTRACED);
        let was_told = take_signal(libc::SIGCHLD).is_some();
        let _ = c::kill(grandchild, libc::SIGKILL);
        was_told.into()
    });
    println!("SA_NOCLDSTOP: {}", c::wait(child, 0));

    let (_, mut writer) = io::pipe()?;
    let sender = thread::spawn(move || {
        show("broken pipe", writer.write(b"x"));
        // SAFETY: the `siginfo` of `SIGPIPE` has this field.
        take_signal(libc::SIGPIPE).map(|info| unsafe { info.si_pid() } as u32 == std::process::id())
    });
    println!("the process is the sender: {:?}", sender.join());
    Ok(())
}
