//! Test programs for processes: their children, groups and users.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    mem,
    os::unix::process::ExitStatusExt as _,
    process::{Command, Stdio},
};

use libc::{SIGCONT, SIGKILL, SIGSTOP, SIGTERM, SIGTSTP, SIGUSR1, WCONTINUED, WNOHANG, WUNTRACED};

use super::c::{self, fork, kill, sleep_ms, wait};

pub fn shells() -> io::Result<()> {
    let shell = |command: &str| Command::new("sh").args(["-c", command]).output();
    let output = shell("echo out; echo err >&2; exit 3")?;
    println!("{:?} {:?} {:?}", output.status.code(), output.stdout, output.stderr);
    println!("{:?}", shell("kill -9 $$")?.status.signal());
    println!("{:?}", shell("kill -TERM $$")?.status.signal());
    println!("{:?}", shell("trap 'echo trapped' TERM; kill -TERM $$; echo after")?.stdout);
    println!("{:?}", shell("(echo a; echo b; echo c) | tail -n 2 | tr b-c x-y")?.stdout);
    println!("{:?}", shell("for i in 1 2 3; do (echo $i > file$i) & done; wait; cat file1 file2 file3")?.stdout);
    println!("{:?}", shell("sleep 0.02 & wait $!; echo $?")?.stdout);
    println!("{:?}", shell("cd / && pwd; test -e /missing; echo $?")?.stdout);
    let mut child = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    println!("{:?}", child.try_wait()?);
    child.stdin.take().expect("it is piped").write_all(b"through cat")?;
    println!("{:?}", child.wait_with_output()?.stdout);
    let mut child = Command::new("sleep").arg("1000").spawn()?;
    child.kill()?;
    println!("{:?}", child.wait()?.signal());
    // The standard library uses `splice` for this.
    let mut child = Command::new("echo").arg("spliced").stdout(Stdio::piped()).spawn()?;
    let copied = io::copy(child.stdout.as_mut().expect("it is piped"), &mut File::create("copy")?)?;
    println!("{copied} bytes: {:?} {:?}", fs::read_to_string("copy")?, child.wait()?.code());
    println!("{:?}", Command::new("bash").args(["-c", "read -t 0.01 < <(sleep 5); echo $?"]).output()?.stdout);
    Ok(())
}

/// Programs of the machine lead a session. Then they do so on the real kernel, too.
pub fn lead_session() {
    // SAFETY: the call has no arguments. It fails if the process is a leader already.
    unsafe { libc::setsid() };
}

/// Children that end, stop and go on.
pub fn children() -> io::Result<()> {
    println!("no child: {}", wait(-1, 0));
    let sleeper = || {
        fork(|| {
            sleep_ms(10_000);
            0
        })
    };
    let child = sleeper();
    kill(child, SIGTSTP)?;
    sleep_ms(10);
    println!("a terminal does not stop a group without a shell: {}", wait(child, WUNTRACED | WNOHANG));
    kill(child, SIGTERM)?;
    println!("{}", wait(child, 0));
    let child = sleeper();
    // SAFETY: the call takes numbers.
    c::checked(unsafe { libc::setpgid(child, child) }.into())?;
    println!("too early: {}", wait(child, WNOHANG));
    for signal in [SIGSTOP, SIGTSTP] {
        kill(child, signal)?;
        println!("{}", wait(child, WUNTRACED));
        println!("known: {}", wait(child, WUNTRACED | WNOHANG));
        kill(child, SIGCONT)?;
        println!("{}", wait(child, WCONTINUED));
    }
    kill(child, SIGSTOP)?;
    println!("{}", wait(child, WUNTRACED));
    kill(child, SIGTERM)?;
    sleep_ms(10);
    println!("a stopped process does not end: {}", wait(child, WNOHANG));
    kill(child, SIGCONT)?;
    println!("{}", wait(child, 0));
    let child = fork(|| 5);
    // SAFETY: all zeroes are a valid structure, which outlives the calls.
    unsafe {
        let mut found: libc::siginfo_t = mem::zeroed();
        for keep in [libc::WNOWAIT, 0] {
            let result = libc::waitid(libc::P_PID, child as u32, &mut found, libc::WEXITED | keep);
            println!("{result}: code {}, status {}, {}", found.si_code, found.si_status(), found.si_pid() == child);
        }
        let result = c::checked(libc::waitid(libc::P_ALL, 0, &mut found, libc::WEXITED).into());
        println!("{}", c::show(result));
    }
    Ok(())
}

/// Signals to a group of processes, and to the children of one that ends.
pub fn groups() -> io::Result<()> {
    let (mut reader, writer) = io::pipe()?;
    let sleeper = || {
        sleep_ms(10_000);
        0
    };
    // SAFETY: the calls take numbers.
    unsafe {
        let leader = fork(|| {
            libc::setpgid(0, 0);
            fork(sleeper);
            drop(writer);
            sleeper()
        });
        libc::setpgid(leader, leader);
        println!("its own group: {}", libc::getpgid(leader) == leader && libc::getpgid(0) != leader);
        sleep_ms(20);
        kill(-leader, SIGUSR1)?;
        println!("{}", wait(-leader, 0));
        // The other member had the writing end, too.
        println!("{} bytes", reader.read(&mut [0])?);
        println!("no such group: {}", c::show(kill(-999_999, 0)));
        let (mut reader, writer) = io::pipe()?;
        let parent = fork(|| {
            fork(|| {
                libc::prctl(libc::PR_SET_PDEATHSIG, SIGKILL);
                (&writer).write_all(b"x").expect("the reader waits");
                sleeper()
            });
            sleep_ms(50);
            0
        });
        drop(writer);
        println!("{}", wait(parent, 0));
        println!("{} bytes, and the child ends with its parent", reader.read_to_end(&mut Vec::new())?);
    }
    // The children of newer C libraries begin without handlers.
    const CLEAR_HANDLERS: u64 = 1 << 32;
    let arguments = [CLEAR_HANDLERS, 0, 0, 0, libc::SIGCHLD as u64, 0, 0, 0, 0, 0, 0];
    // SAFETY: the child ends at once.
    let child = unsafe { libc::syscall(libc::SYS_clone3, &arguments, size_of_val(&arguments)) };
    let status = || i32::from(c::thread_number() > 1) + 6;
    let child = match child {
        // SAFETY: the call takes a number.
        0 => unsafe { libc::_exit(status()) },
        // The C library then uses an older call.
        error if error < 0 => fork(status),
        child => child as i32,
    };
    println!("without handlers: {}", wait(child, 0));
    Ok(())
}
