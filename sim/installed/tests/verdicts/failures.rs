//! Tests the structured fields of a failure (subject, machine, exit status and step), in `--json` and in saved plans.

use serde_json::{Value, json};

use crate::{folder::Folder, promises::CLOCK, workloads};

/// A harmless fault of another machine follows the kill, so the step concerned is not simply the last one.
const KILL: &str = "{ at = '0.5s', do = 'kill', node = 'db', down = '100ms' }, \
                    { at = '0.55s', do = 'clock', node = 'relay', by = '1ms' }";

/// Returns the only run of a plan with this system file and these steps.
fn replay(folder: &Folder, system: &str, steps: &str) -> Value {
    folder.replay(system, steps).runs.remove(0)
}

/// Asserts that an object has these fields, among others.
#[track_caller]
fn assert_has(object: &Value, fields: &Value) {
    for (key, value) in fields.as_object().expect("the fields are an object") {
        assert_eq!(&object[key], value, "`{key}` of {object:#}");
    }
}

fn keys(switch: &str) -> String {
    format!(
        "[node.db]\ncommand = '/here/keeper serve log --{switch}'\n[node.relay]\ncommand = '/here/keeper relay db'\n\
         [client]\ncommand = './keeper work'\ndump = './keeper dump $NODE'\nkeys = 4\nevery = '20ms'\n\
         [run]\ntime = '1s'\nrecovery = '3s'\nalarms = ['never printed', 'corrupt']\n"
    )
}

#[test]
fn a_failure_of_a_program_names_its_machine_its_step_and_how_it_ended() {
    let folder = Folder::new("");
    let exits = keys("").replacen("'/here/", "'if [ -e log ]; then exit 7; fi; exec /here/", 1);
    for (system, fields) in [
        (exits, json!({ "check": "programs-go-on", "exit_status": 7, "signal": null })),
        (keys("child-crashes"), json!({ "check": "programs-go-on", "exit_status": null, "signal": 11 })),
        (keys("complains"), json!({ "check": "no-alarms", "subject": { "kind": "alarm", "name": "corrupt" } })),
    ] {
        let steps = KILL.replace("100ms", "200ms");
        let run = replay(&folder, &system, &steps);
        assert_has(&run["failures"][0], &fields);
        assert_has(&run["failures"][0], &json!({ "machine": "db", "machine_kind": "db", "step": 1 }));
        assert_eq!(run["failures"][0]["fingerprint"], run["fingerprint"]);
    }
}

#[test]
fn a_failure_of_data_names_its_key_or_its_element() {
    let folder = Folder::new("");
    for (system, steps, check, kind) in [
        (keys("loses"), KILL, "acknowledged", "key"),
        (keys("differs"), CLOCK, "machines-agree", "key"),
        (keys("stale").replace("keys = 4", "keys = 4\nlinearizable = true"), CLOCK, "linearizable", "key"),
        (workloads::system("set", "stale", None), CLOCK, "set", "element"),
    ] {
        let failure = &replay(&folder, &system, steps)["failures"][0];
        assert_has(failure, &json!({ "check": check }));
        assert_has(&failure["subject"], &json!({ "kind": kind }));
        let name = failure["subject"]["name"].as_str().expect("a subject has a name");
        assert!(!name.is_empty() && failure["message"].as_str().unwrap().contains(name), "{failure:#}");
    }
}

#[test]
fn the_report_of_a_stale_read_has_both_writes_and_the_machine_that_answered() {
    let folder = Folder::new("");
    folder.write_plan(&keys("stale").replace("keys = 4", "keys = 4\nlinearizable = true"), CLOCK);
    let (_, report) = folder.run(&["replay", "plan.toml"]);
    for phrase in crate::wording::STALE_READ_STORY {
        assert!(report.contains(phrase), "{report}");
    }
}

#[test]
fn a_pass_has_evidence_and_no_failure() {
    let run = replay(&Folder::new(""), &keys(""), KILL);
    assert_has(&run, &json!({ "class": "pass", "failures": [] }));
    let evidence = &run["evidence"];
    assert!(evidence["checked"]["acknowledged"].as_u64() > Some(0), "{evidence:#}");
    assert!(evidence["operations"]["succeeded"].as_u64() > Some(0), "{evidence:#}");
    assert!(evidence["met"].as_array().unwrap().iter().any(|met| met["term"] == json!(["fault", "kill"])));
}

#[test]
fn each_kind_of_differing_line_is_a_failure() {
    let system = "[node.db]\ncommand = '/here/keeper records lazy'\n[run]\nrecovery = '3s'\n\
                  [workload.operations]\napply = './keeper apply $NODE'\ngenerate = 'echo put c size=1'\n\
                  [invariant.state]\ncommand = './keeper fields $NODE'\nholds = 'survives'\n";
    // This draw loses all unsynced writes.
    let steps = "{ at = '0s', do = 'apply', operations = ['put a colour=red size=1'] }, \
                 { after = 1, do = 'power-loss', node = 'db', disk = 'posix', draw = 5 }";
    let run = replay(&Folder::new(""), system, steps);
    assert_eq!(run["failures"].as_array().map(Vec::len), Some(2), "{run:#}");
    for (position, kind) in ["colour", "size"].into_iter().enumerate() {
        let subject = json!({ "kind": "line", "name": kind, "invariant": "state" });
        let fingerprint = format!("survives/lost/state: {kind}");
        assert_has(&run["failures"][position], &json!({ "subject": subject, "fingerprint": fingerprint }));
    }
}

#[test]
fn each_failing_case_is_a_failure_and_the_saved_plan_records_the_first() {
    let folder = Folder::new("");
    folder.write("check.sh", "echo 'not ok 1 - saves'; echo 'ok 2 - lists'; echo 'not ok 3 - loads'; exit 4\n");
    let json = folder.outcome(&["test", "--seed", "1", "--results", "-", "--", "sh check.sh"]).json;
    let run = &json["failures"][0];
    assert_eq!(run["failures"].as_array().map(Vec::len), Some(2), "{json:#}");
    for (position, name) in ["loads", "saves"].into_iter().enumerate() {
        let fields = json!({ "subject": { "kind": "test-case", "name": name }, "exit_status": 4 });
        assert_has(&run["failures"][position], &fields);
    }
    let plan = run["plan"].as_str().expect("the plan is saved");
    let text = std::fs::read_to_string(folder.path(plan)).unwrap();
    assert!(text.contains("\nsubject = { kind = \"test-case\", name = \"loads\" }\n"), "{text}");
    let replayed = &folder.outcome(&["replay", plan]).json["plans"][0];
    assert_eq!(replayed["as_recorded"], true);
    assert_eq!(replayed["runs"][0]["failures"], run["failures"]);
}
