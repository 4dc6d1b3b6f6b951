//! The reasons why a step of the plan can have no effect.

use super::{CommandError, RoleError};

/// The reason why a step had no effect. The run continues, and its report prints the reason next to the step.
#[derive(Clone, Debug, thiserror::Error)]
pub enum NoEffect {
    // Any fault.
    /// A program under test asked for a period without faults, and that period is not over.
    #[error("a program has stopped faults")]
    FaultsSuspended,
    /// The machine is a spare that was never started, or it has left the system.
    #[error("{machine} was no part of the system")]
    MachineAbsent { machine: String },
    #[error("{machine} was down")]
    MachineDown { machine: String },

    // Finding the machine that a step targets.
    /// The step picks a node by its rank in network traffic, but too few nodes are running to fill that rank.
    #[error("too many machines were down at that time")]
    TooFewMachinesUp,
    /// The step targets the node of its awaited fact or of the preceding step, but there is none, or it has `keep-up`.
    #[error("no fact or step before it names a machine that faults may strike")]
    NoEarlierMachine,
    #[error(transparent)]
    Role(#[from] RoleError),

    // `upgrade`.
    #[error("{machine} has no `upgrade` in the system file")]
    NoOtherRelease { machine: String },
    #[error("{machine} already runs this release")]
    SameRelease { machine: String },

    // Network faults.
    #[error("a machine always reaches itself")]
    LinkToItself,
    #[error("there was no connection")]
    NoConnection,
    #[error("there is no other machine")]
    NoOtherMachine,

    // Disk faults and `damage`.
    #[error("8 disk faults are active already")]
    TooManyDiskFaults,
    /// Damaging a file could destroy the only intact replica of the data.
    #[error("no other machine had a safe copy")]
    NoSafeReplica,
    #[error("no file matched")]
    NoMatchingFile,

    // Steps that hold a thread or fail a system call.
    #[error("no thread of a machine had just changed a file, used the network, printed or entered a function")]
    NoThreadToHold,
    /// An admin table was meant to run while a thread was suspended, but the thread had already resumed.
    #[error("the table began after the hold")]
    HoldAlreadyOver,
    #[error("it waits for no call; give it an `on` with the fact `calls`")]
    NotWaitingForCall,
    #[error("no server was about to make a call; wait for the fact `calls`")]
    NoPendingCall,

    // `sweep`.
    /// A sweep cannot rewind disks if machines share a volume.
    #[error("machines share a volume")]
    SharedVolume,
    #[error("no program had changed a file since the last start of one")]
    NoFileOperations,

    // `admin`.
    #[error("{machine} was lost")]
    MachineLost { machine: String },
    #[error("`{admin}` needs {needed} machines")]
    TooFewMembers { admin: String, needed: u64 },

    // `check`.
    #[error("the faults had ended")]
    FaultPhaseOver,
    #[error("the run cannot hold these clients")]
    ClientsNotPausable,
    #[error("a fault lasted")]
    FaultActive,
    #[error("a machine was damaged")]
    MachineDamaged,
    #[error("the two releases need not work together")]
    MixedReleases,
    #[error("a machine gave no data")]
    NoData,
    #[error("the machines had not agreed when it had to end")]
    NoAgreement,

    // Steps that apply operations or compare states.
    #[error("the run cannot hold {programs}")]
    ProgramsNotPausable { programs: &'static str },
    #[error("no state was known")]
    NoExpectedState,
    #[error("`apply` fails: {0}")]
    ApplyFailed(#[source] CommandError),
}
