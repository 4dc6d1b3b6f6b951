//! Iterates over bit masks, which the model uses for sets of threads, sockets, ports and watches.

/// Returns the positions of the bits that are set in `mask`, lowest first.
pub(super) fn set_bits(mut mask: u64) -> impl Iterator<Item = usize> + Clone {
    core::iter::from_fn(move || {
        if mask == 0 {
            return None;
        }
        let lowest = mask.trailing_zeros() as usize;
        mask &= mask - 1;
        Some(lowest)
    })
}
