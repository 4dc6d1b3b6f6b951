//! Tests the basic commands, the isolation of programs, and that runs are deterministic.

use std::{
    fs,
    net::{TcpListener, UdpSocket},
    os::unix::net::UnixListener,
    path::{Path, PathBuf},
    process::Stdio,
};

use crate::{
    folder::{CLIENT, Folder, SERVER},
    outcome::{
        Sign::{All, Cause, Checked, Class, Fingerprint, Idle, Machine, NoVerdict, Prints, Quotes, Says},
        expect, items,
    },
    promises::LOST,
    wording,
};

fn failures(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder.join("target/reenact")).into_iter().flatten().flatten();
    files.map(|file| file.path()).filter(|path| path.extension().is_some_and(|kind| kind == "toml")).collect()
}

#[test]
#[ignore = "night: it searches many seeds"]
fn a_store_that_syncs_keeps_what_it_has_confirmed() {
    let folder = Folder::with_server("log");
    expect(folder.line("run system.toml --seeds 1..20"), 0, &[]);
}

#[test]
fn a_kept_plan_with_a_power_loss_fails_only_without_syncs() {
    let folder = Folder::new("");
    for (switch, status, sign) in [("", 0, Checked("acknowledged")), ("--lazy", 1, LOST)] {
        let system = format!("[node.db]\ncommand = '/here/keeper serve log {switch}'\n{}", CLIENT.replace("10s", "3s"));
        folder.expect(&system, "{ at = '2.5s', do = 'power-loss', node = 'db' }", status, sign);
    }
}

#[test]
fn a_client_with_long_pauses_ends_with_the_run() {
    let folder = Folder::with_server("log");
    let system = fs::read_to_string(folder.path("system.toml")).expect("the file was written");
    let system = system.replace("[client]", "[client]\nevery = \"10m\"");
    fs::write(folder.path("system.toml"), system).expect("the folder is writable");
    expect(folder.line("run system.toml --seeds 1..4"), 0, &[]);
}

#[test]
#[ignore = "night: it searches many seeds"]
fn a_store_without_syncs_loses_writes_and_the_failure_repeats() {
    let folder = Folder::with_server("log --lazy");
    let system = fs::read_to_string(folder.path("system.toml")).expect("the file was written");
    let power_loss = r#"{ at = "5s", do = "power-loss", node = "db" }"#;
    let after_a_kill = format!(r#"{{ at = "4.9s", do = "kill", node = "db", down = "1s" }}, {power_loss}"#);
    for steps in [power_loss, &after_a_kill] {
        let mut lost = 0;
        for seed in 1..=8 {
            let plan = format!(
                "reenact = 1\nscenario = \"faults\"\nseed = \"{seed}\"\nsystem = '''\n{system}'''\nsteps = [{steps}]\n"
            );
            fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
            let found = folder.line("replay plan.toml --bisect");
            assert!(found.status == 0 || found.has(LOST), "{found}");
            lost += found.status;
        }
        assert!(lost >= 6, "only {lost} of 8 power losses lost something after {steps}");
    }
    // With `--json` and `--bisect`, no search for the smallest loss follows a failure.
    expect(folder.line("run system.toml --seeds 1..5"), 1, &[]);
    let failures = failures(folder.root());
    let names: Vec<&str> = failures.iter().filter_map(|path| path.to_str()).collect();
    let found = expect(folder.outcome(&[&["replay", "--bisect"], &names[..]].concat()), 1, &[]);
    assert_eq!(items(&found.json["plans"]).filter(|plan| plan["as_recorded"] == true).count(), names.len(), "{found}");
}

#[test]
#[ignore = "night: it draws the plans of many seeds"]
fn every_random_plan_takes_the_power_away() {
    let folder = Folder::with_server("log");
    for seed in 1..=12 {
        let (status, text) = folder.run(&["plan", "system.toml", "--seed", &seed.to_string()]);
        assert!(status == 0 && text.contains("power-loss"), "{text}");
    }
}

#[test]
fn every_machine_is_asked_by_a_script_that_knows_its_name() {
    let folder = Folder::new(
        "[node.a]\ncommand = '/here/keeper serve log'\n[node.b]\ncommand = '/here/keeper serve log'\n\
         [client]\nwrite = '/here/keeper set a $KEY $VALUE'\ndump = 'sh dump.sh'\n[run]\ntime = '5s'\n",
    );
    fs::write(folder.path("dump.sh"), "/here/keeper dump \"$NODE\"").expect("the folder is writable");
    expect(folder.line("run system.toml --seed 1"), 1, &[Machine("b")]);
}

#[test]
fn the_seed_decides_everything() {
    let folder = Folder::new(&format!("{SERVER}{CLIENT}").replace("10s", "2s"));
    let (status, text) = folder.run(&["determinism", "system.toml", "--seeds", "1..6"]);
    assert_eq!(status, 0, "{text}");
    assert!(text.contains(wording::SIX_EQUAL_TRACES), "{text}");
}

#[test]
fn other_files_in_the_folder_change_nothing() {
    let folder = Folder::new(&format!("{SERVER}{CLIENT}").replace("10s", "1s"));
    let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
    fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
    let trace = || folder.line("replay plan.toml");
    let before = trace();
    folder.write("output of another command", "text");
    fs::remove_file(folder.path("prisoner")).expect("the file is there");
    assert!(before.run()["trace"].is_string(), "{before}");
    assert_eq!(trace(), before);
}

#[test]
fn the_caller_changes_nothing() {
    let folder = Folder::new(&format!(
        "[node.db]\ncommand = \"ls /proc/self/fd; umask; ulimit -s; nice; /here/keeper serve log\"\n{}",
        CLIENT.replace("10s", "1s")
    ));
    let (status, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
    assert_eq!(status, 0, "{plan}");
    fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
    let run_after = |preparation: &str| {
        let script = format!("{preparation}\nexec \"$0\" replay plan.toml --log info 2>&1");
        let mut shell = crate::tested::clean_command("bash");
        shell.args(["-c", &script]).arg(crate::tested::program()).current_dir(folder.root());
        let output = shell.output().expect("the shell starts");
        assert!(output.status.success(), "{preparation}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let usual = run_after("");
    assert!(usual.contains("0022"), "{usual}");
    for preparation in [
        "exec 7</dev/null 9>&1",
        "umask 077",
        "trap '' CHLD PIPE USR1 HUP",
        "ulimit -S -s 4096 -c unlimited",
        "renice -n 5 $$ >/dev/null",
    ] {
        assert_eq!(run_after(preparation), usual, "{preparation}");
    }
}

#[test]
fn programs_reach_nothing_outside() {
    let folder = Folder::new("");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = listener.local_addr().expect("it has an address").port();
    let _datagrams = UdpSocket::bind(("127.0.0.1", port)).expect("the port is free for UDP, too");
    let _socket = UnixListener::bind(folder.path("socket")).expect("the folder is writable");
    fs::write(folder.path("file"), "text").expect("the folder is writable");
    let place = folder.root().display();
    for user in ["", "user"] {
        let system = format!(
            "[node.cell]\ncommand = '/here/keeper serve log'\n\
             [client]\ncommand = './keeper get cell a && /here/prisoner {port} {place} {user} && sleep 1 && ./keeper get cell a'\n\
             [run]\ntime = '1s'\nfaults = ['clock']\nalarms = ['REACHED']\n"
        );
        fs::write(folder.path("system.toml"), system).expect("the folder is writable");
        let (status, text) = folder.run(&["run", "system.toml", "--seed", "1"]);
        assert_eq!(status, 0, "{text}");
        let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
        fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
        let (_, text) = folder.run(&["replay", "plan.toml", "--log", "info"]);
        assert!(text.contains("client: done"), "{text}");
    }
    listener.set_nonblocking(true).expect("the listener is open");
    assert!(listener.accept().is_err(), "a program has reached the port");
    assert_eq!(fs::read_to_string(folder.path("file")).expect("the file is there"), "text");
}

/// The client closes its connection while the server waits for a request.
#[test]
fn a_server_without_timeouts_waits_for_ever_on_a_forgotten_connection() {
    let folder = Folder::new("");
    let run = |kind: &str, at: &str| {
        let plan = format!(
            "reenact = 1\nscenario = \"faults\"\nseed = \"1\"\nsystem = '''\n[node.db]\ncommand = \"/here/keeper serve log\"\n\
             [client]\ncommand = \"bash -c 'exec 3<>/dev/tcp/db/7000; printf a >&3; sleep 3'; ./keeper get db a || true\"\ndump = \"/here/keeper dump db\"\n'''\n\
             steps = [{{ at = \"{at}\", do = \"{kind}\", from = \"client\", to = \"db\" }}]\n"
        );
        fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
        folder.line("replay plan.toml")
    };
    expect(run("reset", "2s"), 0, &[]);
    expect(run("forget", "2s"), 1, &[Fingerprint("comes-back/silent"), Cause("although all faults have ended")]);
    expect(run("forget", "5s"), 3, &[Class("unarmed"), Idle(1)]);
}

#[test]
fn a_killed_command_leaves_no_process() {
    // Without a busy client, the simulated hours would pass at once.
    let folder = Folder::new(
        "[node.db]\ncommand = '/here/keeper serve log-of-a-killed-run'\n\
         [client]\ncommand = 'while :; do /here/keeper get db key >/dev/null 2>&1; done'\n[run]\ntime = '9h'\n",
    );
    let mut command = crate::tested::command();
    let run = command.args(["run", "system.toml", "--seed", "1"]).current_dir(folder.root()).stdout(Stdio::null());
    let mut run = run.spawn().expect("the program starts");
    let is_there = || {
        let processes = fs::read_dir("/proc").expect("there is /proc").flatten();
        let mut names = processes.filter_map(|entry| fs::read_to_string(entry.path().join("cmdline")).ok());
        names.any(|name| name.contains("log-of-a-killed-run"))
    };
    while !is_there() {
        assert!(run.try_wait().expect("it is a child").is_none(), "the run has ended");
        std::thread::yield_now();
    }
    run.kill().expect("it runs");
    run.wait().expect("it is a child");
    // The test ends by its own timeout if a process stays.
    while is_there() {
        std::thread::yield_now();
    }
}

#[test]
fn bad_input_gets_an_error_with_its_place() {
    let folder = Folder::with_server("log");
    for (system, wanted, sign) in [
        ("[node.db]\ncomand = 'x'\n", 2, All(&[Prints("system.toml:2:1:"), Prints("`comand`")])),
        ("[node.db]\ncommand = 'no-such-program'\n", 3, Quotes("no-such-program")),
        (
            "[node.db]\ncommand = '/here/keeper serve a & sleep 0.2; /here/keeper serve b'\n",
            3,
            Quotes("Address already in use"),
        ),
        (
            "[node.db]\ncommand = '/here/keeper serve a'\n[client]\nread = 'no-such-program'\n",
            3,
            Quotes("no-such-program"),
        ),
        (
            "[node.db]\ncommand = '/here/keeper serve a'\n[client]\ncommand = 'sleep 1000'\n",
            3,
            NoVerdict("client-ends"),
        ),
    ] {
        fs::write(folder.path("system.toml"), system).expect("the folder is writable");
        expect(folder.line("run system.toml --seed 1"), wanted, &[sign]);
    }
    expect(folder.line("run missing.toml"), 2, &[Prints("missing.toml"), Says(wording::NO_SUCH_FILE)]);
    let unknown = "reenact = 1\nscenario = \"faults\"\nseed = \"1\"\nsystem = \"[node.db]\\ncommand = 'x'\"\n\
                   steps = [{ at = \"1s\", do = \"kill\", node = \"bd\" }]\n";
    fs::write(folder.path("plan.toml"), unknown).expect("the folder is writable");
    expect(folder.line("replay plan.toml"), 2, &[Prints("plan.toml:5:"), Prints("`bd`"), Says(wording::SUGGESTS_DB)]);
}
