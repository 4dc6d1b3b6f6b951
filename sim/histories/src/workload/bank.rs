//! Checks a bank. Transfers move money between accounts, so every read must have the same accounts and total as the
//! first read. A final read must reflect all acknowledged transfers, and may reflect those without a response.
//!
//! Other reads may be stale. If the guarantee allows lag, a read with no accounts is assumed to come from a replica
//! that has not seen the setup yet. A read with only some accounts is always an anomaly, because it looks the same as a
//! bank that lost the others.
//!
//! Balances do not identify their transfers, so a kept read (one that must survive an allowed loss) does not show which
//! transfers it includes. After a loss, every earlier transfer counts as having no response, and a final read must be
//! reachable from both the first and the kept balances.

mod transfers;

use std::collections::BTreeMap;

use self::transfers::{Fit, Optional, Reach, Transfer};
use super::{Call, Draft, End, Findings, Fits, Function, Model, Promise, integer};
use crate::{event::Phase, explain::shortened, value::Value};

#[derive(Default)]
pub struct Bank {
    promise: Promise,
    /// The first read that was judged.
    first: Option<Balances>,
    /// Whether it has ended before the first transfer began. Only then does it show the balances of the set-up.
    has_baseline: bool,
    has_transfers: bool,
    /// Whether the value of a transfer does not say what it moves.
    has_unknown_transfer: bool,
    /// The number of each account.
    numbers: BTreeMap<Value, usize>,
    /// The transfers that were not refused, each with whether it is confirmed and no loss has excused it.
    transfers: BTreeMap<usize, (Transfer, bool)>,
    /// The bounds that these transfers set for each balance.
    reach: Reach,
    /// The final read of each copy that began last.
    finals: BTreeMap<Value, Balances>,
    /// The reads that the last loss had to keep, and those that the next one must.
    kept: Vec<Balances>,
    next_kept: Vec<Balances>,
}

#[derive(Clone)]
struct Balances {
    read: usize,
    /// Sorted.
    accounts: Vec<Value>,
    amounts: Vec<i128>,
}

/// The name of an account in any notation: the keys of JSON are texts, although a transfer has numbers.
fn account(name: &Value) -> Value {
    name.word()
        .map_or_else(|| name.clone(), |word| word.parse().map_or_else(|_| Value::Text(word.into()), Value::Integer))
}

impl Balances {
    fn of(read: usize, result: &Value) -> Result<Self, String> {
        let Value::Map(balances) = result else {
            return Err(format!("the read returns `{}`; write a map from accounts to balances", shortened(result)));
        };
        let mut all = Vec::with_capacity(balances.len());
        for (name, balance) in balances.iter().filter(|(_, balance)| *balance != Value::Nil) {
            all.push((name.clone(), integer(balance, "a balance")?));
        }
        all.sort_unstable();
        let (accounts, amounts) = all.into_iter().unzip();
        Ok(Self { read, accounts, amounts })
    }

    fn sum(&self) -> i128 {
        self.amounts.iter().sum()
    }

    /// The change of each balance since an earlier read of the same accounts.
    fn since(&self, earlier: &Balances) -> Vec<i128> {
        self.amounts.iter().zip(&earlier.amounts).map(|(now, then)| now - then).collect()
    }

    fn cited(&self) -> (usize, String) {
        (self.read, format!("reads {} accounts with the sum {}", self.accounts.len(), self.sum()))
    }

    fn cited_balances(&self) -> (usize, String) {
        let amount = |amount: &i128| Value::Integer(*amount as i64);
        let balances = self.accounts.iter().cloned().zip(self.amounts.iter().map(amount));
        (self.read, format!("reads {}", shortened(&Value::Map(balances.collect()))))
    }

    /// Compares the accounts and the sum with those of the first read. Returns whether they agree.
    fn judge(&self, first: &Balances, findings: &mut Findings) -> bool {
        let operations = || [first.cited(), self.cited()];
        let only_in = |one: &Balances, other: &Balances| {
            one.accounts.iter().find(|account| other.accounts.binary_search(account).is_err()).map(shortened)
        };
        if self.accounts != first.accounts {
            let account = only_in(self, first).or_else(|| only_in(first, self));
            let sentence = account.map_or("a read has an account twice".to_owned(), |account| {
                format!("only one of two reads has account {account}")
            });
            findings.add("wrong-accounts", || Draft::new(sentence, operations()));
        } else if self.sum() != first.sum() {
            let sentence = || format!("the sum of all accounts changes from {} to {}", first.sum(), self.sum());
            findings.add("wrong-total", || Draft::new(sentence(), operations()));
        }
        self.accounts == first.accounts && self.sum() == first.sum()
    }
}

impl Bank {
    pub fn new(promise: &Promise) -> Self {
        Self { promise: promise.clone(), ..Self::default() }
    }

    /// The balances of the set-up, if the transfers can be compared with them.
    fn baseline(&self) -> Option<&Balances> {
        self.first.as_ref().filter(|_| self.has_baseline && !self.has_unknown_transfer)
    }

    fn transfer(&self, value: &Value) -> Option<Transfer> {
        let Value::Map(fields) = value else { return None };
        let field = |name| fields.iter().find(|(key, _)| key.word() == Some(name)).map(|(_, value)| value);
        let number = |name| self.numbers.get(&account(field(name)?)).copied();
        Some(Transfer::new(number("from")?, number("to")?, integer(field("amount")?, "").ok()?))
    }

    fn read(&mut self, call: &Call, read: Balances, findings: &mut Findings) {
        let negative = read.accounts.iter().zip(&read.amounts).filter(|(_, balance)| **balance < 0);
        for (account, balance) in negative.filter(|_| !self.promise.allows_negative) {
            findings.add("negative-value", || {
                let words = format!("the balance {balance} in account {}", shortened(account));
                Draft::new(format!("a read finds {words}"), [(call.id, format!("reads {words}"))])
            });
        }
        if read.accounts.is_empty() && self.promise.allows_lag {
            if call.copy.is_none() {
                findings.gap("reads without any account, which may be stale");
            }
        } else {
            findings.report.judged += 1;
            let first = self.first.get_or_insert_with(|| {
                self.has_baseline = !self.has_transfers;
                self.numbers = read.accounts.iter().map(account).zip(0..).collect();
                self.reach = Reach::new(read.accounts.len());
                read.clone()
            });
            if !read.judge(first, findings) {
                return;
            }
            self.judge_reach(&read, findings);
            self.next_kept.extend(call.is_kept.then(|| read.clone()));
        }
        if let Some(copy) = &call.copy
            && self.finals.get(copy).is_none_or(|last| last.read < call.id)
        {
            self.finals.insert(copy.clone(), read);
        }
    }

    /// Even a stale read has only transfers that have begun, and each of them once.
    fn judge_reach(&self, read: &Balances, findings: &mut Findings) {
        let Some(first) = self.baseline() else { return };
        if let Some(account) = self.reach.exceeded(&read.since(first)) {
            findings.add("invented", || {
                let (name, from, to) =
                    (shortened(&read.accounts[account]), first.amounts[account], read.amounts[account]);
                let sentence = format!(
                    "the balance of account {name} changes from {from} to {to}, which is more than all transfers that \
                     were not refused can move"
                );
                Draft::new(sentence, [first.cited_balances(), read.cited_balances()])
            });
        }
    }

    /// Returns the change of each balance by the transfers that a final read must have, and the optional transfers.
    fn split(&self, read: &Balances, findings: &Findings) -> (Vec<i128>, Optional) {
        let (mut sure, mut optional) = (vec![0; read.accounts.len()], Optional::default());
        for (id, (transfer, is_confirmed)) in &self.transfers {
            if *is_confirmed && findings.precedes(*id, read.read) {
                transfer.apply(&mut sure, 1);
            } else if !findings.precedes(read.read, *id) {
                optional.add(*transfer);
            }
        }
        (sure, optional)
    }

    /// Whether a final read follows from the first balances and from the kept ones. Returns the worst of them.
    fn fit(&self, read: &Balances, findings: &Findings) -> Option<(Fit, &Balances)> {
        let (first, (sure, optional)) = (self.baseline()?, self.split(read, findings));
        let fit = |earlier: &Balances| {
            optional.fit(read.since(earlier).iter().zip(&sure).map(|(change, sure)| change - sure).collect())
        };
        self.kept.iter().chain([first]).map(|earlier| (fit(earlier), earlier)).max_by_key(|(fit, _)| *fit)
    }

    /// The reason for which a lost transfer might stay hidden.
    fn gap(&self, findings: &Findings) -> Option<&'static str> {
        if !self.has_baseline {
            return Some("no read has ended before the first transfer");
        }
        let Some(first) = self.baseline() else {
            return Some("a transfer has no `amount`, or no known accounts `from` and `to`");
        };
        let mut finals = self.finals.values().filter(|read| !read.accounts.is_empty());
        let confirmed = || self.transfers.iter().filter(|(_, (_, is_confirmed))| *is_confirmed).map(|(id, _)| *id);
        let Some(last) = finals.clone().max_by_key(|read| read.read) else { return Some("there is no final read") };
        if confirmed().any(|id| !findings.precedes(id, last.read)) {
            return Some("some were acknowledged after the last final read began");
        }
        if finals.any(|read| self.fit(read, findings).is_some_and(|(fit, _)| fit == Fit::Undecided)) {
            return Some("so many transfers have no answer that only the bounds of each balance were checked");
        }
        let (_, optional) = self.split(last, findings);
        let mut earlier = self.kept.iter().chain([first]);
        let needs_none = earlier.all(|earlier| optional.fit(last.since(earlier)) != Fit::No);
        (needs_none && !optional.is_empty() && confirmed().next().is_some())
            .then_some("transfers that are excused or have no answer explain the final balances on their own")
    }
}

impl Model for Bank {
    fn begin(&mut self, call: &Call) -> Fits {
        if call.function == Function::Transfer {
            self.has_transfers = true;
            match self.transfer(&call.argument) {
                Some(transfer) => {
                    self.reach.add(transfer, 1);
                    self.transfers.insert(call.id, (transfer, false));
                }
                None => self.has_unknown_transfer = true,
            }
        }
        Ok(())
    }

    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        match (call.function, end.phase) {
            (Function::Read, Phase::Ok) => self.read(call, Balances::of(call.id, end.result)?, findings),
            (Function::Transfer, Phase::Ok) => drop(self.transfers.entry(call.id).and_modify(|known| known.1 = true)),
            (Function::Transfer, Phase::Fail) => {
                self.transfers.remove(&call.id).into_iter().for_each(|(transfer, _)| self.reach.add(transfer, -1));
            }
            _ => {}
        }
        Ok(())
    }

    fn lost(&self, findings: &Findings) -> Option<Draft> {
        self.finals.values().find_map(|read| {
            if read.accounts.is_empty() {
                let operations = [self.first.as_ref()?.cited(), read.cited()];
                return Some(Draft::new("the final read has no accounts".to_owned(), operations));
            }
            let (_, earlier) = self.fit(read, findings).filter(|(fit, _)| *fit == Fit::No)?;
            let sentence = "the final balances fit no set of transfers that has each acknowledged one once, and no \
                            refused one";
            Some(Draft::new(sentence.to_owned(), [earlier.cited_balances(), read.cited_balances()]))
        })
    }

    fn forget_kept(&mut self) {
        self.next_kept.clear();
    }

    fn allow_loss(&mut self, _: &mut Findings) -> u64 {
        self.kept = std::mem::take(&mut self.next_kept);
        self.finals.clear();
        self.transfers.values_mut().map(|(_, is_confirmed)| u64::from(std::mem::take(is_confirmed))).sum()
    }

    fn finish(&mut self, findings: &mut Findings) {
        findings.report.lacks_first_read = self.has_transfers && !self.has_baseline;
        findings.report.lacks_final_read = self.has_transfers && self.finals.is_empty();
        if self.has_transfers
            && findings.report.anomalies.is_empty()
            && let Some(reason) = self.gap(findings)
        {
            findings.gap(&format!("lost transfers: {reason}"));
        }
    }
}
