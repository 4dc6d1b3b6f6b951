//! The features of a generated system file. Each is chosen independently, so that all pairs occur.

use harness::Stream;

use crate::workloads::TABLES;

pub struct Features {
    pub machines: u64,
    /// The first machine is of a kind of its own, and stays the primary. Plans may damage the logs of the others.
    pub has_damage: bool,
    pub client: Option<Client>,
    pub has_dump: bool,
    pub has_cas: bool,
    pub is_linearizable: bool,
    pub workloads: Vec<&'static str>,
    pub are_workloads_python: bool,
    /// The lease lasts longer than `recovery`.
    pub has_long_lease: bool,
    pub admins: Vec<Admin>,
    pub invariants: Vec<Invariant>,
    /// An invariant has `survives`.
    pub has_state: bool,
    /// The file has the workload `operations`, which needs that invariant.
    pub has_operations: bool,
    pub restart: &'static str,
    pub upgrade: Option<Upgrade>,
    /// A scenario, a text, and whether the first plan of that scenario has this text.
    pub wanted_plan: Option<(&'static str, &'static str, bool)>,
}

/// The form of the client for keys.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Client {
    Commands,
    Python,
    /// A program that prints its own operations.
    Program,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Admin {
    /// A command for any machine.
    Compact,
    /// A command that only the primary accepts.
    Checkpoint,
    /// Stops machines, and starts them again.
    Roll,
    /// Empties a replica.
    Replace,
    /// Adds a spare machine.
    Grow,
    /// Empties all machines, and begins anew with a backup.
    Restore,
    /// Empties all machines but one, which becomes the primary.
    Promote,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    Succeeds,
    NeverFalls,
    EqualAtRest,
    AtMostOne,
}

/// The way in which the file gets its other release.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Upgrade {
    Key,
    Path,
}

pub const DAMAGE: (&str, &str, bool) = ("faults", "do = \"damage\"", true);

impl Features {
    pub fn draw(stream: &mut Stream, has_python: bool) -> Self {
        use {Client::*, Invariant::*};
        let python = if has_python { Python } else { Commands };
        let has_damage = stream.ratio(1, 8);
        Self {
            machines: pick(stream, &[1, 2, 2, 3, 3]),
            has_damage,
            client: pick(stream, &[None, None, Some(Commands), Some(Commands), Some(Program), Some(python)]),
            has_dump: stream.ratio(2, 3),
            has_cas: stream.ratio(1, 2),
            is_linearizable: stream.ratio(1, 2),
            workloads: some(stream, &TABLES.iter().map(|table| table.0).collect::<Vec<_>>(), &[0, 1, 1, 1, 2, 3]),
            are_workloads_python: stream.ratio(1, 6) && has_python,
            has_long_lease: stream.ratio(1, 2),
            admins: some(stream, &Admin::ALL, &[0, 1, 1, 1, 2, 2]),
            invariants: some(stream, &[Succeeds, NeverFalls, EqualAtRest, AtMostOne], &[0, 0, 1, 1, 1, 2]),
            restart: pick(stream, &["never", "never", "on-failure", "always"]),
            upgrade: pick(stream, &[None, None, None, None, Some(Upgrade::Key), Some(Upgrade::Path)]),
            has_state: stream.ratio(1, 3),
            has_operations: stream.ratio(1, 4),
            wanted_plan: has_damage.then_some(DAMAGE),
        }
    }

    /// Removes the combinations for which `keeper` promises nothing.
    pub fn settle(&mut self) {
        if self.has_damage {
            self.machines = 3;
        }
        // `others` lacks the machines of other kinds, which would keep the log of the former primary.
        if self.has(Admin::Promote) {
            let left_out = if self.has_damage { Admin::Promote } else { Admin::Grow };
            self.admins.retain(|admin| *admin != left_out);
        }
        if self.has(Admin::Promote) || self.has(Admin::Replace) {
            self.machines = self.machines.max(2);
        }
        self.has_state |= self.has_operations;
        if self.workloads.is_empty() && !self.has_operations {
            self.client.get_or_insert(Client::Commands);
        }
        // Only plans with clients damage files.
        if self.has_damage && self.workloads.is_empty() {
            self.client.get_or_insert(Client::Commands);
        }
        self.has_cas &= self.client != Some(Client::Program);
    }

    /// The scenarios of the file.
    pub fn scenarios(&self) -> Vec<&'static str> {
        let admins = self.admins.iter().map(|admin| admin.name());
        admins.chain(self.upgrade.map(|_| "upgrade-rollback")).chain(["faults"]).collect()
    }

    pub fn has(&self, admin: Admin) -> bool {
        self.admins.contains(&admin)
    }
}

impl Admin {
    pub const ALL: [Self; 7] =
        [Self::Compact, Self::Checkpoint, Self::Roll, Self::Replace, Self::Grow, Self::Restore, Self::Promote];

    pub fn name(self) -> &'static str {
        ["compact", "checkpoint", "roll", "replace", "grow", "restore", "promote"][self as usize]
    }

    /// Whether it may lose writes. That of a replica may if the system has two machines.
    pub fn may_lose(self) -> bool {
        matches!(self, Self::Replace | Self::Restore | Self::Promote)
    }
}

impl Invariant {
    /// Its name, its property, and its request.
    pub fn row(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Succeeds => ("health", "succeeds", "health"),
            Self::NeverFalls => ("progress", "never-falls", "position"),
            Self::EqualAtRest => ("length", "equal-at-rest", "position"),
            Self::AtMostOne => ("claim", "at-most-one", "claim"),
        }
    }
}

pub fn pick<T: Copy>(stream: &mut Stream, all: &[T]) -> T {
    *stream.pick(all).expect("the list is not empty")
}

/// Some of all, in any order. Their number is one of `counts`.
pub fn some<T: Copy>(stream: &mut Stream, all: &[T], counts: &[usize]) -> Vec<T> {
    let mut all = all.to_vec();
    stream.shuffle(&mut all);
    all.truncate(pick(stream, counts));
    all
}
