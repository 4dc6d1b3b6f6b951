//! Checks the value of a key that clients append to.
//!
//! Systems join appended items in their own ways, for example as a string or as a JSON list. The check therefore only
//! searches for each item and counts letters and digits. It ignores order and separators.

use std::collections::BTreeMap;

use harness::check::{Judged, Violation};

use super::{AcknowledgedWrite, INVENTED, KeyState, LOST_WRITE, quoted};

impl KeyState {
    /// Checks that the value `found` contains every acknowledged append that no write can have overwritten. If the
    /// key's `initial` value is known, also checks that `found` contains nothing more than was written or appended.
    ///
    /// `name` is the key, and `location` begins the message of a violation.
    pub(super) fn check_appends(
        &self,
        name: &str,
        appends: &[AcknowledgedWrite],
        initial: Option<&str>,
        found: &str,
        location: &str,
    ) -> Judged {
        let name = quoted(name);

        // A write replaces the whole value, so only appends that began after the last possible write must be present.
        let last_write_seq = self.writes.values().filter_map(|writes| writes.last_possible_effect()).max().unwrap_or(0);
        let mut unmatched = count_chars([found]);
        for append in appends.iter().filter(|append| append.start_seq > last_write_seq) {
            if !found.contains(&append.value) || !subtract_chars(&mut unmatched, &append.value) {
                let detail = format!(
                    "{location}, {name} lacks an append that was acknowledged, at or before {}",
                    quoted(&append.value)
                );
                return Err(Violation::new(LOST_WRITE, detail).against(append.ack_seq, "this is what is lost"));
            }
        }

        let Some(initial) = initial else { return Ok(()) };
        let written = self.possible_appends.iter().chain(self.writes.keys()).map(String::as_str);
        let mut available = count_chars(written.chain([initial]));
        if !subtract_chars(&mut available, found) {
            let detail = format!("{location}, {name} has more than the clients have appended");
            return Err(Violation::new(INVENTED, detail));
        }
        Ok(())
    }
}

/// Counts how often each character occurs in all the texts together.
fn count_chars<'a>(texts: impl IntoIterator<Item = &'a str>) -> BTreeMap<char, u64> {
    let mut counts = BTreeMap::new();
    for c in texts.into_iter().flat_map(str::chars) {
        *counts.entry(c).or_default() += 1;
    }
    counts
}

/// Subtracts the letters and digits in `text` from `counts`. Returns false if `counts` has too few of any of them, and
/// is then left partly updated.
fn subtract_chars(counts: &mut BTreeMap<char, u64>, text: &str) -> bool {
    for c in text.chars().filter(|c| c.is_alphanumeric()) {
        match counts.get_mut(&c) {
            Some(count) if *count > 0 => *count -= 1,
            _ => return false,
        }
    }
    true
}
