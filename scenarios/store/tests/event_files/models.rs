//! Checker test cases for reads, merges, operators, logs and records that differ from the checkers' models.

use node::{
    fact::{Mark, Marks},
    pd::fact as placement,
    raftlog::fact as raftlog,
    store::fact::{lifecycle, raft, region as regions},
};

use super::{
    Case, pair,
    run_builder::{RunBuilder, key, mark, region},
};

pub fn cases() -> Vec<Case> {
    [reads_and_merges(), placement_driver(), logs()].into_iter().flatten().flatten().collect()
}

fn peer(run: &mut RunBuilder) -> &mut RunBuilder {
    run.fact(1, raft::Fact::PeerCreated { region: 1, peer: 11, initialized: true });
    run.changed(1, &region(1, "", "m", 2), "create", 5)
}

fn reads_and_merges() -> Vec<[Case; 2]> {
    let read = |version, start, end| raft::Fact::ReadAdmitted { region: 1, version, start: key(start), end: key(end) };
    const READS: &str = "reads-match-their-region";
    let mut all = vec![
        pair(READS, "other-epoch", |run, is_wrong| _ = peer(run).fact(1, read(if is_wrong { 1 } else { 2 }, "a", ""))),
        pair(READS, "foreign-key", |run, is_wrong| {
            _ = peer(run).fact(1, read(2, if is_wrong { "m" } else { "a" }, ""))
        }),
        pair(READS, "foreign-key", |run, is_wrong| {
            _ = peer(run).fact(1, read(2, "a", if is_wrong { "n" } else { "m" }))
        }),
    ];
    for (rule, wrong) in [
        ("not-carried/range", ("x", 8, 20, 40)),
        ("not-carried/version", ("", 7, 20, 40)),
        ("not-carried/safe point", ("", 8, 10, 40)),
        ("not-carried/newest timestamp", ("", 8, 20, 30)),
    ] {
        all.push(pair("merges-carry-counters", rule, |run, is_wrong| {
            let (end, version, safe_point, newest) = if is_wrong { wrong } else { ("", 8, 20, 40) };
            let counters = |region, part: &'static str, safe_point, newest| regions::Fact::MergeCounters {
                region,
                part: part.into(),
                safe_point,
                newest,
            };
            run.fact(0, placement::Fact::SafePointRaised { timestamp: 20 });
            run.fact(1, counters(region(2, "", "m", 7), "source", 20, 40));
            run.fact(1, counters(region(1, "m", "", 3), "target", 10, 30));
            run.fact(1, regions::Fact::SafePointSet { region: 1, timestamp: safe_point });
            run.fact(1, counters(region(1, "", end, version), "merged", safe_point, newest));
        }));
    }
    all
}

fn placement_driver() -> Vec<[Case; 2]> {
    const STEPS: &str = "steps-match-their-epoch";
    const RECORDS: &str = "accepted-changes-survive";
    let known = |version| placement::Fact::RegionKnown { region: region(1, "", "", version), leader: 11, term: 6 };
    let conf_ver = region(1, "", "", 1).epoch.conf_ver;
    let rule = || placement::Fact::RulePut { table: 1, start: key(""), end: key(""), count: 1 };
    let restart = |run: &mut RunBuilder, rules: &[placement::Fact], ids| {
        run.kill(0).start(0).fact(0, placement::Fact::Started { stores: 0, regions: 0 });
        rules.iter().for_each(|rule| _ = run.fact(0, rule.clone()));
        run.fact(0, placement::Fact::Recovered { deleted: 0, ids, timestamps: 0 });
    };
    vec![
        pair(STEPS, "older-epoch-accepted", |run, is_wrong| {
            _ = run.fact(0, known(2)).fact(0, known(if is_wrong { 1 } else { 3 }))
        }),
        pair(STEPS, "stale-step-sent", |run, is_wrong| {
            run.fact(0, known(2))
                .fact(0, placement::Fact::StepSent { region: 1, version: 2 - u64::from(is_wrong), conf_ver });
        }),
        pair(STEPS, "stale-step-taken", |run, is_wrong| {
            peer(run)
                .fact(1, regions::Fact::StepTaken { region: 1, peer: 11, version: 2 - u64::from(is_wrong), conf_ver });
        }),
        pair(RECORDS, "record-differs", |run, is_wrong| {
            run.fact(0, placement::Fact::Saving { changes: 1 }).fact(0, rule());
            restart(run, &[rule()][usize::from(is_wrong)..], 0);
        }),
        // The placement driver may have saved a rule without a report, but a removed rule stays away.
        pair(RECORDS, "record-differs", |run, is_wrong| {
            run.fact(0, placement::Fact::Saving { changes: 1 });
            if is_wrong {
                run.fact(0, placement::Fact::RuleRemoved { table: 1 });
            }
            restart(run, &[rule()], 0);
        }),
        pair(RECORDS, "count-falls", |run, is_wrong| {
            restart(run.fact(0, placement::Fact::IdsReserved { upto: 1_000 }), &[], if is_wrong { 999 } else { 1_000 });
        }),
    ]
}

fn logs() -> Vec<[Case; 2]> {
    const CHECK: &str = "log-matches-model";
    let synced = || raftlog::Fact::Synced { file: "raft/1.log".into(), end: 10 };
    let recover = |run: &mut RunBuilder, last| {
        run.start(1).fact(1, raftlog::Fact::Opened { regions: 1, records: 1, torn: 0 });
        let marks = written(last);
        run.fact(1, raftlog::Fact::Recovered { region: 1, peer: 11, first: 6, marks, term: 0, vote: 0, commit: 0 });
        run.fact(1, lifecycle::Fact::Started { store: 1, release: "8.1.0".into(), peers: 0 });
    };
    vec![
        pair(CHECK, "gap", |run, is_wrong| {
            _ = run.appended(1, 6, 7, 6, 10).appended(1, 8 + u64::from(is_wrong), 9, 6, 20)
        }),
        pair(CHECK, "merge-lacks-entries", |run, is_wrong| {
            let min_index = if is_wrong { 5 } else { 6 };
            run.appended(1, 6, 7, 6, 10);
            run.fact(1, regions::Fact::MergePrepared { region: 1, peer: 11, target: 2, index: 7, min_index });
        }),
        pair(CHECK, "read-differs", |run, is_wrong| {
            run.appended(1, 6, 7, 6, 10);
            let marks = written(7);
            let changed = |mark: &Mark| Mark { digest: mark.digest ^ u64::from(is_wrong), ..*mark };
            run.fact(1, raft::Fact::Fetched { region: 1, low: 6, marks: Marks(marks.0.iter().map(changed).collect()) });
        }),
        pair(CHECK, "recovery-differs/synced entries are lost", |run, is_wrong| {
            run.appended(1, 6, 8, 6, 10).fact(1, synced()).appended(1, 9, 9, 6, 20).crash(1);
            recover(run, if is_wrong { 7 } else { 8 });
        }),
        pair(CHECK, "recovery-differs/it differs after a clean stop", |run, is_wrong| {
            run.appended(1, 6, 8, 6, 10).fact(1, lifecycle::Fact::Stopped { store: 1 }).kill(1);
            recover(run, if is_wrong { 7 } else { 8 });
        }),
    ]
}

/// The entries of term 6, from index 6 on.
fn written(last: u64) -> Marks {
    Marks((6..=last).map(|index| mark(index, 6)).collect())
}
