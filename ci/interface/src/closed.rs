//! Checks that the list of accepted API differences is unchanged, and selects the hidden types in it that must still
//! match the latest release.
//!
//! An accepted difference breaks programs that were written for an older release. The list records the breaking changes
//! up to release 0.6.0, and must never grow.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::Xxh3;

use crate::{
    ACCEPTED, PAGE,
    listing::{Item, Listing},
    rules::{ALL, Problem},
};

/// The hash of the differences that release 0.6.0 accepted, without the comments.
const ACCEPTED_HASH: u64 = 0x3840_0cea_2e7e_6291;

/// The hidden, exhaustive types of release 0.5.0 that gained fields or variants in release 0.6.0. Listings normally
/// leave out new hidden members, but a literal or a `match` must name these, so they are promised.
const GROWN_TYPES: [&str; 6] = [
    "engine::fact::Fact",
    "node::store::fact::raft::Fact",
    "node::wire::recovery::ForceLeader",
    "node::wire::recovery::PeerReport",
    "raftlog::fact::Fact",
    "scenarios::plan::Action",
];

/// Checks that the accepted differences are unchanged, and that the stability page names each grown type.
pub fn check(accepted: &BTreeSet<String>, page: &str) -> Vec<Problem> {
    let hash = hash(accepted);
    let changed = (hash != ACCEPTED_HASH).then(|| format!("its hash is {hash:#018x}, not {ACCEPTED_HASH:#018x}"));
    let unnamed = GROWN_TYPES.into_iter().filter(|name| !page.contains(&format!("`{name}`")));
    let problems = [
        Problem::of(
            &format!("{ACCEPTED} is closed, but its differences changed"),
            changed,
            "restore the file; put new fields and variants into new types",
        ),
        Problem::of(
            &format!("{PAGE} does not name all types that differ between releases"),
            unnamed.map(str::to_owned),
            "add them to the page",
        ),
    ];
    problems.into_iter().flatten().collect()
}

fn hash(accepted: &BTreeSet<String>) -> u64 {
    let mut hash = Xxh3::new();
    for line in accepted {
        hash.update(line.as_bytes());
        hash.update(b"\n");
    }
    hash.digest()
}

/// Returns the fields and variants of the grown types in a release, without their methods and traits.
pub fn grown_types(release: &Listing) -> anyhow::Result<Vec<Item>> {
    let is_member = |line: &&String| line.starts_with("@::") || line.starts_with(ALL);
    let members = |name: &str| {
        let item = release.get(name).ok_or_else(|| anyhow::anyhow!("the release lacks the type `{name}`"))?;
        Ok(Item { paths: item.paths.clone(), lines: item.lines.iter().filter(is_member).cloned().collect() })
    };
    GROWN_TYPES.into_iter().map(members).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{read, releases, rules};

    fn root() -> &'static Path {
        Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
    }

    #[test]
    fn a_new_or_edited_difference_fails_but_a_new_comment_does_not() {
        let text = read(&root().join(ACCEPTED)).unwrap();
        let page = read(&root().join(PAGE)).unwrap();
        let problems = |text: &str| check(&rules::parse_accepted(text).unwrap(), &page).len();
        assert_eq!(problems(&format!("{text}\n# A comment.\n")), 0);
        assert_eq!(problems(&format!("{text}\n# A reason.\nbd0db542 a::S: all fields: +x\n")), 1);
        assert_eq!(problems(&text.replace("+Rewritten", "+Rewritten +Sealed")), 1);
    }

    #[test]
    fn the_listings_promise_the_members_that_release_0_6_0_added() {
        let releases = releases(root()).unwrap();
        let promises = |name: &str, member: &str| {
            let items = releases.iter().filter_map(|release| release.listing.get(name));
            items.flat_map(|item| &item.lines).any(|line| line.starts_with(&format!("@::{member}")))
        };
        let added = ["FileDropped::path", "RoundBegun", "dropped_merges", "pending", "Rewritten::path", "Read::key"];
        for (name, member) in GROWN_TYPES.into_iter().zip(added) {
            assert!(promises(name, member), "{name}::{member}");
        }
    }
}
