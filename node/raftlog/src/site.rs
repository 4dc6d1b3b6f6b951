//! The failpoint sites of the raft log. All of them are in the code that moves the log between layouts.

failpoints::sites! {
    pub mod table in "raft-log" {
        /// The marker says `copy`, and the copy has not started.
        WHILE_MOVING: Async = "raft-log-while-moving";
        /// The copy is complete, and the marker still says `copy`.
        AFTER_COPY: Async = "raft-log-after-copy";
        /// The marker says `clear`, and the source still exists.
        BEFORE_CLEAR: Async = "raft-log-before-clear";

        /// A start finds the marker of a move that has not ended.
        MOVE_IS_INTERRUPTED: Mark = "raft-log-move-is-interrupted";
        /// A start reads entries with a gap before them. The missing ones were moved to a later place.
        ENTRIES_MOVED_BEHIND_LATER_ONES: Mark = "entries-moved-behind-later-ones";
    }
}

pub use table::*;
