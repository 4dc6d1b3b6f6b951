//! The name server: it answers questions for addresses, for the names of addresses, and for SRV records.
//!
//! As in Docker, each host reaches it at an address of its loopback network. So no fault of a link concerns it, and it
//! needs neither a host nor a process. It speaks only UDP, so it never truncates an answer. RFC 1035 has the format,
//! and RFC 2782 that of SRV.

use std::net::Ipv4Addr;

use crate::kernel::net::address::{Address, from_v4};

/// The address of Docker's name server.
pub const IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
pub const ADDRESS: Address = Address { ip: from_v4(IP.to_bits()), port: 53 };

const HEADER_BYTES: usize = 12;
const LABEL_BYTES_MAX: usize = 63;

/// The types of records, and the one that asks for all.
const A: u16 = 1;
const PTR: u16 = 12;
const SRV: u16 = 33;
const ANY: u16 = 255;

/// The class of the internet.
const IN: u16 = 1;

/// The bits of a header: a response, the kind of a query, an authority, and recursion that is desired or available.
const QR: u16 = 0x8000;
const OPCODE: u16 = 0x7800;
const AA: u16 = 0x0400;
const RD: u16 = 0x0100;
const RA: u16 = 0x0080;

/// The results.
const NOERROR: u16 = 0;
const FORMERR: u16 = 1;
const NXDOMAIN: u16 = 3;
const NOTIMP: u16 = 4;

/// Stands for the name in the question.
const POINTER_TO_QUESTION: u16 = 0xc000 | HEADER_BYTES as u16;

/// That of Docker. No record changes during a run.
const TTL_S: u32 = 600;

/// All targets of a service are equal.
const PRIORITY: u16 = 0;
const WEIGHT: u16 = 1;

/// The records of a cluster.
#[derive(Default)]
pub struct NameServer(Vec<Record>);

struct Record {
    name: String,
    kind: u16,
    data: Vec<u8>,
}

impl NameServer {
    /// Adds the names of an address. The first one answers the reverse question.
    pub fn add_host(&mut self, address: Ipv4Addr, names: &[String]) {
        names.iter().for_each(|name| self.add(name, A, address.octets().to_vec()));
        if let Some(name) = names.first().and_then(|name| encoded(name)) {
            let [a, b, c, d] = address.octets();
            self.add(&format!("{d}.{c}.{b}.{a}.in-addr.arpa"), PTR, name);
        }
    }

    /// Adds an SRV record.
    pub fn add_service(&mut self, name: &str, target: &str, port: u16) {
        if let Some(target) = encoded(target) {
            self.add(name, SRV, [[PRIORITY, WEIGHT, port].map(u16::to_be_bytes).concat(), target].concat());
        }
    }

    fn add(&mut self, name: &str, kind: u16, data: Vec<u8>) {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        if !self.0.iter().any(|known| known.name == name && known.kind == kind && known.data == data) {
            self.0.push(Record { name, kind, data });
        }
    }

    /// The response to a datagram. `None` if it is no query.
    pub fn answer(&self, query: &[u8]) -> Option<Vec<u8>> {
        let (header, body) = query.split_first_chunk::<HEADER_BYTES>()?;
        let [id, flags, questions] = [0, 2, 4].map(|at| u16::from_be_bytes([header[at], header[at + 1]]));
        let head = |result: u16, questions: u16, answers: usize| {
            let flags = QR | AA | RA | flags & (OPCODE | RD) | result;
            [id, flags, questions, answers as u16, 0, 0].map(u16::to_be_bytes).concat()
        };
        let question = match Question::read(body).filter(|_| questions == 1) {
            _ if flags & QR != 0 => return None,
            _ if flags & OPCODE != 0 => return Some(head(NOTIMP, 0, 0)),
            None => return Some(head(FORMERR, 0, 0)),
            Some(question) => question,
        };
        let named: Vec<&Record> = self.0.iter().filter(|record| record.name == question.name).collect();
        let asked: Vec<_> = named.iter().filter(|record| [record.kind, ANY].contains(&question.kind)).collect();
        let mut response = head(if named.is_empty() { NXDOMAIN } else { NOERROR }, 1, asked.len());
        response.extend(question.bytes);
        for record in asked {
            response.extend([POINTER_TO_QUESTION, record.kind, IN].map(u16::to_be_bytes).concat());
            response.extend(TTL_S.to_be_bytes());
            response.extend((record.data.len() as u16).to_be_bytes());
            response.extend(&record.data);
        }
        Some(response)
    }
}

struct Question<'a> {
    /// The name in lower case, without a dot at its end.
    name: String,
    kind: u16,
    /// The question as it was sent. Some resolvers compare the case of its letters.
    bytes: &'a [u8],
}

impl<'a> Question<'a> {
    fn read(body: &'a [u8]) -> Option<Self> {
        let (mut labels, mut at) = (Vec::new(), 0);
        while let length @ 1.. = usize::from(*body.get(at)?) {
            let label = body.get(at + 1..=at + length).filter(|_| length <= LABEL_BYTES_MAX)?;
            labels.push(String::from_utf8_lossy(label).to_ascii_lowercase());
            at += 1 + length;
        }
        // The empty label, the type and the class follow.
        let bytes = body.get(..at + 5)?;
        Some(Self { name: labels.join("."), kind: u16::from_be_bytes([bytes[at + 1], bytes[at + 2]]), bytes })
    }
}

/// A name as its labels, each behind its length. `None` if DNS cannot express it.
fn encoded(name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for label in name.trim_end_matches('.').split('.') {
        bytes.push((1..=LABEL_BYTES_MAX).contains(&label.len()).then_some(label.len() as u8)?);
        bytes.extend(label.bytes());
    }
    bytes.push(0);
    Some(bytes)
}
