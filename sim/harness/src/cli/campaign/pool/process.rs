//! One worker process, with its pipes.

use std::{
    io::{BufRead, BufReader, Read, Write},
    os::unix::process::CommandExt,
    process::{Child, ChildStdin, Command, ExitStatus, Stdio},
    sync::{Arc, Mutex, PoisonError, mpsc},
    thread::JoinHandle,
};

use super::Pool;
use crate::cli::{
    output,
    worker::{self, Job},
};

/// The size of the part of a worker's standard error that is kept, in bytes.
const STDERR_KEPT: usize = 64 * 1024;

/// A worker process. It ends when the value is dropped.
pub(super) struct Worker {
    child: Child,
    stdin: Option<ChildStdin>,
    /// Lines of standard output. The channel closes when the process ends.
    pub(super) lines: mpsc::Receiver<String>,
    stderr: Arc<Mutex<Vec<u8>>>,
    stderr_reader: Option<JoinHandle<()>>,
}

impl Worker {
    pub(super) fn spawn(pool: &Pool) -> std::io::Result<Self> {
        let system = pool.system;
        let is_earlier = pool.program.is_some();
        let mut command = match pool.program {
            Some(program) => {
                // Otherwise this error would look like the crash of a worker.
                rustix::fs::access(program, rustix::fs::Access::EXEC_OK)?;
                worker::dependent_command(program.as_os_str())
            }
            None => Command::new("/proc/self/exe"),
        };
        let mut child = command
            .arg("worker")
            .args((!is_earlier).then(|| format!("--tests={}", system.name)))
            // The workers of earlier releases reject this option.
            .args((!is_earlier).then(worker::parent_option))
            .envs(system.backend.earlier_worker_variables().iter().filter(|_| is_earlier).map(|name| (name, "")))
            .envs(pool.surroundings)
            .args(pool.leak_entropy.then_some("--leak-entropy"))
            // A backtrace takes longer than most runs, and is not shown.
            .envs((!pool.forward_stderr).then_some(("RUST_BACKTRACE", "0")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let stdout = child.stdout.take().expect("standard output is a pipe");
        let mut pipe = BufReader::new(child.stderr.take().expect("standard error is a pipe"));
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let stderr = Arc::new(Mutex::new(Vec::new()));
        let kept = stderr.clone();
        let is_forwarded = pool.forward_stderr;
        let filter = pool.log_filter;
        let stderr_reader = std::thread::spawn(move || {
            let mut line = Vec::new();
            while let Ok(1..) = pipe.by_ref().take(STDERR_KEPT as u64).read_until(b'\n', &mut line) {
                append(&kept, &line);
                let text = String::from_utf8_lossy(&line);
                if is_forwarded && filter.is_none_or(|filter| filter.shows(&text)) {
                    output::print_error(&text);
                }
                line.clear();
            }
        });
        let stdin = child.stdin.take();
        Ok(Self { child, stdin, lines, stderr, stderr_reader: Some(stderr_reader) })
    }

    /// Sends a job. If the process has ended, this does nothing, and `lines` is closed.
    pub(super) fn send(&mut self, job: &Job) {
        self.stderr.lock().unwrap_or_else(PoisonError::into_inner).clear();
        let line = serde_json::to_string(job).expect("a job is valid JSON");
        if let Some(stdin) = &mut self.stdin {
            let _ = stdin.write_all(format!("{line}\n").as_bytes()).and_then(|()| stdin.flush());
        }
    }

    /// Adds a line to the text of standard error.
    pub(super) fn note(&self, line: &str) {
        append(&self.stderr, format!("{line}\n").as_bytes());
    }

    /// The standard error of the current job so far.
    pub(super) fn stderr_so_far(&self) -> String {
        String::from_utf8_lossy(&self.stderr.lock().unwrap_or_else(PoisonError::into_inner)).into_owned()
    }

    /// Ends the process, and returns its complete standard error.
    pub(super) fn end(mut self) -> String {
        self.stop();
        self.stderr_so_far()
    }

    /// Returns the exit status and the standard error of a process that ends by itself, as an idle one does
    /// without further input. So it can still write what a profiler has recorded.
    pub(super) fn wait(mut self) -> (std::io::Result<ExitStatus>, String) {
        self.stdin = None;
        let status = self.child.wait();
        self.stop();
        (status, self.stderr_so_far())
    }

    fn stop(&mut self) {
        // Both calls fail if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if let Some(reader) = self.stderr_reader.take() {
            let _ = reader.join();
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Appends bytes, and drops the oldest ones if there are too many.
fn append(kept: &Mutex<Vec<u8>>, bytes: &[u8]) {
    let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
    kept.extend_from_slice(bytes);
    if kept.len() > 2 * STDERR_KEPT {
        let surplus = kept.len() - STDERR_KEPT;
        kept.drain(..surplus);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_long_text_is_kept() {
        let kept = Mutex::new(Vec::new());
        for _ in 0..100 {
            append(&kept, &[b'x'; 4096]);
        }
        append(&kept, b"end");
        let kept = kept.into_inner().expect("no thread panicked");
        assert!(kept.len() <= 2 * STDERR_KEPT && kept.ends_with(b"xend"));
    }
}
