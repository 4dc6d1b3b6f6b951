//! The words in the result of an operation that differ from run to run, such as a random id or a time.
//!
//! A server may finish an interrupted operation at its next start, and then draws other values than in the control. A
//! second control with other random numbers shows which words those are.

use std::collections::{BTreeMap, BTreeSet};

use super::Lines;

/// The most lines of one operation that may vary. Each is compared with all lines of the second control.
const LINES_MAX: usize = 100;

/// The lines that an operation adds, and whose words may vary.
#[derive(Clone, Default)]
pub struct Varying {
    /// Each line, and for each of its words whether it varies.
    lines: Vec<(String, Vec<bool>)>,
    /// The lines that existed before the operation. They are no result of it, however similar they look.
    earlier: BTreeSet<String>,
}

impl Varying {
    /// Compares the lines that an operation has added to `before` with those in `other`, the second control.
    pub fn new(before: &Lines, after: &Lines, other: &Lines) -> Self {
        let own = after.0.keys().filter(|line| before.count_of(line) == 0 && other.count_of(line) == 0);
        // An id from a line that the operation replaces also differs between the controls, but it was drawn earlier.
        let replaced = before.0.keys().filter(|line| after.count_of(line) == 0);
        let kept = BTreeSet::from_iter(replaced.flat_map(|line| line.split_whitespace()));
        let with_variation = |line: &String| {
            let candidates = other.0.keys().filter(|twin| after.count_of(twin) == 0);
            let variations = candidates.filter_map(|twin| differing_words(line, twin));
            let varies = variations.min_by_key(|varies| varies.iter().filter(|it| **it).count())?;
            let is_drawn = line.split_whitespace().zip(varies).map(|(word, varies)| varies && !kept.contains(word));
            Some((line.clone(), is_drawn.collect()))
        };
        let lines = Vec::from_iter(own.take(LINES_MAX).filter_map(with_variation));
        let earlier = before.0.keys().filter(|_| !lines.is_empty()).cloned().collect();
        Self { lines, earlier }
    }

    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Returns the `expected` lines with the values that `found` has for the varying words. A value that occurs in
    /// several lines must be the same in all of them.
    pub fn adapt(&self, expected: &Lines, found: &Lines) -> Lines {
        let mut adapted = expected.clone();
        let mut values = BTreeMap::new();
        for (line, varies) in self.lines.iter().filter(|(line, _)| found.count_of(line) == 0) {
            let fits = |twin: &&String| {
                let is_new = adapted.count_of(twin) == 0 && !self.earlier.contains(*twin);
                let mut pairs = line.split_whitespace().zip(twin.split_whitespace()).zip(varies);
                let is_alike = |((own, new), varies): ((&str, &str), &bool)| match varies {
                    true => values.get(own).is_none_or(|known| *known == new),
                    false => own == new,
                };
                is_new && twin.split_whitespace().count() == varies.len() && pairs.all(is_alike)
            };
            let Some(twin) = found.0.keys().find(fits) else { continue };
            let Some(occurrence) = adapted.0.remove(line) else { continue };
            values.extend(line.split_whitespace().zip(twin.split_whitespace()).filter(|(own, new)| own != new));
            adapted.0.insert(twin.clone(), occurrence);
        }
        adapted
    }
}

/// Returns for each word whether it differs, if two lines have the same kind and equally many words.
fn differing_words(line: &str, twin: &str) -> Option<Vec<bool>> {
    let varies = Vec::from_iter(line.split_whitespace().zip(twin.split_whitespace()).map(|(one, other)| one != other));
    let has_same_length = line.split_whitespace().count() == twin.split_whitespace().count();
    (has_same_length && varies.first() == Some(&false)).then_some(varies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_words_that_vary_may_change_and_each_in_one_way() {
        let parse = |text: &str| Lines::parse(&text.replace(", ", "\n"), &[]).0;
        let (before, after) = (parse("order a 7"), parse("order a 7, order b 1, index 1"));
        let varying = Varying::new(&before, &after, &parse("order a 8, order b 2, index 2"));
        let accepts = |found: &str| varying.adapt(&after, &parse(found)).has_lines_of(&parse(found));
        assert!(accepts("order a 7, order b 3, index 3") && accepts("order a 7, order b 1, index 1"));
        for wrong in ["order a 7, order b 3, index 4", "order a 7, order c 3, index 3", "order a 9, order b 3, index 3"]
        {
            assert!(!accepts(wrong), "{wrong}");
        }
        assert!(!accepts("order a 7, order b 3, order b 4, index 3"));
        let (before, after) = (parse("order a 7 open"), parse("order a 7 paid"));
        let (varying, found) = (Varying::new(&before, &after, &parse("order a 8 paid")), parse("order a 9 paid"));
        assert!(!varying.adapt(&after, &found).has_lines_of(&found));
    }
}
