//! Rows of letters that cover all pairs first, and then all triples.
//!
//! A greedy choice would need all earlier rows. These rows form an orthogonal array, so each follows from its number.
//! With a prime `p`, the row `(a, b, c)` has the symbol `a + b·j + c·j²` in column `j`. A polynomial of degree two is
//! fixed by three values. So `p` rows in a row have each letter, `p²` have each pair, and `p³` have each triple.

use harness::Seed;

/// The row with this number. It has the position of a letter for each column. `sizes` are the numbers of letters.
pub fn row<const COLUMNS: usize>(sizes: [usize; COLUMNS], seed: Seed, number: u64) -> [usize; COLUMNS] {
    let prime = prime_from(sizes.into_iter().fold(COLUMNS, usize::max) as u64);
    let group = number / prime;
    let place = number % prime;
    let lap = seed.split(group / prime / prime);
    // Without this shuffle, each letter would always follow the same one.
    let a = shuffled(prime, lap.split("rows").split(group))[place as usize];
    let b = group % prime;
    let c = group / prime % prime;
    let spare = &mut lap.split("spare").split(number).stream();
    std::array::from_fn(|column| {
        let j = column as u64;
        let size = sizes[column].max(1) as u64;
        let symbol = shuffled(prime, lap.split("column").split(j))[((a + b * j + c * j * j) % prime) as usize];
        // All letters get equally many symbols. The remaining symbols stand for any letter.
        (if symbol < prime / size * size { symbol % size } else { spare.below(size) }) as usize
    })
}

fn prime_from(least: u64) -> u64 {
    let is_prime = |number: &u64| (2..=number.isqrt()).all(|divisor| !number.is_multiple_of(divisor));
    (least.max(3)..).find(is_prime).expect("there is no greatest prime")
}

/// The numbers below `count`, in an order that the seed draws.
pub fn shuffled(count: u64, seed: Seed) -> Vec<u64> {
    let mut all: Vec<u64> = (0..count).collect();
    seed.stream().shuffle(&mut all);
    all
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const SIZES: [usize; 4] = [7, 6, 3, 7];

    /// The number of different combinations that some rows have in these columns.
    fn combinations(numbers: std::ops::Range<u64>, columns: &[usize]) -> usize {
        let rows = numbers.map(|number| row(SIZES, Seed::new(1), number));
        rows.map(|row| columns.iter().map(|column| row[*column]).collect::<Vec<_>>()).collect::<BTreeSet<_>>().len()
    }

    #[test]
    fn the_rows_cover_letters_then_pairs_then_triples_in_each_lap() {
        for first in [0, 343 * 1_000_000] {
            for (one, size) in SIZES.into_iter().enumerate() {
                assert_eq!(combinations(first..first + 7, &[one]), size);
                for (other, its_size) in SIZES.into_iter().enumerate().take(one) {
                    assert_eq!(combinations(first + 49..first + 98, &[one, other]), size * its_size);
                }
            }
            assert_eq!(combinations(first..first + 343, &[0, 1, 3]), 7 * 6 * 7);
        }
    }
}
