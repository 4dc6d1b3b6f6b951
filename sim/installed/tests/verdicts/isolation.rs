//! Checks that nothing that Reenact starts can change the user's files or reach their servers. This covers runs,
//! control runs and builds.
//!
//! The tests set up mock servers, and `prisoner knock` tries to reach them.

use std::{
    fs::{self, File},
    io::Read as _,
    os::{
        linux::net::SocketAddrExt as _,
        unix::{
            fs::{OpenOptionsExt as _, PermissionsExt as _},
            net::{SocketAddr, UnixListener},
        },
    },
    path::{Path, PathBuf},
};

use rustix::fs::{CWD, FileType, Mode, mknodat};
use tempfile::TempDir;

use crate::{
    folder::{Folder, SERVER},
    outcome::{Sign::Is, expect},
    wording,
};

/// A socket, a FIFO and a file in each of some directories, and an abstract socket.
struct Mocks {
    directories: Vec<PathBuf>,
    sockets: Vec<UnixListener>,
    fifos: Vec<File>,
    /// The arguments of `prisoner` that name them all.
    knock: String,
    _others: [TempDir; 2],
}

impl Mocks {
    /// Starts mocks in the project, in a directory of it that runs do not copy, in `/tmp`, and elsewhere on the host.
    fn start(project: &Folder) -> Self {
        project.write("large/CACHEDIR.TAG", "");
        let others = ["/tmp", "/var/tmp"].map(|parent| tempfile::tempdir_in(parent).unwrap());
        let directories = [project.root(), &project.path("large"), others[0].path(), others[1].path()];
        let directories = Vec::from(directories.map(Path::to_owned));
        let name = others[0].path().display().to_string();
        let mut sockets = vec![UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap()];
        let mut fifos = Vec::new();
        let mut knock = format!("knock @{name} /here/socket /here/fifo /here/large/socket /here/large/fifo");
        for directory in &directories {
            let [socket, fifo, file] = ["socket", "fifo", "file"].map(|name| directory.join(name));
            knock += &format!(" {} {} {}", socket.display(), fifo.display(), file.display());
            sockets.push(UnixListener::bind(socket).unwrap());
            mknodat(CWD, &fifo, FileType::Fifo, Mode::RWXU, 0).unwrap();
            fifos.push(File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(fifo).unwrap());
            fs::write(file, "precious").unwrap();
        }
        Self { directories, sockets, fifos, knock, _others: others }
    }

    /// Returns the mocks that a program has reached or changed.
    fn reached(&self) -> Vec<String> {
        let has_client = |socket: &&UnixListener| socket.set_nonblocking(true).is_ok() && socket.accept().is_ok();
        let sockets = self.sockets.iter().filter(has_client).map(|socket| format!("{socket:?}"));
        let has_data = |fifo: &&File| (&mut &**fifo).read(&mut [0]).is_ok();
        let fifos = self.fifos.iter().filter(has_data).map(|fifo| format!("{fifo:?}"));
        let files = self.directories.iter().map(|directory| directory.join("file"));
        let files = files.filter(|file| fs::read(file).unwrap() != b"precious").map(|file| format!("{file:?}"));
        sockets.chain(fifos).chain(files).collect()
    }
}

#[test]
fn without_isolation_a_program_reaches_every_mock() {
    let folder = Folder::new("");
    let mocks = Mocks::start(&folder);
    let own = mocks.knock.split(' ').filter(|word| !word.starts_with("/here/"));
    let status = std::process::Command::new(folder.path("prisoner")).args(own).current_dir(folder.root()).status();
    assert!(status.unwrap().success());
    assert_eq!(mocks.reached().len(), 1 + 3 * mocks.directories.len());
}

#[test]
fn a_test_reaches_only_its_own_sockets_in_the_simulation_and_on_the_real_kernel() {
    let folder = Folder::new("");
    let mocks = Mocks::start(&folder);
    let line = format!("./prisoner {} && [ $(uname -r) != 6.1.0-reenact ]", mocks.knock);
    let found = folder.outcome(&["test", "--seeds", "1..10", "--delay", "0s", "--", &line]);
    assert_eq!(mocks.reached(), [""; 0]);
    expect(found, 3, &[Is("/test_verdict", "fails-only-simulated")]);
}

#[test]
fn the_programs_of_bench_reach_no_server_of_the_host() {
    let folder = Folder::new("");
    let mocks = Mocks::start(&folder);
    let client =
        format!("[client]\ncommand = 'cd /tmp && /here/prisoner {} && /here/keeper set db a 1'\n", mocks.knock);
    folder.write("system.toml", &format!("{SERVER}{client}[run]\ntime = '1s'\nfaults = []\n"));
    let (status, text) = folder.run(&["bench", "system.toml", "--repeat", "1"]);
    assert_eq!(mocks.reached(), [""; 0]);
    assert!(status == 0 && wording::ROWS_OF_BENCH.iter().all(|row| text.contains(row)), "{text}");
}

#[test]
fn a_build_writes_only_to_its_cache_and_reaches_no_server() {
    let (folder, cache) = (Folder::new(""), Folder::new(""));
    let mut mocks = Mocks::start(&folder);
    cache.write("objects/earlier", "");
    mocks.sockets.push(UnixListener::bind(cache.path("objects/socket")).unwrap());
    mocks.knock += &format!(" {}", cache.path("objects/socket").display());
    // This mock of Go needs a download, and hands an option with a temporary file to its test program.
    let go = format!(
        "#!/bin/sh\nset -e\ncache={}\ncase $1 in\n\
         env) printf '%s\\n' $cache/objects $cache/modules $cache/path ;;\n\
         mod) touch $cache/modules/module ;;\n\
         test) [ -e $cache/modules/module ]; ./prisoner {}; echo > go.sum; touch $cache/objects/object\n\
         cp program $TMPDIR/a.test; $3 $TMPDIR/a.test -test.coverprofile=$TMPDIR/cover.out -test.v ;;\nesac\n",
        cache.root().display(),
        mocks.knock.replace("/here/", "./"),
    );
    for (name, text) in
        [("bin/go", &*go), ("program", "#!/bin/sh\n[ \"$*\" = -test.v ] && echo '--- PASS: TestIt (0s)'\n")]
    {
        folder.write(name, text);
        fs::set_permissions(folder.path(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
    let (status, text) = folder.run(&["test", "--seed", "1", "--", "bin/go", "test"]);
    assert_eq!(mocks.reached(), [""; 0]);
    assert_eq!(status, 0, "{text}");
    assert!(cache.path("objects/object").exists() && !folder.path("go.sum").exists());
}
