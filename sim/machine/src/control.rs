//! Starts the isolated process in which a run happens, sends it a request, and reads its response.
//!
//! The isolated process is a second instance of the current executable, in new namespaces. An environment variable
//! tells it its [`Role`]. The request arrives on its standard input. On its standard output, it prints any number of
//! progress lines, then a marker line, and then the response.
//!
//! The parent calls [`run_isolated`] or one of the `ask` functions. The child calls [`serve`], [`answer`] or
//! [`answer_with`].

use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    process::{Child, ChildStdout, Command, ExitCode, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};

use rustix::event::{PollFd, PollFlags, poll};
use serde::{Serialize, de::DeserializeOwned};

use crate::{Attachment, ErrorContext, MachineError, isolate, needs, progress, root::disk_layers};

/// How often the parent checks whether the user interrupted the command, while it waits for an isolated process.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The environment variable that tells a new instance of this executable its [`Role`].
pub const ROLE_VARIABLE: &str = "REENACT_MACHINE";

/// The line that an isolated process prints just before its response, so that the parent can find where that starts. It
/// is needed because the executable may be a test binary, and Rust's test harness prints lines of its own.
const RESPONSE_MARKER: &str = "--- the answer of the machine ---\n";

/// The value of [`ROLE_VARIABLE`] for an isolated process in which all programs count their jumps.
const CONTROL_WITH_COUNTER: &str = "control-with-counter";

/// The exit status with which an isolated process asks to be started again as [`CONTROL_WITH_COUNTER`].
const RESTART_STATUS: i32 = 75;

/// The purpose for which this instance of the executable was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A user or a test started it, so it is outside any simulation.
    Outside,
    /// It is an isolated process, which controls machines. It reads a request from standard input, and writes the
    /// response to standard output.
    Control,
    /// It runs as a program on a simulated machine.
    Program,
    /// It does the same work as with [`Role::Program`], but on the real kernel and in its current directory.
    Native,
}

/// Returns the role that the parent gave this process with [`set_role`].
pub fn role() -> Role {
    match std::env::var(ROLE_VARIABLE).as_deref() {
        Ok("control" | CONTROL_WITH_COUNTER) => Role::Control,
        Ok("program") => Role::Program,
        Ok("native") => Role::Native,
        _ => Role::Outside,
    }
}

/// Ends this isolated process. Its parent then sends the same request to a new one, which counts all jumps.
pub(crate) fn request_restart_with_counter() -> ! {
    std::process::exit(RESTART_STATUS)
}

/// Whether this isolated process takes the place of one that called [`request_restart_with_counter`].
pub(crate) fn is_restart_with_counter() -> bool {
    std::env::var(ROLE_VARIABLE).as_deref() == Ok(CONTROL_WITH_COUNTER)
}

/// Sets what [`role`] returns in the instance of this executable that `command` starts.
pub fn set_role(command: &mut Command, role: Role) {
    match role {
        Role::Outside => command.env_remove(ROLE_VARIABLE),
        Role::Control => command.env(ROLE_VARIABLE, "control"),
        Role::Program => command.env(ROLE_VARIABLE, "program"),
        Role::Native => command.env(ROLE_VARIABLE, "native"),
    };
}

/// Starts this executable as an isolated process with `arguments`, sends it `job`, and returns its response.
///
/// In that process, [`role`] returns [`Role::Control`]. It reads the job from standard input, and calls [`answer`].
pub fn run_isolated(job: &str, arguments: &[&str]) -> Result<String, MachineError> {
    let Output { text: mut response, attachment } = exchange(job, &[], arguments, Watcher::NONE)?;
    attachment.write_to(&mut response).context("read from the isolated process")?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// The output of an isolated process.
struct Output {
    /// It ends with the response's first zero byte, if there is one.
    text: Vec<u8>,
    attachment: Attachment,
}

/// Callbacks with which a parent shows the progress of an isolated process, and cancels it.
#[derive(Clone, Copy)]
pub struct Watcher {
    on_progress: fn(&str),
    is_stopped: fn() -> bool,
}

impl Watcher {
    /// Ignores progress, and never cancels.
    const NONE: Self = Self::new(|_| {}, || false);

    /// Creates a watcher that passes each progress line to `on_progress`, and kills the process as soon as `is_stopped`
    /// returns true.
    pub const fn new(on_progress: fn(&str), is_stopped: fn() -> bool) -> Self {
        Self { on_progress, is_stopped }
    }

    /// Reads the child's standard output to the end, and returns it without the progress lines, which go to the
    /// callback. Kills the child and fails if the user interrupts the command before the response begins.
    fn read_output(self, child: &mut Child) -> io::Result<Output> {
        let mut pipe = BufReader::new(child.stdout.take().expect("standard output is a pipe"));
        let mut output = Vec::new();
        while !output.ends_with(RESPONSE_MARKER.as_bytes()) {
            if (self.is_stopped)() {
                child.kill()?;
                child.wait()?;
                return Err(io::Error::other("the command was interrupted"));
            }
            if pipe.buffer().is_empty() && !is_readable_within(pipe.get_ref(), STOP_CHECK_INTERVAL) {
                continue;
            }

            let mut line = Vec::new();
            if pipe.read_until(b'\n', &mut line)? == 0 {
                break;
            }
            match line.strip_prefix(progress::LINE_PREFIX.as_bytes()) {
                Some(text) => (self.on_progress)(String::from_utf8_lossy(text).trim_end()),
                None => output.append(&mut line),
            }
        }
        pipe.read_until(0, &mut output)?;
        Ok(Output { text: output, attachment: Attachment::read(&mut pipe)? })
    }
}

/// Waits until `pipe` has data or is closed. Returns false if `timeout` passes first, or if a signal ends the wait.
fn is_readable_within(pipe: &ChildStdout, timeout: Duration) -> bool {
    matches!(poll(&mut [PollFd::new(pipe, PollFlags::IN)], timeout.try_into().ok().as_ref()), Ok(1..))
}

/// Starts an isolated process, writes `request` and `attached` to its input, and waits for it to exit. Returns
/// everything that it printed after [`RESPONSE_MARKER`].
fn exchange(
    request: &str,
    attached: &[Attachment],
    arguments: &[&str],
    watcher: Watcher,
) -> Result<Output, MachineError> {
    let mut command = Command::new("/proc/self/exe");
    set_role(&mut command, Role::Control);
    // The process keeps the disk models in its heap, and forks for each command. Huge pages make both cheaper.
    command.env("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
    isolate::isolate(&mut command);

    let (mut status, mut output) = run_to_exit(&mut command, request, attached, watcher)?;
    if status.code() == Some(RESTART_STATUS) {
        (status, output) = run_to_exit(command.env(ROLE_VARIABLE, CONTROL_WITH_COUNTER), request, attached, watcher)?;
    }
    match memchr::memmem::find(&output.text, RESPONSE_MARKER.as_bytes()) {
        Some(marker_start) if status.success() => {
            Ok(Output { text: output.text.split_off(marker_start + RESPONSE_MARKER.len()), ..output })
        }
        _ => {
            let text = String::from_utf8_lossy(&output.text);
            let source = io::Error::other(format!("it ended with {status} and printed `{text}`"));
            Err(MachineError { action: "the isolated process failed".to_owned(), source })
        }
    }
}

/// Runs an isolated process with `request` as its input, and returns its exit status and output.
fn run_to_exit(
    command: &mut Command,
    request: &str,
    attached: &[Attachment],
    watcher: Watcher,
) -> Result<(ExitStatus, Output), MachineError> {
    let mut child = command.spawn().map_err(spawn_error)?;

    if let Some(mut stdin) = child.stdin.take() {
        // If the process exits early, its exit status says more than the broken pipe.
        let _ = stdin.write_all(request.as_bytes());
        let _ = attached.iter().try_for_each(|part| part.write_to(&mut stdin));
    }
    let output = watcher.read_output(&mut child).context("read from the isolated process")?;
    let status = child.wait().context("read from the isolated process")?;
    disk_layers::remove_abandoned();
    Ok((status, output))
}

/// Builds the error for an isolated process that failed to start. If probing shows that the host forbids a required
/// feature, the error names that feature and a remedy instead of `error`.
pub(crate) fn spawn_error(error: io::Error) -> MachineError {
    let source = needs::refusal().map_or(error, io::Error::other);
    MachineError { action: "cannot make namespaces".to_owned(), source }
}

/// Starts an isolated process with `arguments`, sends it `request`, and returns its response. Both travel as JSON.
pub fn ask<T: DeserializeOwned>(request: &impl Serialize, arguments: &[&str]) -> Result<T, String> {
    ask_with(request, &[], arguments).map(|(response, _)| response)
}

/// Starts an isolated process and sends it `request`, like [`ask`], but both sides can attach raw bytes that are too
/// large for JSON. Returns the response and the bytes that were attached to it.
///
/// The isolated process reads `bytes` with [`attached`], and sends its own with [`answer_with`].
pub fn ask_with<T: DeserializeOwned>(
    request: &impl Serialize,
    bytes: &[&[u8]],
    arguments: &[&str],
) -> Result<(T, Vec<u8>), String> {
    ask_watched(request, bytes, arguments, Watcher::NONE)
}

/// Starts an isolated process, sends it `request` and `bytes`, and returns its response and attached bytes, like
/// [`ask_with`]. Meanwhile, `watcher` receives the process's progress lines and can cancel it.
pub fn ask_watched<T: DeserializeOwned>(
    request: &impl Serialize,
    bytes: &[&[u8]],
    arguments: &[&str],
    watcher: Watcher,
) -> Result<(T, Vec<u8>), String> {
    let attached: Vec<Attachment> = bytes.iter().map(|part| Arc::new(part.to_vec()).into()).collect();
    let (response, attachment) = ask_attached(request, &attached, arguments, watcher)?;
    Ok((response, attachment.to_vec().map_err(|error| error.to_string())?))
}

/// Works like [`ask_watched`], but large attachments stay out of this process's memory.
pub fn ask_attached<T: DeserializeOwned>(
    request: &impl Serialize,
    attached: &[Attachment],
    arguments: &[&str],
    watcher: Watcher,
) -> Result<(T, Attachment), String> {
    let request_line = serde_json::to_string(request).expect("a request is plain data") + "\n";
    let Output { text: mut json, attachment } =
        exchange(&request_line, attached, arguments, watcher).map_err(|error| error.to_string())?;

    // JSON contains no zero byte, so the first one separates it from the attached bytes.
    json.pop_if(|byte| *byte == 0);
    let response = serde_json::from_slice(&json)
        .map_err(|error| format!("the isolated process answered `{}`: {error}", String::from_utf8_lossy(&json)))?;
    Ok((response, attachment))
}

/// In an isolated process, reads the next `length` of the raw bytes that [`ask_with`] attached to the request.
pub fn attached(length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    io::stdin().read_exact(&mut bytes)?;
    Ok(bytes)
}

/// The `main` function of an isolated process. It reads the request that [`ask`] sent, responds with the result of
/// `work`, and exits. It returns only if it cannot read a valid request.
pub fn serve<Q: DeserializeOwned, A: Serialize>(work: impl FnOnce(Q) -> A) -> ExitCode {
    let line = io::stdin().lock().lines().next().and_then(Result::ok).unwrap_or_default();
    let Ok(request) = serde_json::from_str(&line) else { return ExitCode::FAILURE };
    // With a plain `Vec` as the writer, the compiler would reuse the serializer of `harness`, which is not optimised.
    let mut json = io::Cursor::new(Vec::new());
    serde_json::to_writer(&mut json, &work(request)).expect("an answer is plain data");
    respond_and_exit(&[json.get_ref()])
}

/// In an isolated process, sends `text` to the parent as the response, and exits.
pub fn answer(text: &str) -> ! {
    respond_and_exit(&[text.as_bytes()])
}

/// In an isolated process, sends a JSON response with raw `bytes` attached, and exits. See [`ask_with`].
pub fn answer_with(json: &str, bytes: &[u8]) -> ! {
    respond_and_exit(&[json.as_bytes(), &[0], bytes])
}

/// Prints [`RESPONSE_MARKER`] followed by `parts`, and exits with status 0, or with 1 if printing failed.
fn respond_and_exit(parts: &[&[u8]]) -> ! {
    let print = || {
        for part in [b"\n", RESPONSE_MARKER.as_bytes()].iter().chain(parts) {
            io::stdout().write_all(part)?;
        }
        io::stdout().flush()
    };
    std::process::exit(if print().is_ok() { 0 } else { 1 })
}
