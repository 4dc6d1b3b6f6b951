//! The commands, the isolation of programs, and that runs repeat.

use std::{
    fs,
    net::{TcpListener, UdpSocket},
    os::unix::net::UnixListener,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::folder::{CLIENT, Folder, one_line};

fn failures(folder: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(folder.join("target/reenact")).into_iter().flatten().flatten();
    files.map(|file| file.path()).filter(|path| path.extension().is_some_and(|kind| kind == "toml")).collect()
}

#[test]
#[ignore = "night: it searches many seeds"]
fn a_store_that_syncs_keeps_what_it_has_confirmed() {
    let folder = Folder::with_server("log");
    let (status, text) = folder.run(&["run", "system.toml", "--seeds", "1..20"]);
    assert_eq!(status, 0, "{text}");
}

#[test]
fn a_kept_plan_with_a_power_loss_fails_only_without_syncs() {
    let folder = Folder::new("");
    for (switch, status, text) in [("", 0, "`acknowledged` checked"), ("--lazy", 1, "was acknowledged")] {
        let system = format!("[node.db]\ncommand = '/here/keeper serve log {switch}'\n{}", CLIENT.replace("10s", "3s"));
        folder.write_plan(&system, "{ at = '2.5s', do = 'power-loss', node = 'db' }");
        let found = folder.run(&["replay", "plan.toml", "--bisect"]);
        assert!(found.0 == status && found.1.contains(text), "{found:?}");
    }
}

#[test]
fn a_client_with_long_pauses_ends_with_the_run() {
    let folder = Folder::with_server("log");
    let system = fs::read_to_string(folder.path("system.toml")).expect("the file was written");
    let system = system.replace("[client]", "[client]\nevery = \"10m\"");
    fs::write(folder.path("system.toml"), system).expect("the folder is writable");
    let (status, text) = folder.run(&["run", "system.toml", "--seeds", "1..4"]);
    assert_eq!(status, 0, "{text}");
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
            let (status, text) = folder.run(&["replay", "plan.toml", "--bisect"]);
            assert!(status == 0 || one_line(&text).contains("was acknowledged"), "{text}");
            lost += status;
        }
        assert!(lost >= 6, "only {lost} of 8 power losses lost something after {steps}");
    }
    // With `--json` and `--bisect`, no search for the smallest loss follows a failure.
    let (status, text) = folder.run(&["run", "system.toml", "--seeds", "1..5", "--json"]);
    assert_eq!(status, 1, "{text}");
    let failures = failures(folder.root());
    let names: Vec<&str> = failures.iter().filter_map(|path| path.to_str()).collect();
    let (status, text) = folder.run(&[&["replay", "--bisect"], &names[..]].concat());
    assert!(status == 1 && text.matches(", as recorded: ").count() == names.len(), "{text}");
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
    let (status, text) = folder.run(&["run", "system.toml", "--seed", "1"]);
    assert!(status == 1 && one_line(&text).contains("on b, "), "{text}");
}

#[test]
#[ignore = "night: it runs 56 plans"]
fn compare_names_the_costs_of_another_setting() {
    let folder = Folder::with_server("log");
    let system = fs::read_to_string(folder.path("system.toml")).expect("the file was written") + "faults = ['kill']\n";
    for (name, arguments) in [("synced", "log"), ("same", "other-log"), ("lazy", "log --lazy")] {
        let system = system.replace("serve log", &format!("serve {arguments}"));
        fs::write(folder.path(&format!("{name}.toml")), system).expect("the folder is writable");
    }
    let (status, text) = folder.run(&["compare", "synced.toml", "same.toml", "--seeds", "1..14"]);
    assert!(status == 0 && text.contains("14 plans: no cost has grown by more than 5 %"), "{text}");
    for cost in ["messages", "disk syncs", "written bytes", "system calls", "waiting time of clients"] {
        assert!(text.contains(&format!("\n {cost} ")), "no {cost}: {text}");
    }
    let (status, text) = folder.run(&["compare", "lazy.toml", "synced.toml", "--seeds", "1..14"]);
    let grown: Vec<&str> = text.lines().filter(|line| line.ends_with("grown")).collect();
    assert!(status == 1 && grown.len() == 2, "{text}");
    assert!(grown[0].starts_with(" disk syncs ") && grown[1].starts_with(" waiting time of clients "), "{text}");
    assert!(text.contains("lazy.toml  synced.toml"), "{text}");
}

#[test]
fn compare_refuses_files_that_have_no_common_faults() {
    let folder = Folder::with_server("log");
    let system = fs::read_to_string(folder.path("system.toml")).expect("the file was written");
    fs::write(folder.path("other.toml"), system.replace("node.db", "node.dc")).expect("the folder is writable");
    fs::write(folder.path("broken.toml"), system.replace("command", "comand")).expect("the folder is writable");
    fs::write(folder.path("empty.toml"), "").expect("the folder is writable");
    let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "1"]);
    fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
    for (arguments, message) in [
        (&["system.toml", "other.toml"][..], "system.toml has the machine `db`, and other.toml does not"),
        (&["system.toml"], "name the system file to compare with system.toml behind it"),
        (&["system.toml", "faults"], "compare with system.toml behind it, not faults"),
        (&["system.toml", "empty.toml"], "empty.toml:1:1: the system file "),
        (&["system.toml", "missing.toml"], "cannot read the system file missing.toml: no such file"),
        (&["missing.toml", "system.toml"], "cannot read the system file missing.toml: no such file"),
        (&["plan.toml", "system.toml"], "plan.toml is a plan; name the system file that it was made from"),
        (&["system.toml", "plan.toml"], "plan.toml is a plan; name the system file that it was made from"),
        (&["broken.toml", "system.toml"], "broken.toml:2:1: unknown key `comand`"),
        (&["system.toml", "."], ". is a directory; name a system file in it"),
        (&["missing", "system.toml"], "cannot find the earlier build missing"),
        (&[], "name two system files"),
    ] {
        let (status, text) = folder.run(&[&["compare"], arguments].concat());
        assert!(status == 2 && text.contains(message), "{arguments:?} gives status {status}: {text}");
    }
}

#[test]
fn the_seed_decides_everything() {
    let folder = Folder::with_server("log");
    let (status, text) = folder.run(&["determinism", "system.toml", "--seeds", "1..6"]);
    assert_eq!(status, 0, "{text}");
    assert!(text.contains("6 of 6 plans gave equal traces"), "{text}");
}

#[test]
fn other_files_in_the_folder_change_nothing() {
    let folder = Folder::with_server("log");
    let (_, plan) = folder.run(&["plan", "system.toml", "--seed", "3"]);
    fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
    let trace = || folder.run(&["replay", "plan.toml"]).1;
    let before = trace();
    folder.write("output of another command", "text");
    fs::remove_file(folder.path("prisoner")).expect("the file is there");
    assert!(before.contains("trace"), "{before}");
    assert_eq!(trace(), before);
}

#[test]
fn the_caller_changes_nothing() {
    let folder = Folder::new(&format!(
        "[node.db]\ncommand = \"ls /proc/self/fd; umask; ulimit -s; nice; /here/keeper serve log\"\n{CLIENT}"
    ));
    let (status, plan) = folder.run(&["plan", "system.toml", "--seed", "3"]);
    assert_eq!(status, 0, "{plan}");
    fs::write(folder.path("plan.toml"), plan).expect("the folder is writable");
    let run_after = |preparation: &str| {
        let script = format!("{preparation}\nexec \"$0\" replay plan.toml --log info 2>&1");
        let mut shell = Command::new("bash");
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
        folder.run(&["replay", "plan.toml"])
    };
    let (status, text) = run("reset", "2s");
    assert_eq!(status, 0, "{text}");
    let (status, text) = run("forget", "2s");
    assert!(status == 1 && one_line(&text).contains("although all faults have ended"), "{text}");
    let (status, text) = run("forget", "5s");
    assert!(status == 3 && text.contains("there was no connection"), "{text}");
}

#[test]
fn a_killed_command_leaves_no_process() {
    // Without a busy client, the simulated hours would pass at once.
    let folder = Folder::new(
        "[node.db]\ncommand = '/here/keeper serve log-of-a-killed-run'\n\
         [client]\ncommand = 'while :; do /here/keeper get db key >/dev/null 2>&1; done'\n[run]\ntime = '9h'\n",
    );
    let mut command = Command::new(crate::tested::program());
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
    for (system, wanted, message) in [
        ("[node.db]\ncomand = 'x'\n", 2, "system.toml:2:1: unknown key `comand`"),
        ("[node.db]\ncommand = 'no-such-program'\n", 3, "no-such-program"),
        (
            "[node.db]\ncommand = '/here/keeper serve a & sleep 0.2; /here/keeper serve b'\n",
            3,
            "Address already in use",
        ),
        ("[node.db]\ncommand = '/here/keeper serve a'\n[client]\nread = 'no-such-program'\n", 3, "no-such-program"),
        ("[node.db]\ncommand = '/here/keeper serve a'\n[client]\ncommand = 'sleep 1000'\n", 3, "must end by itself"),
    ] {
        fs::write(folder.path("system.toml"), system).expect("the folder is writable");
        let (status, text) = folder.run(&["run", "system.toml", "--seed", "1"]);
        assert!(status == wanted && text.contains(message), "status {status}: {text}");
    }
    let (status, text) = folder.run(&["run", "missing.toml"]);
    assert!(status == 2 && text.contains("no such file"), "{text}");
    let unknown = "reenact = 1\nscenario = \"faults\"\nseed = \"1\"\nsystem = \"[node.db]\\ncommand = 'x'\"\n\
                   steps = [{ at = \"1s\", do = \"kill\", node = \"bd\" }]\n";
    fs::write(folder.path("plan.toml"), unknown).expect("the folder is writable");
    let (status, text) = folder.run(&["replay", "plan.toml"]);
    assert!(status == 2 && text.contains("unknown node `bd`, did you mean `db`?"), "{text}");
}
