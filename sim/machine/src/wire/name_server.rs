//! The name server: it answers questions for addresses, for the names of addresses, and for SRV records.
//!
//! As in Docker, each host reaches it at an address of its loopback network. So no fault of a link concerns it, and it
//! needs neither a host nor a process. RFC 1035 has the format, RFC 2782 that of SRV, and RFC 6891 that of EDNS.
//! `name_sessions` carries the queries that come by TCP.

use std::net::Ipv4Addr;

use crate::kernel::net::address::{Address, from_v4};

/// The address of Docker's name server.
pub const IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
pub const ADDRESS: Address = Address { ip: from_v4(IP.to_bits()), port: 53 };

const HEADER_BYTES: usize = 12;
const LABEL_BYTES_MAX: usize = 63;

/// The longest response in a datagram without EDNS, and with it. The second is the usual limit that avoids fragments.
const DATAGRAM_BYTES: usize = 512;
const EDNS_BYTES: u16 = 1232;

/// The types of records, that of EDNS, and the one that asks for all.
const A: u16 = 1;
const PTR: u16 = 12;
const SRV: u16 = 33;
const OPT: u16 = 41;
const ANY: u16 = 255;

/// The class of the internet.
const IN: u16 = 1;

/// The bits of a header: a response, the kind of a query, an authority, a truncated response, and recursion that is
/// desired or available.
const QR: u16 = 0x8000;
const OPCODE: u16 = 0x7800;
const AA: u16 = 0x0400;
const TC: u16 = 0x0200;
const RD: u16 = 0x0100;
const RA: u16 = 0x0080;

/// The results.
const NOERROR: u16 = 0;
const FORMERR: u16 = 1;
const NXDOMAIN: u16 = 3;
const NOTIMP: u16 = 4;

/// The upper bits of the result BADVERS, which the record of EDNS carries.
const BADVERS: u8 = 1;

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

/// The way on which a query came.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
    /// UDP on a kernel without the fix `LongDnsAnswers`.
    UnlimitedUdp,
}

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

    /// The response to a message. `None` if it is no query.
    pub fn answer(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let (header, body) = query.split_first_chunk::<HEADER_BYTES>()?;
        let [id, flags, questions] = [0, 2, 4].map(|at| u16::from_be_bytes([header[at], header[at + 1]]));
        let head = |result: u16, [questions, answers, further]: [usize; 3]| {
            let flags = QR | AA | RA | flags & (OPCODE | RD) | result;
            [id, flags, questions as u16, answers as u16, 0, further as u16].map(u16::to_be_bytes).concat()
        };
        let question = match Question::read(body).filter(|_| questions == 1) {
            _ if flags & QR != 0 => return None,
            _ if flags & OPCODE != 0 => return Some(head(NOTIMP, [0; 3])),
            None => return Some(head(FORMERR, [0; 3])),
            Some(question) => question,
        };
        let edns = Edns::read(&body[question.bytes.len()..]).filter(|_| transport != Transport::UnlimitedUdp);
        let further = edns.as_ref().map_or(Vec::new(), Edns::response);
        let (result, mut answers) = match edns {
            Some(Edns { version: 1.., .. }) => (NOERROR, Vec::new()),
            _ => self.look_up(&question, transport),
        };
        let bytes_max = match transport {
            Transport::Udp => edns.as_ref().map_or(0, |edns| edns.bytes.min(EDNS_BYTES).into()).max(DATAGRAM_BYTES),
            Transport::Tcp => u16::MAX.into(),
            Transport::UnlimitedUdp => usize::MAX,
        };
        let room = bytes_max.saturating_sub(HEADER_BYTES + question.bytes.len() + further.len());
        // The records that fit stay, because musl before 1.2.4 cannot ask again by TCP.
        let mut truncated = 0;
        while answers.iter().map(Vec::len).sum::<usize>() > room {
            answers.pop();
            truncated = TC;
        }
        let head = head(result | truncated, [1, answers.len(), usize::from(edns.is_some())]);
        Some([&head, question.bytes, &answers.concat(), &further].concat())
    }

    /// The result for a question, and its records as they are sent.
    fn look_up(&self, question: &Question<'_>, transport: Transport) -> (u16, Vec<Vec<u8>>) {
        // RFC 8020: NXDOMAIN would also deny the names below this one.
        let is_below =
            |record: &Record| question.name.is_empty() || record.name.ends_with(&format!(".{}", question.name));
        let named = || self.0.iter().filter(|record| record.name == question.name);
        let exists = named().next().is_some() || transport != Transport::UnlimitedUdp && self.0.iter().any(is_below);
        let asked = named().filter(|record| [record.kind, ANY].contains(&question.kind));
        (if exists { NOERROR } else { NXDOMAIN }, asked.map(Record::as_answer).collect())
    }
}

impl Record {
    fn as_answer(&self) -> Vec<u8> {
        let mut bytes = [POINTER_TO_QUESTION, self.kind, IN].map(u16::to_be_bytes).concat();
        bytes.extend(TTL_S.to_be_bytes());
        bytes.extend((self.data.len() as u16).to_be_bytes());
        bytes.extend(&self.data);
        bytes
    }
}

/// The record with which a resolver announces EDNS.
struct Edns {
    /// The longest datagram that the resolver takes.
    bytes: u16,
    version: u8,
}

impl Edns {
    /// Reads the record behind the question, if it is one of EDNS. Such a record has the empty name.
    fn read(rest: &[u8]) -> Option<Self> {
        let [0, kind_high, kind_low, bytes_high, bytes_low, _, version, ..] = *rest else { return None };
        let bytes = u16::from_be_bytes([bytes_high, bytes_low]);
        (u16::from_be_bytes([kind_high, kind_low]) == OPT).then_some(Self { bytes, version })
    }

    /// The server's record, which has version 0, no flags and no options.
    fn response(&self) -> Vec<u8> {
        let result = if self.version == 0 { 0 } else { BADVERS };
        [&[0][..], &OPT.to_be_bytes(), &EDNS_BYTES.to_be_bytes(), &[result, 0, 0, 0, 0, 0]].concat()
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
        let mut labels = Vec::new();
        let mut at = 0;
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
