//! The `/etc` of the machines: made files, and the settings of installed programs.
//!
//! The real `/etc` also describes the computer: its name, its time zone, its name servers, its limits. A machine gets
//! none of that. It sees a real file only if the file belongs to a program, or if a command names it.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    net::Ipv4Addr,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::Path,
};

use rustix::{
    fs::{Mode, OFlags},
    mount::{mount_bind, mount_bind_recursive},
};

use super::{MADE, accounts, write_all};
use crate::{Program, isolate, kernel::net::address::ip_of};

/// The names of the loopback interface. The first line answers programs that take any family of addresses.
const LOCAL_NAMES: &str = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n";

/// Without a name server, the C library must ask none. Otherwise an unknown name would be a temporary failure.
const NSSWITCH: &str = "passwd: files\ngroup: files\nshadow: files\nhosts: files\nservices: files\nprotocols: files\n";

const PROFILE: &str = "export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin\n";

/// Root becomes any user, and the session changes no limit.
const PAM: &str = "auth sufficient pam_rootok.so\nauth required pam_deny.so\naccount required pam_permit.so\n\
                   password required pam_deny.so\nsession required pam_permit.so\n";

const SERVICES: &str = "ftp 21/tcp\nssh 22/tcp\ntelnet 23/tcp\nsmtp 25/tcp mail\ndomain 53/tcp\ndomain 53/udp\n\
                        http 80/tcp www\nntp 123/udp\nimap2 143/tcp imap\nldap 389/tcp\nhttps 443/tcp\nrsync 873/tcp\n\
                        mysql 3306/tcp\nepmd 4369/tcp\npostgresql 5432/tcp postgres\namqp 5672/tcp\nredis 6379/tcp\n\
                        http-alt 8080/tcp webcache\n";

/// The made files, besides those of `accounts`. Each machine has its own `hostname` and `machine-id`.
const FILES: [(&str, &str); 13] = [
    ("hostname", "machine\n"),
    ("machine-id", "00000000000000000000000000000001\n"),
    ("hosts", LOCAL_NAMES),
    ("resolv.conf", "\n"),
    ("nsswitch.conf", NSSWITCH),
    ("services", SERVICES),
    ("protocols", "ip 0 IP\nicmp 1 ICMP\nigmp 2 IGMP\ntcp 6 TCP\nudp 17 UDP\nipv6 41 IPv6\nipv6-icmp 58 IPv6-ICMP\n"),
    ("timezone", "Etc/UTC\n"),
    // The format TZif, with no transition and the one zone UTC.
    (
        "localtime",
        "TZif\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\x04\0\0\0\0\0\0UTC\0",
    ),
    ("login.defs", ""),
    ("pam.d/other", PAM),
    ("profile", PROFILE),
    ("shells", "/bin/sh\n/bin/bash\n"),
];

/// Real files that programs need, although no program has their name.
const NEEDED: [&str; 7] =
    ["debian_version", "ld.so.cache", "ld.so.conf", "magic", "mime.types", "my.cnf", "os-release"];

/// The beginnings of names whose files and folders describe the computer, its network, its users or its services.
#[rustfmt::skip]
const OF_THE_COMPUTER: [&str; 34] = [
    "NetworkManager", "apparmor", "apt", "bash", "cloud", "containerd", "cron", "dbus", "dhcp", "dnf", "docker", "dpkg",
    "environment", "grub", "host", "init", "kernel", "locale", "log", "mod", "netplan", "network", "pam", "polkit",
    "profile", "rc", "resolv", "security", "selinux", "skel", "sudo", "sys", "udev", "yum",
];

/// The real `/etc`, which the machines do not see.
pub struct RealEtc(File);

/// Makes `/etc` below `place`.
pub fn make(place: &Path) -> io::Result<RealEtc> {
    let (folder, target) = (place.join(&MADE[1..]).join("etc"), place.join("etc"));
    write_all(&folder, FILES)?;
    write_all(&folder, accounts::files())?;
    symlink("/proc/mounts", folder.join("mtab"))?;
    mount_bind(&folder, &target)?;
    for entry in fs::read_dir("/etc")? {
        let (real, name) = entry.map(|entry| (entry.path(), entry.file_name()))?;
        let own = folder.join(&name);
        if own.symlink_metadata().is_ok() || describes_computer(&name) {
            continue;
        }
        if real.is_dir() && !real.is_symlink() {
            fs::create_dir(own)?;
            mount_bind_recursive(&real, target.join(&name))?;
        } else if real.is_dir() || belongs_to_program(&name) {
            // A file that this user may not read stays away.
            let _ = fs::read_link(&real).map_or_else(|_| fs::copy(&real, &own).map(drop), |to| symlink(to, &own));
        }
    }
    isolate::make_read_only(&target)?;
    File::open("/etc").map(RealEtc)
}

fn describes_computer(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    // `syslog-ng` and `logstash` are programs, and `sysctl.d` and `logrotate.d` are not.
    let is_server = ["syslog-ng", "logstash"].contains(&&*name);
    !is_server && OF_THE_COMPUTER.iter().any(|beginning| name.starts_with(beginning))
}

/// Whether a file has the name of an installed program with an ending, as `memcached.conf` has.
fn belongs_to_program(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let is_installed = |program: &str| {
        ["/usr/bin", "/usr/sbin", "/usr/local/bin"].iter().any(|folder| Path::new(folder).join(program).is_file())
    };
    NEEDED.contains(&&*name) || name.split_once('.').is_some_and(|(program, _)| is_installed(program))
}

/// The files in `/etc` that a command names, as in `server -c /etc/mine.conf`.
pub fn named(program: &Program) -> impl Iterator<Item = &str> {
    let variables = program.environment.iter().map(|(_, value)| value);
    let texts = program.arguments.iter().chain(variables).chain([&program.input]);
    let rests = texts.flat_map(|text| text.split("/etc/").skip(1));
    rests.filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric() && !"._-+@".contains(c)).next())
}

impl RealEtc {
    /// Adds the real files that a command names.
    pub fn show_named(&self, program: &Program) {
        named(program).for_each(|name| self.show(name));
    }

    /// Adds a real file, unless there is a made one.
    pub fn show(&self, name: &str) {
        let own = Path::new(MADE).join("etc").join(name);
        if own.symlink_metadata().is_err() {
            // The program reports a file that is not there.
            let _ = self.copy(name, &own);
        }
    }

    fn copy(&self, name: &str, to: &Path) -> io::Result<()> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
        let mut real = File::from(rustix::fs::openat(&self.0, name, flags, Mode::empty())?);
        let found = real.metadata()?;
        if found.is_file() {
            io::copy(&mut real, &mut File::create(to)?)?;
            fs::set_permissions(to, fs::Permissions::from_mode(found.permissions().mode() & 0o777))?;
        }
        Ok(())
    }
}

/// Gives the machines of a cluster their addresses, in order.
pub fn set_hosts<'a>(names: impl Iterator<Item = &'a str>) -> io::Result<()> {
    set_names(&(0..).zip(names).map(|(id, name)| format!("{} {name}\n", Ipv4Addr::from(ip_of(id)))).collect::<String>())
}

/// Sets the further lines of `/etc/hosts`.
pub fn set_names(lines: &str) -> io::Result<()> {
    fs::write(Path::new(MADE).join("etc/hosts"), format!("{LOCAL_NAMES}{lines}"))
}

/// The IPv4 addresses in `/etc/hosts`, each with its names.
pub(crate) fn names() -> io::Result<Vec<(Ipv4Addr, Vec<String>)>> {
    let entry = |line: &str| {
        let (address, names) = line.split_once(' ')?;
        Some((address.parse().ok()?, names.split(' ').map(str::to_owned).collect()))
    };
    Ok(fs::read_to_string(Path::new(MADE).join("etc/hosts"))?.lines().filter_map(entry).collect())
}

/// Lets resolvers ask a name server for the names that `/etc/hosts` lacks.
pub(crate) fn set_name_server(address: Ipv4Addr) -> io::Result<()> {
    let folder = Path::new(MADE).join("etc");
    fs::write(folder.join("resolv.conf"), format!("nameserver {address}\n"))?;
    fs::write(folder.join("nsswitch.conf"), NSSWITCH.replace("hosts: files", "hosts: files dns"))
}
