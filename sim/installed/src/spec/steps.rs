//! The steps that a plan for installed programs can contain: faults, admin commands, waits and checks.
//!
//! They work with any system file. The doc comments inside `actions!` are shown to users, in the list of steps.

pub use harness::isolated::DiskFault;
use harness::plan::{Action as _, Endpoint, Nanos, Ratio, Sides, SignedNanos, Size};
use machine::disk::DiskModel;

use super::operations::{Line, Lines};

/// The alias of the `restart` step, and its name. Event feeds, causes and `known` entries use the name.
pub const CLEAN_RESTART: (&str, &str) = ("clean-restart", StepKind::Restart.as_str());

/// Unless a step sets it, the argument of an admin command is below this.
pub const ARGUMENTS: u64 = 100;

harness::closed_list! {
    /// The way in which a `damage` step corrupts a file.
    Damage, "kind of damage", "bit|zeros|garbage" {
        /// One bit flips.
        Bit = "bit",
        /// A block of 4 KiB is overwritten with zeros.
        Zeros = "zeros",
        /// A block is overwritten with other bytes.
        Garbage = "garbage",
    }
    /// Selects the network links that an `isolate` step cuts around its target machine.
    Isolation, "kind of isolation", "alone|with-clients|deaf|mute|one-link|fully" {
        /// Cuts the links between the target and the other nodes, in both directions.
        Alone = "alone",
        /// Cuts the target off from the other nodes, and cuts the clients off from those nodes too.
        WithClients = "with-clients",
        /// Cuts only the links from the other nodes to the target, which can still send.
        Deaf = "deaf",
        /// Cuts only the links from the target to the other nodes, so it can still receive.
        Mute = "mute",
        /// Cuts only the links between the target and the busiest other node.
        OneLink = "one-link",
        /// Cuts the target off from the other nodes and from the clients.
        Fully = "fully",
    }
    /// The kind of a plan step, which is the value of its `do` key. It mirrors the variants of [`Action`], without
    /// their fields and in the same order.
    StepKind, "kind of step", "the value of `do`" {
        Kill = "kill",
        Restart = "restart",
        Upgrade = "upgrade",
        Pause = "pause",
        PowerLoss = "power-loss",
        Partition = "partition",
        Cut = "cut",
        SlowLink = "slow-link",
        Reset = "reset",
        Forget = "forget",
        Clock = "clock",
        DiskFault = "disk-fault",
        DiskFull = "disk-full",
        Isolate = "isolate",
        Stall = "stall",
        Hold = "hold",
        Damage = "damage",
        Admin = "admin",
        Mark = "mark",
        Check = "check",
        Ask = "ask",
        Work = "work",
        Idle = "idle",
        Heal = "heal",
        Await = "await",
        Finish = "finish",
        KillProcess = "kill-process",
        Sweep = "sweep",
        Apply = "apply",
        Begin = "begin",
        ReadState = "read-state",
        CompareState = "compare-state",
        FailedCall = "failed-call",
        Failpoint = "failpoint",
        NewAddress = "new-address",
        Start = "start",
        PauseClients = "pause-clients",
        Tell = "tell",
        Expect = "expect",
        Forbid = "forbid",
    }
}

impl StepKind {
    /// Whether this kind of step is neither a fault nor an admin command. Such steps wait, pace the clients, end
    /// faults, run checks, or apply operations.
    pub const fn is_passive(self) -> bool {
        use StepKind::*;
        matches!(self, Mark | Check | Ask | Work | Idle | Heal | Await | Finish | PauseClients | Tell | Expect | Forbid)
            || self.is_state_step()
    }

    /// Whether this kind of step belongs to the check that state survives faults: it applies operations from
    /// `[workload.operations]`, or reads or compares the output of the invariants with `survives`.
    pub const fn is_state_step(self) -> bool {
        matches!(self, Self::Apply | Self::Begin | Self::ReadState | Self::CompareState)
    }

    /// Whether this kind of step has a duration, which is its `for` or `down` field.
    pub fn has_duration(self) -> bool {
        let mut fields = Action::KINDS.iter().filter(|kind| kind.name == self.as_str()).flat_map(|kind| kind.fields);
        fields.any(|field| ["for", "down"].contains(&field.name))
    }
}

// Only the system file knows which names are valid, so `SystemFile::check_steps` rejects unknown ones.
harness::checked_names! {
    /// The `node` field of a step, which selects a machine. It is the name of a machine or a role, `busiest`,
    /// `second-busiest`, or `same` for the machine of the awaited event or of the earlier step. `faulted` is the
    /// machine of the last fault that the step follows, and `others` are its peers.
    Target, "node, role or same", |spot| spot.text("the name of a node")?,
        |draw| draw.stream.pick(draw.nodes).cloned().unwrap_or_default();
}

harness::actions! {
    /// Kills all processes on a machine, and restarts them later.
    Kill "kill", r#"{ at = "1s", do = "kill", node = "server", down = "2s" }"# {
        /// The machine.
        node "node": Target,
        /// How long it stays down.
        down "down": Nanos = Nanos::millis(500),
    }
    /// Stops a program cleanly, and then starts it again. You can also write `clean-restart`.
    Restart "restart", r#"{ at = "1s", do = "restart", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// How long it stays down.
        down "down": Nanos = Nanos::millis(500),
    }
    /// Stops a program cleanly, and starts the other release on the same data.
    Upgrade "upgrade", r#"{ at = "1s", do = "upgrade", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// Whether to roll back to the first release.
        back "back": bool = false,
    }
    /// Pauses a machine for a while. Its clocks keep running.
    Pause "pause", r#"{ at = "1s", do = "pause", node = "server", for = "3s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(1),
    }
    /// Cuts a machine's power, and restarts it later.
    PowerLoss "power-loss", r#"{ at = "1s", do = "power-loss", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// How long it stays down.
        down "down": Nanos = Nanos::secs(1),
        /// The disk model, which decides what survives. Defaults to the system file's.
        disk "disk": Option<DiskModel> = None,
        /// Selects which unsynced writes survive. A sweep reports the number that failed.
        draw "draw": u64 = 0,
    }
    /// Partitions the network: machines on different sides cannot reach each other.
    Partition "partition", r#"{ at = "1s", do = "partition", sides = [["server"], ["client"]], for = "5s" }"# {
        /// The sides.
        sides "sides": Sides,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// Blocks traffic from one machine to another. The other direction still works.
    Cut "cut", r#"{ at = "1s", do = "cut", from = "server", to = "client", for = "5s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// Makes a link slow or lossy.
    SlowLink "slow-link", r#"{ at = "1s", do = "slow-link", from = "server", to = "client", delay = "80ms" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// The additional delay.
        delay "delay": Nanos = Nanos::ZERO,
        /// The share of messages that are lost.
        loss "loss": Ratio = Ratio::ZERO,
        /// The bandwidth in bytes per second. Unlimited by default.
        rate "rate": Option<Size> = None,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// Resets all connections between two machines.
    Reset "reset", r#"{ at = "1s", do = "reset", from = "server", to = "client" }"# {
        /// One machine.
        from "from": Endpoint,
        /// The other machine.
        to "to": Endpoint,
    }
    /// Silently drops existing connections between two machines, as a firewall might. New connections work.
    Forget "forget", r#"{ at = "1s", do = "forget", from = "server", to = "client" }"# {
        /// One machine.
        from "from": Endpoint,
        /// The other machine.
        to "to": Endpoint,
    }
    /// Makes a machine's wall clock jump.
    Clock "clock", r#"{ at = "1s", do = "clock", node = "server", by = "-2s" }"# {
        /// The machine.
        node "node": Target,
        /// The jump.
        by "by": SignedNanos = SignedNanos(0),
        /// How much faster its clocks run from now on, in parts per million.
        drift "drift-ppm": i64 = 0,
    }
    /// Makes some of a machine's disk calls fail or run slowly.
    DiskFault "disk-fault", r#"{ at = "1s", do = "disk-fault", node = "server", kind = "sync-eio" }"# {
        /// The machine.
        node "node": Target,
        /// The kind of fault.
        kind "kind": DiskFault,
        /// The number of calls to skip first.
        skip "skip": u64 = 0,
        /// The number of calls to affect after that.
        count "count": u64 = 1,
    }
    /// Fills a machine's disk.
    DiskFull "disk-full", r#"{ at = "1s", do = "disk-full", node = "server", for = "5s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// Cuts a machine off from the other machines. Clients can still reach it.
    Isolate "isolate", r#"{ at = "1s", do = "isolate", node = "leader", for = "5s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
        /// `with-clients`: clients reach only it. `deaf` still sends, `mute` still hears. `one-link`: from one peer.
        how "how": Isolation = Isolation::Alone,
    }
    /// Stalls a machine's disk: syncs block until this time has passed. Other calls still work.
    Stall "stall", r#"{ at = "1s", do = "stall", node = "server", for = "8s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// Suspends only the thread that caused the awaited file operation, call, message, log line, entry or return.
    Hold "hold", r#"{ on = { fact = "file-renamed", to = "*.snap" }, within = "9s", do = "hold", for = "1s" }"# {
        /// The maximum duration. A `heal` step ends the hold earlier.
        lasting "for": Nanos = Nanos::secs(1),
    }
    /// Kills a machine, corrupts one of its files, and restarts it. It may then refuse to work.
    Damage "damage", r#"{ at = "1s", do = "damage", node = "server", path = "data/*.log", place = "50%" }"# {
        /// The machine.
        node "node": Target,
        /// The files. `*` matches any text in a name.
        path "path": String,
        /// The position within all these files together, not counting trailing zeros.
        place "place": Ratio = Ratio::percent(50),
        /// The kind of damage.
        kind "kind": Damage = Damage::Bit,
    }
    /// Starts an admin command or procedure from the system file, as soon as the running ones allow it.
    Admin "admin", r#"{ at = "1s", do = "admin", name = "compact" }"# {
        /// The name of its table.
        name "name": String,
        /// The machine that it works on. By default the first one that the table allows.
        node "node": Option<Target> = None,
        /// The value of `$ARGUMENT`. By default, the seed picks one below 100.
        argument "argument": Option<u64> = None,
        /// Whether later steps wait for the end of its command. The step has no effect if that fails.
        blocks "blocks": bool = false,
    }
    /// Does nothing. Later steps can be timed relative to this one.
    Mark "mark", r#"{ on = { fact = "log", line = "*snapshot*" }, within = "9s", do = "mark" }"# {}
    /// Pauses the clients until all machines return the correct data and answer the invariants.
    Check "check", r#"{ after = 1, do = "check" }"# {
        /// The longest time. By default, only a fault or the end of the faults releases the clients.
        lasting "for": Option<Nanos> = None,
    }
    /// Queries the invariants on a machine, without waiting for the answers.
    Ask "ask", r#"{ at = "1s", do = "ask", node = "server" }"# {
        /// The machine.
        node "node": Target,
    }
    /// Runs the clients until no step waits for an event or a `wait` and no command runs, and then for more writes.
    Work "work", r#"{ after = 1, do = "work", writes = 20 }"# {
        /// The number of writes that must succeed.
        writes "writes": u64 = 0,
        /// The time limit for those writes.
        lasting "for": Nanos = Nanos::secs(15),
    }
    /// Leaves the system idle for a while, with no client operations or invariant queries.
    Idle "idle", r#"{ after = 1, do = "idle", for = "2m" }"# {
        /// How long.
        lasting "for": Nanos = Nanos::secs(60),
    }
    /// Ends all ongoing faults, and starts the machines that they kept down.
    Heal "heal", r#"{ after = 1, do = "heal" }"# {
        /// Ends only this machine's faults. Link faults that name no `node` continue.
        node "node": Option<Target> = None,
    }
    /// Like `mark`, but if the event never occurs, it takes effect when `within` expires, so later steps still run.
    Await "await", r#"{ on = { fact = "file-renamed" }, within = "2s", do = "await" }"# {}
    /// Ends the fault phase, and starts the final checks.
    Finish "finish", r#"{ after = 1, do = "finish" }"# {}
    /// Kills one process of a program, as the OOM killer would. If the program then exits, it is restarted.
    KillProcess "kill-process", r#"{ at = "1s", do = "kill-process", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// Which process, counting from the youngest and wrapping around. Killing the oldest kills all the others.
        younger "younger": u64 = 0,
    }
    /// After the final checks, rewinds to crash points before this step, and tests a power loss at each.
    Sweep "sweep", r#"{ after = 1, do = "sweep", states = 20 }"# {
        /// The number of crash points. They all follow the last start of any program.
        states "states": u64 = 20,
        /// The only machine that loses power. The others are killed.
        node "node": Option<Target> = None,
    }
    /// Compares the state, applies operations, and reads the state that must survive from now on.
    Apply "apply", r#"{ at = "0s", do = "apply", operations = ["SET a 1"] }"# {
        /// The lines for the command `apply`.
        operations "operations": Lines,
    }
    /// Starts one operation without waiting for it. A crash must leave the state from either before or after it.
    Begin "begin", r#"{ after = 1, do = "begin", operation = "MSET a 1 b 2" }"# {
        /// The line for the command `apply`.
        operation "operation": Line,
    }
    /// Pauses the clients, and reads the state that must survive the next steps.
    ReadState "read-state", r#"{ at = "1s", do = "read-state" }"# {}
    /// Once the faults end, checks that the state matches the last one read. The clients then resume.
    CompareState "compare-state", r#"{ after = 1, do = "compare-state" }"# {}
    /// Fails the awaited call as Linux could. A failed sync drops unsynced data, and a write may be short.
    FailedCall "failed-call", r#"{ on = { fact = "calls", call = "sync" }, within = "5s", do = "failed-call" }"# {}
    /// Restarts a program with one of its fail-rs points turned on, and later without it.
    Failpoint "failpoint", r#"{ at = "1s", do = "failpoint", node = "server", name = "save", action = "return" }"# {
        /// The machine.
        node "node": Target,
        /// The name in `fail_point!`.
        name "name": String,
        /// The action, in the syntax of fail-rs, such as `3*off->1*panic`.
        action "action": String,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// Kills a machine with `address = "dynamic"`, and restarts it later with a new address under its old name.
    NewAddress "new-address", r#"{ at = "1s", do = "new-address", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// How long it stays down.
        down "down": Nanos = Nanos::millis(500),
        /// Whether it gets the address that another machine gave up last, if there is one.
        reuses "reuse": bool = false,
    }
    /// Starts a program at once. If it is running, it is killed first.
    Start "start", r#"{ at = "1s", do = "start", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// The number of the release, counting from 1 for the oldest. By default it stays the same.
        release "release": Option<u64> = None,
        /// Whether a running program is stopped cleanly instead.
        is_clean "clean": bool = false,
    }
    /// Pauses the clients, while other steps go on.
    PauseClients "pause-clients", r#"{ at = "1s", do = "pause-clients", for = "3s" }"# {
        /// How long.
        lasting "for": Nanos = Nanos::secs(1),
    }
    /// Appends a line to the file in a machine's `$REENACT_INBOX`. When faults end, the run appends `heal`.
    Tell "tell", r#"{ at = "1s", do = "tell", node = "server", line = "slow-snapshots" }"# {
        /// The machine.
        node "node": Target,
        /// The line.
        line "line": String,
    }
    /// Fails the run unless the awaited event occurs.
    Expect "expect", r#"{ on = { fact = "event", name = "elected" }, within = "5s", do = "expect" }"# {}
    /// Fails the run if the awaited event occurs.
    Forbid "forbid", r#"{ on = { fact = "event", name = "elected" }, within = "5s", do = "forbid" }"# {}
}

impl Action {
    /// Returns an `admin` step that later steps do not wait for.
    pub fn admin(name: impl Into<String>, node: Option<Target>) -> Self {
        Self::Admin { name: name.into(), node, argument: None, blocks: false }
    }

    /// Returns the operations that an `apply` or `begin` step passes to the `apply` command. Other steps have none.
    pub fn operations(&self) -> &[Line] {
        match self {
            Self::Apply { operations } => &operations.0,
            Self::Begin { operation } => std::slice::from_ref(operation),
            _ => &[],
        }
    }

    /// Returns the kind of this step as an enum. The `kind` method returns it as a string.
    pub fn step_kind(&self) -> StepKind {
        *StepKind::ALL.iter().find(|kind| kind.as_str() == self.kind()).expect("each action has its kind")
    }

    /// Returns a copy of this fault or admin step that targets `machine` by name, instead of through a role or a
    /// keyword such as `busiest`. Reports use it to show which machine a step hit. Other steps, and an `admin` step
    /// without a `node`, are returned unchanged.
    pub fn aimed_at(&self, machine: &str) -> Self {
        use Action::*;
        let mut action = self.clone();
        match &mut action {
            Kill { node, .. }
            | Restart { node, .. }
            | Upgrade { node, .. }
            | Pause { node, .. }
            | PowerLoss { node, .. }
            | Clock { node, .. }
            | DiskFault { node, .. }
            | DiskFull { node, .. }
            | Isolate { node, .. }
            | Stall { node, .. }
            | KillProcess { node, .. }
            | Failpoint { node, .. }
            | NewAddress { node, .. }
            | Damage { node, .. }
            | Start { node, .. }
            | Admin { node: Some(node), .. } => *node = Target::new(machine),
            _ => {}
        }
        action
    }

    /// Returns a fault's duration, which is its `for` or `down` field. Returns `None` for a fault without one, and for
    /// steps that are not faults.
    pub fn fault_duration_mut(&mut self) -> Option<&mut Nanos> {
        use Action::*;
        match self {
            Kill { down, .. } | Restart { down, .. } | PowerLoss { down, .. } | NewAddress { down, .. } => Some(down),
            Pause { lasting, .. }
            | Partition { lasting, .. }
            | Cut { lasting, .. }
            | SlowLink { lasting, .. }
            | DiskFull { lasting, .. }
            | Isolate { lasting, .. }
            | Stall { lasting, .. }
            | Failpoint { lasting, .. }
            | Hold { lasting } => Some(lasting),
            _ => None,
        }
    }

    /// Formats the kind of the step and its fields for a timeline.
    pub fn in_words(&self) -> String {
        let mut text = self.kind().to_owned();
        self.write(&mut text);
        text
    }

    /// Returns the step's `node` field, or `None` if it has none or leaves it unset.
    pub fn target(&self) -> Option<&Target> {
        use Action::*;
        match self {
            Kill { node, .. }
            | Restart { node, .. }
            | Upgrade { node, .. }
            | Pause { node, .. }
            | PowerLoss { node, .. }
            | Clock { node, .. }
            | DiskFault { node, .. }
            | DiskFull { node, .. }
            | Isolate { node, .. }
            | Stall { node, .. }
            | Ask { node }
            | KillProcess { node, .. }
            | Failpoint { node, .. }
            | NewAddress { node, .. }
            | Start { node, .. }
            | Tell { node, .. }
            | Damage { node, .. } => Some(node),
            Admin { node, .. } | Heal { node } | Sweep { node, .. } => node.as_ref(),
            Partition { .. } | Cut { .. } | SlowLink { .. } | Reset { .. } | Forget { .. } | Hold { .. } => None,
            Mark {} | Check { .. } | Work { .. } | Idle { .. } | Await {} | Finish {} => None,
            PauseClients { .. } | Expect {} | Forbid {} => None,
            Apply { .. } | Begin { .. } | ReadState {} | CompareState {} | FailedCall {} => None,
        }
    }
}

/// Whether a plan contains a `check` step, which pauses the clients to verify the data in mid-run.
pub fn has_check(plan: &harness::Plan<super::Installed>) -> bool {
    plan.steps.iter().any(|step| matches!(step.action, Action::Check { .. }))
}

/// Returns the name of each kind of step, as written in the `do` key.
pub fn kind_names() -> Vec<&'static str> {
    Action::KINDS.iter().map(|kind| kind.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_kinds_match_the_actions() {
        assert_eq!(StepKind::ALL.iter().map(|kind| kind.as_str()).collect::<Vec<_>>(), kind_names());
    }
}
