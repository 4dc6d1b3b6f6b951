//! The client: reads, writes and admin operations.

use std::{io, time::Duration};

use reenact::Delivery;

use crate::{
    Env, Release,
    wire::{self, Frame, Reply, Request},
};

const TIMEOUT: Duration = Duration::from_secs(1);

/// The client asks every node this many times for a leader, which is enough to outlast an election.
const ROUNDS: usize = 20;
const ROUND_PAUSE: Duration = Duration::from_millis(150);

/// A client of the store. After an error, a write may or may not have taken effect.
pub struct Client {
    env: Env,
    addresses: Vec<String>,
    /// The position of the node to ask first.
    next: usize,
}

impl Client {
    /// Creates a client. `addresses` lists all nodes, in the order of their configuration.
    pub fn new(env: Env, addresses: Vec<String>) -> Self {
        Self { env, addresses, next: 0 }
    }

    /// Returns the value of a key, or `None` if the key was never written.
    pub async fn read(&mut self, key: u64) -> io::Result<Option<u64>> {
        match self.ask_leader(Request::Read { key }).await? {
            Reply::Value(value) => Ok(value),
            reply => Err(unexpected(reply)),
        }
    }

    /// Sets the value of a key.
    pub async fn write(&mut self, key: u64, value: u64) -> io::Result<()> {
        done(self.ask_leader(Request::Write { key, value }).await?)
    }

    /// Splits a range, so that a new one starts at `key`.
    pub async fn split(&mut self, key: u64) -> io::Result<()> {
        done(self.ask_leader(Request::Split { key }).await?)
    }

    /// Compacts all logs of one node.
    pub async fn compact(&self, address: &str) -> io::Result<()> {
        done(self.ask(address, Request::Compact).await?)
    }

    /// Switches all nodes but the `lost` ones to the new snapshot format. This rules out a rollback.
    pub async fn finalize(&self, lost: &[String]) -> io::Result<()> {
        for (_, address) in self.survivors(lost) {
            if self.ask(address, Request::Release).await? != Reply::Release(Release::V1_1) {
                return Err(io::Error::other(format!("{address} runs an old release; upgrade it first")));
            }
        }
        for (_, address) in self.survivors(lost) {
            done(self.ask(address, Request::Finalize).await?)?;
        }
        Ok(())
    }

    /// Removes the `lost` nodes from all groups by force. Writes that reached no survivor are lost.
    pub async fn recover(&self, lost: &[String]) -> io::Result<()> {
        let voters: Vec<u64> = self.survivors(lost).map(|(id, _)| id).collect();
        if voters.is_empty() || voters.len() > self.addresses.len() / 2 {
            return Err(io::Error::other("forced recovery needs a lost majority and at least one survivor"));
        }
        for (_, address) in self.survivors(lost) {
            done(self.ask(address, Request::Recover { voters: voters.clone() }).await?)?;
        }
        Ok(())
    }

    fn survivors(&self, lost: &[String]) -> impl Iterator<Item = (u64, &String)> {
        (1..).zip(&self.addresses).filter(|(_, address)| !lost.contains(address))
    }

    /// Tries the nodes in turn. It resends a request only if the last attempt certainly had no effect.
    async fn ask_leader(&mut self, request: Request) -> io::Result<Reply> {
        for _ in 0..ROUNDS {
            for _ in 0..self.addresses.len() {
                let result = self.ask(&self.addresses[self.next], request.clone()).await;
                if !matches!(result, Ok(Reply::Done | Reply::Value(_))) {
                    self.next = (self.next + 1) % self.addresses.len();
                }
                match result {
                    Ok(Reply::Retry) => {}
                    Err(error) if error.kind() == io::ErrorKind::NotConnected => {}
                    result => return result,
                }
            }
            self.env.sleep(ROUND_PAUSE).await;
        }
        Err(io::Error::other("cannot find a leader"))
    }

    /// Sends one request. The error `NotConnected` means that it was not sent.
    async fn ask(&self, address: &str, request: Request) -> io::Result<Reply> {
        let connecting = self.env.net.connect(address, Delivery::Ordered);
        let Some(Ok(mut connection)) = self.env.timeout(TIMEOUT / 2, connecting).await else {
            return Err(io::Error::new(io::ErrorKind::NotConnected, format!("cannot connect to {address}")));
        };
        connection.sender.send(wire::encode(&Frame::Request(request)))?;
        match self.env.timeout(TIMEOUT, connection.receiver.recv()).await {
            Some(Ok(reply)) => wire::decode(&reply),
            _ => Err(io::Error::other(format!("{address} did not reply"))),
        }
    }
}

fn done(reply: Reply) -> io::Result<()> {
    if reply == Reply::Done { Ok(()) } else { Err(unexpected(reply)) }
}

fn unexpected(reply: Reply) -> io::Error {
    io::Error::other(format!("the node replied {reply:?}"))
}
