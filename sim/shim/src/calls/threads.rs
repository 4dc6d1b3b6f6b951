//! New threads, processes and programs, and their ends.

use core::{arch::naked_asm, sync::atomic::Ordering::Relaxed};

use super::{futex, maps, rights};
use crate::{
    breakpoints,
    kernel::schedule::{Key, State, Wait, WaitKind},
    prelude::*,
    start::{STACK_BYTES, STACKS},
    traps,
};

pub fn clone3(task: &mut Task, given: Bytes) -> Result {
    let wanted: CloneArgs = given.at.cast().load_first(given.length)?;
    // Without its handlers, the child would lose the shim. C libraries then use `clone`, as on older kernels.
    if wanted.set_tid_size != 0 || wanted.flags & CLONE_CLEAR_SIGHAND != 0 {
        return Err(EINVAL);
    }
    make(task, CloneArgs { stack: if wanted.stack == 0 { 0 } else { wanted.stack + wanted.stack_size }, ..wanted })
}

pub fn clone(task: &mut Task, flags: u64, stack: usize, parent: Ptr<u32>, child: Ptr<u32>, tls: usize) -> Result {
    // `clone` ignores the old flag `CLONE_DETACHED`, and `clone3` refuses it.
    let (exit_signal, flags) = (flags & CSIGNAL, flags & !(CSIGNAL | CLONE_DETACHED));
    make(task, CloneArgs { flags, stack, parent_tid: parent, child_tid: child, exit_signal, tls, ..Plain::ZERO })
}

pub fn fork(task: &mut Task) -> Result {
    make(task, CloneArgs { exit_signal: SIGCHLD.into(), ..Plain::ZERO })
}

pub fn vfork(task: &mut Task) -> Result {
    make(task, CloneArgs { flags: CLONE_VM | CLONE_VFORK, exit_signal: SIGCHLD.into(), ..Plain::ZERO })
}

/// Makes a thread or a process. `wanted.stack` is the upper end of its stack, or zero.
fn make(task: &mut Task, wanted: CloneArgs) -> Result {
    let (identity, blocked, schedule) = (*task.identity(), task.thread().blocked, task.schedule());
    let slot =
        if wanted.flags & CLONE_THREAD != 0 { schedule.add_thread(schedule.process()) } else { schedule.add_process() };
    let Some(slot) = slot else { turn::full(task, Table::Threads) };
    if wanted.flags & CLONE_THREAD == 0 {
        task.local.own_epolls = 0;
        let (parent, child) = (task.schedule().process(), task.schedule().threads[slot as usize].process);
        task.used.inherit(parent, child);
    } else {
        task.local.places.notice_thread();
    }
    if wanted.flags & (CLONE_THREAD | CLONE_FILES) == CLONE_FILES {
        let schedule = task.schedule();
        schedule.pollers.share_descriptors(1 << schedule.host());
    }
    let child = &mut task.kernel.schedule.threads[slot as usize];
    child.blocked = blocked;
    if wanted.flags & CLONE_CHILD_CLEARTID != 0 {
        child.exit_word = wanted.child_tid.address() as u64;
    }
    task.users.identities[child.process as usize] = identity;
    let (tid, process) = (child.tid, child.process as usize);
    task.outside.limits[process] = task.outside.limits[task.kernel.schedule.process() as usize];
    turn::shared(slot).alive.store(tid, Relaxed);
    turn::shared(slot).go.store(0, Relaxed);
    // SAFETY: the call only reads the one number.
    let wanted = CloneArgs { set_tid: unsafe { lend(&tid) }, set_tid_size: 1, ..wanted };
    let start = if wanted.flags & CLONE_VM != 0 { share_memory } else { copy_memory };
    start(task, slot, wanted).inspect_err(|_| task.schedule().forget(slot))
}

/// Starts a child in the same memory, on a stack of the shim.
fn share_memory(task: &mut Task, slot: u32, wanted: CloneArgs) -> Result {
    let (me, child) = (task.schedule().holder, task.schedule().threads[slot as usize]);
    if wanted.flags & CLONE_CHILD_SETTID != 0 {
        wanted.child_tid.store_optional(child.tid)?;
    }
    let mut birth = Context { uc_stack: frames::signal_stack(child.stack), ..*task.program() };
    (birth.registers.rax, birth.registers.fpstate) = (0, Ptr::NULL);
    if wanted.stack != 0 {
        birth.registers.rsp = wanted.stack;
    }
    frames::begin_thread(task, child.stack);
    task.own(child.stack).birth = birth;
    task.own(child.stack).is_new = task.stalls.longest_ns != 0;
    // The real kernel clears a word of the model. The model clears the program's.
    let real = CloneArgs {
        flags: wanted.flags & !CLONE_CHILD_SETTID | CLONE_CHILD_CLEARTID,
        // SAFETY: the word is atomic, and stays for as long as the process.
        child_tid: unsafe { lend(turn::shared(slot).alive.as_ptr()) },
        stack: STACKS + child.stack as usize * STACK_BYTES,
        stack_size: STACK_BYTES,
        ..wanted
    };
    let suspends = wanted.flags & CLONE_VFORK != 0;
    if suspends {
        // The real kernel stops this thread until the child has a program of its own.
        let key = Key { memory: child.process.into(), place: 0 };
        task.schedule().wait(Wait { kind: WaitKind::Child, bits: 0, key }, NEVER);
        // SAFETY: the task waits next. If the call fails, there is no thread that could have taken the turn.
        unsafe { turn::hand_to(task, slot) };
    }
    // SAFETY: the child runs on a stack of its own.
    let result = real::decode(unsafe { clone_on_stack(&real, CloneArgs::BYTES, slot) });
    if result.is_err() {
        task.schedule().holder = me;
    } else if suspends {
        turn::wait(task, me);
    }
    result
}

/// Calls `clone3`. The child calls [`begin`] on its new stack.
#[unsafe(naked)]
unsafe extern "C" fn clone_on_stack(arguments: *const CloneArgs, size: usize, slot: u32) -> usize {
    naked_asm!(
        "mov r8d, edx; mov eax, {clone3}; syscall",
        "test rax, rax; jnz 2f",
        "mov edi, r8d; xor ebp, ebp; call {begin}; ud2",
        "2: ret",
        clone3 = const __NR_clone3,
        begin = sym begin,
    )
}

/// The child waits for its turn, then returns to the program.
unsafe extern "C" fn begin(slot: u32) -> ! {
    turn::sleep(slot);
    // SAFETY: the thread has just got the turn, and has no other task.
    let task = &mut unsafe { Task::enter(None) };
    turn::arrive(task);
    turn::arm(task);
    // SAFETY: `share_memory` has copied the context, and the task ends here.
    unsafe { traps::resume(&frames::running(task).birth) }
}

/// Starts a child with a copy of the memory. It keeps the stack on which this function runs.
fn copy_memory(task: &mut Task, slot: u32, wanted: CloneArgs) -> Result {
    breakpoints::prune(task);
    task.schedule().threads[slot as usize].stack = task.thread().stack;
    let flags = wanted.flags & !(CLONE_VM | CLONE_CHILD_CLEARTID | CLONE_VFORK | CLONE_PARENT_SETTID);
    let real = CloneArgs { flags, stack: 0, ..wanted };
    // SAFETY: without `CLONE_VM`, the child has a copy of the stack. It waits for the turn before it uses its copy of
    // the task. The call writes only to addresses that the program has given.
    let pid = unsafe { sys!(__NR_clone3, lend(&real), CloneArgs::BYTES) }?;
    if pid == 0 {
        turn::wait(task, slot);
        task.local.owner = task.schedule().process();
        task.local.places.has_threads = false;
        frames::running(task).is_new = task.stalls.longest_ns != 0;
        turn::arm(task);
        maps::inherit(task);
    } else if wanted.flags & CLONE_PARENT_SETTID != 0 {
        // Linux, too, has made the child by now, and ignores a bad address.
        let _ = wanted.parent_tid.store(pid as u32);
    }
    Ok(pid)
}

/// The harness follows this thread into the new program, and puts the shim there.
pub fn execve(task: &mut Task, path: Ptr<u8>) -> Result {
    rights::need_file(task, Path::cwd(path), X_OK)?;
    task.identity().keeps_rights = false;
    maps::record_changes(task);
    witness::runs(task, path);
    turn::announce_program(task);
    let error = task.forward();
    // Only the harness sees this signal. It leaves the thread alone then.
    real::raise(SIGSTOP);
    turn::arm(task);
    super::lookups::note_failed_start(task, path, error);
    error
}

pub fn exit(task: &mut Task, status: u32) -> Result {
    let (me, process) = (task.schedule().holder, task.schedule().process());
    let schedule = task.schedule();
    let threads = schedule.threads[..schedule.threads_used as usize].iter().filter(|thread| thread.process == process);
    if threads.filter(|thread| !matches!(thread.state, State::Free | State::Ended)).nth(1).is_none() {
        return exit_group(task, status);
    }
    release_waiters(task);
    task.schedule().set_state(me, State::Ended);
    if task.thread().tid == task.process().pid {
        // Its number stays in use until the process ends, and the kernel clears no word for it.
        turn::shared(me).alive.store(0, Relaxed);
    }
    task.schedule().leaving_thread = me;
    let next = turn::next(task);
    // SAFETY: the thread ends.
    unsafe { turn::hand_to(task, next) };
    loop {
        // SAFETY: no code of the thread runs afterwards. The kernel clears only its atomic word `alive`.
        let _ = unsafe { sys!(__NR_exit, status) };
    }
}

/// A thread ends: it clears the word that others wait for, and its locks have no owner any more.
fn release_waiters(task: &mut Task) {
    let (locks, word) = (task.thread().robust_list as usize, task.thread().exit_word as usize);
    // SAFETY: the program has given both addresses to earlier calls.
    let (locks, word): (Ptr<RobustListHead>, Ptr<u32>) = unsafe { (Ptr::at(locks), Ptr::at(word)) };
    // The list begins with a pointer to itself if it is empty.
    if matches!(locks.load_optional(), Ok(Some(head)) if head.list != locks || head.list_op_pending != 0) {
        task.schedule().wake_own_futexes();
        task.schedule().wake_shared_futexes();
    }
    if !word.is_null() && word.store(0).is_ok() {
        futex::wake(task, word, FUTEX_BITSET_MATCH_ANY, u32::MAX);
    }
}

pub fn exit_group(task: &mut Task, status: u32) -> Result {
    maps::record_changes(task);
    turn::leave(task, || status)
}

pub fn set_tid_address(task: &mut Task, word: u64) -> Result<u32> {
    task.thread().exit_word = word;
    Ok(task.thread().tid)
}

/// The real kernel marks the locks of a thread that ends, and the model wakes others.
pub fn set_robust_list(task: &mut Task, head: u64) -> Result {
    task.thread().robust_list = head;
    task.forward()
}

/// musl asks with this call whether the kernel has robust locks.
pub fn get_robust_list(task: &mut Task, thread: u32, head: Ptr<u64>, length: Ptr<u64>) -> Result<()> {
    const HEAD_BYTES: u64 = 24;
    if thread != 0 && thread != task.thread().tid {
        return Err(EPERM);
    }
    length.store(HEAD_BYTES)?;
    head.store(task.thread().robust_list)
}

pub fn sched_yield(task: &mut Task) -> Result<()> {
    let schedule = task.schedule();
    schedule.set_state(schedule.holder, State::Yielded);
    turn::pass(task);
    Ok(())
}
