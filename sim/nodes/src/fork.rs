//! Forks the process in the middle of a run. The child continues the run, and the parent waits for it.
//!
//! The child inherits only the run's thread, so that thread must also be the one that makes the child exit; see
//! [`on_own_thread`].
#![allow(unsafe_code)]

use std::{
    cell::Cell,
    io,
    sync::atomic::{AtomicI32, Ordering::Relaxed},
    time::Duration,
};

/// The most processor seconds of a child. A run that never ends counts as a failure.
const SECONDS_MAX: u64 = 30;

/// The most memory of a child, in bytes.
const MEMORY_MAX: u64 = 4 << 30;

/// The pipe to the parent. In the first process, there is none.
static TO_PARENT: AtomicI32 = AtomicI32::new(-1);

thread_local! {
    static RUNS_HERE: Cell<bool> = const { Cell::new(false) };
}

unsafe extern "C" {
    /// `fork` without the handlers of other libraries. With them, rand 0.8 seeds the generators of raft-rs anew,
    /// and the rest of the run would differ.
    safe fn _Fork() -> libc::pid_t;
}

/// The two processes behind a fork.
pub enum Side {
    /// This is the child.
    Child,
    /// The child has ended.
    Parent(Ended),
}

/// The end of a child.
pub struct Ended {
    /// Its report. It is empty if the child did not come to its end.
    pub report: Vec<u8>,
    /// Its processor time.
    pub cpu: Duration,
}

/// Runs a function on a new thread, on which simulations need no thread of their own.
pub fn on_own_thread<T: Send>(run: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| {
        let run = move || {
            RUNS_HERE.set(true);
            run()
        };
        let thread = std::thread::Builder::new().stack_size(16 << 20).spawn_scoped(scope, run);
        thread.expect("the host can start a thread").join().expect("runs catch all panics")
    })
}

/// Whether a simulation shall run on the current thread.
pub(crate) fn runs_here() -> bool {
    RUNS_HERE.get()
}

/// Whether this process is a child.
pub fn is_child() -> bool {
    TO_PARENT.load(Relaxed) >= 0
}

/// Forks. The parent returns when the child has ended.
pub fn fork() -> io::Result<Side> {
    let mut pipe = [0; 2];
    // SAFETY: the kernel fills the array, and the descriptors are closed once.
    unsafe {
        if libc::pipe2(pipe.as_mut_ptr(), libc::O_CLOEXEC) != 0 {
            return Err(io::Error::last_os_error());
        }
        let parent = crate::task::outside_process(|| libc::getpid());
        match _Fork() {
            0 => {
                libc::close(pipe[0]);
                TO_PARENT.store(pipe[1], Relaxed);
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                // The kernel sends no signal for a parent that died before the request.
                if libc::getppid() != parent {
                    libc::_exit(1);
                }
                for (resource, most) in [(libc::RLIMIT_CPU, SECONDS_MAX), (libc::RLIMIT_AS, MEMORY_MAX)] {
                    libc::setrlimit(resource, &libc::rlimit { rlim_cur: most, rlim_max: most });
                }
                Ok(Side::Child)
            }
            pid if pid > 0 => {
                libc::close(pipe[1]);
                let report = read_all(pipe[0]);
                libc::close(pipe[0]);
                let (mut status, mut usage) = (0, std::mem::zeroed::<libc::rusage>());
                while libc::wait4(pid, &mut status, 0, &mut usage) < 0 && errno() == libc::EINTR {}
                Ok(Side::Parent(Ended { report, cpu: total(&usage) }))
            }
            _ => Err(io::Error::last_os_error()),
        }
    }
}

fn errno() -> i32 {
    io::Error::last_os_error().raw_os_error().unwrap_or(0)
}

fn read_all(pipe: i32) -> Vec<u8> {
    let mut report = Vec::new();
    let mut part = [0_u8; 4096];
    loop {
        // SAFETY: the part has this length.
        let read = unsafe { libc::read(pipe, part.as_mut_ptr().cast(), part.len()) };
        match usize::try_from(read) {
            Err(_) if errno() == libc::EINTR => {}
            Ok(0) | Err(_) => return report,
            Ok(read) => report.extend_from_slice(&part[..read]),
        }
    }
}

/// Ends a child with its report.
pub fn end_child(report: &[u8]) -> ! {
    // SAFETY: the report has this length. The call returns when the parent has read enough of it.
    unsafe {
        libc::write(TO_PARENT.load(Relaxed), report.as_ptr().cast(), report.len());
        libc::_exit(0);
    }
}

/// The processor time of this thread.
pub fn thread_time() -> Duration {
    // SAFETY: the kernel fills the structure.
    unsafe {
        let mut usage = std::mem::zeroed::<libc::rusage>();
        libc::getrusage(libc::RUSAGE_THREAD, &mut usage);
        total(&usage)
    }
}

fn total(usage: &libc::rusage) -> Duration {
    let time = |time: libc::timeval| Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1000);
    time(usage.ru_utime) + time(usage.ru_stime)
}
