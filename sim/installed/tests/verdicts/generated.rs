//! Checks Reenact's verdicts on combinations of features, using random system files for a cluster of `keeper` machines.
//!
//! Without a switch that enables a bug, each file must pass. With one, it must fail, or its summary must name the
//! violated property as not tested. Most wrong verdicts needed two features together, and handwritten tests do not
//! cover all pairs.
//!
//! | variable of the slow test | meaning |
//! |---|---|
//! | `REENACT_FIRST_FILE` | the first seed |
//! | `REENACT_FILES` | the number of seeds; each gives one file without a switch, and one with |
//! | `REENACT_KEEP_FILES` | a directory in which to save each file and its output |

#![allow(clippy::print_stdout, reason = "the counts are the result")]

mod features;
mod shards;
mod switches;
mod text;

use std::{collections::BTreeMap, env, fs, ops::Range, os::unix::fs::PermissionsExt as _, process::Command};

use harness::Seed;

use self::{
    features::{Features, Upgrade, pick},
    switches::Switch,
};
use crate::folder::Folder;

/// One of this many seeds gives a sharded system.
const SHARDED: u64 = 4;

#[test]
fn a_few_generated_files_get_the_right_verdict() {
    judge_all(1..3, false);
}

#[test]
#[ignore = "night: it runs many files, and some need Python"]
fn many_generated_files_get_the_right_verdict() {
    let number = |name, default| env::var(name).map_or(default, |text| text.parse().expect("the variable is a number"));
    let first: u64 = number("REENACT_FIRST_FILE", 100);
    judge_all(first..first + number("REENACT_FILES", 12), true);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    PassedAsItShould,
    FailedAsItShould,
    SaidNotTested,
    WrongFailure,
    WrongPass,
    /// Neither a pass nor a failure: the generator or Reenact is at fault.
    WrongStatus(i32),
}

fn judge_all(seeds: Range<u64>, has_python: bool) {
    let (mut counts, mut wrong) = (BTreeMap::new(), Vec::new());
    for (seed, has_switch) in seeds.flat_map(|seed| [(seed, false), (seed, true)]) {
        let side = if has_switch { "with" } else { "without" };
        let (verdict, report) = judge(seed, has_switch, has_python);
        *counts.entry((side, verdict)).or_insert(0) += 1;
        if verdict >= Verdict::WrongFailure {
            wrong.push(format!("==== seed {seed}, {side} a switch: {verdict:?}\n{report}"));
        }
    }
    counts.iter().for_each(|((side, verdict), count)| println!("{side} a switch: {count} × {verdict:?}"));
    assert!(wrong.is_empty(), "{} wrong verdicts\n{}", wrong.len(), wrong.join("\n"));
}

/// Draws a file and runs it. Returns the verdict, and a report with the file, the command and its output.
fn judge(seed: u64, has_switch: bool, has_python: bool) -> (Verdict, String) {
    let name = format!("{seed}-{}", if has_switch { "broken" } else { "sound" });
    let stream = &mut Seed::new(seed).split(u64::from(has_switch)).stream();
    if seed.is_multiple_of(SHARDED) {
        return shards::judge(stream, has_switch);
    }
    let mut features = Features::draw(stream, has_python);
    let switch = has_switch.then(|| Switch::draw(stream, &mut features));
    features.settle();
    let system = text::of(&features, switch.as_ref(), stream);
    let folder = folder(&system);
    // One scenario is cheaper than all, and no other can fail in its place.
    let wanted = switch.as_ref().and_then(Switch::scenario).or(features.wanted_plan.map(|plan| plan.0));
    let scenario = wanted.or(Some(pick(stream, &features.scenarios()))).filter(|_| stream.ratio(2, 3));
    let arguments = arguments(&folder, &features, scenario, stream.range(1..=1_000_000));
    let output = folder.line(&arguments);
    let status = output.status;
    let verdict = match (status, &switch) {
        (0, None) => Verdict::PassedAsItShould,
        (1, Some(switch)) if switch.is_found_in(&output) => Verdict::FailedAsItShould,
        (1, _) => Verdict::WrongFailure,
        (0, Some(switch)) if switch.is_named_in(&output, &["gaps", "lacking", "excuses"], &features) => {
            Verdict::SaidNotTested
        }
        (3, Some(switch)) if switch.is_named_in(&output, &["against"], &features) => Verdict::SaidNotTested,
        (0, Some(_)) => Verdict::WrongPass,
        _ => Verdict::WrongStatus(status),
    };
    let report = format!("{system}\n$ reenact {arguments}\n{output}");
    if let Ok(kept) = env::var("REENACT_KEEP_FILES") {
        folder.write("report.txt", &format!("{verdict:?}\n{report}"));
        fs::create_dir_all(&kept).expect("the directory can be made");
        let copy = Command::new("cp").arg("-aT").arg(folder.root()).arg(format!("{kept}/{name}")).status();
        assert!(copy.is_ok_and(|status| status.success()), "cannot copy the files to {kept}");
    }
    (verdict, report)
}

/// A folder with the system file, the clients in Python, and another release.
fn folder(system: &str) -> Folder {
    let (folder, client) = (Folder::new(system), include_str!("../programs/keeper/client.py"));
    folder.write("client.py", client);
    folder.write("notes.txt", &(1..=12).map(|number| format!("note {number}\n")).collect::<String>());
    folder.write("cas.py", &client.replace("run(", "run(cas=lambda *words: ask('cas', *words) == '1',"));
    folder.write("workloads.py", include_str!("../programs/keeper/workloads.py"));
    folder.write("new/keeper", "#!/bin/sh\nRELEASE=new exec /here/keeper \"$@\"\n");
    fs::set_permissions(folder.path("new/keeper"), fs::Permissions::from_mode(0o755)).expect("the file is there");
    folder
}

/// The command. Its seed is `from`, or the next one whose plan has what the file wants.
fn arguments(folder: &Folder, features: &Features, scenario: Option<&str>, from: u64) -> String {
    let release = if features.upgrade == Some(Upgrade::Path) { " --upgrade-path new" } else { "" };
    let suits = |seed: &u64| {
        features.wanted_plan.is_none_or(|(scenario, text, is_wanted)| {
            let arguments = format!("plan system.toml {scenario} --seed {seed}{release}");
            folder.run(&arguments.split(' ').collect::<Vec<_>>()).1.contains(text) == is_wanted
        })
    };
    let first = (from..from + 200).find(suits).unwrap_or(from);
    let scenario = scenario.map(|name| format!(" {name}")).unwrap_or_default();
    format!("run system.toml{scenario} --jobs 1 --fail-fast --seed {first}{release}")
}
