//! Checkers of leader leases.

mod begins_with_commit;
mod begins_with_round;
mod covers_reads;
mod ends_before_votes;
mod one_lease;
mod used_at_rest;

pub use begins_with_commit::LEASE_BEGINS_WITH_COMMIT;
pub use begins_with_round::LEASE_BEGINS_WITH_ROUND;
pub use covers_reads::LEASE_COVERS_READS;
pub use ends_before_votes::LEASE_ENDS_BEFORE_VOTES;
pub use one_lease::ONE_LEASE;
pub use used_at_rest::LEASES_USED_AT_REST;
