//! A covering array: an order for combinations of options that tries every option first, then every pair of options,
//! and then every triple.
//!
//! A greedy construction would need all earlier rows. These rows form an orthogonal array instead, so each one can be
//! computed from its number alone. For a prime `p`, the row `(a, b, c)` has the symbol `a + b·j + c·j²` (mod `p`) in
//! column `j`. Any three values determine a polynomial of degree two. So the first `p` rows contain every option, the
//! first `p²` every pair, and the first `p³` every triple. A new *pass* then starts with different permutations.

use crate::Seed;

/// Returns row `number` of the covering array: for each column, the index of an option. `sizes` gives the number of
/// options in each column, and `seed` determines the order of the rows and options.
pub fn row<const COLUMNS: usize>(sizes: [usize; COLUMNS], seed: Seed, number: u64) -> [usize; COLUMNS] {
    let prime = odd_prime_at_least(sizes.into_iter().fold(COLUMNS, usize::max) as u64);
    let group = number / prime;
    let index_in_group = number % prime;
    let pass_seed = seed.split(group / prime / prime);

    // Without this permutation, each option would always come after the same other option.
    let a = permutation(prime, pass_seed.split("rows").split(group))[index_in_group as usize];
    let b = group % prime;
    let c = group / prime % prime;

    let spare_stream = &mut pass_seed.split("spare").split(number).stream();
    std::array::from_fn(|column| {
        let j = column as u64;
        let size = sizes[column].max(1) as u64;
        let symbols = permutation(prime, pass_seed.split("column").split(j));
        let symbol = symbols[((a + b * j + c * j * j) % prime) as usize];

        // The same number of symbols maps to each option. Each symbol that is left over picks a random option.
        let mapped_symbols = prime / size * size;
        let option = if symbol < mapped_symbols { symbol % size } else { spare_stream.below(size) };
        option as usize
    })
}

/// Returns the smallest prime that is at least `min`, and at least 3.
fn odd_prime_at_least(min: u64) -> u64 {
    let is_prime = |number: &u64| (2..=number.isqrt()).all(|divisor| !number.is_multiple_of(divisor));
    (min.max(3)..).find(is_prime).expect("there is no greatest prime")
}

/// Returns the numbers below `count`, in a random order that depends only on `seed`.
pub fn permutation(count: u64, seed: Seed) -> Vec<u64> {
    let mut numbers: Vec<u64> = (0..count).collect();
    seed.stream().shuffle(&mut numbers);
    numbers
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The number of options in each column of the test array. Its prime is 7.
    const SIZES: [usize; 4] = [7, 6, 3, 7];

    /// Counts the distinct combinations of options that the rows with these numbers have in `columns`.
    fn count_combinations(numbers: std::ops::Range<u64>, columns: &[usize]) -> usize {
        let rows = numbers.map(|number| row(SIZES, Seed::new(1), number));
        let combinations: BTreeSet<Vec<usize>> =
            rows.map(|row| columns.iter().map(|column| row[*column]).collect()).collect();
        combinations.len()
    }

    #[test]
    fn each_pass_covers_options_then_pairs_then_triples() {
        for first in [0, 343 * 1_000_000] {
            for (column, size) in SIZES.into_iter().enumerate() {
                assert_eq!(count_combinations(first..first + 7, &[column]), size);
                for (other, other_size) in SIZES.into_iter().enumerate().take(column) {
                    assert_eq!(count_combinations(first + 49..first + 98, &[column, other]), size * other_size);
                }
            }
            assert_eq!(count_combinations(first..first + 343, &[0, 1, 3]), 7 * 6 * 7);
        }
    }
}
