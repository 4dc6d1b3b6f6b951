//! Decides whether some subset of the transfers explains a change in the balances.
//!
//! This is a subset sum problem, which is NP-complete. So it first checks each account's bounds, and the search that
//! follows has a budget.

use std::{cmp::Reverse, collections::BTreeMap};

/// The most different transfers that the search takes, and the most choices that it tries.
const KINDS_MAX: usize = 200;
const STEPS_MAX: u32 = 200_000;

/// A transfer between the accounts with two numbers. The order keeps those of an account together, so that the search
/// settles one account after the other, and tries large amounts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transfer {
    /// The lower number first.
    accounts: [usize; 2],
    size: Reverse<i128>,
    /// The change of the first account. The other one has the opposite.
    change: i128,
}

/// The answer of the search, from the best one on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    Yes,
    /// The bounds hold, and the budget has ended.
    Undecided,
    No,
}

/// The lowest and the highest change that some transfers can make to each account.
#[derive(Default)]
pub struct Reach(Vec<[i128; 2]>);

/// Transfers that may have taken effect, each with its count.
#[derive(Default)]
pub struct Optional(BTreeMap<Transfer, i128>);

struct Search {
    /// The changes that the transfers which are left must make, and those that they can.
    changes: Vec<i128>,
    reach: Reach,
    budget: u32,
}

impl Transfer {
    pub fn new(from: usize, to: usize, amount: i128) -> Self {
        let change = amount * (from.cmp(&to) as i128);
        Self { accounts: [from.min(to), from.max(to)], size: Reverse(change.abs()), change }
    }

    fn changes(self) -> [(usize, i128); 2] {
        [(self.accounts[0], self.change), (self.accounts[1], -self.change)]
    }

    pub fn apply(self, balances: &mut [i128], times: i128) {
        self.changes().into_iter().for_each(|(account, change)| balances[account] += change * times);
    }
}

impl Reach {
    pub fn new(accounts: usize) -> Self {
        Self(vec![[0, 0]; accounts])
    }

    pub fn add(&mut self, transfer: Transfer, times: i128) {
        for (account, change) in transfer.changes() {
            self.0[account][usize::from(change > 0)] += change * times;
        }
    }

    fn allows(&self, account: usize, changes: &[i128]) -> bool {
        (self.0[account][0]..=self.0[account][1]).contains(&changes[account])
    }

    /// The first account whose change is out of reach.
    pub fn exceeded(&self, changes: &[i128]) -> Option<usize> {
        (0..changes.len()).find(|account| !self.allows(*account, changes))
    }
}

impl Optional {
    pub fn add(&mut self, transfer: Transfer) {
        *self.0.entry(transfer).or_default() += 1;
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether some of the transfers make exactly these changes.
    pub fn fit(&self, changes: Vec<i128>) -> Fit {
        let kinds: Vec<(Transfer, i128)> = self.0.iter().map(|(transfer, count)| (*transfer, *count)).collect();
        let mut reach = Reach::new(changes.len());
        kinds.iter().for_each(|(transfer, count)| reach.add(*transfer, *count));
        match reach.exceeded(&changes) {
            Some(_) => Fit::No,
            None if kinds.len() > KINDS_MAX => Fit::Undecided,
            None => Search { changes, reach, budget: STEPS_MAX }.choose(&kinds),
        }
    }
}

impl Search {
    /// Tries each count of the first transfer. All changes are within reach, so none is left after the last one.
    fn choose(&mut self, kinds: &[(Transfer, i128)]) -> Fit {
        let Some((&(transfer, count), rest)) = kinds.split_first() else { return Fit::Yes };
        self.reach.add(transfer, -count);
        for _ in 0..=count {
            let Some(budget) = self.budget.checked_sub(1) else { return Fit::Undecided };
            self.budget = budget;
            if transfer.accounts.iter().all(|account| self.reach.allows(*account, &self.changes)) {
                match self.choose(rest) {
                    Fit::No => {}
                    fit => return fit,
                }
            }
            transfer.apply(&mut self.changes, -1);
        }
        transfer.apply(&mut self.changes, count + 1);
        self.reach.add(transfer, count);
        Fit::No
    }
}
