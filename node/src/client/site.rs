//! The coverage marks of the client.

failpoints::sites! {
    pub mod table in "client" {
        /// A region refuses an admin command, because its members have changed since the client
        /// located it.
        ADMIN_COMMAND_WAS_OVERTAKEN: Mark = "admin-command-was-overtaken";
        /// The client refuses to move a voter to an unknown store, because the other voters would have no majority.
        REPLACEMENT_RISKS_THE_MAJORITY: Mark = "replacement-risks-the-majority";
        /// A replica read reaches a store that no longer has a peer of the region.
        REPLICA_HAS_MOVED: Mark = "replica-has-moved";
    }
}

pub use table::*;
