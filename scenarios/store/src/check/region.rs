//! Checkers of regions: key ranges, epochs, peers, region maps and data.

mod clean_restart_keeps_regions;
mod closed_peer_handles_no_message;
mod columnar_peers_never_vote;
mod content_equals_reference;
mod epochs_grow;
mod equal_peer_list;
mod key_space_covered;
mod merges_carry_counters;
mod one_owner_per_key;
mod peers_act_in_their_state;
mod peers_have_stores;
mod reads_match_their_region;
mod region_maps_agree;
mod removed_peer_never_returns;

pub use clean_restart_keeps_regions::CLEAN_RESTART_KEEPS_REGIONS;
pub use closed_peer_handles_no_message::CLOSED_PEER_HANDLES_NO_MESSAGE;
pub use columnar_peers_never_vote::COLUMNAR_PEERS_NEVER_VOTE;
pub use content_equals_reference::CONTENT_EQUALS_REFERENCE;
pub use epochs_grow::EPOCHS_GROW;
pub use equal_peer_list::EQUAL_PEER_LIST;
pub use key_space_covered::KEY_SPACE_COVERED;
pub use merges_carry_counters::MERGES_CARRY_COUNTERS;
pub use one_owner_per_key::ONE_OWNER_PER_KEY;
pub use peers_act_in_their_state::PEERS_ACT_IN_THEIR_STATE;
pub use peers_have_stores::PEERS_HAVE_STORES;
pub use reads_match_their_region::READS_MATCH_THEIR_REGION;
pub use region_maps_agree::REGION_MAPS_AGREE;
pub use removed_peer_never_returns::REMOVED_PEER_NEVER_RETURNS;
