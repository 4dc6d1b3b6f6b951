//! Puts the memory of a process back after a run, which costs a hundredth of a fork.
//!
//! That undoes nothing in the kernel. So the thread may make only a few harmless system calls. Any other one, such as
//! `mmap` or `open`, ends the process, and the pool runs that plan in a fork.
#![allow(unsafe_code)]

use std::{ffi::c_void, mem, ops::Range, ptr};

use anyhow::{Context as _, ensure};

use super::layout;

/// The room for runs in the heap of simulated processes, and in libc's. An arena of libc has at most 64 MiB.
const PROCESS_HEAP_BYTES: usize = 256 << 20;
const LIBC_HEAP_BYTES: usize = 56 << 20;

/// Copying more memory than this is no faster than a fork.
const BYTES_MAX: usize = 16 << 20;

/// The calls that leave nothing behind that a fork would undo.
const HARMLESS_CALLS: [libc::c_long; 11] = [
    libc::SYS_rt_sigprocmask,
    libc::SYS_read,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_futex,
    libc::SYS_getrandom,
    libc::SYS_getpid,
    libc::SYS_gettid,
    libc::SYS_clock_gettime,
    libc::SYS_sched_yield,
    libc::SYS_exit_group,
];

unsafe extern "C" {
    // A program may have another `malloc`.
    fn __libc_malloc(bytes: usize) -> *mut c_void;
    fn __libc_free(allocation: *mut c_void);
}

/// A copy of all private writable memory, except for stacks and the unused parts of heaps.
pub(super) struct Snapshot {
    ranges: Vec<Range<usize>>,
    copy: *mut c_void,
}

/// Makes libc's heap grow in one place, and never shrink. Call it before [`layout::spawn`].
pub(super) fn configure_malloc() {
    for (option, value) in [(libc::M_ARENA_MAX, 1), (libc::M_MMAP_MAX, 0), (libc::M_TRIM_THRESHOLD, i32::MAX)] {
        // SAFETY: the options affect only later allocations.
        unsafe { libc::mallopt(option, value) };
    }
}

/// Returns the addresses of a thread's stack.
///
/// # Safety
/// The thread must be alive.
pub(super) unsafe fn stack_of(thread: libc::pthread_t) -> Range<usize> {
    // SAFETY: libc fills the attributes, and reads them.
    unsafe {
        let (mut attributes, mut start, mut bytes) = (mem::zeroed(), ptr::null_mut(), 0);
        libc::pthread_getattr_np(thread, &mut attributes);
        libc::pthread_attr_getstack(&attributes, &mut start, &mut bytes);
        start.addr()..start.addr() + bytes
    }
}

impl Snapshot {
    /// Copies the memory outside of `kept`, and restricts this thread's system calls.
    ///
    /// # Safety
    /// The caller must be the thread of [`layout::spawn`]. All other threads must sleep for good.
    pub(super) unsafe fn take(kept: &[Range<usize>]) -> anyhow::Result<Self> {
        ensure!(layout::reserve_heap(PROCESS_HEAP_BYTES), "the addresses of the heap are taken");
        // SAFETY: no other thread reads variables. A new one moves their list from the main stack to the heap.
        unsafe {
            std::env::set_var("REENACT_RESTORES", "");
            std::env::remove_var("REENACT_RESTORES");
        }
        unused_heap(LIBC_HEAP_BYTES)?;

        let mut ranges = Vec::new();
        for line in std::fs::read_to_string("/proc/self/maps")?.lines().filter(|line| !line.ends_with("[stack]")) {
            let ((start, end), rest) = line
                .split_once(' ')
                .and_then(|(it, rest)| Some((it.split_once('-')?, rest)))
                .context(line.to_owned())?;
            if let [_, b'w', _, b'p', ..] = rest.as_bytes() {
                ranges.push(usize::from_str_radix(start, 16)?..usize::from_str_radix(end, 16)?);
            }
        }
        // The rest of this function allocates less than this.
        let unused = unused_heap(LIBC_HEAP_BYTES / 2)? + 4096;
        let heap_end = ranges.iter().find(|range| range.contains(&unused)).context("libc has no heap")?.end;
        for hole in kept.iter().chain(&[layout::AREA, unused..heap_end]) {
            let around = |it: &Range<usize>| [it.start..it.end.min(hole.start), it.start.max(hole.end)..it.end];
            ranges = ranges.iter().flat_map(around).filter(|range| !range.is_empty()).collect();
        }
        // libc keeps its own data about the thread between these blocks and the top of the stack.
        let blocks = layout::thread_local_blocks().into_iter().map(|block| block.start);
        let lowest = blocks.filter(|start| layout::THREAD_STACK.contains(start)).min().context("no variables")?;
        ranges.push(lowest..layout::THREAD_STACK.end);

        let bytes = ranges.iter().map(Range::len).sum();
        ensure!(bytes <= BYTES_MAX && unused_heap(LIBC_HEAP_BYTES / 2)? < unused, "the process is too large");
        let (access, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        // SAFETY: this is a new mapping.
        let copy = unsafe { libc::mmap(ptr::null_mut(), bytes, access, flags, -1, 0) };
        ensure!(copy != libc::MAP_FAILED && allow_only_harmless_calls(), std::io::Error::last_os_error());
        let snapshot = Self { ranges, copy };
        // SAFETY: both sides are mapped.
        snapshot.for_each(|live, copy, bytes| unsafe { libc::memcpy(copy, live, bytes) });
        Ok(snapshot)
    }

    /// # Safety
    /// The caller must own nothing that was allocated since the snapshot, and must have changed none of its own objects
    /// outside of its stack and the kept ranges.
    pub(super) unsafe fn restore(&self) {
        // SAFETY: no system call can have removed a mapping. The list of ranges gets the bytes that it has.
        self.for_each(|live, copy, bytes| unsafe { libc::memcpy(live, copy, bytes) });
    }

    fn for_each(&self, transfer: impl Fn(*mut c_void, *mut c_void, usize) -> *mut c_void) {
        let mut copy = self.copy;
        for Range { start, end } in &self.ranges {
            transfer(ptr::with_exposed_provenance_mut(*start), copy, end - start);
            copy = copy.wrapping_byte_add(end - start);
        }
    }
}

/// Grows this thread's part of libc's heap until its end has so many unused bytes, and returns the first one.
fn unused_heap(bytes: usize) -> anyhow::Result<usize> {
    // SAFETY: the allocation is freed once.
    let start = unsafe {
        let allocation = __libc_malloc(bytes);
        __libc_free(allocation);
        allocation.addr()
    };
    ensure!(start != 0, "libc's heap cannot grow");
    Ok(start)
}

/// Makes all other system calls of this thread end the process, without a core dump.
fn allow_only_harmless_calls() -> bool {
    let instruction = |code: u32, k: u32, jt: usize| libc::sock_filter { code: code as u16, jt: jt as u8, jf: 0, k };
    let count = HARMLESS_CALLS.len();
    // The filter loads the call's number, and jumps to the last instruction if the list has it.
    let mut filter = [instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0); HARMLESS_CALLS.len() + 3];
    for (position, call) in HARMLESS_CALLS.into_iter().enumerate() {
        filter[position + 1] = instruction(libc::BPF_JMP | libc::BPF_JEQ, call as u32, count - position);
    }
    filter[count + 1] = instruction(libc::BPF_RET, libc::SECCOMP_RET_TRAP, 0);
    filter[count + 2] = instruction(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0);
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
    // SAFETY: the kernel copies the program. The default action of a signal runs no code of this process.
    unsafe {
        libc::signal(libc::SIGSYS, libc::SIG_DFL);
        libc::prctl(libc::PR_SET_DUMPABLE, 0_usize);
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize);
        // Without this flag, older kernels slow the thread down.
        let flags = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        libc::syscall(libc::SYS_seccomp, libc::c_long::from(libc::SECCOMP_SET_MODE_FILTER), flags, &program) == 0
    }
}
