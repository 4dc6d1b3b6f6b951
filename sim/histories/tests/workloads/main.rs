//! The checkers of transactions, logs, queues, sets, counters, banks and leases.

mod exhaustive;
mod files;
mod rules;
mod second_opinion;
