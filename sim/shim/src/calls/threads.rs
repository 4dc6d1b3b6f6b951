//! Creates and ends threads and processes, and starts new programs: `clone`, `fork`, `execve`, `exit` and their
//! relatives.
//!
//! Threads and processes are real. The model picks their ids, and `clone3` passes each id to the real kernel as
//! `set_tid`, so the ids are the same in every run. A new thread sleeps until the scheduler lets it run.

use core::{arch::naked_asm, sync::atomic::Ordering::Relaxed};

use super::{futex, lookups, maps, permissions};
use crate::{
    breakpoints, cases, counter,
    kernel::{
        record::{FAILED, Kind},
        schedule::{Key, State, Wait, WaitKind},
    },
    prelude::*,
    start::{STACK_BYTES, STACKS},
    traps,
};

/// Creates a thread or a process from a `struct clone_args`, and returns its id. The child does not run until the
/// scheduler chooses it.
pub fn clone3(task: &mut Task, arguments: Bytes) -> Result {
    let request: CloneArgs = arguments.at.cast().load_prefix(arguments.length)?;
    // The shim needs `set_tid` itself, and a child without signal handlers would lose the shim. C libraries then fall
    // back to `clone`, as on older kernels.
    if request.set_tid_size != 0 || request.flags & CLONE_CLEAR_SIGHAND != 0 {
        return Err(EINVAL);
    }
    let stack_top = if request.stack == 0 { 0 } else { request.stack + request.stack_size };
    spawn(task, CloneArgs { stack: stack_top, ..request })
}

/// Creates a thread or a process, and returns its id. The child does not run until the scheduler chooses it.
pub fn clone(
    task: &mut Task,
    flags: u64,
    stack: usize,
    parent_tid: Ptr<u32>,
    child_tid: Ptr<u32>,
    tls: usize,
) -> Result {
    let exit_signal = flags & CSIGNAL;
    // `clone` ignores the obsolete `CLONE_DETACHED`, but the real `clone3` would reject it.
    let flags = flags & !(CSIGNAL | CLONE_DETACHED);
    spawn(task, CloneArgs { flags, stack, parent_tid, child_tid, exit_signal, tls, ..Plain::ZERO })
}

pub fn fork(task: &mut Task) -> Result {
    spawn(task, CloneArgs { exit_signal: SIGCHLD.into(), ..Plain::ZERO })
}

pub fn vfork(task: &mut Task) -> Result {
    spawn(task, CloneArgs { flags: CLONE_VM | CLONE_VFORK, exit_signal: SIGCHLD.into(), ..Plain::ZERO })
}

/// Creates a thread or a process, first in the model and then in the real kernel, and returns its id.
///
/// Unlike in `clone3`, `request.stack` is the top of the child's stack, or zero to keep the caller's stack pointer.
fn spawn(task: &mut Task, request: CloneArgs) -> Result {
    let is_thread = request.flags & CLONE_THREAD != 0;
    let identity = *task.identity();
    let blocked_signals = task.thread().blocked;
    let parent_process = task.schedule().process();

    let slot = if is_thread { task.schedule().add_thread(parent_process) } else { task.schedule().add_process() };
    let Some(slot) = slot else { turn::table_full(task, Table::Threads) };
    task.schedule().name_child(slot);
    let child_process = task.schedule().threads[slot as usize].process;
    if is_thread {
        task.local.stall_points.on_thread_created();
    } else {
        // The child inherits all epoll instances, so none of them is private any more.
        task.local.private_epolls = 0;
        task.used.inherit_lineage(parent_process, child_process);
        if request.flags & CLONE_FILES != 0 {
            let schedule = task.schedule();
            schedule.pollers.note_shared_descriptors(1 << schedule.host());
        }
    }

    // The child inherits the signal mask, the user and the resource limits.
    let child = &mut task.kernel.schedule.threads[slot as usize];
    let tid = child.tid;
    child.blocked = blocked_signals;
    if request.flags & CLONE_CHILD_CLEARTID != 0 {
        child.exit_word = request.child_tid.address() as u64;
    }
    task.users.identities[child_process as usize] = identity;
    task.outside.rlimits[child_process as usize] = task.outside.rlimits[parent_process as usize];
    turn::shared_thread(slot).alive.store(tid, Relaxed);
    turn::shared_thread(slot).go.store(0, Relaxed);

    // SAFETY: the call only reads this one id, which outlives it.
    let request = CloneArgs { set_tid: unsafe { lend(&tid) }, set_tid_size: 1, ..request };
    let start_child = if request.flags & CLONE_VM != 0 { clone_sharing_memory } else { clone_copying_memory };
    let result = start_child(task, slot, request);
    if result.is_err() {
        task.schedule().forget(slot);
    }
    result
}

/// Makes the real `clone3` call for a child that shares the caller's memory: a thread, or the child of a `vfork`.
/// `slot` is the child's slot in the thread table.
///
/// The child starts in [`child_entry`], on a stack of the shim, and later enters the program with a copy of the
/// caller's registers.
fn clone_sharing_memory(task: &mut Task, slot: u32, request: CloneArgs) -> Result {
    let caller = task.schedule().holder;
    let child = task.schedule().threads[slot as usize];
    if request.flags & CLONE_CHILD_SETTID != 0 {
        request.child_tid.store_optional(child.tid)?;
    }

    // In the child, the call returns 0, on the stack that the program chose.
    let mut child_context = Context { uc_stack: frames::signal_stack(child.stack), ..*task.context() };
    child_context.registers.rax = 0;
    child_context.registers.fpstate = Ptr::NULL;
    if request.stack != 0 {
        child_context.registers.rsp = request.stack;
    }
    frames::reset_thread_state(task, child.stack);
    task.thread_state(child.stack).initial_context = child_context;
    task.thread_state(child.stack).is_new = task.stalls.longest_ns != 0;

    // When the child exits, the real kernel clears the model's `alive` word. The shim clears the program's word itself.
    let real_request = CloneArgs {
        flags: request.flags & !CLONE_CHILD_SETTID | CLONE_CHILD_CLEARTID,
        // SAFETY: the word is atomic, and stays mapped for as long as the process lives.
        child_tid: unsafe { lend(turn::shared_thread(slot).alive.as_ptr()) },
        stack: STACKS + child.stack as usize * STACK_BYTES,
        stack_size: STACK_BYTES,
        ..request
    };
    let is_vfork = request.flags & CLONE_VFORK != 0;
    if is_vfork {
        // The real call blocks until the child calls `execve` or exits, so the child must get the turn beforehand.
        let key = Key { memory: child.process.into(), place: 0 };
        task.schedule().wait(Wait { kind: WaitKind::Child, bits: 0, key }, NEVER);
        // SAFETY: the task is next used to wait. If the call fails, no thread exists that could have taken the turn.
        unsafe { turn::hand_to(task, slot) };
    }

    // SAFETY: the child runs on a stack of its own.
    let result = real::decode_result(unsafe { clone_on_stack(&real_request, CloneArgs::BYTES, slot) });
    if result.is_err() {
        task.schedule().holder = caller;
    } else if is_vfork {
        turn::wait(task, caller);
    }
    result
}

/// Calls the real `clone3`, and returns its raw result in the parent. The child does not return, but calls
/// [`child_entry`] with `slot` on its new stack.
///
/// # Safety
///
/// `arguments` must be valid for `clone3`, and must give the child a stack that nothing else uses.
#[unsafe(naked)]
unsafe extern "C" fn clone_on_stack(arguments: *const CloneArgs, size: usize, slot: u32) -> usize {
    naked_asm!(
        "mov r8d, edx; mov eax, {clone3}; syscall",
        "test rax, rax; jnz 2f",
        "mov edi, r8d; xor ebp, ebp; call {begin}; ud2",
        "2: ret",
        clone3 = const __NR_clone3,
        begin = sym child_entry,
    )
}

/// The first function of a new thread or `vfork` child. It sleeps until the thread in `slot` is scheduled, turns on
/// system call interception, and then jumps into the program as if returning from `clone`.
///
/// # Safety
///
/// Only a new child of [`clone_on_stack`] may call this.
unsafe extern "C" fn child_entry(slot: u32) -> ! {
    turn::sleep(slot);
    // SAFETY: the thread has just received the turn, and has no other task.
    let task = &mut unsafe { Task::enter(None) };
    turn::on_acquired(task);
    turn::enable_syscall_dispatch(task);
    counter::copy::resume(&mut frames::thread_state(task).initial_context.registers);
    // SAFETY: `clone_sharing_memory` copied this context from one that the kernel made, and the task ends here.
    unsafe { traps::resume(&frames::thread_state(task).initial_context) }
}

/// Makes the real `clone3` call for a child with its own copy of the memory, as for `fork`. `slot` is the child's slot
/// in the thread table.
///
/// This function returns twice. The child continues on its copy of the current stack, and returns 0 once it has been
/// scheduled.
fn clone_copying_memory(task: &mut Task, slot: u32, request: CloneArgs) -> Result {
    breakpoints::prune(task);
    task.schedule().threads[slot as usize].stack = task.thread().stack;

    let flags = request.flags & !(CLONE_VM | CLONE_CHILD_CLEARTID | CLONE_VFORK | CLONE_PARENT_SETTID);
    let real_request = CloneArgs { flags, stack: 0, ..request };
    // SAFETY: without `CLONE_VM`, the child has a copy of the stack. It waits for the turn before it uses its copy of
    // the task. The call writes only to addresses that came from the program.
    let pid = unsafe { sys!(__NR_clone3, lend(&real_request), CloneArgs::BYTES) }?;

    if pid == 0 {
        // This is the child.
        turn::wait(task, slot);
        task.local.owner = task.schedule().process();
        task.local.stall_points.has_threads = false;
        frames::thread_state(task).is_new = task.stalls.longest_ns != 0;
        turn::enable_syscall_dispatch(task);
        maps::register_inherited_mappings(task);
    } else if request.flags & CLONE_PARENT_SETTID != 0 {
        // Linux also ignores a bad address here, because the child already exists.
        let _ = request.parent_tid.store(pid as u32);
    }
    Ok(pid)
}

/// Forwards `execve`. The harness first attaches to this thread with `ptrace`, so that it can load the shim into the
/// new program.
pub fn execve(task: &mut Task, path: Ptr<u8>, arguments: Ptr<Ptr<u8>>) -> Result {
    permissions::check_path_access(task, Path::cwd(path), X_OK)?;
    task.identity().keeps_rights = false;
    maps::record_changes(task);
    call_log::note_executed(task, path);
    cases::note_command(task, arguments);
    let process = task.schedule().process();
    crash_handlers::check_process(task, process);
    turn::announce_execve(task);

    let error = task.forward();

    // The call failed. This signal tells the harness to detach, and never reaches the program.
    real::raise(SIGSTOP);
    turn::enable_syscall_dispatch(task);
    lookups::note_failed_execve(task, path, error);
    error
}

/// Ends the calling thread, after letting another one run. If the caller is its process's last thread, the process
/// exits.
pub fn exit(task: &mut Task, status: u32) -> Result {
    if task.schedule().siblings().next().is_none() {
        return exit_group(task, status);
    }

    crash_handlers::check_thread(task);
    let slot = task.schedule().holder;
    wake_waiters_on_thread_exit(task);
    task.schedule().set_state(slot, State::Ended);
    if task.thread().tid == task.process().pid {
        // The main thread's id stays in use until the process exits, and the real kernel clears no `alive` word for it.
        turn::shared_thread(slot).alive.store(0, Relaxed);
    }
    task.schedule().leaving_thread = slot;

    let next = turn::choose_next(task);
    // SAFETY: the thread exits without using the task again.
    unsafe { turn::hand_to(task, next) };
    loop {
        // SAFETY: no code of the thread runs afterwards. The kernel clears only its atomic `alive` word.
        let _ = unsafe { sys!(__NR_exit, status) };
    }
}

/// Wakes the threads that wait for an exiting thread: those that want one of its robust mutexes, and those that join it
/// through its `clear_child_tid` word, which this function clears.
fn wake_waiters_on_thread_exit(task: &mut Task) {
    // SAFETY: the program passed this address to `set_robust_list`.
    let robust_list: Ptr<RobustListHead> = unsafe { Ptr::from_address(task.thread().robust_list as usize) };
    // SAFETY: the program passed this address to `clone` or `set_tid_address`.
    let tid_word: Ptr<u32> = unsafe { Ptr::from_address(task.thread().exit_word as usize) };

    // An empty list points to itself. Otherwise the real kernel will mark the locks, and every waiter must look again.
    if let Ok(Some(head)) = robust_list.load_optional()
        && (head.list != robust_list || head.list_op_pending != 0)
    {
        task.schedule().wake_own_futexes();
        task.schedule().wake_shared_futexes();
    }
    if !tid_word.is_null() && tid_word.store(0).is_ok() {
        futex::wake(task, tid_word, FUTEX_BITSET_MATCH_ANY, u32::MAX);
    }
}

/// Ends the calling process, after recording its last writes through shared file mappings.
pub fn exit_group(task: &mut Task, status: u32) -> Result {
    maps::record_changes(task);
    let process = task.schedule().process();
    crash_handlers::check_process(task, process);
    if status != 0 && task.kernel.settings.cluster {
        record::push_without_mmap_check(task, Kind::Note, record::NO_FIELDS, &[FAILED.as_bytes()]);
    }
    turn::exit_process(task, || status)
}

/// Stores the address of the word to clear when the thread exits. Only the model learns it, because the shim clears the
/// word itself.
pub fn set_tid_address(task: &mut Task, address: u64) -> Result<u32> {
    task.thread().exit_word = address;
    Ok(task.thread().tid)
}

/// Registers the thread's list of robust mutexes with both kernels. When the thread exits, the real kernel marks the
/// mutexes as abandoned, and the model wakes their waiters.
pub fn set_robust_list(task: &mut Task, head: u64) -> Result {
    task.thread().robust_list = head;
    task.forward()
}

/// Reports the calling thread's list of robust mutexes. musl uses this call to probe whether the kernel supports them.
pub fn get_robust_list(task: &mut Task, tid: u32, head: Ptr<u64>, length: Ptr<u64>) -> Result<()> {
    if tid != 0 && tid != task.thread().tid {
        return Err(EPERM);
    }
    length.store(RobustListHead::BYTES as u64)?;
    head.store(task.thread().robust_list)
}

/// Lets the other runnable threads go first. The calling thread stays runnable.
pub fn sched_yield(task: &mut Task) -> Result<()> {
    let schedule = task.schedule();
    schedule.set_state(schedule.holder, State::Yielded);
    turn::pass(task);
    Ok(())
}
