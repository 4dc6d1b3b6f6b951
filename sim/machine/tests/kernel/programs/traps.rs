//! Test programs for SIGTRAP. The shim uses this signal for its breakpoints and single steps, so it must distinguish
//! the program's own traps from those.

use std::{
    arch::naked_asm,
    io, mem,
    process::Command,
    ptr,
    sync::atomic::{AtomicI32, AtomicUsize, Ordering::SeqCst},
};

use libc::SIGTRAP;

use super::c::{self, block, fork, unblock, wait};

/// The runs of the handler, and the `si_code` and the instruction pointer that it last saw.
static RUNS: AtomicUsize = AtomicUsize::new(0);
static CODE: AtomicI32 = AtomicI32::new(0);
static PLACE: AtomicUsize = AtomicUsize::new(0);

extern "C" fn note(_: i32, info: &libc::siginfo_t, context: &libc::ucontext_t) {
    RUNS.fetch_add(1, SeqCst);
    CODE.store(info.si_code, SeqCst);
    PLACE.store(context.uc_mcontext.gregs[libc::REG_RIP as usize] as usize, SeqCst);
}

/// Sets the action of SIGTRAP. Returns the one before.
fn set_action(sa_sigaction: usize) -> usize {
    let new = libc::sigaction { sa_sigaction, sa_mask: c::set_of(&[]), sa_flags: libc::SA_SIGINFO, sa_restorer: None };
    let mut old = new;
    // SAFETY: the structures outlive the call, and the only handler stores numbers.
    unsafe { libc::sigaction(SIGTRAP, &new, &mut old) };
    old.sa_sigaction
}

/// A function cannot have a breakpoint if it begins with `int3`.
#[unsafe(naked)]
extern "C" fn trap_by_int3() {
    naked_asm!("nop", "int3", "ret")
}

/// Assemblers turn `int 3` into `int3`.
#[unsafe(naked)]
extern "C" fn trap_by_int_3() {
    naked_asm!(".byte 0xcd, 3", "ret")
}

#[unsafe(naked)]
extern "C" fn trap_by_icebp() {
    naked_asm!(".byte 0xf1", "ret")
}

extern "C" fn raise() {
    c::raise(SIGTRAP);
}

extern "C" fn kill() {
    c::kill(std::process::id() as i32, SIGTRAP).expect("the process exists");
}

/// Causes the signal in each way, with each action, blocked or not.
pub fn traps() -> io::Result<()> {
    let instructions = [("int3", trap_by_int3 as extern "C" fn()), ("int 3", trap_by_int_3), ("icebp", trap_by_icebp)];
    let actions = [("default", libc::SIG_DFL), ("ignored", libc::SIG_IGN), ("handled", note as *const () as usize)];
    for (index, (name, cause)) in
        instructions.into_iter().chain([("raise", raise as _), ("kill", kill as _)]).enumerate()
    {
        for ((action_name, action), blocked) in actions.into_iter().flat_map(|it| [(it, &[][..]), (it, &[SIGTRAP])]) {
            println!("{name}, {action_name}, blocked {blocked:?}:");
            let child = fork(|| {
                write_no_core();
                set_action(action);
                block(blocked);
                cause();
                cause();
                println!("  goes on after {} runs of the handler", RUNS.load(SeqCst));
                unblock(blocked);
                println!("  {} runs, with the code {}", RUNS.load(SeqCst), CODE.load(SeqCst));
                if index < instructions.len() {
                    println!("  at byte {}", PLACE.load(SeqCst) - cause as usize);
                }
                0
            });
            println!("  {}", wait(child, 0));
        }
    }
    Ok(())
}

fn write_no_core() {
    // SAFETY: the call takes numbers.
    unsafe { libc::prctl(libc::PR_SET_DUMPABLE, 0) };
}

/// Takes the signal with `sigtimedwait`, and lets a new program inherit that it is ignored.
pub fn without_handler() -> io::Result<()> {
    block(&[SIGTRAP]);
    // The action `SIG_IGN` discards a pending signal with its details.
    raise();
    set_action(libc::SIG_IGN);
    set_action(libc::SIG_DFL);
    kill();
    for _ in 0..2 {
        // SAFETY: the structures outlive the call, and all zeroes are valid values.
        unsafe {
            let (mut info, at_once): (libc::siginfo_t, libc::timespec) = mem::zeroed();
            // The C library would hide the code of `raise`.
            let (set, info_at) = (c::set_of(&[SIGTRAP]), ptr::from_mut(&mut info));
            let taken = libc::syscall(libc::SYS_rt_sigtimedwait, &set, info_at, &at_once, size_of::<u64>());
            println!("{} with the code {}", c::show(c::checked(taken)), info.si_code);
        }
    }
    unblock(&[SIGTRAP]);
    set_action(libc::SIG_IGN);
    // A shell sets no trap for a signal that was ignored when it began.
    println!("{}", Command::new("sh").args(["-c", "trap 'echo caught' TRAP; kill -TRAP $$; echo goes on"]).status()?);
    Ok(())
}
