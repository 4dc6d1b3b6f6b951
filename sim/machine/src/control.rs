//! The isolated process in which a run happens: its start, its request and its answer.

use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    process::{Child, Command, ExitCode, Stdio},
    time::Duration,
};

use rustix::event::{PollFd, PollFlags, poll};
use serde::{Serialize, de::DeserializeOwned};

use crate::{MachineError, Tried, isolate, needs, progress, root::disk_layers};

/// How often the side that waits for an isolated process checks whether it was stopped.
const STOP_CHECK: Duration = Duration::from_millis(100);

/// The variable that tells a process of this program its part in a run.
pub const PART: &str = "REENACT_MACHINE";

/// The part of this process in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// None: a person or a test started it.
    Outside,
    /// It controls a machine. Its input is the job, its output the result.
    Control,
    /// It is a program on the machine.
    Program,
    /// It does the work of such a program on the real system, in its current folder.
    Native,
}

/// The part of this process.
pub fn role() -> Role {
    match std::env::var(PART).as_deref() {
        Ok("control") => Role::Control,
        Ok("program") => Role::Program,
        Ok("native") => Role::Native,
        _ => Role::Outside,
    }
}

/// Gives a process of this program its part.
pub fn set_role(command: &mut Command, role: Role) {
    match role {
        Role::Outside => command.env_remove(PART),
        Role::Control => command.env(PART, "control"),
        Role::Program => command.env(PART, "program"),
        Role::Native => command.env(PART, "native"),
    };
}

/// The line before the answer of an isolated process. The test harness of Rust prints lines of its
/// own.
const ANSWER: &str = "--- the answer of the machine ---\n";

/// Runs a job in an isolated process of this program, and returns its answer. There, [`role`]
/// returns [`Role::Control`], the job is the standard input, and [`answer`] ends the process.
pub fn run_isolated(job: &str, arguments: &[&str]) -> Result<String, MachineError> {
    exchange(&[job.as_bytes()], arguments, Watcher::NONE).map(|answer| String::from_utf8_lossy(&answer).into_owned())
}

/// The side that waits for an isolated process.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Watcher {
    on_progress: fn(&str),
    is_stopped: fn() -> bool,
}

impl Watcher {
    const NONE: Self = Self::new(|_| {}, || false);

    /// `on_progress` gets each line about the progress of the run. The process is killed once `is_stopped`.
    pub const fn new(on_progress: fn(&str), is_stopped: fn() -> bool) -> Self {
        Self { on_progress, is_stopped }
    }

    /// Reads all that a process prints, without the lines about its progress.
    fn read(self, child: &mut Child) -> io::Result<Vec<u8>> {
        let mut pipe = BufReader::new(child.stdout.take().expect("standard output is a pipe"));
        let (mut output, pause) = (Vec::new(), STOP_CHECK.try_into().ok());
        while !output.ends_with(ANSWER.as_bytes()) {
            if (self.is_stopped)() {
                child.kill()?;
                child.wait()?;
                return Err(io::Error::other("the command was interrupted"));
            }
            let is_ready =
                || matches!(poll(&mut [PollFd::new(pipe.get_ref(), PollFlags::IN)], pause.as_ref()), Ok(1..));
            if pipe.buffer().is_empty() && !is_ready() {
                continue;
            }
            let mut line = Vec::new();
            match (pipe.read_until(b'\n', &mut line)?, line.strip_prefix(progress::PREFIX.as_bytes())) {
                (0, _) => break,
                (_, Some(text)) => (self.on_progress)(String::from_utf8_lossy(text).trim_end()),
                (_, None) => output.append(&mut line),
            }
        }
        pipe.read_to_end(&mut output).map(|_| output)
    }
}

fn exchange(input: &[&[u8]], arguments: &[&str], watcher: Watcher) -> Result<Vec<u8>, MachineError> {
    let mut command = Command::new("/proc/self/exe");
    set_role(&mut command, Role::Control);
    // The process keeps the disks in its heap, and forks for each command. Huge pages make both cheaper.
    command.env("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
    isolate::isolate(&mut command);
    let mut child = command.spawn().map_err(refused)?;
    // If the process ends early, its exit status says more than the broken pipe.
    let _ = child.stdin.take().map(|mut pipe| input.iter().try_for_each(|part| pipe.write_all(part)));
    let mut output = watcher.read(&mut child).tried("read from the isolated process")?;
    let status = child.wait().tried("read from the isolated process")?;
    disk_layers::remove_abandoned();
    match memchr::memmem::find(&output, ANSWER.as_bytes()) {
        Some(at) if status.success() => Ok(output.split_off(at + ANSWER.len())),
        _ => {
            let text = String::from_utf8_lossy(&output);
            let problem = io::Error::other(format!("it ended with {status} and printed `{text}`"));
            Err(MachineError { action: "the isolated process failed".to_owned(), source: problem })
        }
    }
}

/// The error for an isolated process that does not start.
pub(crate) fn refused(error: io::Error) -> MachineError {
    let source = needs::refusal().map_or(error, io::Error::other);
    MachineError { action: "cannot make namespaces".to_owned(), source }
}

/// Sends a request to an isolated process, and returns its answer. Both are JSON.
pub fn ask<T: DeserializeOwned>(request: &impl Serialize, arguments: &[&str]) -> Result<T, String> {
    ask_with(request, &[], arguments).map(|(answer, _)| answer)
}

/// The same with bytes that are too many for JSON. Those of the request come out of [`attached`], and those of the
/// answer go into [`answer_with`].
pub fn ask_with<T: DeserializeOwned>(
    request: &impl Serialize,
    bytes: &[&[u8]],
    arguments: &[&str],
) -> Result<(T, Vec<u8>), String> {
    ask_watched(request, bytes, arguments, Watcher::NONE)
}

/// The same for a command that shows its progress, and that its user can interrupt.
pub fn ask_watched<T: DeserializeOwned>(
    request: &impl Serialize,
    bytes: &[&[u8]],
    arguments: &[&str],
    watcher: Watcher,
) -> Result<(T, Vec<u8>), String> {
    let request = serde_json::to_string(request).expect("a request is plain data") + "\n";
    let mut answer =
        exchange(&[&[request.as_bytes()], bytes].concat(), arguments, watcher).map_err(|error| error.to_string())?;
    // JSON has no zero byte.
    let bytes = memchr::memchr(0, &answer).map(|end| answer.split_off(end).split_off(1)).unwrap_or_default();
    let unread = |error| format!("the isolated process answered `{}`: {error}", String::from_utf8_lossy(&answer));
    Ok((serde_json::from_slice(&answer).map_err(unread)?, bytes))
}

/// The next so many bytes of a request.
pub fn attached(length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    io::stdin().read_exact(&mut bytes).map(|()| bytes)
}

/// The `main` function of an isolated process: answers the request of [`ask`]. Returns only if there is none.
pub fn serve<Q: DeserializeOwned, A: Serialize>(work: impl FnOnce(Q) -> A) -> ExitCode {
    let line = io::stdin().lock().lines().next().and_then(Result::ok).unwrap_or_default();
    let Ok(request) = serde_json::from_str(&line) else { return ExitCode::FAILURE };
    // An answer may contain disks. For a plain `Vec`, the compiler would reuse the unoptimised code of `harness`.
    let mut json = io::Cursor::new(Vec::new());
    serde_json::to_writer(&mut json, &work(request)).expect("an answer is plain data");
    end_with(&[json.get_ref()])
}

/// Answers the job of an isolated process, and ends the process.
pub fn answer(text: &str) -> ! {
    end_with(&[text.as_bytes()])
}

/// The same with JSON and further bytes.
pub fn answer_with(json: &str, bytes: &[u8]) -> ! {
    end_with(&[json.as_bytes(), &[0], bytes])
}

fn end_with(parts: &[&[u8]]) -> ! {
    let written = [b"\n", ANSWER.as_bytes()].iter().chain(parts).try_for_each(|part| io::stdout().write_all(part));
    std::process::exit(written.and_then(|()| io::stdout().flush()).is_err().into())
}
