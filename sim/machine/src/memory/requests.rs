//! Does the work that the shim cannot do inside a program, such as decoding a code file or unwinding a stack.
//!
//! The running thread writes its request to the shared memory, wakes the harness, and sleeps. The harness writes the
//! response and wakes the same thread again. No other thread runs in the meantime, so a request does not affect the
//! schedule.

use std::{io, path::PathBuf};

use super::Memory;
use crate::{
    crash, inject, isolate,
    kernel::{End, call},
    root, scan,
};

/// The thread that is waiting for the harness to handle its request.
struct Requester {
    /// Its index in the scheduler's thread table.
    slot: u32,
    pid: u32,
}

/// A request from the shim about a code file that a process is mapping.
struct FileRequest {
    /// The requesting thread's index in the scheduler's thread table.
    slot: u32,
    /// The process's directory in the real `/proc`.
    proc_dir: PathBuf,
    /// The link to the file in that directory, `fd/N`.
    file_link: PathBuf,
}

impl Memory {
    /// Lets the running thread call `execve` under `ptrace`, and loads the shim into the new program. If that fails, it
    /// kills the process and marks the run as ended.
    pub(super) fn handle_exec(&mut self) -> io::Result<()> {
        let Requester { slot, pid } = self.requester();
        let tid = self.kernel().schedule.running().tid;
        self.mapped_files.note_exec(pid);

        let result = inject::attach(tid).and_then(|()| {
            self.wake(slot);
            inject::inject_after_exec(tid, pid)
        });
        if let Err(error) = &result {
            isolate::kill(pid, libc::SIGKILL);
            let errno = error.raw_os_error().unwrap_or_default();
            self.kernel().end(End::Unsupported, [call::EXECVE as u64, errno as u64, 0]);
        }
        result
    }

    /// Empties the full buffer of logged system calls into the transcript file, and lets the running thread continue.
    pub(super) fn handle_full_transcript(&mut self) {
        self.flush_transcript();
        let slot = self.kernel().schedule.holder;
        self.wake(slot);
    }

    /// Tells the shim which bytes to patch, such as those of `cpuid`, in a code file that is mapped for the first time.
    pub(super) fn handle_patch_request(&mut self) {
        let FileRequest { slot, file_link, .. } = self.file_request();
        // This fails if the file is empty, or if the process's main thread has exited. The code then stays unpatched.
        let patches = isolate::with_mapped_path(&file_link, scan::find_patches).unwrap_or_default();
        self.processor().answer(&patches);
        self.wake(slot);
    }

    /// Tells the shim which functions get a breakpoint in a code file that is mapped for the first time. Only machines
    /// on which breakpoints are enabled send this request.
    pub(super) fn handle_breakpoint_request(&mut self) {
        let FileRequest { slot, proc_dir, file_link } = self.file_request();
        let (file_key, _) = self.processor().question;
        let (table, selector) = self.breakpoints();
        table.add_file(file_key, &selector.add_file(&proc_dir.join("exe"), &file_link));
        self.wake(slot);
    }

    /// Tells the shim before which instructions the running process's threads can stall. It asks when stalls first
    /// become possible in a process, and again when the process maps more code.
    pub(super) fn handle_stall_point_request(&mut self) {
        let Requester { slot, pid } = self.requester();
        let seed = self.kernel().settings.seed;
        let (table, finder) = self.stall_points();
        finder.handle_request(table, pid, seed);
        self.wake(slot);
    }

    /// Passes the running thread's request about a memory-mapped file to the tracker that finds out which of its pages
    /// may have changed, and lets the thread continue.
    pub(super) fn handle_page_request(&mut self) {
        let Requester { slot, pid } = self.requester();
        // SAFETY: the mapping is valid, and the only thread that may run is waiting for the response.
        let request = unsafe { &mut (*self.shared).pages };
        self.mapped_files.handle_request(request, pid);
        self.wake(slot);
    }

    /// Unwinds the stack of the running thread, which is about to die from a signal. Tells the shim the name of the
    /// function that crashed, and keeps the whole trace for [`Memory::take_stack`].
    pub(super) fn handle_crash(&mut self) {
        let Requester { slot, pid } = self.requester();
        // SAFETY: the mapping is valid, and the only thread that may run is waiting for the response.
        let request = unsafe { &mut (*self.shared).crash };
        request.answer(&crash::crashed_function(pid, request.registers).unwrap_or_default());

        let stack = crash::frame_names(pid, request.registers).unwrap_or_default();
        let process = self.kernel().schedule.process();
        self.crash_stacks.insert(process, stack);
        self.wake(slot);
    }

    /// Identifies the thread that sent the current request, which is the one that the scheduler lists as running.
    fn requester(&mut self) -> Requester {
        let schedule = &self.kernel().schedule;
        Requester { slot: schedule.holder, pid: schedule.processes[schedule.process() as usize].pid }
    }

    /// Locates the code file that the current patch or breakpoint request is about.
    fn file_request(&mut self) -> FileRequest {
        let Requester { slot, pid } = self.requester();
        let proc_dir = root::real_proc_dir(pid).unwrap_or_default();
        let (_, descriptor) = self.processor().question;
        let file_link = proc_dir.join(format!("fd/{descriptor}"));
        FileRequest { slot, proc_dir, file_link }
    }
}
