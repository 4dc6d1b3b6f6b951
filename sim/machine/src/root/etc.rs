//! Builds the machines' `/etc` from synthetic files and the configuration of the installed programs.
//!
//! The host's `/etc` also describes the host itself: its name, time zone, name servers and limits. None of that may
//! reach a machine. So a machine sees a real file only if the file belongs to a program, or if a command names it.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    net::Ipv4Addr,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Mode, OFlags},
    mount::{mount_bind, mount_bind_recursive},
};

use super::{SYNTHETIC_DIR, accounts, write_files};
use crate::{Program, isolate, kernel::net::address::ip_of};

/// The loopback entries at the start of `/etc/hosts`. Programs that accept any address family get the first line.
const LOOPBACK_HOSTS: &str = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n";

/// The contents of `/etc/nsswitch.conf` on a machine without a name server. It keeps the C library from using DNS,
/// which would report an unknown name as a temporary failure.
const NSSWITCH: &str = "passwd: files\ngroup: files\nshadow: files\nhosts: files\nservices: files\nprotocols: files\n";

/// The contents of `/etc/profile`, which gives login shells the same `PATH` as other programs.
const PROFILE: &str = "export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n";

/// The PAM rules for all services. Root can switch to any user without a password, and a session changes no limits.
const PAM: &str = "auth sufficient pam_rootok.so\nauth required pam_deny.so\naccount required pam_permit.so\n\
                   password required pam_deny.so\nsession required pam_permit.so\n";

/// The contents of `/etc/services`: the port numbers of common protocols and servers.
const SERVICES: &str = "ftp 21/tcp\nssh 22/tcp\ntelnet 23/tcp\nsmtp 25/tcp mail\ndomain 53/tcp\ndomain 53/udp\n\
                        http 80/tcp www\nntp 123/udp\nimap2 143/tcp imap\nldap 389/tcp\nhttps 443/tcp\nrsync 873/tcp\n\
                        mysql 3306/tcp\nepmd 4369/tcp\npostgresql 5432/tcp postgres\namqp 5672/tcp\nredis 6379/tcp\n\
                        http-alt 8080/tcp webcache\n";

/// The name and contents of each synthetic file in `/etc`, except for `passwd`, `group` and `shadow`. In a cluster,
/// each machine mounts its own `hostname` and `machine-id` over these.
const SYNTHETIC_FILES: [(&str, &str); 13] = [
    ("hostname", "machine\n"),
    ("machine-id", "00000000000000000000000000000001\n"),
    ("hosts", LOOPBACK_HOSTS),
    ("resolv.conf", "\n"),
    ("nsswitch.conf", NSSWITCH),
    ("services", SERVICES),
    ("protocols", "ip 0 IP\nicmp 1 ICMP\nigmp 2 IGMP\ntcp 6 TCP\nudp 17 UDP\nipv6 41 IPv6\nipv6-icmp 58 IPv6-ICMP\n"),
    ("timezone", "Etc/UTC\n"),
    // A TZif file with no transitions, and UTC as its only zone.
    (
        "localtime",
        "TZif\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\x04\0\0\0\0\0\0UTC\0",
    ),
    ("login.defs", ""),
    ("pam.d/other", PAM),
    ("profile", PROFILE),
    ("shells", "/bin/sh\n/bin/bash\n"),
];

/// The files in the host's `/etc` that are always copied, because programs need them although they are not named after
/// any program.
const ALWAYS_COPIED: [&str; 7] =
    ["debian_version", "ld.so.cache", "ld.so.conf", "magic", "mime.types", "my.cnf", "os-release"];

/// Name prefixes of the entries in the host's `/etc` that describe the host, its network, its users or its services.
/// Machines do not see these entries.
#[rustfmt::skip]
const HOST_SPECIFIC_PREFIXES: [&str; 34] = [
    "NetworkManager", "apparmor", "apt", "bash", "cloud", "containerd", "cron", "dbus", "dhcp", "dnf", "docker", "dpkg",
    "environment", "grub", "host", "init", "kernel", "locale", "log", "mod", "netplan", "network", "pam", "polkit",
    "profile", "rc", "resolv", "security", "selinux", "skel", "sudo", "sys", "udev", "yum",
];

/// An open handle to the host's `/etc`. The machines' root hides that directory, but through this handle the harness
/// can still copy files from it when a command needs them.
pub struct RealEtc(File);

/// Builds the read-only `/etc` in the root that is being assembled at `new_root`. Returns a handle to the host's
/// `/etc`.
pub fn build(new_root: &Path) -> io::Result<RealEtc> {
    // The harness writes the files in `writable_dir`. Programs see them through the read-only mount at `mount_point`.
    let writable_dir = new_root.join(&SYNTHETIC_DIR[1..]).join("etc");
    let mount_point = new_root.join("etc");
    write_files(&writable_dir, SYNTHETIC_FILES)?;
    write_files(&writable_dir, accounts::files())?;
    symlink("/proc/mounts", writable_dir.join("mtab"))?;
    mount_bind(&writable_dir, &mount_point)?;

    for entry in fs::read_dir("/etc")? {
        let entry = entry?;
        let name = entry.file_name();
        let host_path = entry.path();
        let machine_path = writable_dir.join(&name);
        let is_synthetic = machine_path.symlink_metadata().is_ok();
        if is_synthetic || is_host_specific(&name) {
            continue;
        }
        if host_path.is_dir() && !host_path.is_symlink() {
            fs::create_dir(machine_path)?;
            mount_bind_recursive(&host_path, mount_point.join(&name))?;
        } else if host_path.is_dir() || belongs_to_program(&name) {
            // A file that this user cannot read is left out.
            let _ = copy_file_or_symlink(&host_path, &machine_path);
        }
    }
    isolate::make_read_only(&mount_point)?;
    File::open("/etc").map(RealEtc)
}

/// Copies a file. If `source` is a symlink, it copies the link rather than its target.
fn copy_file_or_symlink(source: &Path, destination: &Path) -> io::Result<()> {
    match fs::read_link(source) {
        Ok(link_target) => symlink(link_target, destination),
        Err(_) => fs::copy(source, destination).map(drop),
    }
}

/// Whether the entry with this name in the host's `/etc` describes the host, so that machines must not see it.
fn is_host_specific(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    // These two servers happen to start with the prefixes that are meant for `sysctl.d` and `logrotate.d`.
    let is_server = ["syslog-ng", "logstash"].contains(&&*name);
    !is_server && HOST_SPECIFIC_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Whether programs are likely to need the file with this name in `/etc`. That is the case if it is named after an
/// installed program, as `memcached.conf` is, or if it is listed in [`ALWAYS_COPIED`].
fn belongs_to_program(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let is_installed = |program: &str| {
        ["/usr/bin", "/usr/sbin", "/usr/local/bin"].iter().any(|bin_dir| Path::new(bin_dir).join(program).is_file())
    };
    ALWAYS_COPIED.contains(&&*name) || name.split_once('.').is_some_and(|(program, _)| is_installed(program))
}

/// Returns the entries of `/etc` that a program's arguments, variables or input mention, so that they can be copied
/// from the host for it. For example, it returns `mine.conf` for `server -c /etc/mine.conf`.
pub fn files_named_by(program: &Program) -> impl Iterator<Item = &str> {
    let variable_values = program.environment.iter().map(|(_, value)| value);
    let texts = program.arguments.iter().chain(variable_values).chain([&program.input]);
    let ends_file_name = |c: char| !c.is_alphanumeric() && !"._-+@".contains(c);
    let after_etc = texts.flat_map(|text| text.split("/etc/").skip(1));
    after_etc.filter_map(move |rest| rest.split(ends_file_name).next())
}

impl RealEtc {
    /// Copies the files that `program` mentions from the host's `/etc` to the machines' `/etc`.
    pub fn expose_files_named_by(&self, program: &Program) {
        for name in files_named_by(program) {
            self.expose(name);
        }
    }

    /// Copies the file `name` from the host's `/etc` to the machines' `/etc`, unless they already have one by that
    /// name.
    pub fn expose(&self, name: &str) {
        let destination = backing_dir().join(name);
        if destination.symlink_metadata().is_err() {
            // If the copy fails, the program itself reports the missing file.
            let _ = self.copy_regular_file(name, &destination);
        }
    }

    /// Copies the file `name` from the host's `/etc`, with its permissions. Does nothing unless it is a regular file.
    fn copy_regular_file(&self, name: &str, destination: &Path) -> io::Result<()> {
        // Without `NONBLOCK`, opening a FIFO would wait for a writer.
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
        let mut source = File::from(rustix::fs::openat(&self.0, name, flags, Mode::empty())?);
        let metadata = source.metadata()?;
        if metadata.is_file() {
            io::copy(&mut source, &mut File::create(destination)?)?;
            fs::set_permissions(destination, fs::Permissions::from_mode(metadata.permissions().mode() & 0o777))?;
        }
        Ok(())
    }
}

/// The writable directory behind the machines' read-only `/etc`, through which the harness changes it.
fn backing_dir() -> PathBuf {
    Path::new(SYNTHETIC_DIR).join("etc")
}

/// Writes an `/etc/hosts` that gives the machines of a cluster their default addresses, in the order of `names`.
pub fn write_cluster_hosts<'a>(names: impl Iterator<Item = &'a str>) -> io::Result<()> {
    let lines: String = (0..).zip(names).map(|(id, name)| format!("{} {name}\n", Ipv4Addr::from(ip_of(id)))).collect();
    write_hosts_file(&lines)
}

/// Replaces the machines' `/etc/hosts` with the loopback entries, followed by `lines`.
pub fn write_hosts_file(lines: &str) -> io::Result<()> {
    fs::write(Path::new(SYNTHETIC_DIR).join("etc/hosts"), format!("{LOOPBACK_HOSTS}{lines}"))
}

/// Removes the line of one address from the machines' `/etc/hosts`.
pub(crate) fn remove_from_hosts_file(address: Ipv4Addr) -> io::Result<()> {
    let path = Path::new(SYNTHETIC_DIR).join("etc/hosts");
    let prefix = format!("{address} ");
    let text = fs::read_to_string(&path)?;
    fs::write(path, String::from_iter(text.split_inclusive('\n').filter(|line| !line.starts_with(&prefix))))
}

/// Parses the machines' `/etc/hosts`, and returns each IPv4 address with its names.
pub(crate) fn read_hosts_file() -> io::Result<Vec<(Ipv4Addr, Vec<String>)>> {
    let parse_line = |line: &str| {
        let (address, names) = line.split_once(' ')?;
        Some((address.parse().ok()?, names.split(' ').map(str::to_owned).collect()))
    };
    let text = fs::read_to_string(Path::new(SYNTHETIC_DIR).join("etc/hosts"))?;
    Ok(text.lines().filter_map(parse_line).collect())
}

/// Configures the machines' resolvers to query the name server at `address` for names that are not in `/etc/hosts`.
pub(crate) fn set_name_server(address: Ipv4Addr) -> io::Result<()> {
    fs::write(backing_dir().join("resolv.conf"), format!("nameserver {address}\n"))?;
    fs::write(backing_dir().join("nsswitch.conf"), NSSWITCH.replace("hosts: files", "hosts: files dns"))
}
