//! Decides which releases a store may run.
//!
//! A release must be able to run beside the releases of the other stores, and it must be able to
//! read the store's directory. The directory may hold files of every release that the store has
//! ever run. PD therefore checks the whole history: two rollbacks may each be allowed, and yet the
//! last release could not read files of the first. This protects only members of the cluster: a
//! removed store with an unsuitable release retires by itself.

use sorted_vector_map::{SortedVectorMap, SortedVectorSet};

use super::stores::{Entry, Refused, Stores};
use crate::{
    region::StoreId,
    release::Release,
    wire::placement::{Reason, StoreState},
};

/// The names of the releases that each store has run.
#[derive(Debug, Default)]
pub(super) struct Releases(SortedVectorMap<StoreId, SortedVectorSet<String>>);

impl Releases {
    /// Loads the history of a store.
    pub(super) fn restore(&mut self, id: StoreId, names: impl IntoIterator<Item = String>) {
        self.0.entry(id).or_default().extend(names);
    }

    /// Records that a store runs a release. Returns the new history if the release is new to the
    /// store.
    pub(super) fn record(&mut self, id: StoreId, release: &str) -> Option<Vec<String>> {
        let names = self.0.entry(id).or_default();
        names.insert(release.to_owned()).then(|| names.iter().cloned().collect())
    }

    /// Refuses a release that cannot read the store's directory or cannot run beside the other
    /// stores.
    pub(super) fn check(&self, address: &str, release: &str, stores: &Stores) -> Result<(), Refused> {
        let row = |name: &str| Release::parse(name).map_err(|error| (Reason::Invalid, error.to_string()));
        let wanted = row(release)?;
        let is_alive = |(_, entry): &(StoreId, &Entry)| entry.state() != StoreState::Tombstone;
        for (id, entry) in stores.all().filter(is_alive) {
            let there = row(&entry.record.release)?;
            if entry.record.address != address {
                // A store that was admitted and has not registered yet may be unable to go back.
                let mut beside = vec![there];
                for name in self.0.get(&id).into_iter().flatten() {
                    beside.extend(Some(row(name)?).filter(|admitted| !there.reads_blobs_of(admitted)));
                }
                if let Some(other) = beside.into_iter().find(|other| !wanted.is_compatible_with(other)) {
                    return Err(refused(format!("release {wanted} cannot run beside release {other} of store {id}")));
                }
                continue;
            }
            wanted.change_from(there).map_err(|error| refused(error.to_string()))?;
            for name in self.0.get(&id).into_iter().flatten() {
                let earlier = row(name)?;
                if !wanted.reads_blobs_of(earlier) {
                    let detail = format!(
                        "release {wanted} cannot read the files of release {earlier}, which store {id} has run"
                    );
                    return Err(refused(detail));
                }
            }
        }
        Ok(())
    }
}

fn refused(detail: String) -> Refused {
    (Reason::ReleaseRefused, detail)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{env::Instant, wire::placement::Store};

    #[test]
    fn a_store_runs_only_releases_that_read_its_files_and_fit_the_other_stores() {
        let (mut stores, mut releases) = (Stores::default(), Releases::default());
        let mut run = |id: StoreId, release: &str| {
            let address = format!("store-{id}");
            releases.check(&address, release, &stores).map_err(|(reason, _)| reason)?;
            let record = Store { id, address, release: release.to_owned(), ..Store::default() };
            stores.register(record, Instant(0)).map_err(|(reason, _)| reason)?;
            releases.record(id, release);
            Ok(())
        };
        let refused = Err(Reason::ReleaseRefused);
        assert_eq!([run(1, "8.1.0"), run(2, "8.1.0"), run(3, "7.5.5")], [Ok(()), Ok(()), refused]);
        assert_eq!([run(1, "8.1.2"), run(1, "8.5.0"), run(1, "8.1.0")], [Ok(()), Ok(()), refused]);
        assert_eq!(run(1, "8.1.2"), Ok(()), "8.1.2 reads the files of 8.5.0");
        assert_eq!(run(1, "8.1.0"), refused, "8.1.0 cannot read the files of 8.5.0");
        assert_eq!([run(2, "8.1.2"), run(2, "8.1.0")], [Ok(()), Ok(())], "store 2 has no files of 8.5.0");
    }

    #[test]
    fn a_release_must_fit_one_that_is_admitted_and_has_no_way_back() {
        let (mut stores, mut releases) = (Stores::default(), Releases::default());
        for id in [1, 2] {
            let record = Store { id, address: format!("store-{id}"), release: "6.1.0".into(), ..Store::default() };
            stores.register(record, Instant(0)).unwrap();
        }
        assert!(releases.check("store-2", "8.1.0", &stores).is_ok());
        releases.record(1, "7.5.5");
        let refusal = releases.check("store-2", "8.1.0", &stores).map_err(|(reason, _)| reason);
        assert_eq!(refusal, Err(Reason::ReleaseRefused));
    }
}
