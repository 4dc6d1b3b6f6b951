//! Checks that files from earlier versions still run against the real servers that they name.

use crate::{
    read, reenact,
    released::{files_of, missing_fields},
    stdout,
};

#[test]
#[ignore = "slow: it needs redis and Python"]
fn a_campaign_of_redis_goes_on_with_its_released_clients() {
    let released = files_of("d6043f4");
    let folder = released.path().join("redis");
    let failure = "corpus/failures/acknowledged_lost-write-48ef26ad/original.toml";
    // Other versions of the programs give other times, so the plan gets several seeds.
    let replayed = stdout(&reenact(&folder, &["replay", failure, "--seeds", "1..5", "--fail-fast", "--jobs", "1"]), 1);
    assert!(replayed.contains("acknowledged/lost-write"), "{replayed}");
    let campaign =
        ["fuzz", "redis.toml", "--corpus", "corpus", "--new-build", "--seeds", "1..2", "--no-shrink", "--json"];
    let lines = stdout(&reenact(&folder, &campaign), 1);
    let events = |text: &str| {
        let all = text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).expect("each line is JSON"));
        all.map(|event| (event["event"].to_string(), event)).collect::<std::collections::BTreeMap<_, _>>()
    };
    let before = events(&read(released.path(), "fuzz-redis.json"));
    for (name, now) in events(&lines).iter().filter(|(name, _)| ["\"start\"", "\"run\""].contains(&&name[..])) {
        assert_eq!(missing_fields(&before[name], now), Vec::<String>::new(), "{now}");
    }
}
