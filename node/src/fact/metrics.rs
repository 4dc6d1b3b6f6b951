//! The Prometheus metrics of a node. Each metric is derived from one or more facts.

use env::real::{
    Metric, MetricTable,
    Source::{self, Between, Count},
};

/// All metrics of a node. The metric `facts` counts every fact by its name.
pub const METRICS: MetricTable = MetricTable { prefix: "reenact", events: ("facts", "fact"), metrics: ROWS };

const fn row(name: &'static str, help: &'static str, labels: &'static [&'static str], source: Source) -> Metric {
    Metric { name, help, labels, source }
}

const ROWS: &[Metric] = &[
    row("raft_role_changes", "Role changes of peers", &["role"], Count("role-changed")),
    row("raft_elections_won", "Elections won", &[], Count("elected")),
    row("requests_refused", "Refused requests, by reason", &["reason"], Count("request-refused")),
    row("region_transitions", "Changes of a region's range, epoch or peers", &["reason"], Count("region-changed")),
    row("region_splits", "Applied splits", &[], Count("split-applied")),
    row(
        "snapshots_building",
        "Snapshots that are being built",
        &[],
        Between("snapshot-generating", &["snapshot-generated", "snapshot-generate-failed"]),
    ),
    row("snapshots_built", "Snapshots built", &[], Count("snapshot-generated")),
    row("snapshots_applied", "Snapshots applied", &[], Count("snapshot-applied")),
    row("snapshot_build_failures", "Failed attempts to build a snapshot", &[], Count("snapshot-generate-failed")),
    row("snapshot_send_failures", "Failed attempts to send a snapshot", &[], Count("snapshot-send-failed")),
    row(
        "snapshot_receive_failures",
        "Snapshots that were not received completely",
        &[],
        Count("snapshot-receive-failed"),
    ),
    row("snapshot_apply_failures", "Snapshots that could not be applied", &[], Count("snapshot-apply-failed")),
    row("snapshot_files_removed", "Snapshot files removed, by reason", &["reason"], Count("snapshot-file-removing")),
    row("resolves", "Lookups of store addresses", &[], Count("resolve-asked")),
    row("resolve_failures", "Failed lookups of store addresses", &["reason"], Count("resolve-failed")),
    row("stores_blocked", "Stores that are treated as removed", &[], Count("store-blocked")),
    row("placement_reconnections", "New connections to the placement driver", &[], Count("placement-reconnected")),
    row("store_records", "Written store records, by state", &["state"], Count("placement-store-put")),
    row("placement_unreachable", "Failed calls of the placement driver", &[], Count("placement-unreachable")),
    row("engine_flushes", "Flushed memtables", &["family"], Count("engine-flushed")),
    row("engine_compactions", "Compactions", &["family"], Count("engine-compacted")),
    row("engine_corruptions", "Detected corruptions", &[], Count("engine-corruption")),
    row("cache_transitions", "State changes of cached regions", &["from", "to"], Count("cache-transition")),
    row("cache_loads", "Regions loaded into the cache", &[], Count("cache-loaded")),
    row("cache_load_failures", "Failed or cancelled loads of the cache", &["cause"], Count("cache-load-failed")),
    row(
        "cache_unexpected_states",
        "Regions evicted because of an unexpected state",
        &["at"],
        Count("cache-unexpected-state"),
    ),
    row("operators", "Running operators, by kind", &["kind"], Between("operator-created", &["operator-ended"])),
    row("operators_ended", "Ended operators", &["kind", "outcome"], Count("operator-ended")),
    row("recovery_stages", "Stages that unsafe recoveries have entered", &["stage"], Count("recovery-stage")),
];

#[cfg(test)]
mod tests {
    use env::real::Metrics;
    use events::FieldKind;

    use super::*;
    use crate::{
        fact::{Fact, FactSpec},
        store::fact::snapshot,
    };

    fn spec(name: &str) -> FactSpec {
        Fact::specs().into_iter().find(|spec| spec.name == name).unwrap_or_else(|| panic!("no fact is called `{name}`"))
    }

    #[test]
    fn every_row_names_facts_that_have_its_labels() {
        for Metric { name, labels, source, .. } in ROWS {
            let facts = match *source {
                Count(fact) => vec![fact],
                Between(begin, ends) => [&[begin], ends].concat(),
            };
            for fact in facts {
                let fields = spec(fact).fields;
                for label in *labels {
                    let kind = fields.iter().find(|(field, _)| field == label).map(|(_, kind)| kind);
                    let is_word = matches!(kind, Some(FieldKind::Text | FieldKind::Flag));
                    assert!(is_word, "{name}: `{label}` of `{fact}` is {kind:?}");
                }
            }
        }
    }

    #[test]
    fn a_failed_snapshot_build_no_longer_counts_as_building() {
        let metrics = Metrics::new(&METRICS);
        let (region, peer) = (1, 11);
        for attempt in 0..3 {
            metrics.count(&Fact::from(snapshot::Fact::Generating { region, peer, term: 5, index: 9, attempt }));
        }
        metrics.count(&Fact::from(snapshot::Fact::GenerateFailed { region, peer, attempt: 0, cause: "no".into() }));
        let text = metrics.render();
        assert!(text.lines().any(|line| line == "reenact_snapshots_building 2"), "{text}");
    }
}
