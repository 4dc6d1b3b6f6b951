//! The reasons why a step of the plan can have no effect.

use super::{CommandError, RoleError};

/// The reason why a step had no effect. The run continues, and its report prints the reason next to the step.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NoEffect {
    // Any fault.
    /// A program under test asked for a period without faults, and that period is not over.
    #[error("a program has stopped faults")]
    FaultsSuspended,
    /// The machine has left the system, or it is a spare, which stays off until an admin task starts it.
    #[error("{machine} was no part of the system")]
    MachineAbsent { machine: String },
    #[error("{machine} was down")]
    MachineDown { machine: String },

    #[error("more than {out_max} of `{kind}` would be out, which `at-most-out` forbids")]
    TooManyOut { kind: String, out_max: u64 },
    #[error("it would leave no majority of `{kind}`")]
    NoMajority { kind: String },
    #[error("the monitor did not allow `{admin}` for {machine}")]
    NotAllowed { admin: String, machine: String },
    #[error("a table with `ends-rollback` had begun")]
    RollbackEnded,
    /// The command of a step with `blocks`.
    #[error("`{admin}` failed: {why}")]
    Refused { admin: String, why: String },

    // Finding the machine that a step targets.
    /// The step picks a node by its rank in network traffic, but too few nodes are running to fill that rank.
    #[error("too many machines were down at that time")]
    TooFewMachinesUp,
    /// The step targets the node of its awaited event or of the preceding step. But there is no such node, or its
    /// `keep-up` key protects it from faults.
    #[error("no fact or step before it names a machine that faults may strike")]
    NoEarlierMachine,
    #[error(transparent)]
    Role(#[from] RoleError),

    // `upgrade`.
    /// The system file gives the node no release to upgrade to.
    #[error("{machine} has no `upgrade` in the system file")]
    NoOtherRelease { machine: String },
    #[error("{machine} already runs this release")]
    SameRelease { machine: String },

    // `new-address`.
    #[error("{machine} lacks `address = \"dynamic\"` in the system file")]
    FixedAddress { machine: String },

    // Network faults.
    /// Both ends of the link are the same machine.
    #[error("a machine always reaches itself")]
    LinkToItself,
    /// The two machines had no open connection for the step to break.
    #[error("there was no connection")]
    NoConnection,
    /// An `isolate` step found no link to cut.
    #[error("there is no other machine")]
    NoOtherMachine,

    // Disk faults and `damage`.
    #[error("8 disk faults are active already")]
    TooManyDiskFaults,
    /// Damaging a file could destroy the only intact replica of the data.
    #[error("no other machine had a safe copy")]
    NoSafeReplica,
    /// A `damage` step found no file with data that matches its pattern.
    #[error("no file matched")]
    NoMatchingFile,

    // Steps that hold a thread or fail a system call.
    /// A `hold` step suspends the thread that caused its awaited event, but there was no such thread.
    #[error("no thread of a machine had just changed a file, used the network, printed or entered a function")]
    NoThreadToHold,
    /// The step makes a system call fail, but the plan does not make it wait for one.
    #[error("it waits for no call; give it an `on` with the fact `calls`")]
    NotWaitingForCall,
    /// No server was stopped before a system call that the step could make fail.
    #[error("no server was about to make a call; wait for the fact `calls`")]
    NoPendingCall,

    // `sweep`.
    /// A sweep tries power losses at earlier times by rewinding the disks, which is impossible if machines share a
    /// volume.
    #[error("machines share a volume")]
    SharedVolume,
    #[error("no program had changed a file since the last start of one")]
    NoFileOperations,

    // `admin`.
    /// The node that the admin task targets has left the system.
    #[error("{machine} was lost")]
    MachineLost { machine: String },
    /// The system has fewer nodes than the admin task `admin` requires.
    #[error("`{admin}` needs {needed} machines")]
    TooFewMembers { admin: String, needed: u64 },

    // `check`.
    /// The fault phase ended before the `check` step could run.
    #[error("the faults had ended")]
    FaultPhaseOver,
    /// The data can be checked only while the clients are paused, but the run does not control these clients.
    #[error("the run cannot hold these clients")]
    ClientsNotPausable,
    #[error("the invariant `{invariant}` has not answered since a fault hit the command")]
    InvariantUnanswered { invariant: String },
    /// A fault was still active, or a server would stay down for too long.
    #[error("a fault lasted")]
    FaultActive,
    /// A node with a damaged file is allowed not to respond, so its data cannot be compared.
    #[error("a machine was damaged")]
    MachineDamaged,
    /// Only some of the nodes were upgraded.
    #[error("the two releases need not work together")]
    MixedReleases,
    #[error("the system has no keys and no invariants")]
    NothingToCheck,
    /// A node's data could not be read in time.
    #[error("a machine gave no data")]
    NoData,
    /// The step had to give up before the nodes' data was consistent.
    #[error("the machines had not agreed when it had to end")]
    NoAgreement,

    // Steps that apply operations or compare states.
    /// The named `programs` change data on their own, and the run cannot pause them to read a stable state.
    #[error("the run cannot hold {programs}")]
    ProgramsNotPausable { programs: &'static str },
    /// A `compare-state` step had no earlier state to compare with.
    #[error("no state was known")]
    NoExpectedState,
    /// The user's `apply` command, which performs one operation, failed.
    #[error("`apply` fails: {0}")]
    ApplyFailed(#[source] CommandError),
}
