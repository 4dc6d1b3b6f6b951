//! Tests the checkers for transactions, logs, queues, sets, counters, banks and leases.

mod bank;
mod exhaustive;
mod files;
mod losses;
mod rules;
mod second_opinion;
