//! Test programs for devices, and for the files that describe the machine, such as those in `/proc`.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read as _},
    os::unix::fs::FileTypeExt as _,
    process::{Command, Stdio},
};

use super::c::sleep_ms;

pub fn randomness() -> io::Result<()> {
    let mut bytes = [0; 64];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    println!("{}", bytes.iter().any(|byte| *byte != bytes[0]));
    println!("{}", fs::metadata("/dev/urandom")?.len());
    let read = || fs::read_to_string("/proc/sys/kernel/random/uuid");
    let all = (0..3).map(|_| read()).collect::<io::Result<BTreeSet<String>>>()?;
    println!("{} numbers of {:?} letters", all.len(), all.first().map(String::len));
    let boot = || fs::read_to_string("/proc/sys/kernel/random/boot_id");
    println!("the boot has one: {}", boot()? == boot()?);
    Ok(())
}

/// Files with random texts, or with details of the real machine that change.
pub fn chance() -> io::Result<()> {
    for name in ["random/uuid", "random/boot_id"] {
        print!("{}", fs::read_to_string(format!("/proc/sys/kernel/{name}"))?);
    }
    for name in ["interrupts", "vmstat", "diskstats", "self/stat", "self/status"] {
        println!("{name}: {} bytes", fs::read(format!("/proc/{name}"))?.len());
    }
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |time| time.as_nanos());
    println!("{now}");
    Ok(())
}

pub fn devices() -> io::Result<()> {
    for name in ["null", "zero", "full", "random", "urandom", "tty"] {
        println!("{name}: {}", fs::metadata(format!("/dev/{name}"))?.file_type().is_char_device());
    }
    println!("no terminal: {}", File::open("/dev/tty").is_err());
    let shell = |command: &str| {
        let child = Command::new("sh").args(["-c", command]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        // Some commands end without reading it.
        let _ = io::Write::write_all(&mut child.stdin.as_ref().expect("it is piped"), b"input");
        child.wait_with_output()
    };
    println!("{:?}", shell("cat /dev/stdin; echo output > /dev/stdout; cat /dev/fd/3 3< /dev/null")?.stdout);
    println!("{:?}", shell("echo error 2>&1 > /dev/stderr")?.status.code());
    // A power loss clears this folder. The real one keeps the file.
    let left = "/dev/shm/reenact-left";
    println!("left by another run: {}", fs::exists(left)?);
    fs::write(left, "")?;
    if machine::role() == machine::Role::Native {
        fs::remove_file(left)?;
    }
    Ok(())
}

/// The files in `/proc` that describe the machine have the format of the real ones.
pub fn machine() -> io::Result<()> {
    let has = |path: &str, start: &str| -> io::Result<()> {
        let text = fs::read_to_string(path)?;
        println!("{path} has a line with `{start}`: {}", text.lines().any(|line| line.starts_with(start)));
        Ok(())
    };
    has("/proc/cpuinfo", "processor\t: 0")?;
    has("/proc/meminfo", "MemAvailable: ")?;
    has("/proc/self/io", "write_bytes: ")?;
    has("/proc/stat", "cpu  ")?;
    has("/proc/self/cgroup", "")?;
    has("/etc/passwd", "root:x:0:0:root:")?;
    has("/etc/passwd", "nobody:x:65534:65534:")?;
    has("/etc/group", "root:x:0:")?;
    println!("{} words of load", fs::read_to_string("/proc/loadavg")?.split_whitespace().count());
    println!("{} words of time", fs::read_to_string("/proc/uptime")?.split_whitespace().count());
    let root = |path: &str, column: usize| -> io::Result<bool> {
        let mounts = fs::read_to_string(path)?;
        Ok(mounts.lines().any(|line| line.split(' ').nth(column) == Some("/")))
    };
    println!("the root is mounted: {} {}", root("/proc/self/mountinfo", 4)?, root("/proc/mounts", 1)?);
    Ok(())
}

/// A program that waits for changes of files.
pub fn watches() -> io::Result<()> {
    fs::create_dir("watched")?;
    // SAFETY: the texts and buffers outlive the calls.
    unsafe {
        let fd = libc::inotify_init1(0);
        let mask = libc::IN_CREATE | libc::IN_DELETE | libc::IN_MOVED_TO;
        println!("watch {}", libc::inotify_add_watch(fd, c"watched".as_ptr(), mask));
        let changes = std::thread::spawn(|| {
            sleep_ms(10);
            fs::write("watched/new", "")?;
            sleep_ms(10);
            fs::rename("watched/new", "watched/old")?;
            sleep_ms(10);
            fs::remove_file("watched/old")
        });
        for _ in 0..3 {
            let mut event = [0u8; 512];
            let length = libc::read(fd, event.as_mut_ptr().cast(), event.len());
            println!("{length} bytes, kind {:?}, name {:?}", &event[4..8], str::from_utf8(&event[16..19]));
        }
        changes.join().expect("no thread panics")
    }
}
