//! A sender, receivers that trust the network too much, and a DNS client.
//!
//! | receiver | what it assumes |
//! |---|---|
//! | `one-read` | one `read` returns a whole message |
//! | `to-the-end` | a message is complete when its connection ends, even with an error |
//! | `sound` | nothing; it only compares the bytes that it gets |
//! | `once` | no datagram arrives twice |

use std::{
    collections::BTreeSet,
    io::{self, Read as _, Write as _},
    net::{TcpListener, TcpStream, UdpSocket},
    thread,
    time::Duration,
};

use crate::{PORT, TIMEOUT};

/// The shim passes a short write to the wire in another way than a long one.
const LENGTHS: [usize; 3] = [100, 3000, 60_000];

/// A message begins with its length. Its other bytes show their position.
fn message(length: usize) -> Vec<u8> {
    (length as u32).to_be_bytes().into_iter().chain((4..length).map(|at| (at % 251) as u8)).collect()
}

/// Sends messages and numbered datagrams without end.
pub fn send(host: &str) -> io::Result<()> {
    let (datagrams, _listener) = (UdpSocket::bind("0.0.0.0:0")?, TcpListener::bind(("0.0.0.0", PORT))?);
    for (number, length) in (0u64..).zip(LENGTHS.into_iter().cycle()) {
        datagrams.send_to(&number.to_be_bytes(), (host, PORT))?;
        // A fault may break the connection.
        let _ = TcpStream::connect((host, PORT)).and_then(|mut connection| connection.write_all(&message(length)));
        thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}

/// Prints `BUG` if the network does what the receiver does not expect.
pub fn receive(receiver: &str) -> io::Result<()> {
    let listener = TcpListener::bind(("0.0.0.0", PORT))?;
    if receiver == "once" {
        let (socket, mut seen, mut number) = (UdpSocket::bind(("0.0.0.0", PORT))?, BTreeSet::new(), [0; 8]);
        thread::spawn(move || listener.incoming().for_each(drop));
        loop {
            socket.recv(&mut number)?;
            if !seen.insert(number) {
                println!("BUG: a datagram counts twice");
            }
        }
    }
    for connection in listener.incoming() {
        let (mut connection, mut bytes) = (connection?, Vec::new());
        connection.set_read_timeout(Some(TIMEOUT))?;
        let is_taken = if receiver == "one-read" {
            bytes.resize(1 << 16, 0);
            connection.read(&mut bytes).map(|length| bytes.truncate(length)).is_ok()
        } else {
            connection.read_to_end(&mut bytes).is_ok() || receiver == "to-the-end"
        };
        let Some(length) = bytes.first_chunk().map(|length| u32::from_be_bytes(*length)) else { continue };
        let whole = message(length as usize);
        if is_taken && bytes != whole {
            println!("BUG: half a message counts as a whole one");
        } else if is_taken && bytes.len() > LENGTHS[1] {
            println!("a long message is whole");
        } else if !is_taken && receiver == "sound" && !whole.starts_with(&bytes) {
            println!("BUG: the bytes have changed");
        }
    }
    Ok(())
}

/// Asks the name server in `/etc/resolv.conf` for the records of a type. Prints the result, and the data of each.
pub fn dig(name: &str, kind: &str) -> io::Result<()> {
    let settings = std::fs::read_to_string("/etc/resolv.conf")?;
    let server = settings.trim().strip_prefix("nameserver ").ok_or(io::Error::other("there is no name server"))?;
    let mut query = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    query.extend(name.split('.').flat_map(|label| [label.len() as u8].into_iter().chain(label.bytes())));
    query.extend([0, 0, kind.parse().map_err(io::Error::other)?, 0, 1]);
    let (socket, mut response) = (UdpSocket::bind("0.0.0.0:0")?, [0; 512]);
    socket.connect((server, 53))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.send(&query)?;
    let length = socket.recv(&mut response)?;
    let (mut rest, mut records) = (&response[query.len().min(length)..length], Vec::new());
    // The name, the type, the class and the time to live stand before the length of the data.
    while let Some((head, more)) = rest.split_first_chunk::<12>() {
        let data;
        (data, rest) = more.split_at(head[11].into());
        let shown = |byte: &u8| if byte.is_ascii_graphic() { char::from(*byte).into() } else { format!("<{byte}>") };
        records.push(data.iter().map(shown).collect::<String>());
    }
    println!("{name}: {} [{}]", response[3] & 15, records.join(" "));
    Ok(())
}
