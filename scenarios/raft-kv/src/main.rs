//! Runs a node or a client command on real sockets and files.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "this is a command line program")]

use std::{error::Error, path::Path, process::ExitCode};

use raft_kv::{Client, Config, Release};

const USAGE: &str = "usage: raft-kv ADDRESS,ADDRESS,... COMMAND
commands: serve ID DIRECTORY | read KEY | write KEY VALUE | split KEY | compact ADDRESS
          finalize [LOST_ADDRESS...] | recover LOST_ADDRESS...";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("cannot start tokio");
    match runtime.block_on(run(&arguments)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: &[String]) -> Result<(), Box<dyn Error>> {
    let [addresses, command, rest @ ..] = arguments else { return Err(USAGE.into()) };
    let addresses: Vec<String> = addresses.split(',').map(str::to_owned).collect();
    if let ("serve", [id, directory]) = (command.as_str(), rest) {
        let id = id.parse()?;
        if !(1..=addresses.len() as u64).contains(&id) {
            return Err(format!("there is no node {id}; use an ID from 1 to {}", addresses.len()).into());
        }
        let env = reenact::real::env(Path::new(directory), None)?;
        return Ok(raft_kv::run(env, Config { id, addresses, release: Release::V1_1 }).await?);
    }

    // A client uses no files, so any directory will do.
    let mut client = Client::new(reenact::real::env(Path::new("."), None)?, addresses);
    match (command.as_str(), rest) {
        ("read", [key]) => match client.read(key.parse()?).await? {
            Some(value) => println!("{value}"),
            None => println!("not found"),
        },
        ("write", [key, value]) => client.write(key.parse()?, value.parse()?).await?,
        ("split", [key]) => client.split(key.parse()?).await?,
        ("compact", [address]) => client.compact(address).await?,
        ("finalize", lost) => client.finalize(lost).await?,
        ("recover", lost) => client.recover(lost).await?,
        _ => return Err(USAGE.into()),
    }
    Ok(())
}
