//! A client that sends each request to a random node, and moves on if that node surely did nothing.

use std::hash::{BuildHasher, RandomState};
use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub async fn get(nodes: &[String], key: u64) -> io::Result<Option<u64>> {
    match ask(nodes, format!("get {key}")).await?.as_str() {
        "none" => Ok(None),
        value => value.parse().map(Some).map_err(io::Error::other),
    }
}

pub async fn set(nodes: &[String], key: u64, value: u64) -> io::Result<()> {
    ask(nodes, format!("set {key} {value}")).await.map(drop)
}

/// Sends a request after a word that makes it unique.
async fn ask(nodes: &[String], request: String) -> io::Result<String> {
    let number = RandomState::new().hash_one(&request);
    for node in nodes.iter().cycle().skip(number as usize % nodes.len()).take(nodes.len()) {
        let Ok(mut stream) = TcpStream::connect((node.as_str(), 8000)).await else { continue };
        stream.write_all(format!("{number:x} {request}\n").as_bytes()).await?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await?;
        if reply != "elsewhere\n" {
            return Ok(reply.strip_suffix('\n').ok_or(io::ErrorKind::UnexpectedEof)?.to_owned());
        }
    }
    Err(io::Error::other("no node leads"))
}
