//! Finds the words in an operation's effect that differ from run to run, such as a random id or a timestamp.
//!
//! If a crash interrupts an operation, the expected state comes from a control run: the same plan without that crash.
//! But a server may finish the operation when it restarts, and then generates different values than in the control. A
//! second control with other random numbers reveals which words are affected, so that the comparison can tolerate them.

use std::collections::{BTreeMap, BTreeSet};

use super::StateLines;

/// The maximum number of lines added by one operation that are searched for words that vary between runs, such as
/// random ids. It bounds the cost, because each line is compared with every line from a second run.
const VARYING_LINES_MAX: usize = 100;

/// The lines that one operation adds to the state, with a record of which words in them may differ between runs, such
/// as random ids.
#[derive(Clone, Default)]
pub struct VaryingLines {
    /// The added lines as the first control run (the same plan without the crash) printed them, each with one flag per
    /// word that says whether it varies.
    lines: Vec<(String, Vec<bool>)>,
    /// The lines that existed before the operation. They must not be mistaken for added lines, however similar they
    /// look.
    preexisting: BTreeSet<String>,
}

impl VaryingLines {
    /// Finds the varying words by comparing two control runs, which complete the operation without a crash but use
    /// different random numbers. `before` and `after` are the states around the operation in the first run.
    /// `second_after` is the state after it in the second.
    pub fn new(before: &StateLines, after: &StateLines, second_after: &StateLines) -> Self {
        // Suppose that the operation turns `order a 7 open` into `order a 7 paid`. The id 7 also differs between the
        // control runs. But it was generated earlier, so the operation must preserve it.
        let replaced_lines = before.distinct_lines().filter(|line| after.count_of(line) == 0);
        let preserved_words: BTreeSet<&str> = replaced_lines.flat_map(|line| line.split_whitespace()).collect();

        let added_lines =
            after.distinct_lines().filter(|line| before.count_of(line) == 0 && second_after.count_of(line) == 0);
        let mut lines = Vec::new();
        for line in added_lines.take(VARYING_LINES_MAX) {
            // The line's counterpart in the second control is the one that differs in the fewest words.
            let candidates = second_after.distinct_lines().filter(|candidate| after.count_of(candidate) == 0);
            let closest = candidates
                .filter_map(|candidate| differing_words(line, candidate))
                .min_by_key(|flags| flags.iter().filter(|differs| **differs).count());
            let Some(flags) = closest else { continue };

            let words = line.split_whitespace().zip(flags);
            let varies = words.map(|(word, differs)| differs && !preserved_words.contains(word)).collect();
            lines.push((line.clone(), varies));
        }

        // Without varying lines, `adapt` never looks at these, so save the copy.
        let preexisting = if lines.is_empty() { BTreeSet::new() } else { before.distinct_lines().cloned().collect() };
        Self { lines, preexisting }
    }

    /// Whether the operation adds no lines that vary from run to run.
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Returns the `expected` state with its varying words, such as random ids, replaced by the values in `found`, so
    /// that the two can be compared. A word that occurs in several lines must get the same replacement in all of them.
    pub fn adapt(&self, expected: &StateLines, found: &StateLines) -> StateLines {
        let mut adapted = expected.clone();
        let mut replacements = BTreeMap::new();
        for (line, varies) in self.lines.iter().filter(|(line, _)| found.count_of(line) == 0) {
            let is_counterpart = |candidate: &&String| {
                let is_new = adapted.count_of(candidate) == 0 && !self.preexisting.contains(*candidate);
                is_new && matches_except_varying(line, candidate, varies, &replacements)
            };
            let Some(counterpart) = found.distinct_lines().find(is_counterpart) else { continue };
            let Some(info) = adapted.0.remove(line) else { continue };

            let word_pairs = line.split_whitespace().zip(counterpart.split_whitespace());
            replacements.extend(word_pairs.filter(|(old, new)| old != new));
            adapted.0.insert(counterpart.clone(), info);
        }
        adapted
    }
}

/// Whether `candidate` equals `line` except in the words that are flagged in `varies`. A flagged word that already has
/// an entry in `replacements` must be replaced in the same way again.
fn matches_except_varying(line: &str, candidate: &str, varies: &[bool], replacements: &BTreeMap<&str, &str>) -> bool {
    if candidate.split_whitespace().count() != varies.len() {
        return false;
    }
    line.split_whitespace().zip(candidate.split_whitespace()).zip(varies).all(|((old, new), may_vary)| {
        if *may_vary { replacements.get(old).is_none_or(|replacement| *replacement == new) } else { old == new }
    })
}

/// Compares two lines word by word, and returns a flag for each word that says whether it differs. Returns `None`
/// unless they have the same first word and the same number of words.
fn differing_words(line: &str, other: &str) -> Option<Vec<bool>> {
    let differs: Vec<bool> = line.split_whitespace().zip(other.split_whitespace()).map(|(a, b)| a != b).collect();
    let has_same_length = line.split_whitespace().count() == other.split_whitespace().count();
    (has_same_length && differs.first() == Some(&false)).then_some(differs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_varying_words_may_change_and_only_consistently() {
        let parse = |text: &str| StateLines::parse(&text.replace(", ", "\n"), &[]).0;
        let before = parse("order a 7");
        let after = parse("order a 7, order b 1, index 1");
        // The numbers are random ids, so a second run generates different ones.
        let second_after = parse("order a 8, order b 2, index 2");
        let varying = VaryingLines::new(&before, &after, &second_after);
        let accepts = |found: &str| varying.adapt(&after, &parse(found)).has_same_lines_as(&parse(found));
        assert!(accepts("order a 7, order b 3, index 3") && accepts("order a 7, order b 1, index 1"));
        for wrong in ["order a 7, order b 3, index 4", "order a 7, order c 3, index 3", "order a 9, order b 3, index 3"]
        {
            assert!(!accepts(wrong), "{wrong}");
        }
        assert!(!accepts("order a 7, order b 3, order b 4, index 3"));

        // An id that was generated before the operation must not change.
        let before = parse("order a 7 open");
        let after = parse("order a 7 paid");
        let second_after = parse("order a 8 paid");
        let varying = VaryingLines::new(&before, &after, &second_after);
        let found = parse("order a 9 paid");
        assert!(!varying.adapt(&after, &found).has_same_lines_as(&found));
    }
}
