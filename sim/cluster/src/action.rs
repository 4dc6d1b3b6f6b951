//! The general steps, and the types of their fields.

use runs::plan::{
    Endpoint, Field, KnobSpec, Nanos, Node, PlanError, PointAction, Ratio, Sides, SignedNanos, Site, Spot,
    field::quote, vocabulary::Draw,
};

/// The roles of every system that lists them under `runs::plan::name::ROLES`.
///
/// `reporter` is the process whose event set off the step, or the nearest step that it follows. `same` is the process
/// at which the nearest step that it follows was aimed.
pub const ROLES: &[&str] = &["reporter", "same"];

runs::actions! {
    /// A process loses power and starts again.
    PowerLoss "power-loss", r#"{ at = "1s", do = "power-loss", node = "node-2", down = "500ms" }"# {
        /// The process that loses power.
        node "node": Node,
        /// Which unsynced data the disk keeps.
        keep "keep": CrashKeep = CrashKeep::Seeded,
        /// How long the process stays down.
        down "down": Nanos = Nanos::ZERO,
    }

    /// A process loses power. Its disk keeps all synced data and some of the rest.
    Crash "crash", r#"{ at = "1s", do = "crash", node = "node-2", keep = "prefix" }"# {
        /// The process that loses power.
        node "node": Node,
        /// Which unsynced data the disk keeps.
        keep "keep": CrashKeep = CrashKeep::Seeded,
    }

    /// A process shuts down cleanly and stays down.
    Stop "stop", r#"{ at = "1s", do = "stop", node = "node-2" }"# {
        /// The process that shuts down.
        node "node": Node,
    }

    /// A process starts. If it is running, it is killed first, and its unsynced writes stay in the page cache.
    Restart "restart", r#"{ at = "2s", do = "restart", node = "node-2" }"# {
        /// The process that starts.
        node "node": Node,
        /// The new release of the process. Without it, the release stays the same.
        release "release": Option<Release> = None,
    }

    /// All nodes lose power at once, and start again.
    Restore "restore", r#"{ at = "3s", do = "restore" }"# {}

    /// Nodes shut down and start again as another release. If they take turns, its followers wait for the last.
    Upgrade "upgrade", r#"{ at = "2s", do = "upgrade", release = "1.1", every = "500ms" }"# {
        /// The new release. It may be an earlier one.
        release "release": Release,
        /// The least time between two nodes, which each wait for the one before. Without it, all change at once.
        every "every": Option<Nanos> = None,
        /// How many nodes change, in the order of their numbers. Without it, all do.
        nodes "nodes": Option<u64> = None,
    }

    /// A process loses its disk, and starts again.
    Wipe "wipe", r#"{ at = "2s", do = "wipe", node = "node-3" }"# {
        /// The process that loses its disk.
        node "node": Node,
    }

    /// A process is lost with its disk. It never starts again, not even after all faults end.
    Lose "lose", r#"{ at = "2s", do = "lose", node = "node-3" }"# {
        /// The process that is lost.
        node "node": Node,
    }

    /// A process is suspended. Its clocks continue.
    Pause "pause", r#"{ at = "1s", do = "pause", node = "node-1", for = "3s" }"# {
        /// The process that is suspended.
        node "node": Node,
        /// How long it is suspended. Without it, until `resume` or until all faults end.
        lasting "for": Option<Nanos> = None,
    }

    /// A suspended process continues.
    Resume "resume", r#"{ at = "4s", do = "resume", node = "node-1" }"# {
        /// The process that continues.
        node "node": Node,
    }

    /// One task of a process gets no CPU time, while all others go on.
    HoldTask "hold-task", r#"{ at = "4s", do = "hold-task", node = "node-1", task = "apply", for = "2s" }"# {
        /// The process.
        node "node": Node,
        /// The name of the task. Of several tasks with this name, the next one that wants to run is held.
        task "task": String,
        /// How long the task is held. Without it, until `lift` or `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The clock of a process runs faster or slower, or its wall clock jumps.
    Clock "clock", r#"{ at = "6s", do = "clock", node = "node-3", drift-ppm = 200 }"# {
        /// The process whose clock changes.
        node "node": Node,
        /// How much too fast the clock runs, in parts per million.
        drift_ppm "drift-ppm": i64 = 0,
        /// How far the wall clock jumps.
        wall_step "wall-step": SignedNanos = SignedNanos(0),
    }

    /// A failpoint of one process gets a new action.
    Failpoint "failpoint", r#"{ at = "1s", do = "failpoint", node = "node-1", site = "before-sync", action = "1*pause" }"# {
        /// The process that has the failpoint.
        node "node": Node,
        /// The name of the failpoint.
        site "site": Site,
        /// The new action, in the grammar of fail-rs.
        action "action": PointAction,
    }

    /// No message passes between groups of processes.
    Partition "partition", r#"{ at = "4s", do = "partition", sides = [["node-1"], ["node-2", "node-3"]], for = "2s" }"# {
        /// The groups. A process that is in none of them reaches all others.
        sides "sides": Sides,
        /// With `false`, only messages from an earlier group to a later one are lost.
        symmetric "symmetric": bool = true,
        /// How long the partition lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// No message reaches a process or leaves it.
    Isolate "isolate", r#"{ at = "4s", do = "isolate", node = "node-1", for = "2s" }"# {
        /// The process that is cut off.
        node "node": Node,
        /// How long it is cut off. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Messages in one direction wait. They arrive in order when the fault ends.
    Cut "cut", r#"{ at = "4s", do = "cut", from = "node-1", to = "node-2", for = "1s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// How long messages wait. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Messages in one direction take longer.
    SlowLink "slow-link", r#"{ at = "4s", do = "slow-link", from = "node-1", to = "node-2", delay = "200ms" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// The additional delay of each message.
        delay "delay": Nanos,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The network drops, duplicates or reorders lossy frames in one direction.
    Lossy "lossy", r#"{ at = "4s", do = "lossy", from = "node-1", to = "node-2", drop = "10%", for = "2s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// The share of messages that the network drops.
        drop "drop": Ratio = Ratio::ZERO,
        /// The share of messages that the network delivers twice.
        duplicate "duplicate": Ratio = Ratio::ZERO,
        /// The share of messages that later messages may overtake.
        reorder "reorder": Ratio = Ratio::ZERO,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The network drops, delays, duplicates or holds the messages of one kind and direction.
    Filter "filter", r#"{ at = "4s", do = "filter", action = "hold", to = "node-3", for = "2s" }"# {
        /// The effect on each message.
        action "action": FilterAction,
        /// The kind of the messages. Without it, all kinds.
        message "message": Option<MessageKind> = None,
        /// The sender. Without it, all nodes.
        from "from": Option<Node> = None,
        /// The receiver. Without it, all nodes.
        to "to": Option<Node> = None,
        /// The additional delay if the action is `delay`. Without it, 500 ms.
        delay "delay": Option<Nanos> = None,
        /// How many messages the filter takes. Without it, all.
        count "count": Option<u64> = None,
        /// How long the filter lasts. Without it, until `lift` or `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The connections of a process break once. Both ends notice it and can connect again.
    Reset "reset", r#"{ at = "4s", do = "reset", node = "node-1", with = "node-2" }"# {
        /// The process whose connections break.
        node "node": Node,
        /// The other end of the connections. Without it, all connections break.
        with "with": Option<Endpoint> = None,
    }

    /// A firewall forgets connections: nothing passes on them any more, without an error. New ones work.
    Forget "forget", r#"{ at = "4s", do = "forget", node = "node-1", with = "node-2" }"# {
        /// The process whose connections are forgotten.
        node "node": Node,
        /// The other end of the connections. Without it, all connections are forgotten.
        with "with": Option<Endpoint> = None,
    }

    /// Calls to the disk of a process fail, wait or lose data.
    DiskFault "disk-fault", r#"{ at = "3s", do = "disk-fault", node = "node-1", kind = "read-eio", path = "snap/*", count = 2 }"# {
        /// The process whose disk fails.
        node "node": Node,
        /// The kind of fault.
        kind "kind": DiskFault,
        /// The files that fail, with `*` and `?` as in a shell. Without it, all files.
        path "path": Option<String> = None,
        /// How many calls fail. Without it, all calls.
        count "count": Option<u64> = None,
        /// How long each call waits if the kind is `stall`.
        delay "delay": Option<Nanos> = None,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The disk of a process answers no call. The calls go on when the fault ends.
    HangDisk "hang-disk", r#"{ at = "3s", do = "hang-disk", node = "node-1" }"# {
        /// The process whose disk hangs.
        node "node": Node,
        /// How long the disk hangs. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// One durable byte of one file reads wrong.
    DamageFile "damage-file", r#"{ at = "3s", do = "damage-file", node = "node-1", path = "*.log", for = "2s" }"# {
        /// The process that has the file.
        node "node": Node,
        /// The files of which the step draws one, with `*` and `?` as in a shell.
        path "path": String,
        /// How long the byte reads wrong. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Files of a process disappear while it runs, as if a person deleted them.
    RemoveFiles "remove-files", r#"{ at = "3s", do = "remove-files", node = "node-1", path = "snap/*" }"# {
        /// The process that loses files.
        node "node": Node,
        /// The files that disappear, with `*` as in a shell.
        path "path": String,
    }

    /// A process cannot read the statistics that its system keeps of disk traffic.
    UnreadableStats "unreadable-stats", r#"{ at = "3s", do = "unreadable-stats", node = "node-1", for = "2s" }"# {
        /// The process that cannot read them.
        node "node": Node,
        /// How long the fault lasts. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// The operator performs an admin operation. Steps `after` this one wait for its end.
    Admin "admin", r#"{ at = "2s", do = "admin", operation = "compact", node = "node-1" }"# {
        /// The name of the operation.
        operation "operation": Operation,
        /// The node that the operation is sent to.
        node "node": Node,
        /// A number for the operation, such as a key.
        argument "argument": u64 = 0,
    }

    /// The clients pause.
    PauseClients "pause-clients", r#"{ at = "2s", do = "pause-clients", for = "3s" }"# {
        /// How long they pause. Without it, until `heal`.
        lasting "for": Option<Nanos> = None,
    }

    /// Nothing happens. Other steps can follow this one with `after`.
    Note "note", r#"{ on = { fact = "snapshot-generating" }, within = "5s", do = "note" }"# {}

    /// Faults and clients go on, and steps `after` this one wait, until the system has made progress.
    Settle "settle", r#"{ at = "5s", do = "settle" }"# {}

    /// Filters and holds of tasks end. Held messages arrive, and held tasks go on.
    Lift "lift", r#"{ at = "6s", do = "lift", node = "node-3" }"# {
        /// Only the filters and holds that name this process end. Without it, all do.
        node "node": Option<Node> = None,
    }

    /// All faults of networks, disks and failpoints end, and suspended processes continue.
    Heal "heal", r#"{ at = "9s", do = "heal" }"# {}

    /// The run fails if the fact in this step's `on` is not reported `within` its time.
    Expect "expect", r#"{ on = { fact = "elected", node = "node-2" }, within = "2s", do = "expect" }"# {}

    /// The run fails if the fact in this step's `on` is reported `within` its time.
    Forbid "forbid", r#"{ on = { fact = "elected", node = "node-2" }, within = "2s", do = "forbid" }"# {}

    impl {
        const KNOBS: &'static [KnobSpec] = crate::knobs::TABLE;
        const ROLES: &'static [&'static str] = ROLES;

    }
}

impl Action {
    /// Whether the step is a fault, and not a command, a note or the end of a fault.
    pub fn is_fault(&self) -> bool {
        let ends_fault = matches!(self, Self::Heal {} | Self::Lift { .. } | Self::Resume { .. });
        let is_command = matches!(self, Self::Admin { .. } | Self::PauseClients { .. });
        let only_waits = matches!(self, Self::Note {} | Self::Settle {} | Self::Expect {} | Self::Forbid {});
        !ends_fault && !is_command && !only_waits
    }

    /// The one process that the step is aimed at. Steps that concern links or all processes have none.
    pub fn node(&self) -> Option<&Node> {
        match self {
            Self::PowerLoss { node, .. }
            | Self::Crash { node, .. }
            | Self::Stop { node }
            | Self::Restart { node, .. }
            | Self::Wipe { node }
            | Self::Lose { node }
            | Self::Pause { node, .. }
            | Self::Resume { node }
            | Self::HoldTask { node, .. }
            | Self::Clock { node, .. }
            | Self::Failpoint { node, .. }
            | Self::Isolate { node, .. }
            | Self::Reset { node, .. }
            | Self::Forget { node, .. }
            | Self::DiskFault { node, .. }
            | Self::HangDisk { node, .. }
            | Self::DamageFile { node, .. }
            | Self::RemoveFiles { node, .. }
            | Self::UnreadableStats { node, .. } => Some(node),
            _ => None,
        }
    }
}

runs::checked_names! {
    /// One of the system's words for `release`.
    Release, "release", |spot| spot.listed("release")?, |draw| draw.word("release");

    /// One of the system's words for `kind of message`.
    MessageKind, "kind of message", |spot| spot.listed("kind of message")?, |draw| draw.word("kind of message");

    /// One of the system's words for `admin operation`.
    Operation, "admin operation", |spot| spot.listed("admin operation")?, |draw| draw.word("admin operation");
}

runs::closed_list! {
    /// A fault of a disk.
    DiskFault, "kind of disk fault",
        "read-eio|short-read|stall|write-eio|sync-eio|name-eio|enospc|rot|misdirected-write|lost-write|false-sync" {
        /// A read fails with EIO.
        ReadEio = "read-eio",
        /// A read returns fewer bytes than requested.
        ShortRead = "short-read",
        /// Calls wait.
        Stall = "stall",
        /// A write fails with EIO.
        WriteEio = "write-eio",
        /// A sync fails with EIO.
        SyncEio = "sync-eio",
        /// A call that creates, renames or removes a file, or syncs a directory, fails with EIO.
        NameEio = "name-eio",
        /// A write fails with ENOSPC.
        NoSpace = "enospc",
        /// A read returns altered bytes.
        Rot = "rot",
        /// A write goes to another place in its file.
        MisdirectedWrite = "misdirected-write",
        /// A write succeeds but never happens.
        LostWrite = "lost-write",
        /// A sync succeeds but makes nothing durable.
        FalseSync = "false-sync",
    }

    /// The effect of a filter on a message.
    FilterAction, "action of a filter", "drop|delay|duplicate|hold" {
        /// The message is lost. An ordered connection cannot lose one, so it is reset.
        Drop = "drop",
        /// The message takes longer, and later ones overtake it.
        Delay = "delay",
        /// The message arrives twice.
        Duplicate = "duplicate",
        /// The message arrives when the filter ends.
        Hold = "hold",
    }
}

/// Which unsynced changes survive a crash.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum CrashKeep {
    /// None.
    Nothing,
    /// All changes up to a random one, of which a random part survives.
    Prefix,
    /// A random subset of the 512-byte sectors and of the changes of names.
    Sectors,
    /// All.
    Everything,
    /// A random choice that ext4 can make.
    Ext4,
    /// A random choice, often one that ext4 can make.
    Seeded,
}

const KEEP_WORDS: [(&str, CrashKeep); 6] = [
    ("nothing", CrashKeep::Nothing),
    ("prefix", CrashKeep::Prefix),
    ("sectors", CrashKeep::Sectors),
    ("everything", CrashKeep::Everything),
    ("ext4", CrashKeep::Ext4),
    ("seeded", CrashKeep::Seeded),
];

impl Field for CrashKeep {
    const UNIT: &'static str = "nothing|prefix|sectors|everything|ext4|seeded";

    fn read(spot: &Spot<'_, '_>) -> Result<Self, PlanError> {
        let word = spot.word("choice", &KEEP_WORDS.map(|(word, _)| word))?;
        Ok(KEEP_WORDS.iter().find(|(known, _)| *known == word).expect("the word is in the list").1)
    }

    fn write(&self, out: &mut String) {
        quote(KEEP_WORDS.iter().find(|(_, keep)| keep == self).expect("each variant has a word").0, out);
    }

    fn draw(draw: &mut Draw<'_>) -> Self {
        draw.stream.pick(&KEEP_WORDS).expect("the list is not empty").1
    }
}
