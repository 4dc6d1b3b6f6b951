//! Checks that this repository's findings fail with the same trace on hosts disguised by `disguise.sh`, and in a
//! container.

use std::{collections::BTreeSet, path::Path, process::Command};

use crate::{
    docker::Image,
    place::{DISGUISES, Place, expect, succeed, trace},
};

/// A folder with the findings and their system files, at the same paths as in the repository.
pub fn place() -> Place {
    let place = Place::new();
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios/installed");
    let target = place.work().join("scenarios/installed");
    std::fs::create_dir_all(&target).expect("the folder is writable");
    succeed(Command::new("cp").arg("-R").args([own.join("findings"), own.join("systems"), target]));
    place
}

/// The finding that takes the least time.
pub const REDIS: &str = "scenarios/installed/findings/redis-never-starts-again.toml";

/// The trace of a finding, which must fail. With `--bisect`, no further runs explain the failure.
pub fn trace_of(mut command: Command, finding: &str) -> String {
    trace(&expect(command.args(["replay", "--bisect", finding]), 1)).to_owned()
}

#[test]
#[ignore = "slow: it needs servers"]
fn redis_fails_in_the_same_way_on_disguised_computers() {
    let place = place();
    let plain = trace_of(place.command("plain"), REDIS);
    for disguise in DISGUISES {
        assert_eq!(trace_of(place.command(disguise), REDIS), plain, "with the disguise `{disguise}`");
    }
}

/// It takes several minutes, so only `ci/jobs/hosts` runs it. `REENACT_FINDINGS` limits the number of findings.
#[test]
#[ignore = "night: it replays all findings"]
fn nightly_all_findings_fail_in_the_same_way_everywhere() {
    let place = place();
    let image = Image::new(&place, &[]);
    let folder = "scenarios/installed/findings";
    let files = std::fs::read_dir(place.work().join(folder)).expect("there are findings").flatten();
    let mut different = Vec::new();
    let names = files.map(|file| format!("{folder}/{}", file.file_name().display()));
    let plans: BTreeSet<String> = names.filter(|name| name.ends_with(".toml")).collect();
    let most = std::env::var("REENACT_FINDINGS").map_or(Ok(plans.len()), |most| most.parse());
    for finding in plans.into_iter().take(most.ok().filter(|most| *most > 0).expect("the test needs some findings")) {
        let plain = trace_of(place.command("plain"), &finding);
        let disguised = DISGUISES.map(|disguise| (disguise, place.command(disguise)));
        let container = ("container", image.command(&["--volume=/usr:/usr:ro", "--user=1000"], true));
        for (computer, command) in disguised.into_iter().chain([container]) {
            let found = trace_of(command, &finding);
            different
                .extend((found != plain).then(|| format!("{finding} on `{computer}`: {found} in place of {plain}")));
        }
    }
    assert!(different.is_empty(), "{different:#?}");
}
