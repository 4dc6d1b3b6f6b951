//! Checkers of on-disk formats and release changes.

mod opened_is_readable;
mod releases_follow_the_table;
mod written_is_readable;

pub use opened_is_readable::OPENED_IS_READABLE;
pub use releases_follow_the_table::RELEASES_FOLLOW_THE_TABLE;
pub use written_is_readable::WRITTEN_IS_READABLE;
