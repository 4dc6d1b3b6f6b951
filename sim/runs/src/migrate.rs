//! Reads what earlier releases stored, and converts it to today's form. Nothing here writes an old form.
//!
//! | module | contents |
//! |---|---|
//! | `renamed` | the old and the new name of a key, step, fact or field |
//! | `plans` | old names in plans |
//! | `kernel` | the `kernel` key of plans |
//! | `events` | version 1 of event files |
//! | `evidence` | the evidence in old corpora |

pub(crate) mod events;
pub(crate) mod evidence;
pub mod kernel;
pub(crate) mod plans;
mod renamed;

pub use self::renamed::{NameKind, Renamed};
