//! Checks that a pass needs direct evidence of what it claims: a release's server ran, a client function worked after
//! the faults, a test overlapped a fault, each situation was recorded, and a plan covers the files of its build.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
};

use crate::{
    folder::{Folder, SERVER},
    image,
    outcome::{
        Sign::{
            All, Cause, Checked, Explored, Fingerprint, Held, Impossible, NoVerdict, Passed, Prints, Says, Signal,
            Unmet,
        },
        expect,
    },
    promises::CLOCK,
    wording, workloads,
};

const RUN: &str = "[run]\ntime = '1s'\nrecovery = '2s'\n";
const KEYS: &str = "[client]\nwrite = './keeper set db $KEY $VALUE'\nread = './keeper get db $KEY'\nkeys = 2\n";
const KILL: &str = "{ at = '0.5s', do = 'kill', node = 'db', down = '1ms' }";
const LAST_KILL: &str = "{ at = '0.999s', do = 'kill', node = 'db', down = '1ms' }";
const UPGRADE: &str = "{ at = '0.1s', do = 'upgrade', node = 'db' }";

/// A server that has the key `starts` from its second start on.
const MARKS_RESTART: &str =
    "[node.db]\ncommand = '[ ! -e log ] || echo \"set\tstarts\t2\" >> log; /here/keeper serve log'\n";

fn script(folder: &Folder, name: &str, text: &str) {
    folder.write(name, &format!("#!/bin/sh\n{text}\n"));
    fs::set_permissions(folder.path(name), fs::Permissions::from_mode(0o755)).expect("the file exists");
}

#[test]
fn a_release_has_run_only_if_its_server_has() {
    let folder = Folder::new("");
    script(&folder, "next/tool", "");
    script(&folder, "next/launch", "exec \"$@\"");
    script(&folder, "next/server", "exec /here/keeper serve log");
    script(&folder, "next/daemon", "/here/keeper serve log &");
    let system =
        |command| format!("[node.db]\ncommand = '{command}'\n{RUN}[path]\nfirst = '{}'", folder.path("next").display());
    folder.expect(&system("tool; exec /here/keeper serve log"), CLOCK, 3, Impossible(&["release-in"], &["only-tools"]));
    folder.expect(&system("tool; exec server"), CLOCK, 0, Passed(1));
    folder.expect(&system("daemon"), CLOCK, 0, Passed(1));
    script(&folder, "next/keeper", "exit 1");
    folder.expect(
        &system("launch /here/keeper serve log"),
        CLOCK,
        3,
        Impossible(&["release-in"], &["server-elsewhere", "/here/keeper"]),
    );
}

#[test]
fn an_upgrade_to_the_same_release_proves_nothing() {
    let folder = Folder::new("");
    for (name, text) in [("old", ""), ("copy", ""), ("new", "# fixed")] {
        script(&folder, &format!("{name}/server"), &format!("exec /here/keeper serve log {text}"));
    }
    let with_path = |name: &str| {
        let (first, upgrade) = (folder.path("old"), folder.path(name));
        format!("[node.db]\ncommand = 'server'\n{RUN}[path]\nfirst = {first:?}\nupgrade = {upgrade:?}")
    };
    let with_key =
        |upgrade: &str| format!("[node.db]\ncommand = '/here/old/server'\nupgrade = '/here/{upgrade}'\n{RUN}");
    for system in [with_path("copy"), with_key("old/server"), with_key("copy/server")] {
        folder.expect(&system, UPGRADE, 3, Impossible(&[], &["same-release"]));
    }
    for system in [with_path("new"), with_key("new/server"), with_key("old/server --flag")] {
        folder.expect(&system, UPGRADE, 0, Passed(1));
    }
}

#[test]
fn an_upgrade_to_the_same_image_proves_nothing() {
    let folder = image::folder(&[]);
    fs::copy(folder.path("target/db.tar"), folder.path("target/next.tar")).expect("the folder is writable");
    let services = "services:\n  db: {image: target/db.tar, x-reenact: {upgrade: {image: target/next.tar}}}\n";
    expect(
        folder.compose(&format!("{services}x-reenact: {{run: {{time: 1s}}}}"), UPGRADE),
        3,
        &[Impossible(&[], &["same-release"])],
    );
}

#[test]
fn each_operation_on_keys_must_work_after_the_faults() {
    let (folder, is_fresh) = (Folder::new(""), "[ -z \"$(./keeper get db starts)\" ] &&");
    for (name, command) in [("remove", "./keeper del db $KEY"), ("cas", "./keeper cas db $KEY $OLD $VALUE")] {
        let system = |guard| format!("{MARKS_RESTART}{KEYS}{name} = '{guard} {command}'\n{RUN}");
        folder.expect(&system(""), LAST_KILL, 0, Passed(1));
        folder.expect(
            &system(is_fresh),
            LAST_KILL,
            1,
            Cause(&format!("no {name} works although all faults have ended")),
        );
    }
}

#[test]
fn each_function_of_a_lease_must_work_after_the_faults() {
    let folder = Folder::new("");
    // This machine answers only from its second start on.
    let server = "[node.other]\nholds = 'nothing'\n\
                  command = '[ ! -e ran ] || exec /here/keeper serve log; touch ran; sleep 99'\n";
    let step = "{ at = '1.999s', do = 'kill', node = 'other', down = '1ms' }";
    let sound = format!("{server}{}", workloads::system("lease", "", None));
    folder.expect(&sound, step, 0, Checked("lease"));
    for name in ["renew", "release"] {
        let system = sound.replace(&format!("{name} = '"), &format!("{name} = '! ./keeper get other a && "));
        folder.expect(&system, step, 1, Cause(&format!("no {name} works although all faults have ended")));
    }
}

#[test]
fn a_function_that_works_only_in_the_trial_proves_nothing() {
    let folder = Folder::new(&format!(
        "{SERVER}{KEYS}every = '20ms'\nremove = 'mkdir /tmp/once && ./keeper del db $KEY'\n{RUN}faults = []"
    ));
    expect(folder.line("run system.toml --seed 1"), 1, &[Cause("no remove works")]);
    // This one works again in each new program.
    let text = fs::read_to_string(folder.path("system.toml")).expect("the file exists");
    folder.write("system.toml", &text.replace("/tmp/once", "/tmp/$PPID"));
    expect(
        folder.line("run system.toml --seed 1"),
        3,
        &[Impossible(&["function", "remove", "client"], &["fails-after-trial"])],
    );
}

#[test]
fn a_test_that_ends_before_the_first_fault_proves_nothing() {
    let (folder, set) = (Folder::new(""), "./keeper set db a 1");
    let verify = "verify = '[ \"$(./keeper get db a)\" = 1 ]'";
    let system =
        |switch, client: &str| format!("{}[client]\n{client}\n{RUN}", SERVER.replace("log", &format!("log {switch}")));
    for rest in ["", "; sleep 1"] {
        folder.expect(
            &system("", &format!("command = '{set}{rest}'")),
            KILL,
            3,
            Impossible(&["test"], &["test-ends-early"]),
        );
    }
    folder.expect(&system("", &format!("command = '{set}; sleep 1; {set}'")), KILL, 0, Passed(1));
    folder.expect(&system("", &format!("command = '{set}'\n{verify}")), KILL, 0, Passed(1));
    folder.expect(&system("", &format!("setup = '{set}'\n{verify}")), KILL, 0, Checked("client-agrees"));
    folder.expect(
        &system("--loses", &format!("setup = '{set}'\n{verify}")),
        KILL,
        1,
        Fingerprint("client-agrees/objection/verify fails"),
    );
}

/// A compose file whose service `driver` has the templates in `v1`, and the directory `tests` at another place.
const TEMPLATES: &str = "services:\n  db: {image: target/db.tar}\n  \
                         driver: {image: target/db.tar, entrypoint: sleep 1d, \
                         volumes: ['./v1:/opt/antithesis/test/v1', './tests:/app/tests']}\n\
                         x-reenact: {run: {time: 1s, recovery: 2s}}\n";

#[test]
fn a_template_behind_a_link_runs_and_its_only_driver_must_meet_a_fault() {
    let folder = image::folder(&[]);
    fs::create_dir(folder.path("v1")).expect("the folder is writable");
    symlink("/app/tests", folder.path("v1/main")).expect("the folder is writable");
    for (text, status, sign) in [
        ("exit 1", 1, Fingerprint("assertions/command-fails/main/singleton_driver_suite")),
        ("", 3, Impossible(&["test"], &["driver-ends-early"])),
        ("sleep 1", 0, Held("command", "main/singleton_driver_suite", 1)),
    ] {
        script(&folder, "tests/singleton_driver_suite", text);
        expect(folder.compose(TEMPLATES, KILL), status, &[sign]);
    }
}

#[test]
#[ignore = "night: it needs many recording runs"]
fn a_recording_goes_on_after_a_failure_and_reports_it() {
    let system = |known: &str| {
        format!(
            "{SERVER}{KEYS}every = '100ms'\n[admin.backup]\nlocal = true\ncommand = 'kill -ABRT $(cat pid)'\n\
             [admin.compact]\nlocal = true\ncommand = 'echo > a.tmp; sync a.tmp; mv a.tmp a'\n\
             {RUN}faults = ['kill']\n{known}"
        )
        .replace("'/here/keeper serve", "'echo $$ > pid; exec /here/keeper serve")
    };
    let cut = Unmet(&["situation", "admin backup"], &["recording-cut"]);
    let folder = Folder::new(&system("known = ['SIGABRT']"));
    let is_harmless = |seed: &u64| {
        let plan = folder.line(&format!("plan system.toml compact --seed {seed}")).text;
        plan.contains("a.tmp\"") && !plan.contains("name = \"backup\"")
    };
    let seed = (2..200).find(is_harmless).expect("some aimed plan makes no backup");
    // These commands take the recordings from the cache.
    expect(folder.line(&format!("run system.toml compact --seed {seed}")), 0, &[cut]);
    // The earlier seeds have the known failure.
    expect(
        folder.line(&format!("run system.toml compact --seeds 1..{seed}")),
        0,
        &[cut, Explored("crash point", "admin compact")],
    );
    expect(folder.line("plan system.toml --failed-recording"), 2, &[Says(wording::NO_FAILED_RECORDING)]);
    let folder = Folder::new(&system(""));
    expect(
        folder.line(&format!("run system.toml compact --seed {seed}")),
        3,
        &[Impossible(&["recording"], &["recording-fails"]), Prints("--failed-recording")],
    );
    folder.write("recording.toml", &folder.run(&["plan", "system.toml", "--failed-recording"]).1);
    expect(folder.line("replay recording.toml"), 1, &[Signal(6)]);
}

#[test]
fn a_plan_has_the_files_that_a_service_uses_in_the_mount_of_the_project() {
    for (file, mount, name) in
        [("compose.yaml", ".", "/here/recover.sh"), ("deploy/compose.yaml", "..", "/here/../recover.sh")]
    {
        let folder = image::folder(&[]);
        folder.write("start.sh", "cd /app; [ ! -e ~/log ] || . ./recover.sh; cd; exec keeper serve log");
        folder.write("recover.sh", "exit 1");
        folder.write("unused.txt", "");
        let service = format!("image: {mount}/target/db.tar, entrypoint: sh /app/start.sh, volumes: ['{mount}:/app']");
        let limits = "time: 2s, recovery: 2s, faults: [kill], without: [aimed-faults]";
        folder.write(file, &format!("services:\n  db: {{{service}}}\nx-reenact: {{run: {{{limits}}}}}\n"));
        expect(folder.line(&format!("run {file} --seed 1 --out target/out")), 1, &[]);
        let plan = fs::read_to_string(folder.path("target/out/faults-1.toml")).expect("the failure has a plan");
        // Several scripts of another directory share a name.
        let has_name = plan.contains(&format!("\"{name}\" = ")) || plan.contains("\"/here/../*.sh\" = ");
        assert!(has_name && !plan.contains("unused.txt"), "{plan}");
    }
}

#[test]
#[ignore = "slow: needs Python"]
fn python_must_not_give_0_for_a_lease_that_is_held() {
    let folder = Folder::new("");
    let program = |no: &str| {
        format!(
            "import subprocess, reenact\n\
             ask = lambda name, holder: subprocess.check_output(['./keeper', name, 'db', str(holder)]).strip()\n\
             acquire = lambda holder: {no} if (token := ask('acquire', holder)) == b'no' else int(token)\n\
             reenact.run_lease(acquire, lambda it: ask('renew', it) != b'no', lambda it: ask('release', it))\n"
        )
    };
    for (no, status, sign) in
        [("False", 0, Checked("lease")), ("0", 3, All(&[NoVerdict("client-works"), Says(wording::ACQUIRE_GIVES_0)]))]
    {
        folder.write("lease.py", &program(no));
        folder.expect(&workloads::system("lease", "", Some("python3 -S lease.py")), CLOCK, status, sign);
    }
}

#[test]
fn the_short_summary_lists_every_gap() {
    let node = |name| format!("[node.{name}]\ncommand = 'exec sleep 1d'\nready = 'true'\n");
    let run = "[run]\ntime = '1s'\nfaults = []\nalarms = ['oops']\n";
    let folder = Folder::new(&(["a", "b", "c"].map(node).concat() + run));
    let (status, text) = folder.run(&["run", "system.toml", "--seed", "1"]);
    assert!(status == 0 && ["`a`", "`b`", "`c`"].iter().all(|name| text.contains(name)), "{text}");
}
