//! The stacks and the heap that a run has at fixed addresses, because hashers seed themselves from addresses.
//!
//! A forked and a restored process must agree on them. So each has a thread on one stack, whose top holds its
//! thread-local variables, and switches to a second stack for the simulation.
#![allow(unsafe_code)]

use std::{
    ffi::{c_int, c_void},
    mem,
    ops::Range,
    ptr,
    sync::{
        OnceLock,
        atomic::{AtomicPtr, AtomicUsize, Ordering::Relaxed},
    },
};

/// These addresses are free with and without randomisation, also if addresses have only 39 bits.
pub(super) const AREA: Range<usize> = 0x2e_0000_0000..0x31_0000_0000;

/// The size of each stack. Nothing is mapped under one, so an overflow raises SIGSEGV.
pub const STACK_BYTES: usize = 8 << 20;

pub(super) const THREAD_STACK: Range<usize> = AREA.start..AREA.start + STACK_BYTES;
const RUN_STACK_START: usize = 0x2f_0000_0000;

/// The heap has huge pages from this address on, and may begin shortly before it.
pub const HUGE_PAGES_START: usize = 0x30_0000_0000;

/// The end of the heap that a restored process has mapped in advance.
static RESERVED_END: AtomicUsize = AtomicUsize::new(0);

/// In a restored process, the address of each block of thread-local variables, and its content in a new thread.
static NEW_THREAD: OnceLock<Vec<(usize, Vec<u8>)>> = OnceLock::new();

/// Maps readable and writable memory at an address, unless that is taken.
fn map_at(address: usize, bytes: usize) -> bool {
    let (wanted, access) = (ptr::without_provenance_mut(address), libc::PROT_READ | libc::PROT_WRITE);
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED_NOREPLACE;
    // SAFETY: the call replaces no other mapping.
    unsafe { libc::mmap(wanted, bytes, access, flags, -1, 0) }.expose_provenance() == address
}

/// Fills a further part of the heap with zeros, unless its addresses are taken.
///
/// # Safety
/// This run must not have asked for any of these bytes before.
pub unsafe fn map_heap(address: usize, bytes: usize) -> bool {
    let start = ptr::with_exposed_provenance_mut::<c_void>(address);
    // SAFETY: only earlier runs have used the reserved bytes. The advice changes no content, and saves many faults.
    unsafe {
        if address + bytes <= RESERVED_END.load(Relaxed) {
            libc::memset(start, 0, bytes);
        } else if !map_at(address, bytes) {
            return false;
        } else if address >= HUGE_PAGES_START {
            libc::madvise(start, bytes, libc::MADV_HUGEPAGE);
        }
    }
    true
}

/// Maps the heap of all further runs.
pub(super) fn reserve_heap(bytes: usize) -> bool {
    const SMALL_BYTES: usize = 1 << 20;
    // SAFETY: no run has begun.
    let is_mapped =
        unsafe { map_heap(HUGE_PAGES_START - SMALL_BYTES, SMALL_BYTES) && map_heap(HUGE_PAGES_START, bytes) };
    RESERVED_END.store(HUGE_PAGES_START + bytes, Relaxed);
    is_mapped
}

/// Whether both stacks exist. The first call maps them.
pub fn has_stacks() -> bool {
    static ARE_MAPPED: OnceLock<bool> = OnceLock::new();
    *ARE_MAPPED.get_or_init(|| map_at(THREAD_STACK.start, STACK_BYTES) && map_at(RUN_STACK_START, STACK_BYTES))
}

/// Starts the thread. A panic in it aborts the process.
///
/// # Safety
/// The [stacks](has_stacks) must exist, and an earlier thread must have been joined.
pub unsafe fn spawn(main: Box<dyn FnOnce() + Send>) -> libc::pthread_t {
    extern "C" fn start(main: *mut c_void) -> *mut c_void {
        // The first call allocates and takes an id, and must not do so only with some options.
        drop(std::thread::current());
        // SAFETY: `spawn` passes this box, and gives it up.
        let main = unsafe { Box::from_raw(main.cast::<Box<dyn FnOnce() + Send>>()) };
        main();
        ptr::null_mut()
    }

    // SAFETY: libc fills the structures, and no other thread has the stack.
    unsafe {
        let (mut thread, mut attributes) = (mem::zeroed(), mem::zeroed());
        libc::pthread_attr_init(&mut attributes);
        libc::pthread_attr_setstack(&mut attributes, ptr::with_exposed_provenance_mut(THREAD_STACK.start), STACK_BYTES);
        let error = libc::pthread_create(&mut thread, &attributes, start, Box::into_raw(Box::new(main)).cast());
        assert_eq!(error, 0, "the host can start a thread");
        thread
    }
}

/// Makes each later simulation on this thread begin with its present thread-local variables, except for those of libc.
pub(super) fn keep_thread_locals() {
    // SAFETY: the call only returns an address.
    let errno = unsafe { libc::__errno_location() }.addr();
    let blocks = thread_local_blocks().into_iter().filter(|block| !block.contains(&errno));
    NEW_THREAD.get_or_init(|| blocks.map(|block| (block.start, read(block))).collect());
}

/// Calls `simulate` on the second stack, with the thread-local variables of a new thread. A panic aborts the process.
///
/// # Safety
/// Only the thread of [`spawn`] may call this, and not from `simulate`.
pub unsafe fn on_run_stack(mut simulate: &mut dyn FnMut()) {
    static SIMULATE: AtomicPtr<c_void> = AtomicPtr::new(ptr::null_mut());

    extern "C" fn start() {
        // SAFETY: the caller waits, and keeps the function alive.
        unsafe { (*SIMULATE.load(Relaxed).cast::<&mut dyn FnMut()>())() }
    }

    SIMULATE.store(ptr::from_mut(&mut simulate).cast(), Relaxed);
    let new_thread = NEW_THREAD.get().map_or(&[][..], Vec::as_slice);
    let own: Vec<_> = new_thread.iter().map(|(start, bytes)| (*start, read(*start..start + bytes.len()))).collect();
    // SAFETY: the stack is unused. The caller gets its own variables back, and those of the simulation leak.
    unsafe {
        let write = |(start, bytes): &(usize, Vec<u8>)| {
            libc::memcpy(ptr::with_exposed_provenance_mut(*start), bytes.as_ptr().cast(), bytes.len());
        };
        let [mut caller, mut run]: [libc::ucontext_t; 2] = mem::zeroed();
        libc::getcontext(&mut run);
        run.uc_stack.ss_sp = ptr::with_exposed_provenance_mut(RUN_STACK_START);
        (run.uc_stack.ss_size, run.uc_link) = (STACK_BYTES, &raw mut caller);
        libc::makecontext(&mut run, start, 0);
        new_thread.iter().for_each(write);
        libc::swapcontext(&raw mut caller, &run);
        own.iter().for_each(write);
    }
}

fn read(block: Range<usize>) -> Vec<u8> {
    let mut bytes = vec![0_u8; block.len()];
    // SAFETY: the block belongs to this thread.
    unsafe { libc::memcpy(bytes.as_mut_ptr().cast(), ptr::with_exposed_provenance(block.start), block.len()) };
    bytes
}

/// Returns the addresses of this thread's variables, for the program and for each library.
pub fn thread_local_blocks() -> Vec<Range<usize>> {
    unsafe extern "C" fn visit(object: *mut libc::dl_phdr_info, _: usize, blocks: *mut c_void) -> c_int {
        // SAFETY: libc passes a loaded object, and the pointer from below.
        unsafe {
            let (object, blocks) = (&*object, &mut *blocks.cast::<Vec<Range<usize>>>());
            let start = object.dlpi_tls_data.expose_provenance();
            let segments = std::slice::from_raw_parts(object.dlpi_phdr, object.dlpi_phnum.into());
            if start != 0
                && let Some(segment) = segments.iter().find(|segment| segment.p_type == libc::PT_TLS)
            {
                blocks.push(start..start + segment.p_memsz as usize);
            }
        }
        0
    }

    let mut blocks = Vec::new();
    // SAFETY: `visit` expects this type.
    unsafe { libc::dl_iterate_phdr(Some(visit), ptr::from_mut(&mut blocks).cast()) };
    blocks
}
