//! Checks that files from earlier versions still run against the real servers that they name.

use crate::{reenact, released::files_of, stdout};

#[test]
#[ignore = "slow: it needs redis and Python"]
fn a_campaign_of_redis_goes_on_with_its_released_clients() {
    let released = files_of("d6043f4");
    let folder = released.path().join("redis");
    let failure = "corpus/failures/acknowledged_lost-write-48ef26ad/original.toml";
    // Other versions of the programs give other times, so the plan gets several seeds.
    let replayed = stdout(&reenact(&folder, &["replay", failure, "--seeds", "1..5", "--fail-fast", "--jobs", "1"]), 1);
    assert!(replayed.contains("acknowledged/lost-write"), "{replayed}");
    let campaign = ["fuzz", "redis.toml", "--corpus", "corpus", "--new-build", "--seeds", "1..2", "--no-shrink"];
    let text = stdout(&reenact(&folder, &campaign), 1);
    assert!(text.contains("1 of 1 saved failures still exist"), "{text}");
}
