//! The *terms* in which runs record their evidence, and the English text for each of them.
//!
//! Evidence says what a run exercised, what it could not check, and why. It is stored as data: a term is a kind, such
//! as `admin`, plus the names that it refers to, such as `compact`. Summaries turn it into text with the row's
//! template, in which `{0}` stands for the first name, and so on.
//!
//! Plans and corpora store terms, so a kind must never change. A template may be reworded.

use harness::evidence::Term;

/// Defines the terms in which runs record what they tested. Each table becomes an enum, and `TEMPLATES` collects all
/// rows. A row has the variant, the kind under which its terms are stored, and the template for their text.
macro_rules! terms {
    ($($(#[$doc:meta])* $table:ident { $($(#[$row_doc:meta])* $variant:ident $kind:literal $template:literal,)* })*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
            pub enum $table { $($(#[$row_doc])* $variant,)* }

            impl $table {
                /// Builds a term of this kind. `names` fill the placeholders in its template.
                pub fn with(self, names: &[&str]) -> Term {
                    Term::new(match self { $(Self::$variant => $kind,)* }, names)
                }

                /// Returns the variant for the kind of `term`, or `None` if that kind belongs to another table.
                #[allow(dead_code, reason = "some tables are only written")]
                pub fn from_term(term: &Term) -> Option<Self> {
                    match term.kind() { $($kind => Some(Self::$variant),)* _ => None }
                }
            }

            impl From<$table> for Term {
                fn from(row: $table) -> Self {
                    row.with(&[])
                }
            }
        )*

        /// The kind of every term, and the template for its text, in which `{0}` stands for the first name.
        const TEMPLATES: &[(&str, &str)] = &[$($(($kind, $template),)*)*];
    };
}

terms! {
    /// The kinds of obligations, which are the things that at least one run must exercise before a pass counts. Each
    /// variant says what meets it.
    ObligationKind {
        /// The workload's checker checked at least one result.
        Workload "workload" "the workload `{0}`",
        /// A workload's function, or a client's `write`, `read` or `remove`, kept working after the fault-free first
        /// phase of a run.
        Function "function" "the function `{0}` of `{1}`",
        /// In the lease workload, an `acquire` found the lease already taken.
        Exclusion "exclusion" "the exclusion in the workload `{0}`",
        /// The workload was checked in a run that also included this admin table, or an upgrade.
        Pair "pair" "`{1}` with the workload `{0}`",
        /// A plan used the operations from this file of `[workload.operations]`.
        Input "input" "the file of operations `{0}`",
        /// A `cas` with a wrong expected value was rejected, in a history that was checked for linearizability.
        Comparison "comparison" "the comparison of `cas`",
        /// The output of the client's `dump` command was compared with the key operations.
        Dump "dump" "`dump`",
        /// The replicas of each key were counted. The term's name is the value of the `copies` key.
        ReplicaCount "copy-count" "`copies = {0}`",
        /// The client's `verify` command ran and gave a verdict.
        Verify "verify" "`verify`",
        /// A client with its own checks, `verify`, or the singleton driver of an Antithesis test template was active
        /// after the first fault.
        CheckUnderFaults "test" "the test under faults",
        /// The user's test command in `[test]` exited.
        OwnTest "own-test" "the test",
        /// Two seeds ran the test's cases in different orders.
        Shuffle "shuffle" "other orders of the cases",
        /// The last step of this admin table succeeded.
        Admin "admin" "the admin table `{0}`",
        /// The invariant returned enough output to check this property, such as two numbers for `never-falls`.
        Invariant "invariant" "the invariant `{0}`, as `{1}`",
        /// The monitor had a result for this invariant, or for this property of `eventually`.
        Property "property" "the property `{0}`",
        /// This property of `sometimes` held.
        Sometimes "sometimes" "the state `{0}`",
        /// A program reported this entry of `facts`.
        Fact "fact" "the fact `{0}`",
        /// A step resolved this role to a machine.
        Role "role" "the role `{0}`",
        /// This pattern in a node's `logs` key matched a file.
        Logs "logs" "the log files `{0}` of `{1}`",
        /// This pattern in a node's `damage` key matched a file that contains data.
        DamagePattern "pattern" "the pattern `{0}` in `damage` of `{1}`",
        /// A file that matches this pattern in a node's `damage` key was corrupted.
        Damage "damage" "damage to `{0}` of `{1}`",
        /// A program reached this failpoint while it was on, or may have done so unobserved.
        Failpoint "failpoint" "the failpoint `{0}` of `{1}`",
        /// A spare machine from this node table started.
        Spare "spare" "the spare machine `{0}`",
        /// A machine from this node table became ready after an upgrade.
        Upgrade "upgrade" "the other release of `{0}`",
        /// A machine from this node table became ready after a rollback to the first release.
        Rollback "rollback" "the rollback of `{0}`",
        /// A node's server was loaded from this `--path` or `--upgrade-path` directory, and differs from the other
        /// release's.
        ReleaseDirectory "release-in" "the release in {0}",
        /// Some command of an Antithesis test template exited on its own, after the first one.
        Template "templates" "the test templates",
        /// This command of an Antithesis test template exited on its own.
        Command "test-command" "the test command `{0}`",
        /// No recording run (a run that collects targets for faults) hit a violation, other than a known one. It is
        /// reported only if unmet.
        Recording "recording" "the recording run",
        /// A recording run observed this situation, such as startup or an admin command, to its end. It is reported
        /// only if unmet.
        Situation "situation" "all crash points of `{0}`",
        /// This `--focus` word matches something that the search can target. It is reported only if unmet.
        Focus "focus" "the focus `{0}`",
        /// A fault of this kind took effect. A disk fault must also have made a call fail.
        Fault "fault" "the fault `{0}`",
    }

    /// The reasons why an obligation (something that a run must exercise) was not met. The summary prints the reason
    /// after the obligation.
    UnmetReason {
        NotDrawn "not-drawn" "no plan included it",
        NoResult "no-result" "none of its results was checked",
        FailsEarly "fails-early" "it fails before the first step",
        NoLaterSuccess "no-success" "it never succeeded after the initial trial",
        FewSuccesses "few-successes" "almost none of its calls succeeded during the faults",
        FailsAfterTrial "fails-after-trial"
            "it kept failing after the initial trial, even with no fault active; make the client reconnect",
        NeverHeld "never-held" "no `acquire` found the lease taken",
        NotTogether "not-together" "no run included both",
        NoRefusal "no-refusal" "no `cas` with a wrong value was rejected",
        NotLinearizable "not-linearizable" "`linearizable = false` allows any result",
        NotCompared "not-compared" "its output was never compared with operations on keys",
        NotReached "not-reached" "no run got that far",
        TestEndsEarly "test-ends-early"
            "it contacted no machine after the first fault; keep it running for `$SECONDS_TO_RUN`, or move its writes \
             to `setup` and its checks to `verify`",
        DriverEndsEarly "driver-ends-early"
            "its driver finished before the first fault; make it run longer, or add an `eventually_` command",
        NotFinished "not-finished" "no run completed it",
        NoAnswer "no-answer" "no machine answered after the first step",
        NoTwoNumbers "no-two-numbers" "no machine answered with a number twice",
        NoTwoAnswers "no-two-answers" "fewer than two machines answered after the faults",
        NoTwoStates "no-two-states" "none of its lines was compared across a fault or an admin command",
        NoLine "no-line"
            "it printed nothing, even after operations; the command must print the state to standard output",
        NoChange "no-change" "no operation changed the state",
        NoClaim "no-claim" "no machine claimed the role while another one was answering",
        NoEvent "no-event" "it checked no event; compare what it looks for with `replay --log info`",
        NeverTrue "never-true" "no run reached it",
        NeverReported "never-reported" "no program reported it; compare its name with the message",
        NeverOn "never-on" "no plan turned it on",
        NeverHit "never-hit"
            "the program never reached it while it was on; check its name, and that `main` keeps a `FailScenario`",
        NoMachine "no-machine" "no step found a machine with it",
        NoFile "no-file" "no matching file was found",
        NotSearched "not-searched" "no run looked for its files",
        NoMatch "no-match" "it matches no file that contains data; correct it, or make the program write more",
        NotDamaged "not-damaged" "no run damaged such a file",
        FewCopies "few-copies" "plans damage files only in systems with at least three copies",
        NotStarted "not-started" "no procedure started it",
        NeverReady "never-ready" "it never became ready",
        NoRollback "no-rollback" "no machine was rolled back to the first release",
        NotUpgraded "not-upgraded" "no machine was upgraded",
        OnlyClients "only-clients"
            "only clients or the setup ran its programs; name the program in `command` without a path",
        NeverRun "never-run"
            "no machine ran a program from this directory; name the program in `command` without a path",
        OnlyTools "only-tools"
            "nodes ran only tools from this directory, but no server; add the server, or set `PATH` in `env`",
        ServerElsewhere "server-elsewhere"
            "the server was {0}, although this directory contains one; name it in `command` without a path",
        SameRelease "same-release"
            "its programs and its command are the same as in the first release, so the upgrade is only a restart",
        NoEnd "no-end" "no command finished",
        NoEndInTime "no-end-in-time"
            "no command finished within `time` and `recovery`; increase `time`, or make the commands finish sooner",
        Unfinished "unfinished" "it never ran to completion",
        NoEffect "no-effect" "no such fault took effect in any run",
        NoFailedCall "no-failed-call" "it never made a call fail",
        RecordingFails "recording-fails"
            "it fails with `{0}`; replay the plan that `plan SYSTEM.toml --failed-recording` prints, or add the \
             failure to `known`",
        RecordingCut "recording-cut" "its recording run ended early, with `{0}`",
        NothingToFocus "nothing-to-focus"
            "it matches no admin table, situation or allowed fault, and no file or function that a recording run used",
        SameOrder "same-order"
            "no two seeds ran them in different orders; `shuffle` needs several seeds, several cases in one program, \
             and no plugin or option that sorts them",
        XdistWorkers "xdist-workers" "the workers of pytest-xdist cannot be shuffled; add `-n0` to the command",
        FewMachines "few-machines" "it needs more machines",
        NoKey "no-key" "no node sets `{0}`; add it, or remove this fault",
    }

    /// The things that a run may be unable to check, such as stale reads. The summary lists them as not checked.
    CoverageGap {
        Root "as-root"
            "the programs as root (they fail to start, so they ran as `user`; set `user` to skip that attempt)",
        Refused "refused" "the code that uses `{0}` (the simulated machine refuses it, so programs did without)",
        Leaks "leaks" "memory leaks (LeakSanitizer needs `ptrace`, so Reenact turns it off)",
        UnobservedFailpoint "unobserved-failpoint"
            "whether `{1}` reached the failpoint `{0}` (build it with symbols, and with the feature `fail/failpoints`)",
        SharedFailpoint "shared-failpoint"
            "whether `{1}` reached the failpoint `{0}` (`FAILPOINTS` or `fail::cfg` turns on others; remove that)",
        SharedVolume "shared-volume" "lost writes in {0} while another machine that shares it is running",
        ClientEndedEarly "client-ended-early"
            "the effects of faults (the client finished before the first one; add `verify`)",
        NoCommand "no-command" "`{0}` (its name does not match any kind of command)",
        BrokenLink "broken-link" "the template `{0}` of `{1}` (its link is broken)",
        NoSetup "no-setup" "whether the setup completed (no program sent `antithesis_setup`)",
        Job "job" "`{0}` after it exited with status 0 (it never opened a port)",
        ServerElsewhere "other-server" "the release on the nodes that run {0} (they name their server with a path)",
        RepeatedJob "repeated-job" "whether `{0}` stays up (it opens no port and exits with 0, so it counts as a job)",
        NoCases "no-cases"
            "individual test cases (Reenact saw only the exit status; point `results` at the JUnit or TAP output)",
        IdleRunner "idle-runner" "the cases of `{0}` (it ran none)",
        NoProgressCheck "no-progress-check" "progress after the faults, because no property has results that go on",
        OpenCalls "open-calls" "the replies to calls that never returned; give the client a timeout",
        ExitedPrograms "exited-programs" "answers to the programs that had exited, in runs that lost a machine",
        NoClient "no-client" "the data (the system file has no client)",
        NoOperations "no-operations" "the data (the client prints no operations, so only its own checks count)",
        NoWrites "no-writes" "writes (the client makes none)",
        UnknownKeys "unknown-keys" "keys that no client wrote (add a `dump` command to `[client]` to detect them)",
        ReadBack "read-back"
            "whether clients can find the keys in each shard (this requires `read` as well as `verify`)",
        StaleReads "stale-reads" "stale reads during the run (`linearizable = false` allows them)",
        ReplacedCommands "replaced-commands" "the file's `write` and `remove` (`command` replaces them)",
        FailedCas "failed-cas"
            "whether a `cas` was right to fail (a program must add `\"mismatch\": true`, and a command must print no \
             error)",
        Appends "appends"
            "the order of appends, and their keys during the run (`linearizable = false` allows any order)",
        FirstValue "first-value"
            "whether the first value that a read returns comes from `setup` (add `dump` to check it)",
        LastWrite "last-write" "whether the final write persists (the program makes it, and nothing reads it back)",
        AfterFaults "after-faults" "whether `{0}` works after the faults (its last calls failed)",
        LastCalls "last-calls" "whether `{0}` works after the faults (no client can run after the final checks)",
        OnlyKeys "only-keys" "the workloads, in runs that used only keys",
        Recording "recording-ended" "anything after `{0}` in a recording run, which ended there",
        NoFaults "no-faults" "faults (the plan has none)",
        SilentLog "silent-log"
            "alarms in the log of `{0}` (it printed nothing; make it flush its output, or set `logs`)",
        OneClient "one-client" "concurrent operations (the workload has only one client)",
        StaleWorkloadReads "stale-workload-reads"
            "stale reads in the workload (its `linearizable = false` allows them)",
        Redelivery "redelivery" "redelivered messages (`no-redelivery = false` allows them)",
        LateDuplicates "late-duplicates"
            "duplicates that arrive more than {0} after the faults (raise `recovery` to your redelivery timeout)",
        Tokens "tokens" "fencing tokens (set `tokens = true` to check them)",
        CopyNotAsked "copy-not-asked" "the copy on `{0}` (`{1}` never contacts it; use `$NODE`, or set `stores`)",
        CopyWithoutTake "copy-without-take" "the copy on `{0}` (`take` fails there)",
        CopyWithoutWorkload "copy-without-workload" "the copy on `{0}` (the workload `{1}` never contacts it)",
        DamagedCopy "damaged-copy" "the copy on `{0}`, in runs where it was damaged and refused a request",
        OpenCall "open-call" "a `{0}` that never returned (give its connection a timeout)",
        CounterAfterLoss "counter-after-loss"
            "whether the counter increases after a loss, in runs where `add` or `read` kept failing",
        UnfinishedSweep "unfinished-sweep"
            "some crash points of a sweep (it stopped at a failing state, but an ordinary power loss there passes)",
        SweepAfterChange "sweep-after-change"
            "the crash points of a sweep (the membership had changed by the end of the run)",
        UnfinishedCheck "unfinished-check"
            "the state after some faults (a check ended before all machines answered correctly)",
        DifferedUntilRetry "differed-until-retry"
            "why `{0}` differed until `{1}` ran again (its `atomic = false` allows that)",
        FailedApply "failed-apply"
            "the state after some operations (`apply` failed, or a fault occurred before the state was read)",
        VaryingWords "varying-words" "the random values and times in the result of an interrupted operation",
        UnknownResult "unknown-result" "the state after a crash during an operation that also fails without the crash",
        ExpiredLines "expired-lines"
            "some lines of `{0}` (they disappeared before their deadlines, which passed during the recovery time)",
        StateOfNewDisk "state-of-new-disk" "`{0}` on a machine with a new disk (the copies already differed)",
        WorkloadAfterLoss "workload-after-loss"
            "the workload after `{0}`, in runs whose copies did not agree before the faults ended",
        WorkloadInLaterSteps "workload-in-later-steps"
            "the workload during the later steps of `{0}` (its workers stop at a step that may lose writes; move \
             these steps to their own table)",
        KeptWithoutDump "kept-without-dump"
            "the writes that `{0}` must keep (this requires `dump`, and a surviving machine or a `remember` step)",
        KeptNothing "kept-nothing" "the writes that `{0}` must keep, in runs where `dump` showed none before the loss",
        KeptUnreadable "kept-unreadable"
            "the workload's writes before `{0}`, for the {1} (no read shows the contents of one copy)",
        KeptWithoutReads "kept-without-reads"
            "the workload's writes before `{0}`, for the {1} (this requires reads that query only `$NODE`, either at \
             `remember` or from a single surviving machine)",
        EarlierLoss "earlier-loss"
            "whether the {1} lost writes before `{0}`, in runs where a fault kept its replicas from catching up",
        KeptNoWrite "kept-no-write" "the workload's writes before `{0}`, in runs where no read of the {1} returned one",
    }

    /// The questions that a run raises if it passes only without a guarantee that the file leaves open. The first name
    /// is the key, and the text says what the run saw.
    Question {
        NoOrder "no-order"
            "no order of the operations explains a read, a `cas` or an append, as after a stale read; set it to `true` \
             if that is a bug, or to `false` if your system allows it",
        UndecidedOrder "undecided-order"
            "the history may not be linearizable, because its check had no result; set it to `true` if it must be, or \
             to `false` if your system allows stale reads",
        StaleRead "stale-read"
            "a read missed an acknowledged write; set it to `true` if that is a bug, or to `false` if your system \
             allows stale reads",
        CallsFail "calls-fail"
            "`{1}` kept failing although no fault was active; set it to `false` if that is a bug, or to `true` if your \
             system may refuse calls (a `Cluster` has `calls_may_fail` for that)",
        UnreadReplica "unread-replica"
            "the final reads never contacted a machine `{1}`, so its data is unchecked; let them use `$NODE`, set this \
             key to \"nothing\" if it stores no data, or set `client.routes` to check only the client's answers",
        Redelivered "redelivered"
            "the queue delivered a message again after a client had consumed it; set it to `true` if that is a bug, \
             or to `false` if your queue delivers at least once",
        Differed "differed"
            "the machines disagreed about `{1}` until the command ran again; set it to `true` if that is a bug, or to \
             `false` if the command changes them one by one",
        LostWrites "lost-writes"
            "data is gone after a `lose` or `wipe` step; set it to `false` on that step if that is a bug, or to `true` \
             if the step may lose writes; a `remember` step shows what must survive",
    }

    /// The excuses, which are events that relax one rule of a checker. For example, a server may exit after a disk
    /// error.
    ///
    /// The term's first name is usually that of an admin table or a node table. The term for `RestartPolicy` also holds
    /// the value of the node's `restart` key.
    ExcuseTerm {
        Loss "loss" "lost writes: `{0}` may lose them",
        EmptyDisk "empty-disk" "earlier answers of `{0}` to invariants: it lost its disk",
        Damage "damaged-file" "exits, alarms and refusals of `{0}`: a file was damaged",
        DiskError "disk-error" "an exit of `{0}`: its disk had just failed",
        FailedCall "failed-call" "an exit or an alarm of `{0}`: one of its calls had just failed",
        InjectedPanic "injected-panic" "an exit or an alarm of `{0}`: one of its failpoints had just panicked",
        ReturnedFailpoint "returned-failpoint" "an exit of `{0}`: one of its failpoints had just returned",
        Watchdog "watchdog" "an exit of `{0}`: a long hold alone causes it, as it would trip a watchdog",
        RestartPolicy "restart" "an exit of `{0}`: `restart` allows it",
        Joining "joining" "an exit of `{0}`: a procedure started it among faults",
        CommandInLoss "command-in-loss" "a failure of `{0}`: a machine was lost while it ran",
        KilledProcess "killed-process" "an exit of `{0}`: one of its processes had just been killed",
        IgnoredLines "ignored-lines" "lines `{1}` of the invariant `{0}`: `ignore` names them",
        NotAtomic "not-atomic" "the state after a crash in an operation: `not-atomic` names it",
        ChangedState "changed-state" "the state after `{0}`: it has `changes-state`",
        EarlyEnd "early-end" "late failures, in runs that ended early: `without = [\"early-ends\"]` checks them",
    }

    /// The log messages that every summary quotes. The names are the kind of machine and the message.
    Notice {
        ExcusedExit "excused-exit" "excused an exit of `{0}`: {1}",
        ExcusedAlarm "excused-alarm" "excused an alarm of `{0}`: {1}",
        ExcusedPanic "excused-panic" "excused a panic of `{0}`: {1}",
        ThreadException "thread-exception" "uncaught in a thread of `{0}`: {1}",
        NotStopped "not-stopped" "a shutdown of `{0}` never ended, so it was killed",
        InjectedAlarm "injected-alarm"
            "an alarm of `{0}` reports a disk error that Reenact injected; to accept it, narrow the pattern in \
             `alarms` or add the failure to `known`: {1}",
        JumpCounter "jump-counter"
            "a program was in a busy loop or a long computation, so all processes counted their jumps",
        Overflow "more-notices" "`{0}` logged more such messages; `replay --log info` shows them all",
    }

    /// The conditions that a failure may depend on, other than obligations. A saved plan records them, and a later pass
    /// counts as a fix only if its run met them too.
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

/// Formats a term as English text for the user. A term names something that a run exercised or could not check. Returns
/// `None` if its kind is unknown.
pub fn describe(term: &Term) -> Option<String> {
    let (_, template) = TEMPLATES.iter().find(|(kind, _)| *kind == term.kind())?;
    // Substitute in a single pass, because a name may itself look like a placeholder.
    let mut segments = template.split('{');
    let mut text = segments.next()?.to_owned();
    for segment in segments {
        let (index, literal) = segment.split_once('}')?;
        text += term.name(index.parse().ok()?);
        text += literal;
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_exactly_one_valid_template() {
        for (position, (kind, _)) in TEMPLATES.iter().enumerate() {
            assert!(TEMPLATES[..position].iter().all(|(other, _)| other != kind), "two rows have the kind `{kind}`");
            assert!(describe(&Term::new(kind, &[])).is_some(), "the words of `{kind}` have a wrong place");
        }
        assert_eq!(describe(&ObligationKind::Pair.with(&["{1}", "a"])).as_deref(), Some("`a` with the workload `{1}`"));
    }
}
