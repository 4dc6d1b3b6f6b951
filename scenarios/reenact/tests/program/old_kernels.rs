//! Checks that plans saved by earlier releases still run on their release's version of the simulated kernel. All other
//! tests use the newest version.

use crate::{read, reenact, released::files_of, stdout, write};

/// A saved plan of each kernel version, by release, directory and file. The first two do not name their version.
const KERNEL_1: [&str; 3] = ["605ba12", ".", "faults-2.toml"];
const KERNEL_2: [&str; 3] = ["57989555", "jobs", "lost-delivery.toml"];
const KERNEL_3: [&str; 3] = ["bd0db542", "redis", "faults-7.toml"];
const KERNEL_4: [&str; 3] = ["31da16b9", "redis", "faults-7.toml"];

/// The node logs one behaviour that kernel 2 changed, and one that kernel 3 changed.
const PROBE: &str = r#"[node.db]
command = """
grep -q nameserver /etc/resolv.conf && names=yes || names=no
touch -d @0 file; [ $(stat -c %Y file) = 0 ] && early=yes || early=no
echo "name server: $names, early file times: $early"; exec sleep 100"""
ready = "true"
[run]
time = "1s"
"#;

/// Returns a saved plan with `PROBE` as its system, and without its steps. Its knobs and its record stay.
fn with_probe([release, directory, file]: [&str; 3]) -> String {
    let saved = read(&files_of(release).path().join(directory), file);
    let (head, rest) = saved.split_once("system = '''\n").expect("the plan has a system");
    let (_, rest) = rest.split_once("'''\n").expect("the system ends");
    let knobs = rest.lines().find(|line| line.starts_with("knobs = ")).unwrap_or_default();
    let (_, record) = rest.split_once("\n[recorded]").expect("the plan has a record");
    format!("{head}system = '''\n{PROBE}'''\n{knobs}\n[recorded]{record}")
}

/// Replays a plan, and returns the line that `PROBE` logged.
fn observed(plan: &str) -> String {
    let folder = tempfile::tempdir().expect("a temporary directory");
    write(folder.path(), "plan.toml", plan);
    // With a seed, `replay` does not compare the run with the record.
    let output = reenact(folder.path(), &["replay", "plan.toml", "--seeds", "1", "--log", "info"]);
    let text = stdout(&output, 0) + &String::from_utf8_lossy(&output.stderr);
    let start = text.find("name server: ").unwrap_or_else(|| panic!("{text}"));
    text[start..].lines().next().unwrap_or_default().to_owned()
}

#[test]
fn a_plan_of_release_0_2_0_runs_on_kernel_1() {
    assert_eq!(observed(&with_probe(KERNEL_1)), "name server: no, early file times: no");
}

#[test]
fn a_plan_of_release_0_5_0_runs_on_kernel_2() {
    assert_eq!(observed(&with_probe(KERNEL_2)), "name server: yes, early file times: no");
}

#[test]
fn a_plan_of_release_0_6_0_runs_on_kernel_3() {
    assert_eq!(observed(&with_probe(KERNEL_3)), "name server: yes, early file times: yes");
}

#[test]
fn the_key_selects_an_old_kernel_without_any_knob() {
    for (version, expected) in [(1, "no, early file times: no"), (2, "yes, early file times: no")] {
        let head = format!("reenact = 1\nscenario = 'hand-written'\nseed = '1'\nkernel = {version}\n");
        assert_eq!(observed(&format!("{head}system = '''\n{PROBE}'''\n")), format!("name server: {expected}"));
    }
}

#[test]
#[ignore = "slow: it needs redis"]
fn the_saved_plans_of_each_kernel_show_their_failures() {
    for ([release, directory, file], fingerprint) in [
        (KERNEL_1, "programs-go-on/ended/"),
        (KERNEL_2, "survives/changed/data: job"),
        (KERNEL_3, "acknowledged/lost-write"),
        (KERNEL_4, "acknowledged/lost-write"),
    ] {
        let files = files_of(release);
        // `--bisect` skips the runs that explain a failure.
        let output = reenact(&files.path().join(directory), &["replay", file, "--bisect", "--json"]);
        let json: serde_json::Value = stdout(&output, 1).parse().expect("the output is JSON");
        let found = json["plans"][0]["runs"][0]["fingerprint"].as_str().unwrap_or_default();
        assert!(found.starts_with(fingerprint), "{release}: {found}");
    }
}
