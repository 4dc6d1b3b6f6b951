//! Tests the name server: long responses, EDNS and TCP.

use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, TcpStream, UdpSocket},
};

use machine::cluster::HostId;

use super::{Program, Row};
use crate::net::Stage;

pub const CHECKS: &[Row] = &[("wire-long-answers", a_long_answer_is_truncated_and_comes_by_tcp)];
pub const PROGRAMS: &[Program] = &[("wire-resolver", resolve)];

const SERVER: &str = "127.0.0.11:53";

fn a_long_answer_is_truncated_and_comes_by_tcp(stage: &mut Stage, [one, two]: [HostId; 2]) {
    let services: Vec<_> = (1..=40).map(|port| ("_db._tcp.shop".to_owned(), two, port)).collect();
    stage.cluster.serve_names(&services).expect("the names can be written");
    // The head and the question have 31 bytes, a record has 23, and that of EDNS has 11.
    let expected = "\
        UDP: 491 bytes, result 0, truncated true, 20 records, 0 further\n\
        EDNS 600: 594 bytes, result 0, truncated true, 24 records, 1 further\n\
        EDNS 4096: 962 bytes, result 0, truncated false, 40 records, 1 further\n\
        parent: 27 bytes, result 0, truncated false, 0 records, 0 further\n\
        TCP: 951 bytes, result 0, truncated false, 40 records, 0 further\n\
        TCP: 23 bytes, result 3, truncated false, 0 records, 0 further\n";
    assert_eq!(stage.run(one, "wire-resolver"), expected);
}

/// A query for the SRV records of a name. With a size, it announces EDNS.
fn query(name: &str, edns_bytes: Option<u16>) -> Vec<u8> {
    let mut bytes = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, u8::from(edns_bytes.is_some())];
    name.split('.').for_each(|label| bytes.extend([label.len() as u8].into_iter().chain(label.bytes())));
    bytes.extend([0, 0, 33, 0, 1]);
    bytes.extend(
        edns_bytes.map(u16::to_be_bytes).into_iter().flat_map(|[high, low]| [0, 0, 41, high, low, 0, 0, 0, 0, 0, 0]),
    );
    bytes
}

fn show(what: &str, response: &[u8]) {
    let (result, is_truncated) = (response[3] & 15, response[2] & 2 != 0);
    print!("{what}: {} bytes, result {result}, truncated {is_truncated}, ", response.len());
    println!("{} records, {} further", response[7], response[11]);
}

fn resolve() -> io::Result<()> {
    let (socket, mut response) = (UdpSocket::bind("0.0.0.0:0")?, [0; 4096]);
    for (what, query) in [
        ("UDP", query("_db._tcp.shop", None)),
        ("EDNS 600", query("_db._tcp.shop", Some(600))),
        ("EDNS 4096", query("_db._tcp.shop", Some(4096))),
        ("parent", query("_tcp.shop", None)),
    ] {
        socket.send_to(&query, SERVER)?;
        let length = socket.recv(&mut response)?;
        show(what, &response[..length]);
    }
    let mut stream = TcpStream::connect(SERVER)?;
    for query in [query("_db._tcp.shop", None), query("other", None)] {
        stream.write_all(&(query.len() as u16).to_be_bytes())?;
        stream.write_all(&query)?;
    }
    stream.shutdown(Shutdown::Write)?;
    let mut all = Vec::new();
    stream.read_to_end(&mut all)?;
    let mut rest = &all[..];
    while let Some((length, body)) = rest.split_first_chunk() {
        let response;
        (response, rest) = body.split_at(u16::from_be_bytes(*length).into());
        show("TCP", response);
    }
    Ok(())
}
