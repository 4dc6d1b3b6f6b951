//! Tests the fail-rs points of a server as faults.

use std::{fs, process::Command};

use crate::{
    folder::Folder,
    outcome::{
        Sign::{All, Doubt, Excuse, Fact, Fingerprint, Gap, Lacked, Met, NoVerdict, Passed, Prints, Quotes, Unmet},
        expect,
    },
};

const MANIFEST: &str = r#"
package = { name = "server", edition = "2021" }
dependencies.fail = { version = "0.5", features = ["failpoints"] }
[workspace]
"#;

/// Saves every 100 ms. Its argument says how it reacts to an error.
const SERVER: &str = r#"
fn save() -> Result<(), ()> {
    fail::fail_point!("save", |_| Err(()));
    fail::fail_point!("plain");
    Ok(())
}

fn main() {
    let _points = fail::FailScenario::setup();
    let reaction = std::env::args().nth(1).unwrap();
    if reaction == "configures" {
        fail::cfg("plain", "off").unwrap();
    }
    loop {
        match (save(), reaction.as_str()) {
            (Err(()), "panics") => panic!("the state is inconsistent"),
            (Err(()), "complains") => println!("DAMAGED"),
            (_, "prepares") => return,
            (Ok(()), "stumbles") if std::env::var("FAILPOINTS").is_ok() => panic!("the index is out of range"),
            _ => {}
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}
"#;

fn with_server() -> Folder {
    let folder = Folder::new("");
    folder.write("target/source/Cargo.toml", MANIFEST);
    folder.write("target/source/src/main.rs", SERVER);
    // This workspace has already downloaded fail-rs.
    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--quiet", "--offline", "--target-dir", "out"]).current_dir(folder.path("target/source"));
    assert!(cargo.status().is_ok_and(|status| status.success()));
    fs::rename(folder.path("target/source/out/debug/server"), folder.path("server")).unwrap();
    folder
}

fn system(reaction: &str, points: &str) -> String {
    format!(
        "[node.db]\ncommand = 'exec /here/server {reaction}'\nready = 'true'\nfailpoints = {{ {points} }}\n\
         [run]\ntime = '2s'\nrecovery = '3s'\nalarms = ['DAMAGED']\nfaults = ['kill']\nwithout = ['aimed-faults']\n"
    )
}

fn step(name: &str, action: &str) -> String {
    format!("{{ at = '100ms', do = 'failpoint', node = 'db', name = '{name}', action = '{action}', for = '1s' }}")
}

#[test]
#[ignore = "slow: it builds fail-rs"]
fn failpoints_are_faults_and_excuse_only_their_own_panics() {
    let folder = with_server();
    let with = |reaction| system(reaction, "save = ['return', 'panic']");
    let reached = [Fact("failpoint-reached", 1), Met(&["failpoint", "save"])];
    folder.expect(&with("retries"), &step("save", "return"), 0, All(&reached));
    folder.expect(&with("complains"), &step("save", "3*off->1*return"), 1, Fingerprint("no-alarms/"));
    folder.expect(&with("retries"), &step("save", "2*off->1*panic"), 0, Excuse(&["injected-panic"]));
    folder.expect(&with("panics"), &step("save", "return"), 1, Quotes("the state is inconsistent"));
    folder.expect(&with("stumbles"), &step("save", "2*off->1*panic"), 1, Quotes("the index is out of range"));
    // The action's own message excuses no other panic that contains it.
    folder.expect(&with("retries"), &step("save", "2*off->1*panic(index)"), 0, Excuse(&["injected-panic"]));
    folder.expect(&with("stumbles"), &step("save", "2*off->1*panic(index)"), 1, Quotes("the index is out of range"));
    folder.expect(&system("retries", "plain = 'return'"), &step("plain", "return"), 3, NoVerdict("failpoints"));

    // A script turns on another point, whose hits must not count.
    folder.write("start.sh", r#"FAILPOINTS="plain=off;$FAILPOINTS" exec /here/server "$@""#);
    let scripted = system("retries", "safe = 'return'").replace("/here/server", "sh /here/start.sh");
    let unknown = [Fact("failpoint-reached", 0), Gap(&["shared-failpoint", "safe"])];
    folder.expect(&scripted, &step("safe", "1*return"), 0, All(&unknown));
    folder.expect(&system("configures", "safe = 'return'"), &step("safe", "1*return"), 0, All(&unknown));

    // The first process uses up its hit, and the second one has its own. Only a restart takes that away.
    for (first, starts) in [("true", 2), ("/here/server prepares", 3)] {
        let system = with("retries").replace("exec ", &format!("echo start-$((1 + 1)); {first} && exec "));
        let found = expect(folder.log(&system, &step("save", "1*return")), 0, &[]);
        assert_eq!(found.text.matches("start-2").count(), starts, "{found}");
    }

    // The default search turns the points on.
    let run = |system: String| {
        folder.write("system.toml", &system);
        folder.line("run system.toml --seeds 1..5 --fail-fast")
    };
    expect(run(with("retries")), 0, &[Passed(5), Met(&["failpoint", "save"])]);
    let failure = expect(run(with("complains")), 1, &[Fingerprint("no-alarms/")]);
    let plan = failure.run()["plan"].as_str().expect("the plan is saved").to_owned();
    expect(run(system("retries", "safe = 'return'")), 0, &[Unmet(&["failpoint", "safe"], &["never-hit"])]);
    // A default run is long enough to expect a hit.
    expect(folder.line("run system.toml"), 3, &[Doubt("never-met"), Unmet(&["failpoint", "safe"], &["never-hit"])]);
    folder.write("system.toml", &with("retries"));
    expect(folder.line("run system.toml"), 0, &[]);

    assert!(Command::new("strip").arg(folder.path("server")).status().is_ok_and(|status| status.success()));
    folder.expect(&with("retries"), &step("save", "return"), 0, Gap(&["unobserved-failpoint", "save"]));

    // A build without failpoints cannot hit the bug, so its pass proves nothing.
    folder.write("system.toml", &with("complains"));
    folder.write("server", "#!/bin/sh\nexec sleep 1d\n");
    expect(folder.line(&format!("replay {plan} --system system.toml")), 3, &[Lacked(&["failpoint", "save"])]);
}

#[test]
fn an_action_that_fail_rs_cannot_read_is_refused_with_its_place() {
    let folder = Folder::new(&system("retries", "save = 'sleep(1s)'"));
    expect(folder.run(&["run", "system.toml"]), 2, &[Prints("system.toml:4:"), Prints("`sleep(200)`")]);
}
