//! On madsim, any text is an address of `env.net`. This gives such an address a host and a port.

use std::{io, ops::Range, sync::Arc};

use env::{BoxFuture, Connection, Delivery, Listener, Net};
use xxhash_rust::xxh3::xxh3_64;

/// They are below the ports that Linux gives to outgoing connections.
const PORTS: Range<u64> = 10_000..32_000;

pub struct NamedNet {
    pub real: Arc<dyn Net>,
    pub nodes: Vec<String>,
}

impl NamedNet {
    /// Returns the host and the port of an address.
    fn resolve<'a>(&'a self, address: &'a str) -> (&'a str, u16) {
        if let Some((host, port)) = address.rsplit_once(':')
            && let Ok(port) = port.parse()
        {
            return (host, port);
        }
        let node = self.nodes.iter().filter(|node| address.contains(*node)).max_by_key(|node| node.len());
        // An error could pass for a fault, and a node might retry forever.
        let node = node.unwrap_or_else(|| panic!("the address `{address}` names no node; include a node's name in it"));
        (node, (PORTS.start + xxh3_64(address.as_bytes()) % (PORTS.end - PORTS.start)) as u16)
    }
}

impl Net for NamedNet {
    fn listen<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move { self.real.listen(&format!("0.0.0.0:{}", self.resolve(address).1)).await })
    }

    fn connect<'a>(&'a self, address: &'a str, delivery: Delivery) -> BoxFuture<'a, io::Result<Connection>> {
        let (host, port) = self.resolve(address);
        Box::pin(async move { self.real.connect(&format!("{host}:{port}"), delivery).await })
    }
}
