//! A test with the public paths that the crate `linux` had in release 0.2.0. It must compile and run as it is.

#![allow(unused_imports)]

use linux::{
    Batch, Commands, Contents, Error, Storage, Tested,
    disk::{Disk, DiskModel, Image, Item, Part, Timed, apply, describe, follow},
    kernel::{
        EPOCH_NS, Kernel, Settings, Shared, call, clock::Clock, costs::Costs, fault::Fault, futex, net::address, proc,
        process::Process, random::Random, record::Kind, schedule::Schedule, signal, timer::Alarm, trace::Trace, user,
    },
    log::{encode, replay},
    machine::{
        Boot, BootOptions, DISK, Ended, HERE, Machine, MachineError, Program, Role, answer, ask,
        cluster::{Cluster, Event, Happened, HostId, ProgramId},
        native::RealKernel,
        notice_children, role, run_isolated, set_role,
        wire::{Carried, Link, Wire},
    },
    record::{Entry, Inode, Name, Operation, read},
    storage::{KEYS, batch, cut, key, origin},
};

#[test]
fn constants_and_functions_keep_their_meaning() {
    assert_eq!((call::PWRITEV2, call::SYSCTL, call::name(call::OPENAT)), (328, 156, "openat"));
    assert_eq!((signal::CHILD, user::WRITE, DiskModel::Ext4.to_string()), (17, 2, "ext4".to_owned()));
    let mut costs = Costs::NONE;
    costs.add(&Operation::SyncAll);
    assert_eq!(costs, Costs { syncs: 1, ..Costs::NONE });
    assert_ne!(Ended::Static, Ended::Deadlock);
}

/// A store that keeps nothing.
struct Forgetful;

impl Storage for Forgetful {
    fn open(_: &std::path::Path) -> Result<Self, Error> {
        Ok(Self)
    }

    fn commit(&mut self, _: &Batch) -> Result<(), Error> {
        Ok(())
    }

    fn read(&mut self) -> Result<Contents, Error> {
        Ok(Contents::new())
    }
}

linux::test!(forgetful, Forgetful);
