//! The bank of `bank.py` with the SDK for Rust. Its bug: a transfer changes one file after the other.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    net::UdpSocket,
};

use antithesis_sdk::prelude::*;
use serde_json::json;

const ACCOUNTS: i64 = 3;
const FIRST_BALANCE: i64 = 100;

fn main() -> io::Result<()> {
    antithesis_init();
    let (server, mut request) = (UdpSocket::bind("0.0.0.0:7000")?, [0; 100]);
    lifecycle::setup_complete(&json!({}));
    loop {
        let balances: Vec<i64> = (0..ACCOUNTS).map(balance).collect();
        let (sum, details) = (balances.iter().sum::<i64>(), json!({ "balances": balances }));
        assert_always!(sum == ACCOUNTS * FIRST_BALANCE, "the bank keeps its money", &details);
        assert_sometimes!(balances.iter().any(|balance| *balance < -1000), "an account is deep in debt", &details);
        let length = server.recv(&mut request)?;
        let words = String::from_utf8_lossy(&request[..length]);
        if let [source, target, amount] = words.split(' ').flat_map(str::parse).collect::<Vec<i64>>()[..] {
            add(source, -amount)?;
            add(target, amount)?;
        }
    }
}

fn balance(account: i64) -> i64 {
    fs::read_to_string(account.to_string()).ok().and_then(|text| text.parse().ok()).unwrap_or(FIRST_BALANCE)
}

fn add(account: i64, amount: i64) -> io::Result<()> {
    let mut file = File::create("new")?;
    file.write_all((balance(account) + amount).to_string().as_bytes())?;
    file.sync_all()?;
    fs::rename("new", account.to_string())?;
    File::open(".")?.sync_all()
}
