//! Tests the Python client module, and ordinary Python projects.

use std::process::Command;

use crate::{
    folder::{Folder, SERVER},
    outcome::{
        Sign::{Checked, CheckedTimes, Fingerprint, Passed, Quotes, Says, Subject},
        expect,
    },
    promises::{CLOCK, every_switch_is_noticed},
    wording,
};

const CLIENT: &str = include_str!("../programs/keeper/client.py");
const KILL: &str = "{ at = '0.5s', do = 'kill', node = 'db', down = '100ms' }";

fn system(command: &str) -> String {
    format!("{SERVER}[client]\ncommand = '{command}'\n[run]\ntime = '1s'\nrecovery = '5s'\n")
}

#[test]
#[ignore = "night: it repeats each switch with a further kind of client"]
fn python_notices_every_switch() {
    let folder = Folder::with_knobs("forks = true, impatient = true");
    folder.write("client.py", CLIENT);
    every_switch_is_noticed(&folder, "command = 'python3 client.py'");
}

#[test]
#[ignore = "slow: it needs Python"]
fn python_serves_every_workload() {
    let folder = Folder::with_knobs("forks = true");
    folder.write("client.py", include_str!("../programs/keeper/workloads.py"));
    // A copy for editors gives way to the module of the run.
    folder.write("reenact.py", &include_str!("../../src/reenact.py").replace("def run_", "def old_"));
    crate::workloads::every_switch_is_noticed(&folder, Some("python3 client.py"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn python_has_compare_and_set() {
    let folder = Folder::new("");
    folder.write("client.py", &CLIENT.replace("run(", "run(cas=lambda *words: ask('cas', *words) == '1',"));
    crate::promises::a_careless_cas_is_noticed(&folder, "command = 'python3 client.py'");
}

#[test]
#[ignore = "slow: it needs Python"]
fn mistakes_of_a_client_name_their_exception() {
    let folder = Folder::with_knobs("forks = true");
    for (client, sign) in [
        (
            CLIENT.replace("socket.create", "sock.create"),
            Quotes("NameError: name 'sock' is not defined (/here/client.py:9)"),
        ),
        (format!("import nothing\n{CLIENT}"), Quotes("No module named 'nothing'")),
        (CLIENT.replace("    read=lambda key: ask(\"get\", key),\n", ""), Says(wording::NO_READABLE_KEY)),
        (
            "import reenact\nd = {}\nreenact.run(write=d.__setitem__, read=d.get)".to_owned(),
            Says(wording::NEVER_TALKED),
        ),
        ("import reenact\nreenact.run()".to_owned(), Says(wording::NO_FUNCTION)),
    ] {
        folder.write("client.py", &client);
        folder.expect(&system("python3 client.py"), CLOCK, 3, sign);
    }
    folder.write("client.py", CLIENT);
    let verify = system("python3 client.py").replace("[run]", "verify = 'python3 verify.py'\n[run]");
    folder.expect(&verify, CLOCK, 3, Quotes("can't open file"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_client_runs_once_and_may_judge_afterwards() {
    let folder = Folder::new("");
    let once = "open('/tmp/once', 'x'); print('no line break', end='', flush=True)";
    folder.write("client.py", &format!("{once}\n{CLIENT}"));
    folder.expect(&system("python3 client.py"), KILL, 0, Checked("acknowledged"));
    folder.write("client.py", &format!("{CLIENT}\nraise SystemExit('the books differ')"));
    folder.expect(&system("python3 client.py"), KILL, 1, Quotes("the books differ"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_client_that_never_connects_again_does_not_blame_the_system() {
    let folder = Folder::new("");
    let gives_up = "first = ask\nerrors = []\ndef ask(*words):\n    try:\n        assert not errors\n        return first(*words)\n    \
                    except OSError:\n        errors.append(1)\n        raise\nreenact.run(";
    folder.write("client.py", &CLIENT.replace("reenact.run(", gives_up));
    let system = system("python3 client.py").replace("[run]", "every = '10ms'\n[run]");
    folder.expect(&system, "{ at = '0.5s', do = 'kill', node = 'db', down = '1s' }", 0, Checked("acknowledged"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_server_shows_its_log_and_may_have_a_port_that_the_kernel_chooses() {
    let folder = Folder::new("");
    let listens = "all = [socket.create_server(('', 0)) for _ in os.listdir('/run')][-1:]";
    folder.write("server.py", &format!("import os, socket, time\n{listens}\nprint('started')\ntime.sleep(100)"));
    let system = "[node.db]\ncommand = 'mktemp -p /run; python3 /here/server.py'\n[run]\ntime = '1s'\n";
    folder.expect(system, KILL, 0, Checked("comes-back"));
    folder.expect(&format!("{system}alarms = ['started']"), KILL, 1, Subject("started"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn modules_and_virtual_environments_are_there() {
    let folder = Folder::with_knobs("forks = true");
    let made = Command::new("/usr/bin/python3")
        .args(["-m", "venv", "--without-pip", ".venv"])
        .current_dir(folder.root())
        .status();
    assert!(made.is_ok_and(|status| status.success()), "Python cannot make a virtual environment");
    folder.write("helper.py", CLIENT);
    folder.write("main.py", "import os, sys, helper\nassert '.venv' in sys.prefix");
    for command in [". .venv/bin/activate && python -m main", ".venv/bin/python main.py"] {
        folder.expect(&system(command), KILL, 0, Checked("acknowledged"));
    }
}

#[test]
#[ignore = "slow: it needs Python"]
fn python_uses_the_compiled_form_of_its_library() {
    let command = "python3 -v -c 'import json' 2>&1 | grep 'json/__pycache__.* matches' && exec /here/keeper serve log";
    Folder::new("").expect(&format!("[node.db]\ncommand = \"{command}\"\n[run]\ntime = '1s'"), CLOCK, 0, Passed(1));
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_forked_script_behaves_as_one_that_python_starts() {
    let script = r#"
import atexit, os, subprocess, sys, time
import helper
if sys.argv[1] == "write":
    kept = open("/tmp/note", "w")
    kept.write("text")
    atexit.register(lambda: os.mkdir("/tmp/left"))
    os.environ["MARK"] = helper.mark = "x"
elif sys.argv[1] == "read":
    assert open("/tmp/note").read() == "text" and os.path.exists("/tmp/left") and __name__ == "__main__"
    assert "MARK" not in os.environ and not hasattr(helper, "mark") and helper.NODE == "db"
    assert subprocess.run(["sh", "-c", "exit 3"]).returncode == 3 and ("__fork__" in sys.modules) == FORKS
else:
    print("last words", flush=True)
    {"exit": lambda: sys.exit(4), "raise": lambda: 1 / 0, "hang": lambda: time.sleep(999)}[sys.argv[1]]()
"#;
    for (knobs, forks) in [("forks = true", "True"), ("forks = false", "False")] {
        let folder = Folder::with_knobs(knobs);
        folder.write("a.py", &script.replace("FORKS", forks));
        folder.write("helper.py", "import os\nNODE = os.environ['NODE']");
        for (last, status, sign) in [
            ("read", 0, CheckedTimes("procedures-end", 1)),
            ("exit", 1, Quotes("last words")),
            ("raise", 1, Quotes("ZeroDivisionError")),
            ("hang", 1, Says(wording::STEP_TIMES_OUT)),
        ] {
            let step = |kind, word| format!("{{ do = '{kind}', command = 'python3 a.py {word}' }}");
            let steps = [step("run", "write"), step("check", "read"), step("check", last)].join(", ");
            let system =
                format!("{SERVER}[run]\ntime = '1s'\nrecovery = '1s'\n[admin.it]\ntimeout = '1s'\nsteps = [{steps}]");
            folder.expect(&system, &format!("{CLOCK}, {{ at = '0s', do = 'admin', name = 'it' }}"), status, sign);
        }
    }
}

#[test]
#[ignore = "slow: it needs Python"]
fn a_library_sees_the_variables_of_its_own_command() {
    let folder = Folder::with_knobs("forks = true");
    folder.write("packages/library.py", "import os\nNODE = os.environ['NODE']");
    folder.write("a.py", "import os, library\nprint(library.NODE == os.environ['NODE'])");
    let system = format!(
        "{SERVER}count = 2\n[client]\nverify = './keeper dump db-1'\nenv = {{ PYTHONPATH = '/here/packages' }}\n\
         [invariant.own]\ncommand = 'python3 a.py'\nproperty = 'equal-at-rest'\n[run]\ntime = '1s'\nrecovery = '1s'\n"
    );
    folder.expect(&system, "{ at = '0s', do = 'mark' }", 0, Checked("invariants"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn an_impatient_client_avoids_a_silent_machine() {
    let succeeded = |knobs| {
        let folder = Folder::with_knobs(knobs);
        folder.write("client.py", CLIENT);
        let relay = "[node.relay]\ncommand = '/here/keeper relay db'\n[client]\nevery = '20ms'";
        let system = system("python3 client.py").replace("[client]", relay).replace("'1s'", "'10s'");
        let found = folder.replay(&system, "{ at = '0s', do = 'pause', node = 'relay', for = '10s' }");
        found.total("evidence")["operations"]["succeeded"].as_u64().unwrap_or_else(|| panic!("{found}"))
    };
    assert!(succeeded("impatient = true") > 3 * succeeded("impatient = false"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_throttle_bounds_the_cost_of_a_loop_of_requests() {
    let calls = |knobs| {
        let folder = Folder::with_knobs(knobs);
        let asks = "while True:\n    with socket.create_connection(('db', 7000)) as link:\n        \
                    link.sendall(b'get\\ta\\n'); link.recv(99)";
        folder.write("loop.py", &format!("import socket, time\ntime.sleep(2)\n{asks}"));
        let system = format!("{SERVER}[node.asker]\ncommand = 'python3 /here/loop.py'\n[run]\ntime = '6s'");
        expect(folder.replay(&system, CLOCK), 0, &[]).run()["events"].as_u64().expect("a run counts its events")
    };
    assert!(2 * calls("throttle = true") < calls("throttle = false"));
}

#[test]
#[ignore = "slow: it needs Python"]
fn only_a_file_with_several_clients_gets_further_ones() {
    let replay = |count: u32, further: &str| {
        let folder = Folder::with_knobs("crowd = 2, pace = 4, burst = 2");
        let only_further = format!("import os\nif int(os.environ['CLIENT']) >= {count}:\n    {further}\nreenact.run(");
        folder.write("client.py", &CLIENT.replace("reenact.run(", &only_further));
        folder.replay(&system("python3 client.py").replace("[run]", &format!("count = {count}\n[run]")), CLOCK)
    };
    let drops = "reenact.run(write=lambda key, value: None)\n    raise SystemExit";
    expect(replay(2, drops), 1, &[Fingerprint("acknowledged/lost-write")]);
    expect(replay(1, drops), 0, &[]);
    expect(replay(2, "raise IndexError"), 0, &[]);
}

#[test]
#[ignore = "slow: it needs Python"]
fn the_skeleton_passes_as_it_is_and_fails_without_its_syncs() {
    let folder = Folder::new("");
    expect(folder.run(&["init", "skeleton"]), 0, &[]);
    expect(folder.outcome(&["run", "skeleton.toml", "--seeds", "1..3"]), 0, &[Passed(3)]);
    let server = std::fs::read_to_string(folder.path("skeleton-server.py")).expect("`init` has written it");
    folder.write("skeleton-server.py", &server.replace("os.fsync(descriptor)", "pass"));
    expect(folder.outcome(&["run", "skeleton.toml", "--fail-fast", "--jobs", "1"]), 1, &[]);
}
