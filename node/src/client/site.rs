//! The coverage marks of the client.

failpoints::sites! {
    pub mod table in "client" {
        /// A region refuses an admin command, because its members have changed since the client
        /// located it.
        ADMIN_COMMAND_WAS_OVERTAKEN: Mark = "admin-command-was-overtaken";
        /// The client refuses a change of peers, because the majority would need a voter on an unknown store.
        CHANGE_RISKS_THE_MAJORITY: Mark = "change-risks-the-majority";
        /// A replica read reaches a store that no longer has a peer of the region.
        REPLICA_HAS_MOVED: Mark = "replica-has-moved";
    }
}

pub use table::*;
