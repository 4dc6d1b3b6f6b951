//! Starts and stops one worker process, and talks to it through pipes.
//!
//! Jobs go to the worker's standard input, and replies come back on its standard output, one JSON object per line. Two
//! threads read its standard output and standard error, so that the pool can wait for a reply with a timeout.

use std::{
    io::{BufRead, BufReader, Read, Write},
    os::unix::process::CommandExt,
    process::{Child, ChildStderr, ChildStdin, Command, ExitStatus, Stdio},
    string::FromUtf8Error,
    sync::{Arc, Mutex, PoisonError, mpsc},
    thread::JoinHandle,
};

use super::Pool;
use crate::{
    invocation, notices,
    pool::worker::{self, Job},
};

/// The pool keeps at least this much of the end of a worker's standard error for reports, and at most twice as much.
const STDERR_TAIL_BYTES: usize = 64 * 1024;

/// A child process that runs plans, one at a time. Dropping this value kills it.
pub(crate) struct Worker {
    child: Child,
    /// The pipe for jobs. Setting this to `None` closes it, which makes an idle worker exit.
    stdin: Option<ChildStdin>,
    /// The lines that the worker prints: replies, status messages, and any output of the run. The channel closes when
    /// the process exits.
    pub(super) stdout_lines: mpsc::Receiver<String>,
    /// The end of what the worker wrote to standard error during the current job.
    stderr_tail: Arc<Mutex<Vec<u8>>>,
    /// The thread that fills `stderr_tail`, until it is joined.
    stderr_reader: Option<JoinHandle<()>>,
}

impl Worker {
    /// Starts a worker process with the pool's settings, and the threads that read its output.
    pub(super) fn spawn(pool: &Pool, arguments: &[&str]) -> std::io::Result<Self> {
        let mut command = worker_command(pool)?;
        command.args(arguments);
        let mut spawn = || command.spawn();
        let mut child = if pool.system.forks_runs { worker::with_fixed_addresses(spawn) } else { spawn() }?;
        let stdout = child.stdout.take().expect("standard output is a pipe");
        let stderr = child.stderr.take().expect("standard error is a pipe");

        let (sender, stdout_lines) = mpsc::channel();
        std::thread::spawn(move || {
            // A run may print any bytes.
            let lines = BufReader::new(stdout).split(b'\n').map_while(Result::ok).filter(|line| !line.is_empty());
            let lossy = |error: FromUtf8Error| String::from_utf8_lossy(error.as_bytes()).into_owned();
            let mut lines = lines.map(|line| String::from_utf8(line).unwrap_or_else(lossy));
            if invocation::SelectedTest::current().is_some() {
                lines.find(|line| line == worker::STARTED);
            }
            for line in lines {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let stderr_tail = Arc::new(Mutex::new(Vec::new()));
        let stderr_reader = spawn_stderr_reader(pool, stderr, stderr_tail.clone());

        let stdin = child.stdin.take();
        Ok(Self { child, stdin, stdout_lines, stderr_tail, stderr_reader: Some(stderr_reader) })
    }

    /// Sends a job, and discards the standard error of the previous one. Write errors are ignored: if the process has
    /// exited, the caller notices that `stdout_lines` is closed.
    pub(super) fn send(&mut self, job: &Job) {
        self.stderr_tail.lock().unwrap_or_else(PoisonError::into_inner).clear();
        self.write((serde_json::to_string(job).expect("a job is valid JSON") + "\n").as_bytes());
    }

    pub(super) fn write(&mut self, bytes: &[u8]) {
        if let Some(stdin) = &mut self.stdin {
            let _ = stdin.write_all(bytes);
        }
    }

    /// Adds a line to the captured standard error of the current job, so that it appears in reports.
    pub(super) fn append_to_stderr(&self, line: &str) {
        append_to_tail(&self.stderr_tail, format!("{line}\n").as_bytes());
    }

    /// Returns the standard error captured for the current job. More may still be in the pipe.
    pub(super) fn stderr_so_far(&self) -> String {
        String::from_utf8_lossy(&self.stderr_tail.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
    }

    /// Kills the process, and returns the current job's standard error once the pipe is drained.
    pub(super) fn kill(mut self) -> String {
        self.kill_and_join();
        self.stderr_so_far()
    }

    /// Closes the worker's input, waits for it to exit, and returns its exit status and standard error. Unlike
    /// [`Worker::kill`], this lets the worker write out the data that a profiler collected.
    pub(crate) fn wait(mut self) -> (std::io::Result<ExitStatus>, String) {
        self.stdin = None;
        let status = self.child.wait();
        self.kill_and_join();
        (status, self.stderr_so_far())
    }

    /// Kills and reaps the process if it is still running, and waits until all of its standard error has been read.
    fn kill_and_join(&mut self) {
        // The process may already have exited, so errors are ignored.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(reader) = self.stderr_reader.take() {
            let _ = reader.join();
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.kill_and_join();
    }
}

/// Builds the command that starts a worker: the `worker` subcommand of this executable, or of the other build that the
/// pool names.
fn worker_command(pool: &Pool) -> std::io::Result<Command> {
    let mut command = match pool.other_executable {
        Some(program) => {
            // Without this check, a missing executable would look like a crashed worker.
            rustix::fs::access(program, rustix::fs::Access::EXEC_OK)?;
            let mut command = worker::dependent_command(program.as_os_str());
            command.args(invocation::selection());
            command
        }
        None => invocation::own_command(),
    };
    command.args(["worker", &format!("--tests={}", pool.system.name)]);
    // Another build may be a script, whose worker has that script as its parent.
    if pool.other_executable.is_none() {
        command.arg(worker::exit_with_parent_option());
    }
    if let Some((name, value)) = pool.extra_env {
        command.env(name, value);
    }
    if pool.leak_entropy {
        command.arg("--leak-entropy");
    }
    if !pool.forward_stderr {
        // A backtrace takes longer than most runs, and would not be shown.
        command.env("RUST_BACKTRACE", "0");
    }
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    Ok(command)
}

/// Starts a thread that copies a worker's standard error into `tail`, and also prints it if the pool forwards it.
fn spawn_stderr_reader(pool: &Pool, stderr: ChildStderr, tail: Arc<Mutex<Vec<u8>>>) -> JoinHandle<()> {
    let is_forwarded = pool.forward_stderr;
    let filter = pool.log_filter;
    let mut pipe = BufReader::new(stderr);
    std::thread::spawn(move || {
        let mut line = Vec::new();
        while let Ok(1..) = pipe.by_ref().take(STDERR_TAIL_BYTES as u64).read_until(b'\n', &mut line) {
            append_to_tail(&tail, &line);
            let text = String::from_utf8_lossy(&line);
            if is_forwarded && filter.is_none_or(|shows| shows(&text)) {
                notices::note(&text);
            }
            line.clear();
        }
    })
}

/// Appends to a worker's captured standard error. Once that exceeds twice [`STDERR_TAIL_BYTES`], it is cut down to its
/// last [`STDERR_TAIL_BYTES`].
fn append_to_tail(tail: &Mutex<Vec<u8>>, bytes: &[u8]) {
    let mut tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
    tail.extend_from_slice(bytes);
    if tail.len() > 2 * STDERR_TAIL_BYTES {
        let surplus = tail.len() - STDERR_TAIL_BYTES;
        tail.drain(..surplus);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_stderr_is_cut_down_to_its_tail() {
        let tail = Mutex::new(Vec::new());
        for _ in 0..100 {
            append_to_tail(&tail, &[b'x'; 4096]);
        }
        append_to_tail(&tail, b"end");
        let tail = tail.into_inner().expect("no thread panicked");
        assert!(tail.len() <= 2 * STDERR_TAIL_BYTES && tail.ends_with(b"xend"));
    }
}
