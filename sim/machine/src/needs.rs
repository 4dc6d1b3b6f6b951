//! The things that simulated machines need from the computer, and the remedy if it refuses one.
//!
//! Containers and distributions forbid namespaces in different ways, and all of them give the same few errors. So each
//! need is tried in a process of its own, and the remedy follows from the settings of the computer.

#![allow(unsafe_code, reason = "code runs between `fork` and `execve`, and rustix lacks some calls")]

use std::{
    fs, io,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, Stdio},
};

use rustix::{
    mount::{MountFlags, MountPropagationFlags, mount, mount_change},
    process::{self, PidfdFlags, Resource},
};

use crate::{isolate, processor};

/// A test may count on those before it, and only makes system calls.
type Test = fn() -> io::Result<()>;

/// Each need, with its calls.
const NEEDS: [(&str, Test); 9] = [
    ("interception of system calls (`prctl`)", isolate::test_dispatch),
    ("namespaces (`unshare`)", isolate::enter_namespaces),
    ("mounts (`mount`)", mounts),
    ("read-only mounts (`mount_setattr`)", || isolate::make_read_only_at(c"/sys")),
    ("a root of its own (`chroot`)", || Ok(process::chroot(c"/sys")?)),
    ("fixed addresses (`personality`)", isolate::settle),
    ("chosen numbers of processes (`clone3`, `pidfd_open`)", numbers),
    ("filters of calls (`seccomp`)", filters),
    // SAFETY: the call takes numbers.
    ("tracing of its own programs (`ptrace`)", || {
        isolate::checked(unsafe { libc::ptrace(libc::PTRACE_TRACEME) } as i32)
    }),
];

/// The options with which Docker and Podman allow all that a run needs.
const CONTAINER_OPTIONS: &str = "--security-opt seccomp=unconfined --security-opt apparmor=unconfined";

/// Settings of the kernel that stop a run: the name, the value that does, and a good one.
const SETTINGS: [(&str, &str, &str); 4] = [
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("user.max_user_namespaces", "0", "15000"),
    ("user.max_net_namespaces", "0", "15000"),
];

fn mounts() -> io::Result<()> {
    mount_change(c"/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
    Ok(mount(c"none", c"/sys", c"tmpfs", MountFlags::empty(), None)?)
}

fn numbers() -> io::Result<()> {
    process::pidfd_open(process::getpid(), PidfdFlags::empty())?;
    // The first child in the new namespace gets this number.
    let pid = 1;
    // SAFETY: all zeroes are valid arguments. The call only reads them, and the child ends at once.
    unsafe {
        let wanted = libc::clone_args { set_tid: &raw const pid as u64, set_tid_size: 1, ..std::mem::zeroed() };
        let child = libc::syscall(libc::SYS_clone3, &wanted, size_of_val(&wanted)) as i32;
        if child == 0 {
            libc::_exit(0);
        }
        isolate::checked(child)?;
        isolate::checked(libc::waitpid(child, std::ptr::null_mut(), libc::__WALL))
    }
}

/// Asks the kernel whether it has filters of calls.
pub(crate) fn filters() -> io::Result<()> {
    let action = libc::SECCOMP_RET_KILL_PROCESS;
    // SAFETY: the call only reads the number.
    isolate::checked(unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_GET_ACTION_AVAIL, 0, &action) } as i32)
}

/// Tries the needs up to this position in a new process.
fn attempt(last: usize) -> io::Result<()> {
    let mut command = Command::new("/");
    let all = move || {
        NEEDS[..=last].iter().try_for_each(|(_, test)| test())?;
        // SAFETY: the process has done its work, and shares nothing with its parent.
        unsafe { libc::_exit(0) }
    };
    // SAFETY: after `fork`, the tests only make system calls, and allocate nothing.
    let status = unsafe { command.pre_exec(all) }.stdin(Stdio::null()).status()?;
    // Some filters end a process in place of an error.
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("the process ends with {status}"))) }
}

/// The needs that this computer meets, up to the first one that it refuses. The error names that one and the remedy.
pub fn try_all() -> (Vec<&'static str>, Result<(), String>) {
    let mut met = Vec::new();
    for (position, (need, _)) in NEEDS.into_iter().enumerate() {
        if let Err(error) = attempt(position) {
            let remedy = Computer::this().remedy(need, &error);
            return (met, Err(format!("this computer refuses {need}: {error}; {remedy}")));
        }
        met.push(need);
    }
    (met, Ok(()))
}

/// The first need that this computer refuses, with the remedy.
pub fn refusal() -> Option<String> {
    try_all().1.err()
}

/// The properties of this computer that stop no run, but may let a plan run differently than elsewhere.
pub fn differences() -> Vec<String> {
    const DESCRIPTORS: u64 = 4096;
    let mut all = Vec::new();
    let missing: Vec<_> = processor::features().filter_map(|(name, has)| (!has).then_some(name)).collect();
    if !missing.is_empty() {
        let names = missing.join(", ");
        all.push(format!("the processor lacks {names}; in a virtual machine, choose the model `host` for it"));
    }
    if let Some(most) = process::getrlimit(Resource::Nofile).maximum.filter(|most| *most < DESCRIPTORS) {
        all.push(format!("a process may open only {most} files; large systems need a higher `ulimit -Hn`"));
    }
    for (resource, name) in [(Resource::As, "-Hv"), (Resource::Data, "-Hd"), (Resource::Fsize, "-Hf")] {
        if process::getrlimit(resource).maximum.is_some() {
            all.push(format!("`ulimit {name}` is not `unlimited`; programs reserve much more than they use"));
        }
    }
    all
}

/// The facts about a computer that decide the remedy.
#[derive(Default)]
struct Computer {
    is_pod: bool,
    is_container: bool,
    /// The arguments of `sysctl` that correct its settings.
    corrections: Vec<String>,
    /// Whether Yama forbids all tracing.
    forbids_tracing: bool,
}

impl Computer {
    fn this() -> Self {
        let has = |name: &str, value: &str| {
            let text = fs::read_to_string(Path::new("/proc/sys").join(name.replace('.', "/")));
            text.is_ok_and(|text| text.trim() == value)
        };
        let wrong = SETTINGS.into_iter().filter(|(name, wrong, _)| has(name, wrong));
        Self {
            is_pod: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
            is_container: ["/.dockerenv", "/run/.containerenv"].iter().any(|path| Path::new(path).exists()),
            corrections: wrong.map(|(name, _, good)| format!("{name}={good}")).collect(),
            forbids_tracing: has("kernel.yama.ptrace_scope", "3"),
        }
    }

    fn remedy(&self, need: &str, error: &io::Error) -> String {
        let is_unknown = matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EINVAL));
        let is_inside = self.is_pod || self.is_container;
        let sysctl = format!("run `sudo sysctl -w {}`", self.corrections.join(" "));
        let of_container = if self.is_pod {
            "give the container `securityContext: {seccompProfile: {type: Unconfined}, appArmorProfile: {type: \
             Unconfined}}`"
                .to_owned()
        } else {
            format!("start the container with `{CONTAINER_OPTIONS}`")
        };
        match () {
            // A container's filter also answers `ENOSYS` for calls that the kernel has.
            () if is_unknown && (!is_inside || need == NEEDS[0].0) => {
                "use Linux 5.12 or newer, without a sandbox such as gVisor".to_owned()
            }
            () if self.forbids_tracing && need.contains("ptrace") => {
                "set `kernel.yama.ptrace_scope` to 1 in /etc/sysctl.d, and restart the computer".to_owned()
            }
            () if is_inside && self.corrections.is_empty() => of_container,
            () if is_inside => format!("{of_container}, and on its host {sysctl}"),
            () if !self.corrections.is_empty() => sysctl,
            () => format!(
                "leave the sandbox that forbids it: a container needs `{CONTAINER_OPTIONS}`, Ubuntu 24.04 `sudo sysctl \
                 -w {}=0`, and a service of systemd no `SystemCallFilter` and no `RestrictNamespaces`",
                SETTINGS[0].0
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_computer_gets_its_own_remedy() {
        let remedy = |computer: Computer, need: usize, error| {
            computer.remedy(NEEDS[need].0, &io::Error::from_raw_os_error(error))
        };
        let ubuntu = || Computer { corrections: vec![format!("{}=0", SETTINGS[0].0)], ..Computer::default() };
        let sysctl = "run `sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0`";
        assert_eq!(remedy(ubuntu(), 1, libc::EPERM), sysctl);
        let both = format!("start the container with `{CONTAINER_OPTIONS}`, and on its host {sysctl}");
        assert_eq!(remedy(Computer { is_container: true, ..ubuntu() }, 1, libc::EPERM), both);
        let pod = || Computer { is_pod: true, is_container: true, ..Computer::default() };
        assert!(remedy(pod(), 6, libc::ENOSYS).contains("seccompProfile: {type: Unconfined}"));
        assert!(remedy(pod(), 0, libc::EINVAL).contains("Linux 5.12"));
        assert!(remedy(Computer { forbids_tracing: true, ..ubuntu() }, 8, libc::EPERM).contains("ptrace_scope"));
    }
}
