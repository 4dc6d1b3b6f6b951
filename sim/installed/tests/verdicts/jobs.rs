//! Tests the `jobs` workload, in which each accepted job must be done exactly once, in any order.

use crate::{
    folder::Folder,
    outcome::{
        Sign::{All, Checked, Fingerprint, Not, Quotes, Says, WithoutFaults},
        expect,
    },
    wording,
};

/// The machine `worker` looks for new jobs in the log of `queue`, and notes each one in `results` after a while.
const SYSTEM: &str = "[node.queue]\ncommand = 'exec /here/keeper services log --'\nholds = 'nothing'\n\
    [node.results]\ncommand = 'exec /here/keeper services log --'\n\
    [node.worker]\ncommand = 'sh /here/worker'\nholds = 'nothing'\nready = 'true'\n\
    [workload.jobs]\nsubmit = './keeper add queue $VALUE'\ncompleted = './keeper elements results'\n\
    every = '400ms'\nclients = 1\n[run]\ntime = '2s'\nrecovery = '4s'\n";

const KILL: &str =
    "{ on = { fact = 'log', line = 'took *' }, within = '2s', do = 'kill', node = 'worker', down = '10ms' }";

/// Returns a directory with a worker that takes each job, and then does it. `recover` runs at its restart.
fn with_worker(recover: &str) -> Folder {
    let folder = Folder::new("").explaining();
    let work = "work() { sleep 0.3; /here/keeper add results $1 && mkdir $1/done; }";
    let take = "for job in $(/here/keeper elements queue); do [ -e $job ] || { mkdir $job; echo took $job; work $job & }; done";
    let open = "open() { for job in *; do [ -e $job/done ] || echo $job; done; }";
    // A control waits for minutes, so the worker slows down.
    let poll = format!("for turn in $(seq 20); do {take}; sleep 0.5; done; while :; do {take}; sleep 20; done");
    folder.write("worker", &format!("{work}\n{open}\n[ -n \"$FIRST\" ] || {{ {recover}; }}\n{poll}"));
    folder
}

/// Does the open jobs after this number of seconds.
fn retry(seconds: u64) -> String {
    format!("for job in $(open); do (sleep {seconds}; work $job) & done")
}

#[test]
fn a_job_may_be_late_but_not_lost_or_done_twice() {
    with_worker(&retry(2)).expect(SYSTEM, KILL, 0, Checked("jobs"));
    with_worker("true").expect(SYSTEM, KILL, 1, All(&[Fingerprint("jobs/lost"), Says(wording::JOB_NOT_DONE)]));
    // The second copy comes after all jobs were done.
    let again = format!("{}; (sleep 5; /here/keeper add results 1) & true", retry(0));
    with_worker(&again).expect(SYSTEM, KILL, 1, All(&[Fingerprint("jobs/doubled"), Quotes("job 1 ")]));
}

#[test]
fn a_control_tells_a_late_job_from_a_lost_one() {
    for (recover, is_late) in [(retry(30), true), ("true".to_owned(), false)] {
        let folder = with_worker(&recover);
        folder.write_plan(SYSTEM, KILL);
        let verdict = if is_late {
            Says(wording::ONLY_LATE)
        } else {
            All(&[Says(wording::STILL_MISSING), Not(&Says(wording::ONLY_LATE))])
        };
        expect(folder.run(&["replay", "plan.toml"]), 1, &[Says(wording::WAITED), Says(wording::WORKER_LOGS), verdict]);
    }
}

#[test]
fn a_run_without_faults_waits_for_a_late_duplicate_too() {
    let system = SYSTEM.replace("sh /here/worker", "(sleep 9; /here/keeper add results 1) & sh /here/worker");
    let system = system.replace("recovery = '4s'", "recovery = '10s'");
    with_worker("true").expect(&system, "", 1, Fingerprint("jobs/doubled"));
    let pause = "{ at = '1s', do = 'pause', node = 'queue', for = '1ms' }";
    expect(with_worker("true").blame(&system, pause), 1, &[WithoutFaults("fails-alike")]);
}
