//! Test programs for timers that send signals or have a file descriptor.

use std::{
    io, mem, ptr,
    sync::atomic::{AtomicI64, AtomicU32, Ordering::SeqCst},
    time::Instant,
};

use libc::{SIGALRM, SIGUSR1};

use super::c::{self, handle, sleep_ms};

static COUNT: AtomicU32 = AtomicU32::new(0);
static THREAD: AtomicI64 = AtomicI64::new(0);

extern "C" fn count(_signal: libc::c_int) {
    COUNT.fetch_add(1, SeqCst);
    THREAD.store(c::thread_number(), SeqCst);
}

fn spec(first_ms: i64, every_ms: i64) -> libc::itimerspec {
    let time = |millis: i64| libc::timespec { tv_sec: millis / 1000, tv_nsec: millis % 1000 * 1_000_000 };
    libc::itimerspec { it_interval: time(every_ms), it_value: time(first_ms) }
}

/// Waits until a handler has counted so far. The last signals of a timer may come before it stops.
fn wait_for(wanted: u32) -> bool {
    let start = Instant::now();
    while COUNT.load(SeqCst) < wanted && start.elapsed().as_secs() < 5 {
        sleep_ms(1);
    }
    COUNT.swap(0, SeqCst) >= wanted
}

pub fn with_signals() -> io::Result<()> {
    handle(SIGALRM, count, libc::SA_RESTART, &[]);
    handle(SIGUSR1, count, libc::SA_RESTART, &[]);
    // SAFETY: all structures outlive the calls, and all zeroes are valid values.
    unsafe {
        let mut interval: libc::itimerval = mem::zeroed();
        interval.it_value.tv_usec = 5_000;
        interval.it_interval.tv_usec = 5_000;
        libc::setitimer(libc::ITIMER_REAL, &interval, ptr::null_mut());
        println!("an interval rings again: {}", wait_for(3));
        let mut before: libc::itimerval = mem::zeroed();
        libc::setitimer(libc::ITIMER_REAL, &mem::zeroed(), &mut before);
        println!("it was {} us", before.it_interval.tv_usec);
        sleep_ms(10);
        COUNT.store(0, SeqCst);
        libc::alarm(100);
        println!("an alarm had {} seconds left", libc::alarm(0));
        for kind in [libc::SIGEV_SIGNAL, libc::SIGEV_THREAD_ID, libc::SIGEV_NONE] {
            let mut event: libc::sigevent = mem::zeroed();
            (event.sigev_notify, event.sigev_signo) = (kind, SIGUSR1);
            event.sigev_notify_thread_id = c::thread_number() as i32;
            let mut timer: libc::timer_t = ptr::null_mut();
            let made = libc::timer_create(libc::CLOCK_MONOTONIC, &mut event, &mut timer);
            libc::timer_settime(timer, 0, &spec(2_000, 0), ptr::null_mut());
            let mut left = spec(0, 0);
            libc::timer_gettime(timer, &mut left);
            println!("made: {made}, {} second left", left.it_value.tv_sec);
            libc::timer_settime(timer, 0, &spec(5, 0), ptr::null_mut());
            let rang = match kind {
                libc::SIGEV_NONE => {
                    sleep_ms(20);
                    COUNT.load(SeqCst) > 0
                }
                _ => wait_for(1),
            };
            println!("kind {kind} rang: {rang}, here: {}", THREAD.swap(0, SeqCst) == c::thread_number());
            println!("deleted: {} {}", libc::timer_delete(timer), libc::timer_gettime(timer, &mut left));
        }
    }
    Ok(())
}

pub fn with_descriptors() -> io::Result<()> {
    let mut times = 0u64;
    // SAFETY: all structures outlive the calls.
    unsafe {
        let fd = libc::timerfd_create(libc::CLOCK_MONOTONIC, libc::TFD_NONBLOCK);
        let mut read = || c::show(c::checked(libc::read(fd, (&raw mut times).cast(), 8) as i64));
        println!("not set: {}", read());
        libc::timerfd_settime(fd, 0, &spec(20, 0), ptr::null_mut());
        println!("too early: {}", read());
        let mut event = libc::epoll_event { events: libc::EPOLLIN as u32, u64: 5 };
        let epoll = libc::epoll_create1(0);
        libc::epoll_ctl(epoll, libc::EPOLL_CTL_ADD, fd, &mut event);
        println!("{} event", libc::epoll_wait(epoll, &mut event, 1, 5_000));
        println!("{} bytes, then {}", read(), read());
        libc::timerfd_settime(fd, 0, &spec(10, 10), ptr::null_mut());
        sleep_ms(35);
        println!("{} bytes", read());
        let mut left = spec(0, 0);
        libc::timerfd_gettime(fd, &mut left);
        println!("every {} ns", left.it_interval.tv_nsec);
        let mut now: libc::timespec = mem::zeroed();
        libc::clock_gettime(libc::CLOCK_MONOTONIC, &mut now);
        let soon = libc::itimerspec { it_interval: spec(0, 0).it_value, it_value: now };
        libc::timerfd_settime(fd, libc::TFD_TIMER_ABSTIME, &soon, ptr::null_mut());
        let mut poll = libc::pollfd { fd, events: libc::POLLIN, revents: 0 };
        println!("a time that is over: {} descriptor", libc::poll(&mut poll, 1, 5_000));
        libc::timerfd_settime(fd, 0, &spec(0, 0), ptr::null_mut());
        println!("stopped: {}", read());
    }
    println!("{}", times > 0);
    Ok(())
}
