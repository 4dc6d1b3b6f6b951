//! The steps of plans. They suit every system.

pub use harness::isolated::DiskFault;
use harness::plan::{Action as _, Endpoint, Nanos, Ratio, Sides, SignedNanos, Size};
use machine::disk::DiskModel;

use super::operations::{Line, Lines};

harness::closed_list! {
    /// A kind of damage to a file.
    Damage, "kind of damage", "bit|zeros|garbage" {
        /// One bit flips.
        Bit = "bit",
        /// A block of 4 KiB becomes zeros.
        Zeros = "zeros",
        /// A block gets other bytes.
        Garbage = "garbage",
    }
    /// The links that the step `isolate` cuts.
    Isolation, "kind of isolation", "alone|with-clients|deaf|mute|one-link" {
        /// Those between the machine and the other nodes.
        Alone = "alone",
        /// Also those between the clients and the other nodes.
        WithClients = "with-clients",
        /// Only those from the other nodes to the machine.
        Deaf = "deaf",
        /// Only those from the machine to the other nodes.
        Mute = "mute",
        /// Only those between the machine and the busiest other node.
        OneLink = "one-link",
    }
    /// A kind of [`Action`].
    Kind, "kind of step", "the value of `do`" {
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
        Count = "count",
        Await = "await",
        Finish = "finish",
        KillProcess = "kill-process",
        Sweep = "sweep",
        Apply = "apply",
        Begin = "begin",
        ReadState = "read-state",
        CompareState = "compare-state",
        FailedCall = "failed-call",
    }
}

impl Kind {
    /// Whether a step of this kind only orders, checks or counts the others.
    pub const fn is_passive(self) -> bool {
        use Kind::*;
        matches!(self, Mark | Check | Ask | Work | Idle | Heal | Count | Await | Finish) || self.is_of_state()
    }

    /// Whether a step of this kind reads the states that survive, or applies operations without a model.
    pub const fn is_of_state(self) -> bool {
        matches!(self, Self::Apply | Self::Begin | Self::ReadState | Self::CompareState)
    }

    /// Whether a step of this kind has a time for which its effect lasts.
    pub fn lasts(self) -> bool {
        let fields = Action::KINDS.iter().filter(|kind| kind.name == self.as_str()).flat_map(|kind| kind.fields);
        fields.into_iter().any(|field| ["for", "down"].contains(&field.name))
    }
}

// The system file knows these names, so `check_steps` of the description refuses wrong ones.
harness::checked_names! {
    /// A machine, a role, `busiest`, `second-busiest`, or `same`: that of the awaited fact or of the earlier step.
    Target, "node, role or same", |spot| spot.text("the name of a node")?,
        |draw| draw.stream.pick(draw.nodes).cloned().unwrap_or_default();
}

harness::actions! {
    /// All processes of a machine are killed, and start again later.
    Kill "kill", r#"{ at = "1s", do = "kill", node = "server", down = "2s" }"# {
        /// The machine.
        node "node": Target,
        /// How long it stays down.
        down "down": Nanos = Nanos::millis(500),
    }
    /// A program is asked to stop, and starts again when it has stopped.
    Restart "restart", r#"{ at = "1s", do = "restart", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// How long it stays down.
        down "down": Nanos = Nanos::millis(500),
    }
    /// A program is asked to stop, and the other release starts on the same data.
    Upgrade "upgrade", r#"{ at = "1s", do = "upgrade", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// Whether the first release returns.
        back "back": bool = false,
    }
    /// A machine makes no progress for a while. Its clocks go on.
    Pause "pause", r#"{ at = "1s", do = "pause", node = "server", for = "3s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(1),
    }
    /// A machine loses power, and starts again later.
    PowerLoss "power-loss", r#"{ at = "1s", do = "power-loss", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// How long it stays down.
        down "down": Nanos = Nanos::secs(1),
        /// The rules for what survives. By default those of the system file.
        disk "disk": Option<DiskModel> = None,
        /// Each number lets other unsynced writes survive. A sweep names the one that has failed.
        draw "draw": u64 = 0,
    }
    /// Machines of different sides cannot reach each other.
    Partition "partition", r#"{ at = "1s", do = "partition", sides = [["server"], ["client"]], for = "5s" }"# {
        /// The sides.
        sides "sides": Sides,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// A machine cannot reach another one. The other direction works.
    Cut "cut", r#"{ at = "1s", do = "cut", from = "server", to = "client", for = "5s" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// A link gets slow or loses messages.
    SlowLink "slow-link", r#"{ at = "1s", do = "slow-link", from = "server", to = "client", delay = "80ms" }"# {
        /// The sender.
        from "from": Endpoint,
        /// The receiver.
        to "to": Endpoint,
        /// The additional delay.
        delay "delay": Nanos = Nanos::ZERO,
        /// The share of messages that are lost.
        loss "loss": Ratio = Ratio::ZERO,
        /// The bytes per second. By default there is no limit.
        rate "rate": Option<Size> = None,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// All connections between two machines break.
    Reset "reset", r#"{ at = "1s", do = "reset", from = "server", to = "client" }"# {
        /// One machine.
        from "from": Endpoint,
        /// The other machine.
        to "to": Endpoint,
    }
    /// A firewall forgets all connections between two machines. Nothing passes on them, and new ones work.
    Forget "forget", r#"{ at = "1s", do = "forget", from = "server", to = "client" }"# {
        /// One machine.
        from "from": Endpoint,
        /// The other machine.
        to "to": Endpoint,
    }
    /// The wall clock of a machine jumps.
    Clock "clock", r#"{ at = "1s", do = "clock", node = "server", by = "-2s" }"# {
        /// The machine.
        node "node": Target,
        /// The jump.
        by "by": SignedNanos = SignedNanos(0),
        /// How much faster its clocks run from now on, in parts per million.
        drift "drift-ppm": i64 = 0,
    }
    /// Some calls for the disk of a machine fail or take long.
    DiskFault "disk-fault", r#"{ at = "1s", do = "disk-fault", node = "server", kind = "sync-eio" }"# {
        /// The machine.
        node "node": Target,
        /// The kind of fault.
        kind "kind": DiskFault,
        /// The calls that it does not affect at first.
        skip "skip": u64 = 0,
        /// The calls that it then affects.
        count "count": u64 = 1,
    }
    /// The disk of a machine is full.
    DiskFull "disk-full", r#"{ at = "1s", do = "disk-full", node = "server", for = "5s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// A machine is cut off from the other machines. Clients still reach it.
    Isolate "isolate", r#"{ at = "1s", do = "isolate", node = "leader", for = "5s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
        /// `with-clients`: clients reach only it. `deaf` still sends, `mute` still hears. `one-link`: from one peer.
        how "how": Isolation = Isolation::Alone,
    }
    /// The disk of a machine stands still: syncs end only after this time. Other calls go on.
    Stall "stall", r#"{ at = "1s", do = "stall", node = "server", for = "8s" }"# {
        /// The machine.
        node "node": Target,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
    /// The thread that caused the awaited file operation, call, message, log line, entry or return waits. Others go on.
    Hold "hold", r#"{ on = { fact = "file-renamed", to = "*.snap" }, within = "9s", do = "hold", for = "1s" }"# {
        /// The longest time. A step `heal` ends the hold earlier.
        lasting "for": Nanos = Nanos::secs(1),
    }
    /// A machine is killed, one of its files is damaged, and it starts again. It may then refuse to work.
    Damage "damage", r#"{ at = "1s", do = "damage", node = "server", path = "data/*.log", place = "50%" }"# {
        /// The machine.
        node "node": Target,
        /// The files. `*` stands for any text in a name.
        path "path": String,
        /// The place, in all these files together, without the zeros at their ends.
        place "place": Ratio = Ratio::percent(50),
        /// The kind of damage.
        kind "kind": Damage = Damage::Bit,
    }
    /// The operator begins a command or a procedure of the system file, once no procedure runs.
    Admin "admin", r#"{ at = "1s", do = "admin", name = "compact" }"# {
        /// The name of its table.
        name "name": String,
        /// The machine that it works on. By default the first one that the table allows.
        node "node": Option<Target> = None,
    }
    /// Nothing happens. Later steps can count their time from this one.
    Mark "mark", r#"{ on = { fact = "log", line = "*snapshot*" }, within = "9s", do = "mark" }"# {}
    /// The clients stand still until all machines return the right data, and answer the invariants.
    Check "check", r#"{ after = 1, do = "check" }"# {
        /// The longest time. By default, only a fault or the end of the faults releases the clients.
        lasting "for": Option<Nanos> = None,
    }
    /// A machine gets the questions of the invariants. The step does not wait for the answers.
    Ask "ask", r#"{ at = "1s", do = "ask", node = "server" }"# {
        /// The machine.
        node "node": Target,
    }
    /// The clients work until no step waits for an event or a `wait` and no command runs, and then for more writes.
    Work "work", r#"{ after = 1, do = "work", writes = 20 }"# {
        /// The number of writes that must succeed.
        writes "writes": u64 = 0,
        /// The longest time for those.
        lasting "for": Nanos = Nanos::secs(15),
    }
    /// The system has no clients and no questions for a while.
    Idle "idle", r#"{ after = 1, do = "idle", for = "2m" }"# {
        /// How long.
        lasting "for": Nanos = Nanos::secs(60),
    }
    /// All faults that last end, and the machines that faults keep down start.
    Heal "heal", r#"{ after = 1, do = "heal" }"# {
        /// The only machine whose faults end. Those of links that name no `node` go on.
        node "node": Option<Target> = None,
    }
    /// Plans of earlier releases count a crash point or a pair as hit, if the two steps before have had an effect.
    Count "count", r#"{ after = 2, do = "count", in = "start", subject = "db: file-removed lock", way = "kill" }"# {
        /// The situation of a crash point, or the condition of a pair.
        situation "in": String,
        /// The crash point, or the activity of a pair.
        subject "subject": String,
        /// The fault.
        way "way": String,
        /// Whether it is a pair.
        is_pair "pair": bool = false,
        /// The number of such steps that must count.
        times "times": u64 = 1,
        /// The number of subjects in the situation.
        subjects "subjects": u64 = 1,
        /// The number of situations.
        situations "situations": u64 = 1,
    }
    /// Like `mark`, but if its event does not come, it takes effect at the end of `within`. So no later step is lost.
    Await "await", r#"{ on = { fact = "file-renamed" }, within = "2s", do = "await" }"# {}
    /// The time of operations and faults ends, and the last checks begin.
    Finish "finish", r#"{ after = 1, do = "finish" }"# {}
    /// One process of a program is killed, as when memory is short. If the program then exits, it starts again.
    KillProcess "kill-process", r#"{ at = "1s", do = "kill-process", node = "server" }"# {
        /// The machine.
        node "node": Target,
        /// The number of younger processes, counted round and round. The oldest one takes all others with it.
        younger "younger": u64 = 0,
    }
    /// After the last checks, the run goes back to moments before this step, and checks a power loss at each.
    Sweep "sweep", r#"{ after = 1, do = "sweep", states = 20 }"# {
        /// The number of moments. They lie after the last start of any program.
        states "states": u64 = 20,
        /// The only machine that loses power. The others are killed.
        node "node": Option<Target> = None,
    }
    /// The operator compares the state, applies operations, and reads the state that must survive from now on.
    Apply "apply", r#"{ at = "0s", do = "apply", operations = ["SET a 1"] }"# {
        /// The lines for the command `apply`.
        operations "operations": Lines,
    }
    /// One operation begins, and later steps do not wait for it. A crash must leave the state before it or after it.
    Begin "begin", r#"{ after = 1, do = "begin", operation = "MSET a 1 b 2" }"# {
        /// The line for the command `apply`.
        operation "operation": Line,
    }
    /// The clients stand still, and the operator reads the state that must survive the next steps.
    ReadState "read-state", r#"{ at = "1s", do = "read-state" }"# {}
    /// When the faults have ended, the state must be the one that was read last. The clients then go on.
    CompareState "compare-state", r#"{ after = 1, do = "compare-state" }"# {}
    /// The awaited call fails with an error that Linux can return there, and has no effect.
    FailedCall "failed-call", r#"{ on = { fact = "calls", call = "sync" }, within = "5s", do = "failed-call" }"# {}
}

impl Action {
    /// The operations without a model that the step applies.
    pub fn operations(&self) -> &[Line] {
        match self {
            Self::Apply { operations } => &operations.0,
            Self::Begin { operation } => std::slice::from_ref(operation),
            _ => &[],
        }
    }

    /// The kind of this action.
    pub fn sort(&self) -> Kind {
        *Kind::ALL.iter().find(|kind| kind.as_str() == self.kind()).expect("each action has its kind")
    }

    /// Returns the step with this machine in place of the role or the other name by which it has chosen one.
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
            | Damage { node, .. }
            | Admin { node: Some(node), .. } => *node = Target::new(machine),
            _ => {}
        }
        action
    }

    /// The time for which the effect of the step lasts, if it has one.
    pub fn lasting_mut(&mut self) -> Option<&mut Nanos> {
        use Action::*;
        match self {
            Kill { down, .. } | Restart { down, .. } | PowerLoss { down, .. } => Some(down),
            Pause { lasting, .. }
            | Partition { lasting, .. }
            | Cut { lasting, .. }
            | SlowLink { lasting, .. }
            | DiskFull { lasting, .. }
            | Isolate { lasting, .. }
            | Stall { lasting, .. }
            | Hold { lasting } => Some(lasting),
            _ => None,
        }
    }

    /// The kind of the step and its fields, as timelines show them.
    pub fn in_words(&self) -> String {
        let mut text = self.kind().to_owned();
        self.write(&mut text);
        text
    }

    /// The machine that the step names, if it is about one.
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
            | Damage { node, .. } => Some(node),
            Admin { node, .. } | Heal { node } | Sweep { node, .. } => node.as_ref(),
            Partition { .. } | Cut { .. } | SlowLink { .. } | Reset { .. } | Forget { .. } | Hold { .. } => None,
            Mark {} | Check { .. } | Work { .. } | Idle { .. } | Count { .. } | Await {} | Finish {} => None,
            Apply { .. } | Begin { .. } | ReadState {} | CompareState {} | FailedCall {} => None,
        }
    }
}

/// Whether a plan has a step `check`.
pub fn has_check(plan: &harness::Plan<super::Installed>) -> bool {
    plan.steps.iter().any(|step| matches!(step.action, Action::Check { .. }))
}

/// The names of all kinds of steps.
pub fn kinds() -> Vec<&'static str> {
    Action::KINDS.iter().map(|kind| kind.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_action_has_its_kind() {
        assert_eq!(Kind::ALL.iter().map(|kind| kind.as_str()).collect::<Vec<_>>(), kinds());
    }
}
