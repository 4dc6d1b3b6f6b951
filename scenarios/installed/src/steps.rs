//! The steps of plans. They suit every system.

use harness::plan::{Action as _, Endpoint, Nanos, Node, Ratio, Sides, SignedNanos, Size};
use machine::disk::DiskModel;

harness::closed_list! {
    /// A kind of disk fault.
    DiskFault, "kind of disk fault", "write-eio|sync-eio|stall" {
        /// A write fails with EIO.
        WriteEio = "write-eio",
        /// A sync fails with EIO. The bytes that it should write never reach the disk.
        SyncEio = "sync-eio",
        /// A sync takes 200 ms.
        Stall = "stall",
    }
}

harness::actions! {
    /// All processes of a machine are killed, and start again later.
    Kill "kill", r#"{ at = "1s", do = "kill", node = "server", down = "2s" }"# {
        /// The machine.
        node "node": Node,
        /// How long it stays down.
        down "down": Nanos = Nanos::millis(500),
    }
    /// A program is asked to stop, and starts again when it has stopped.
    Restart "restart", r#"{ at = "1s", do = "restart", node = "server" }"# {
        /// The machine.
        node "node": Node,
        /// How long it stays down.
        down "down": Nanos = Nanos::millis(500),
    }
    /// A program is asked to stop, and the other release starts on the same data.
    Upgrade "upgrade", r#"{ at = "1s", do = "upgrade", node = "server" }"# {
        /// The machine.
        node "node": Node,
        /// Whether the first release returns.
        back "back": bool = false,
    }
    /// A machine makes no progress for a while. Its clocks go on.
    Pause "pause", r#"{ at = "1s", do = "pause", node = "server", for = "3s" }"# {
        /// The machine.
        node "node": Node,
        /// How long.
        lasting "for": Nanos = Nanos::secs(1),
    }
    /// A machine loses power, and starts again later.
    PowerLoss "power-loss", r#"{ at = "1s", do = "power-loss", node = "server" }"# {
        /// The machine.
        node "node": Node,
        /// How long it stays down.
        down "down": Nanos = Nanos::secs(1),
        /// The rules for what survives. By default those of the system file.
        disk "disk": Option<DiskModel> = None,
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
        node "node": Node,
        /// The jump.
        by "by": SignedNanos = SignedNanos(0),
        /// How much faster its clocks run from now on, in parts per million.
        drift "drift-ppm": i64 = 0,
    }
    /// Some calls for the disk of a machine fail or take long.
    DiskFault "disk-fault", r#"{ at = "1s", do = "disk-fault", node = "server", kind = "sync-eio" }"# {
        /// The machine.
        node "node": Node,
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
        node "node": Node,
        /// How long.
        lasting "for": Nanos = Nanos::secs(5),
    }
}

/// The names of all kinds of steps.
pub fn kinds() -> Vec<&'static str> {
    Action::KINDS.iter().map(|kind| kind.name).collect()
}
