//! A test program for a process's resource usage and limits.

use std::{fs::File, io, process::Command, time::Duration};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{arguments::call, c::sleep_ms};

pub fn resources() -> io::Result<()> {
    let time = |clock| {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: the structure outlives the call.
        unsafe { libc::clock_gettime(clock, &mut time) };
        Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
    };
    let clocks = [libc::CLOCK_PROCESS_CPUTIME_ID, libc::CLOCK_THREAD_CPUTIME_ID];
    let before = clocks.map(time);
    sleep_ms(300);
    for (before, after) in before.into_iter().zip(clocks.map(time)) {
        println!("a sleep is little work: {}", after > before && after - before < Duration::from_millis(250));
    }
    let mut timeout = [0usize, 5_000];
    call("select", libc::SYS_select, [0, 0, 0, 0, timeout.as_mut_ptr() as usize, 0]);
    println!("it leaves {timeout:?}");
    let limit =
        |current, maximum| setrlimit(Resource::Nofile, Rlimit { current: Some(current), maximum: Some(maximum) });
    println!("{:?} {:?} {:?}", limit(60, 50), limit(40, 50), getrlimit(Resource::Nofile));
    println!("{:?}", Command::new("sh").args(["-c", "ulimit -Sn; ulimit -Hn"]).output()?.stdout);
    let mut files = Vec::new();
    let error = loop {
        match File::open(".") {
            Ok(file) => files.push(file),
            Err(error) => break error,
        }
    };
    println!("{:?} at {:?}", error.raw_os_error(), files.last().map(std::os::fd::AsRawFd::as_raw_fd));
    Ok(())
}
