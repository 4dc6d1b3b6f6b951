//! The cluster runner: the steps and phases of a run that suit every system of several processes.
//!
//! Most systems use it through [`Cluster`](crate::cluster::Cluster). One that implements [`System`] itself, such as the
//! built-in store, implements [`Hooks`] and calls [`phases`].
//!
//! | item | job |
//! |---|---|
//! | [`Action`] | the general steps |
//! | [`Runner`], [`Machine`] | the processes of a run, and the state that outlives their restarts |
//! | [`Hooks`] | the decisions that a system makes itself |
//! | [`phases`] | boots the system, executes the steps, ends all faults, and waits for progress |
//! | [`knobs`] | the speed of disks and links |
//! | [`random`] | parts of random plans |

pub(crate) mod clients;
mod expectations;
mod faults;
mod hooks;
pub mod knobs;
mod machine;
mod nemesis;
mod phases;
pub(crate) mod progress;
pub mod random;
mod state;
mod times;
mod upgrade;

pub use cluster::action::{Action, DiskFault, FilterAction, MessageKind, Operation, Release};

pub use self::{
    faults::STALL,
    hooks::{Hooks, Lasting},
    machine::{Incarnation, Machine},
    phases::phases,
    state::{OPERATOR, Runner},
};
pub(crate) use self::{machine::returns_error, times::Times};
#[cfg(doc)]
use harness::System;
