//! Probes the host for the kernel features that a run needs, and suggests a remedy if one is unavailable.
//!
//! Containers and distributions restrict namespaces in many ways, but all of them produce the same few errors. So each
//! feature is probed in a separate process, and the remedy is chosen by looking at the host's settings.

#![allow(unsafe_code, reason = "code runs between `fork` and `execve`, and rustix lacks some calls")]

pub mod optional;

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

/// A kernel feature that every run requires.
struct Need {
    /// The feature's name in messages, followed by the system calls that provide it.
    description: &'static str,
    kind: NeedKind,
    /// Tries to use the feature. It runs between `fork` and `execve`, so it must not allocate. It may rely on the
    /// effects of the earlier probes in [`NEEDS`].
    probe: fn() -> io::Result<()>,
}

/// Identifies the required kernel features for which a failed probe calls for a special remedy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NeedKind {
    /// Syscall user dispatch. If the call is unknown, the kernel is to blame, even in a container.
    SyscallInterception,
    /// `ptrace`, which the Yama security module can forbid.
    Ptrace,
    Other,
}

/// All kernel features that a run requires, in the order in which they are probed.
const NEEDS: [Need; 9] = [
    Need {
        description: "interception of system calls (`prctl`)",
        kind: NeedKind::SyscallInterception,
        probe: isolate::probe_syscall_user_dispatch,
    },
    Need { description: "namespaces (`unshare`)", kind: NeedKind::Other, probe: isolate::enter_namespaces },
    Need { description: "mounts (`mount`)", kind: NeedKind::Other, probe: probe_mount },
    Need {
        description: "read-only mounts (`mount_setattr`)",
        kind: NeedKind::Other,
        probe: || isolate::make_read_only_cstr(c"/sys"),
    },
    Need {
        description: "a root of its own (`chroot`)",
        kind: NeedKind::Other,
        probe: || Ok(process::chroot(c"/sys")?),
    },
    Need {
        description: "fixed addresses (`personality`)",
        kind: NeedKind::Other,
        probe: isolate::pin_cpu_and_disable_aslr,
    },
    Need {
        description: "chosen numbers of processes (`clone3`, `pidfd_open`)",
        kind: NeedKind::Other,
        probe: probe_chosen_pid,
    },
    Need { description: "filters of calls (`seccomp`)", kind: NeedKind::Other, probe: probe_seccomp },
    Need { description: "tracing of its own programs (`ptrace`)", kind: NeedKind::Ptrace, probe: probe_ptrace },
];

/// The Docker and Podman options that allow everything a run needs.
const CONTAINER_OPTIONS: &str = "--security-opt seccomp=unconfined --security-opt apparmor=unconfined";

/// A kernel setting that can forbid the namespaces that a run needs.
struct Sysctl {
    name: &'static str,
    /// The value with which runs fail.
    blocking_value: &'static str,
    /// The value that the remedy recommends instead.
    working_value: &'static str,
}

/// The setting with which Ubuntu 24.04 restricts user namespaces for unprivileged users.
const APPARMOR_RESTRICTION: Sysctl =
    Sysctl { name: "kernel.apparmor_restrict_unprivileged_userns", blocking_value: "1", working_value: "0" };

/// The kernel settings that are checked when a probe fails, to find out whether one of them is the cause.
const NAMESPACE_SYSCTLS: [Sysctl; 4] = [
    APPARMOR_RESTRICTION,
    Sysctl { name: "kernel.unprivileged_userns_clone", blocking_value: "0", working_value: "1" },
    Sysctl { name: "user.max_user_namespaces", blocking_value: "0", working_value: "15000" },
    Sysctl { name: "user.max_net_namespaces", blocking_value: "0", working_value: "15000" },
];

/// Probes the required features in order, and stops at the first one that the host refuses.
///
/// Returns the descriptions of the features that work. The error names the one that does not, and suggests a remedy.
pub fn try_all() -> (Vec<&'static str>, Result<(), String>) {
    let mut working = Vec::new();
    for (index, need) in NEEDS.iter().enumerate() {
        let description = need.description;
        if let Err(error) = run_probes_through(index) {
            let remedy = HostRestrictions::detect().remedy(need.kind, &error);
            return (working, Err(format!("this computer refuses {description}: {error}; {remedy}")));
        }
        working.push(description);
    }
    (working, Ok(()))
}

/// Returns a message that names the first required feature that the host refuses, and a remedy. Returns `None` if all
/// features work.
pub fn refusal() -> Option<String> {
    try_all().1.err()
}

/// Returns a warning for each property of the host that does not prevent runs, but may make a plan behave differently
/// than on other hosts.
pub fn differences() -> Vec<String> {
    const RECOMMENDED_OPEN_FILES: u64 = 4096;
    let mut warnings = Vec::new();

    let missing: Vec<_> = processor::features().filter(|(_, is_present)| !is_present).map(|(name, _)| name).collect();
    if !missing.is_empty() {
        let names = missing.join(", ");
        warnings.push(format!("the processor lacks {names}; in a virtual machine, choose the model `host` for it"));
    }

    for optional::Feature { calls, source, .. } in optional::FEATURES.iter().filter(|it| !it.is_available()) {
        warnings.push(format!("programs cannot use {calls}; that needs {source}, and no sandbox that forbids it"));
    }

    if let Some(limit) = process::getrlimit(Resource::Nofile).maximum
        && limit < RECOMMENDED_OPEN_FILES
    {
        warnings.push(format!("a process may open only {limit} files; large systems need a higher `ulimit -Hn`"));
    }
    for (resource, option) in [(Resource::As, "-Hv"), (Resource::Data, "-Hd"), (Resource::Fsize, "-Hf")] {
        if process::getrlimit(resource).maximum.is_some() {
            warnings.push(format!("`ulimit {option}` is not `unlimited`; programs reserve much more than they use"));
        }
    }
    warnings
}

/// Tries the kernel features `NEEDS[..=last]` in a new child process, and returns the first error. The earlier probes
/// are repeated because each probe may rely on their effects.
fn run_probes_through(last: usize) -> io::Result<()> {
    run_in_child(move || NEEDS[..=last].iter().try_for_each(|need| (need.probe)()))
}

/// Runs a probe of this module in a new child process.
fn run_in_child(probe: impl Fn() -> io::Result<()> + Send + Sync + 'static) -> io::Result<()> {
    // The command is never executed, because the hook either exits or fails.
    let mut command = Command::new("/");
    let run_probe = move || {
        probe()?;
        // SAFETY: this is the forked child, which has nothing to clean up.
        unsafe { libc::_exit(0) }
    };
    // SAFETY: the probes only make system calls and do not allocate, so they can run after `fork`.
    let status = unsafe { command.pre_exec(run_probe) }.stdin(Stdio::null()).status()?;
    // Some seccomp filters kill the process instead of returning an error.
    if status.success() { Ok(()) } else { Err(io::Error::other(format!("the process ends with {status}"))) }
}

/// Checks that this process can mount a tmpfs, by mounting one at `/sys`. It must already have its own mount namespace.
fn probe_mount() -> io::Result<()> {
    mount_change(c"/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE)?;
    Ok(mount(c"none", c"/sys", c"tmpfs", MountFlags::empty(), None)?)
}

/// Checks that this process can open a pidfd, and can start a child with a PID of its choice. It must have just created
/// a PID namespace.
fn probe_chosen_pid() -> io::Result<()> {
    process::pidfd_open(process::getpid(), PidfdFlags::empty())?;
    // The first process in a new namespace must have this PID.
    let pid = 1;
    // SAFETY: zero is valid for every field of `clone_args`, and the call only reads them. The child exits at once.
    unsafe {
        let arguments = libc::clone_args { set_tid: &raw const pid as u64, set_tid_size: 1, ..std::mem::zeroed() };
        let child = libc::syscall(libc::SYS_clone3, &arguments, size_of_val(&arguments)) as i32;
        if child == 0 {
            libc::_exit(0);
        }
        isolate::check_errno(child)?;
        isolate::check_errno(libc::waitpid(child, std::ptr::null_mut(), libc::__WALL))
    }
}

/// Checks that the kernel supports seccomp filters that kill a process, without installing one.
pub(crate) fn probe_seccomp() -> io::Result<()> {
    let action = libc::SECCOMP_RET_KILL_PROCESS;
    // SAFETY: the call only reads `action`.
    isolate::check_errno(unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_GET_ACTION_AVAIL, 0, &action) } as i32)
}

/// Checks that this process can be traced by its parent.
fn probe_ptrace() -> io::Result<()> {
    // SAFETY: this request ignores all further arguments.
    isolate::check_errno(unsafe { libc::ptrace(libc::PTRACE_TRACEME) } as i32)
}

/// The sandboxes and settings of the host that could explain a failed probe. They determine which remedy is suggested.
#[derive(Default)]
struct HostRestrictions {
    /// Whether Reenact is running in a Kubernetes pod.
    is_pod: bool,
    /// Whether Reenact is running in a Docker or Podman container.
    is_container: bool,
    /// A `name=value` argument for `sysctl -w`, for each kernel setting that currently forbids namespaces.
    sysctl_fixes: Vec<String>,
    /// Whether the Yama security module forbids all use of `ptrace`.
    forbids_ptrace: bool,
}

impl HostRestrictions {
    /// Reads the restrictions from this process's environment, from the files that container engines create, and from
    /// the kernel settings.
    fn detect() -> Self {
        Self {
            is_pod: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
            is_container: ["/.dockerenv", "/run/.containerenv"].iter().any(|path| Path::new(path).exists()),
            sysctl_fixes: NAMESPACE_SYSCTLS
                .iter()
                .filter(|sysctl| sysctl_equals(sysctl.name, sysctl.blocking_value))
                .map(|Sysctl { name, working_value, .. }| format!("{name}={working_value}"))
                .collect(),
            forbids_ptrace: sysctl_equals("kernel.yama.ptrace_scope", "3"),
        }
    }

    /// Returns advice on what the user should change, after the probe for a kernel feature of the kind `need` failed
    /// with `error`.
    fn remedy(&self, need: NeedKind, error: &io::Error) -> String {
        let is_unknown_call = matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EINVAL));
        let is_containerised = self.is_pod || self.is_container;
        // A container's seccomp filter also returns `ENOSYS` for calls that the kernel does have.
        if is_unknown_call && (!is_containerised || need == NeedKind::SyscallInterception) {
            return "use Linux 5.12 or newer, without a sandbox such as gVisor".to_owned();
        }
        if self.forbids_ptrace && need == NeedKind::Ptrace {
            return "set `kernel.yama.ptrace_scope` to 1 in /etc/sysctl.d, and restart the computer".to_owned();
        }

        match (self.container_remedy(), self.sysctl_remedy()) {
            (Some(container), None) => container,
            (Some(container), Some(sysctl)) => format!("{container}, and on its host {sysctl}"),
            (None, Some(sysctl)) => sysctl,
            (None, None) => format!(
                "leave the sandbox that forbids it: a container needs `{CONTAINER_OPTIONS}`, Ubuntu 24.04 `sudo sysctl \
                 -w {}=0`, and a service of systemd no `SystemCallFilter` and no `RestrictNamespaces`",
                APPARMOR_RESTRICTION.name
            ),
        }
    }

    /// Says how to lift the restrictions of the pod or container in which Reenact is running, if it is in one.
    fn container_remedy(&self) -> Option<String> {
        if self.is_pod {
            let remedy = "give the container `securityContext: {seccompProfile: {type: Unconfined}, appArmorProfile: \
                          {type: Unconfined}}`";
            Some(remedy.to_owned())
        } else if self.is_container {
            Some(format!("start the container with `{CONTAINER_OPTIONS}`"))
        } else {
            None
        }
    }

    /// Says how to change the kernel settings that forbid namespaces, if there are any.
    fn sysctl_remedy(&self) -> Option<String> {
        if self.sysctl_fixes.is_empty() {
            return None;
        }
        Some(format!("run `sudo sysctl -w {}`", self.sysctl_fixes.join(" ")))
    }
}

/// Whether the kernel setting `name`, in the dotted form that `sysctl` uses, exists and has this value.
fn sysctl_equals(name: &str, value: &str) -> bool {
    let text = fs::read_to_string(Path::new("/proc/sys").join(name.replace('.', "/")));
    text.is_ok_and(|text| text.trim() == value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_host_gets_its_own_remedy() {
        let remedy = |host: HostRestrictions, need_index: usize, errno| {
            host.remedy(NEEDS[need_index].kind, &io::Error::from_raw_os_error(errno))
        };

        // Indices into `NEEDS`.
        const INTERCEPTION: usize = 0;
        const NAMESPACES: usize = 1;
        const CHOSEN_PIDS: usize = 6;
        const PTRACE: usize = 8;

        let ubuntu = || HostRestrictions {
            sysctl_fixes: vec![format!("{}=0", APPARMOR_RESTRICTION.name)],
            ..HostRestrictions::default()
        };
        let sysctl = "run `sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0`";
        assert_eq!(remedy(ubuntu(), NAMESPACES, libc::EPERM), sysctl);
        let both = format!("start the container with `{CONTAINER_OPTIONS}`, and on its host {sysctl}");
        assert_eq!(remedy(HostRestrictions { is_container: true, ..ubuntu() }, NAMESPACES, libc::EPERM), both);
        assert!(
            remedy(HostRestrictions { forbids_ptrace: true, ..ubuntu() }, PTRACE, libc::EPERM).contains("ptrace_scope")
        );

        let pod = || HostRestrictions { is_pod: true, is_container: true, ..HostRestrictions::default() };
        assert!(remedy(pod(), CHOSEN_PIDS, libc::ENOSYS).contains("seccompProfile: {type: Unconfined}"));
        assert!(remedy(pod(), INTERCEPTION, libc::EINVAL).contains("Linux 5.12"));
    }
}
