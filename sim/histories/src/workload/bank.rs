//! Transfers move money between accounts, so every read has the accounts and the sum of the first one.

use super::{Call, Draft, End, Findings, Fits, Function, Model, Promise, integer};
use crate::{event::Phase, explain::shortened, value::Value};

pub struct Bank {
    allows_negative: bool,
    first: Option<Balances>,
}

struct Balances {
    read: usize,
    accounts: Vec<Value>,
    sum: i128,
}

impl Bank {
    pub fn new(promise: &Promise) -> Self {
        Self { allows_negative: promise.allows_negative, first: None }
    }
}

impl Balances {
    fn cited(&self) -> (usize, String) {
        (self.read, format!("reads {} accounts with the sum {}", self.accounts.len(), self.sum))
    }
}

impl Model for Bank {
    fn end(&mut self, call: &Call, end: End<'_>, findings: &mut Findings) -> Fits {
        if (call.function, end.phase) != (Function::Read, Phase::Ok) {
            return Ok(());
        }
        let Value::Map(balances) = end.result else {
            return Err(format!("the read returns `{}`; write a map from accounts to balances", shortened(end.result)));
        };
        let mut read = Balances { read: call.id, accounts: Vec::new(), sum: 0 };
        for (account, balance) in balances.iter().filter(|(_, balance)| *balance != Value::Nil) {
            let balance = integer(balance, "a balance")?;
            if balance < 0 && !self.allows_negative {
                findings.add("negative-value", || {
                    let words = format!("the balance {balance} in account {}", shortened(account));
                    Draft::new(format!("a read finds {words}"), [(call.id, format!("reads {words}"))])
                });
            }
            read.accounts.push(account.clone());
            read.sum += balance;
        }
        read.accounts.sort_unstable();
        findings.report.judged += 1;
        let Some(first) = &self.first else {
            self.first = Some(read);
            return Ok(());
        };
        let operations = || [first.cited(), read.cited()];
        let only_in = |one: &Balances, other: &Balances| {
            one.accounts.iter().find(|account| other.accounts.binary_search(account).is_err()).map(shortened)
        };
        if let Some(account) = only_in(&read, first).or_else(|| only_in(first, &read)) {
            findings.add("wrong-accounts", || {
                Draft::new(format!("only one of two reads has account {account}"), operations())
            });
        } else if read.sum != first.sum {
            let sentence = || format!("the sum of all accounts changes from {} to {}", first.sum, read.sum);
            findings.add("wrong-total", || Draft::new(sentence(), operations()));
        }
        Ok(())
    }

    fn allow_loss(&mut self, _: &mut Findings) -> u64 {
        0
    }
}
