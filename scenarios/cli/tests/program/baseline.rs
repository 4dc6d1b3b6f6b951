//! Checks that a campaign fails if a kind of fact in `facts-baseline.toml` stops occurring.

use crate::{documents::repository, read, reenact, stdout, write};

#[test]
fn a_campaign_and_a_merge_of_its_shards_fail_if_a_kind_of_fact_has_vanished() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let baseline = read(repository(), "facts-baseline.toml");
    let fuzz = |more: &[&str]| reenact(folder.path(), &[&["fuzz", "--seeds", "1..24"], more].concat());
    write(folder.path(), "facts-baseline.toml", &baseline);
    stdout(&fuzz(&["--shard", "1/2"]), 0);
    stdout(&fuzz(&["--shard", "2/2"]), 0);
    let merge = || reenact(folder.path(), &["corpus", "merge", "target/reenact/corpus", "--corpus", "merged"]);
    stdout(&merge(), 0);
    stdout(&fuzz(&[]), 0);

    // The same runs, as if every run had once loaded a region in another way.
    let runs = baseline.lines().find_map(|line| line.strip_prefix("runs = ")).expect("the baseline has its runs");
    let earlier = format!("{baseline}\"cache-warmed\" = [{runs}, 0, 0, 0]\n");
    write(folder.path(), "facts-baseline.toml", &earlier);
    for text in [stdout(&merge(), 1), stdout(&fuzz(&[]), 1)] {
        assert!(text.contains("`cache-warmed` has vanished: 0 of 2"), "{text}");
    }

    stdout(&fuzz(&["--update-baseline"]), 2);
    assert_eq!(read(folder.path(), "facts-baseline.toml"), earlier, "so few runs make no baseline");
    write(folder.path(), "facts-baseline.toml", "runs = \"many\"\n");
    stdout(&fuzz(&[]), 2);
}
