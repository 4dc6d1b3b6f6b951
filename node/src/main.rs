//! `reenact-node` runs the store and the placement driver on a real machine. It also has a small
//! client.
//!
//! This program only parses arguments and sets the exit status. The rest is in the library, which
//! the simulator runs from the same source. A build with failpoints refuses to serve.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a program")]

mod command;

use std::{io::IsTerminal, process::ExitCode};

use clap::{Parser, Subcommand};

use command::{admin, client, pd, store, up};

/// Returns the text of `--version`, which also says whether this build contains failpoints.
fn version() -> &'static str {
    let points = if failpoints::PRESENT { "present" } else { "absent" };
    format!("{}\npoints: {points}", env!("CARGO_PKG_VERSION")).leak()
}

/// A TiKV-style store and its placement driver
#[derive(Parser)]
#[command(name = "reenact-node", version = version())]
struct Program {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a store
    Store(store::Args),
    /// Move the raft log of a stopped store back to the directory that releases before 6.1 use
    ExportRaftLog(store::Export),
    /// Run the placement driver
    Pd(pd::Args),
    /// Run a whole cluster on this machine: a placement driver and several stores
    Up(up::Args),
    /// Set a key and print the timestamp of the new version
    Put(client::Put),
    /// Print the value of a key. The exit status is 1 if the key has no value
    Get(client::Get),
    /// Print the keys and values of a range
    Scan(client::Scan),
    /// Delete a key and print the timestamp of the tombstone
    Del(client::Del),
    /// Print the stores, regions and TiFlash tables of the cluster
    Status(client::Status),
    /// Split, merge and move regions, remove stores, and recover from their loss
    Admin(admin::Args),
}

fn main() -> ExitCode {
    let program = Program::parse();
    start_log();
    let serves = matches!(program.command, Command::Store(_) | Command::Pd(_) | Command::Up(_));
    if serves && failpoints::PRESENT {
        eprintln!(
            "reenact-node: this build holds failpoints and historic defects and serves nothing.\n\
             Build it alone: cargo build --release -p reenact-node --target-dir target/production"
        );
        return ExitCode::from(2);
    }
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("reenact-node: no runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let ended = runtime.block_on(async {
        match program.command {
            Command::Store(args) => store::run(args).await,
            Command::ExportRaftLog(args) => store::export_raft_log(args).await,
            Command::Pd(args) => pd::run(args).await,
            Command::Up(args) => up::run(args).await,
            Command::Put(args) => client::put(args).await,
            Command::Get(args) => client::get(args).await,
            Command::Scan(args) => client::scan(args).await,
            Command::Del(args) => client::del(args).await,
            Command::Status(args) => client::status(args).await,
            Command::Admin(args) => admin::run(args).await.map(|()| ExitCode::SUCCESS),
        }
    });
    // A blocked read of standard input must not delay the exit.
    runtime.shutdown_background();
    ended.unwrap_or_else(|error| {
        eprintln!("reenact-node: {error:#}");
        ExitCode::FAILURE
    })
}

fn start_log() {
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr).with_target(false);
    if std::io::stderr().is_terminal() {
        // The log has colours unless `NO_COLOR` is set.
        log.init();
    } else {
        log.with_ansi(false).init();
    }
}
