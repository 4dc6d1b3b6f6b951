//! The names of everything that the evidence of a run is about, with their words.
//!
//! Plans and corpora keep the kind of a term and its names, so a kind never changes. Its words may, because commands
//! make them only for printing. In the words, `{0}` stands for the first name, and so on.

use harness::evidence::Term;

/// Makes an enum for each table. A row has the variant, its kind, and its words.
macro_rules! terms {
    ($($(#[$doc:meta])* $table:ident { $($(#[$row_doc:meta])* $variant:ident $kind:literal $words:literal,)* })*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
            pub enum $table { $($(#[$row_doc])* $variant,)* }

            impl $table {
                /// The term with these names.
                pub fn with(self, names: &[&str]) -> Term {
                    Term::new(match self { $(Self::$variant => $kind,)* }, names)
                }

                /// The row of a term, if it is in this table.
                #[allow(dead_code, reason = "some tables are only written")]
                pub fn of_term(term: &Term) -> Option<Self> {
                    match term.kind() { $($kind => Some(Self::$variant),)* _ => None }
                }
            }

            impl From<$table> for Term {
                fn from(row: $table) -> Self {
                    row.with(&[])
                }
            }
        )*

        /// The kind and the words of each row.
        const ROWS: &[(&str, &str)] = &[$($(($kind, $words),)*)*];
    };
}

terms! {
    /// A sort of obligation, by the evidence that meets it.
    Sort {
        /// The checker of the workload has checked a result.
        Workload "workload" "the workload `{0}`",
        /// A function of a workload, or an operation on keys, has gone on working after the trial.
        Function "function" "the function `{0}` of `{1}`",
        /// An `acquire` has found the lease held.
        Exclusion "exclusion" "the exclusion in the workload `{0}`",
        /// The workload was checked in a run with this admin table, or with an upgrade.
        Pair "pair" "`{1}` with the workload `{0}`",
        /// A plan has had the operations in this file.
        Input "input" "the file of operations `{0}`",
        /// A `cas` with a wrong value was refused, in a history whose order was checked.
        Comparison "comparison" "the comparison of `cas`",
        /// The output of `dump` was compared with the operations.
        Dump "dump" "`dump`",
        /// The machines that have each key were counted. The name is the value of `copies`.
        Copies "copy-count" "`copies = {0}`",
        /// `verify` has given its verdict.
        Verify "verify" "`verify`",
        /// A client with its own checks, `verify` or a singleton driver has worked after the first fault.
        Test "test" "the test under faults",
        /// The command of the table `test` has ended.
        OwnTest "own-test" "the test",
        /// The last step of an admin table has succeeded.
        Admin "admin" "the admin table `{0}`",
        /// The answers that a property of an invariant needs were compared.
        Invariant "invariant" "the invariant `{0}`, as `{1}`",
        /// A step has asked for the role, and got a machine.
        Role "role" "the role `{0}`",
        /// A pattern of `logs` has matched a file.
        Logs "logs" "the log files `{0}` of `{1}`",
        /// A pattern of `damage` has matched a file with data.
        Pattern "pattern" "the pattern `{0}` in `damage` of `{1}`",
        /// A file that matches a pattern of `damage` was damaged.
        Damage "damage" "damage to `{0}` of `{1}`",
        /// A spare machine has started.
        Spare "spare" "the spare machine `{0}`",
        /// A machine was ready in the other release.
        Upgrade "upgrade" "the other release of `{0}`",
        /// A machine was ready in the first release again.
        Rollback "rollback" "the rollback of `{0}`",
        /// The server of a node has come from the directory of a release, and differs from that of the other one.
        Folder "release-in" "the release in {0}",
        /// A command of a test template has ended by itself, after the first one.
        Template "templates" "the test templates",
        /// This command of a template has ended by itself.
        Command "test-command" "the test command `{0}`",
        /// No recording run has had a violation that is not known. Only the lack of this is reported.
        Recording "recording" "the recording run",
        /// A recording run has seen this situation to its end. Only the lack of this is reported.
        Situation "situation" "all crash points of `{0}`",
        /// A word of `--focus` names something that the search can aim at. Only the lack of this is reported.
        Focus "focus" "the focus `{0}`",
        /// A fault of this kind has taken effect. A fault of the disk must also have let a call fail.
        Fault "fault" "the fault `{0}`",
    }

    /// The reason why a run has not met an obligation.
    Why {
        NotDrawn "not-drawn" "no run drew it",
        NoResult "no-result" "no run checked a result of it",
        FailsEarly "fails-early" "it fails before the first step",
        NoLaterSuccess "no-success" "it never succeeded after the trial",
        FewSuccesses "few-successes" "hardly any of its calls among the faults succeeded",
        FailsAfterTrial "fails-after-trial"
            "it kept failing after the trial, also while no fault lasted; let the client reconnect",
        NeverHeld "never-held" "no `acquire` found it held",
        NotTogether "not-together" "no run had both",
        NoRefusal "no-refusal" "no `cas` with a wrong value was refused",
        NotLinearizable "not-linearizable" "`linearizable = true` checks that",
        NotCompared "not-compared" "no run compared its output with operations on keys",
        NotReached "not-reached" "no run got to it",
        TestEndsEarly "test-ends-early"
            "it reached no machine after the first fault; let it work for `$SECONDS_TO_RUN`, or move its writes to \
             `setup` and its checks to `verify`",
        DriverEndsEarly "driver-ends-early"
            "its driver ended before the first fault; let it work for longer, or add a command `eventually_`",
        NotFinished "not-finished" "no run carried it out to its end",
        NoAnswer "no-answer" "no machine answered after the steps began",
        NoTwoNumbers "no-two-numbers" "no machine gave two numbers",
        NoTwoAnswers "no-two-answers" "no two machines answered at rest",
        NoTwoStates "no-two-states" "no run compared a line of it across a fault or an admin table",
        NoLine "no-line" "it printed no line, even after operations; a state is what the command prints to standard output",
        NoChange "no-change" "no run had operations that changed the state",
        NoClaim "no-claim" "no machine printed a claim while another one answered",
        NoMachine "no-machine" "no step found its machine",
        NoFile "no-file" "no run found one",
        NotSearched "not-searched" "no run looked for its files",
        NoMatch "no-match" "it matches no file with data; correct it, or let the program write more",
        NotDamaged "not-damaged" "no run damaged such a file",
        FewCopies "few-copies" "plans damage only systems with three copies or more",
        NotStarted "not-started" "no procedure started it",
        NeverReady "never-ready" "it was never ready",
        NoRollback "no-rollback" "no machine came back to the first release",
        NotUpgraded "not-upgraded" "no machine was upgraded",
        OnlyClients "only-clients"
            "only clients or the set-up have run its programs; let `command` name its program without a path",
        NeverRun "never-run"
            "no machine has run a program from this directory; let `command` name its program without a path",
        OnlyTools "only-tools"
            "nodes have run only tools from this directory, and no server; add the server, or set `PATH` in `env`",
        ServerElsewhere "server-elsewhere"
            "the server was {0}, although this directory has one; let `command` name it without a path",
        SameRelease "same-release"
            "it has the programs and the command of the first release, so the upgrade is only a restart",
        NoEnd "no-end" "no command ended",
        NoEndInTime "no-end-in-time"
            "no command ended within `time` and `recovery`; raise `time`, or let the commands end sooner",
        Unfinished "unfinished" "it never ran to its end",
        NoEffect "no-effect" "no run had such a fault take effect",
        NoFailedCall "no-failed-call" "it never let a call fail",
        RecordingFails "recording-fails"
            "it fails with `{0}`; replay the plan that `plan SYSTEM.toml --failed-recording` prints, or add the \
             failure to `known`",
        RecordingCut "recording-cut" "its recording run ended early, with `{0}`",
        NothingToFocus "nothing-to-focus"
            "it names no admin table, situation or allowed fault, and no file or function that a recording run used",
        FewMachines "few-machines" "it needs more machines",
        NoKey "no-key" "no node has `{0}`; add it, or remove this fault",
    }

    /// Something that a run could not check.
    Gap {
        Root "as-root"
            "the programs as root: they fail to start, so they ran as `user`; the key `user` saves that attempt",
        SharedVolume "shared-volume" "lost writes in {0} while a machine that shares it runs",
        ClientEndedEarly "client-ended-early"
            "the effects of faults: the client ended before the first one; add `verify`",
        NoCommand "no-command" "`{0}`: its name is not that of a command",
        BrokenLink "broken-link" "the template `{0}` of `{1}`: its link leads nowhere",
        NoSetup "no-setup" "whether the system was set up: no program sent `antithesis_setup`",
        Job "job" "`{0}` after its end with the status 0: it had no port",
        ServerElsewhere "other-server" "the release on the nodes that run {0}: they name their server by its path",
        RepeatedJob "repeated-job" "whether `{0}` stays up: it has no port and exits with 0, so it counts as a job",
        NoCases "no-cases" "the cases of the test: Reenact saw only its exit status; `results` names its JUnit or TAP output",
        NoClient "no-client" "the data: the system file has no client",
        NoOperations "no-operations" "the data: the client prints no operations, so only its own verdict counts",
        NoWrites "no-writes" "writes: the client makes none",
        UnknownKeys "unknown-keys" "whether keys exist that no client has written; a command `dump` in `[client]` would show them",
        ReadBack "read-back" "whether clients find the keys that the parts have: that needs `read` after `verify`",
        StaleReads "stale-reads" "whether reads during the run are stale: `linearizable = true` checks that",
        ReplacedCommands "replaced-commands" "`write` and `remove` of the file: `command` replaces them",
        FailedCas "failed-cas"
            "whether a `cas` fails rightly: a program adds `\"mismatch\": true`, and a command prints no error",
        Appends "appends" "the order of appends, and their keys during the run: `linearizable = true` checks that",
        FirstValue "first-value" "whether the first value that a read finds is one of `setup`: `dump` shows these",
        LastWrite "last-write" "whether the write at the end stays: the program makes it, and it is not read",
        AfterFaults "after-faults" "whether `{0}` works after the faults: its last calls failed",
        LastCalls "last-calls" "whether `{0}` works after the faults: no client can work after the last checks",
        OnlyKeys "only-keys" "the workloads, in runs with only keys",
        Recording "recording-ended" "the events after `{0}` in a recording run, which has ended there",
        NoFaults "no-faults" "faults: the plan has none",
        SilentLog "silent-log" "alarms of `{0}`: it printed nothing; let it flush its output, or set `logs`",
        OneClient "one-client" "operations at the same time: the workload has one client",
        StaleWorkloadReads "stale-workload-reads"
            "whether reads of the workload are stale: its `linearizable = true` checks that",
        Redelivery "redelivery" "messages that come again: `no-redelivery = true` checks that",
        Tokens "tokens" "fencing tokens: `tokens = true` checks them",
        CopyNotAsked "copy-not-asked" "the copy on `{0}`: `{1}` does not talk to it; use `$NODE`, or set `holds`",
        CopyWithoutTake "copy-without-take" "the copy on `{0}`: `take` fails there",
        CopyWithoutWorkload "copy-without-workload" "the copy on `{0}`: the workload `{1}` does not talk to it",
        DamagedCopy "damaged-copy" "the copy on `{0}`, in runs where it was damaged and refused a request",
        OpenCall "open-call" "a `{0}` that did not end; give its connection a timeout",
        CounterAfterLoss "counter-after-loss"
            "whether the counter rises after a loss, in runs where `add` or `read` kept failing",
        UnfinishedSweep "unfinished-sweep"
            "some moments of a sweep: it ended at a state that failed, but an ordinary power loss there passes",
        SweepAfterChange "sweep-after-change" "the moments of a sweep: the members had changed by the end of the run",
        UnfinishedCheck "unfinished-check"
            "the state after some faults: a check ended before all machines gave the right answers",
        FailedApply "failed-apply" "the state after some operations: `apply` failed, or a fault came before it was read",
        VaryingWords "varying-words" "the random values and times in the result of an interrupted operation",
        UnknownResult "unknown-result" "the state after a crash in an operation that also fails without the crash",
        ExpiredLines "expired-lines"
            "some lines of `{0}`: they were missing before their deadlines, which passed within the time of recovery",
        NoText "no-text" "bytes of `{0}` that are not UTF-8: they all look alike, so print them in hexadecimal",
        StateOfNewDisk "state-of-new-disk" "`{0}` of a machine with a new disk: the copies had differed before",
        WorkloadAfterLoss "workload-after-loss"
            "the workload after `{0}`, in runs whose copies did not agree before the faults ended",
        WorkloadInLaterSteps "workload-in-later-steps"
            "the workload in the later steps of `{0}`: its workers stop at a step that may lose writes; give these \
             steps a table of their own",
        KeptWithoutDump "kept-without-dump"
            "the writes that `{0}` must keep: that needs `dump`, and a survivor or the step `remember`",
        KeptNothing "kept-nothing" "the writes that `{0}` must keep, in runs where `dump` showed none before the loss",
        KeptUnreadable "kept-unreadable"
            "the writes of the workload before `{0}`, for the {1}: no read shows what a copy has",
        KeptWithoutReads "kept-without-reads"
            "the writes of the workload before `{0}`, for the {1}: that needs reads that ask only `$NODE`: at \
             `remember`, or of one survivor that answers alone",
        KeptNoWrite "kept-no-write"
            "the writes of the workload before `{0}`, in runs where no read of the {1} showed one",
    }

    /// An excuse. The name of its term is that of the admin table, or the kind of the machine. The term of `restart`
    /// also has the value of that key.
    Relaxed {
        Loss "loss" "lost writes: `{0}` may lose them",
        EmptyDisk "empty-disk" "earlier answers of `{0}` to invariants: it lost its disk",
        Damage "damaged-file" "exits, alarms and refusals of `{0}`: a file was damaged",
        DiskError "disk-error" "an exit of `{0}`: its disk had just failed",
        FailedCall "failed-call" "an exit or an alarm of `{0}`: one of its calls had just failed",
        Watchdog "watchdog" "an exit of `{0}`: a long hold alone causes it, as it would trip a watchdog",
        RestartPolicy "restart" "an exit of `{0}`: `restart` allows it",
        Joining "joining" "an exit of `{0}`: a procedure started it among faults",
        KilledProcess "killed-process" "an exit of `{0}`: one of its processes had just been killed",
        IgnoredLines "ignored-lines" "lines `{1}` of the invariant `{0}`: `ignore` names them",
        NotAtomic "not-atomic" "the state after a crash in an operation: `not-atomic` names it",
        ChangedState "changed-state" "the state after `{0}`: it has `changes-state`",
        EarlyEnd "early-end" "late failures, in runs that ended early: `without = [\"early-ends\"]` checks them",
    }

    /// Something that a failure may need, and that is no obligation.
    Need {
        Choice "choice" "the choice `{0} = {1}`",
        Count "count" "the choice `{0} count = {1}`",
        Disk "disk" "the disk model `{0}`",
        Variable "variable" "the earlier value of the variable `{0}`",
        Time "time" "a `time` of at least {0}",
        Release "release" "a release that `{0}` names",
        Keys "keys" "operations on keys",
        Recovery "recovery" "a `recovery` of at most {0}",
        Machine "machine" "a machine `{0}` that starts with the run",
        Holders "holders" "{0} machines with data",
        Copies "copies" "{0} machines with all data",
        Ready "ready" "the key `ready` of `{0}`",
        Invariant "holds" "the invariant `{0}` with `{1}`",
        FreshReads "fresh-reads" "the check for stale reads",
        Guarantee "guarantee" "the earlier value of `{1}` in the workload `{0}`",
        Alarm "alarm" "the entry `{0}` of `alarms`",
        Assertion "assertion" "the assertion `{0}`",
        Lines "lines" "a comparison of lines `{1}` of the invariant `{0}`",
        Setting "setting" "the earlier value of `{0}`",
        TestCommand "test-line" "the test `{0}`",
        TestCase "test-case" "a pass of the case `{0}`, which may be skipped, retried, renamed or removed",
        TestCases "test-cases" "{0} cases that pass; one may be skipped or removed",
    }
}

/// Returns the words for a term of any table.
pub fn words(term: &Term) -> Option<String> {
    let (_, words) = ROWS.iter().find(|(kind, _)| *kind == term.kind())?;
    // A name may look like the place of another one, so each part of the words is read once.
    let mut parts = words.split('{');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (position, rest) = part.split_once('}')?;
        text.extend([term.name(position.parse().ok()?), rest]);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_one_row_with_words() {
        for (position, (kind, _)) in ROWS.iter().enumerate() {
            assert!(ROWS[..position].iter().all(|(other, _)| other != kind), "two rows have the kind `{kind}`");
            assert!(words(&Term::new(kind, &[])).is_some(), "the words of `{kind}` have a wrong place");
        }
        assert_eq!(words(&Sort::Pair.with(&["{1}", "a"])).as_deref(), Some("`a` with the workload `{1}`"));
    }
}
