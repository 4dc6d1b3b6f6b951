//! The cluster's DNS server. It answers A, PTR and SRV queries for the machines and their services.
//!
//! As in Docker, each machine reaches it at a loopback address. Link faults therefore never affect it, and it needs
//! neither a machine nor a process. This module only turns queries into responses: `datagrams` carries them over UDP,
//! and `name_sessions` over TCP.
//!
//! RFC 1035 specifies the message format, RFC 2782 SRV records, and RFC 6891 EDNS. The constants use their names.

use std::net::Ipv4Addr;

use crate::kernel::net::address::{Address, from_v4};

/// The IP address of the name server on every machine. Docker's name server has the same one.
pub const IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// The IP address and the port of the name server, in the form that the kernel model uses.
pub const ADDRESS: Address = Address { ip: from_v4(IP.to_bits()), port: 53 };

/// The size of the fixed header of a DNS message.
const HEADER_BYTES: usize = 12;

/// The maximum length of a label, which is the part of a domain name between two dots.
const LABEL_BYTES_MAX: usize = 63;

/// The maximum size of a UDP response to a resolver that doesn't support EDNS.
const UDP_BYTES_MAX: usize = 512;

/// The maximum size of a UDP response to a resolver that supports EDNS. It is the usual limit to avoid IP
/// fragmentation.
const EDNS_UDP_BYTES_MAX: u16 = 1232;

/// The type of a DNS record that maps a name to an IPv4 address.
const TYPE_A: u16 = 1;
/// The type of a DNS record that maps an address back to a name.
const TYPE_PTR: u16 = 12;
/// The type of a DNS record that maps a service to a machine's name and a port.
const TYPE_SRV: u16 = 33;
/// The type of the pseudo-record with which both sides announce that they support EDNS.
const TYPE_OPT: u16 = 41;
/// The type in a DNS question that matches records of all types.
const TYPE_ANY: u16 = 255;

/// The DNS class "Internet", which all records have.
const CLASS_IN: u16 = 1;

/// The header flag that marks a message as a response.
const QR: u16 = 0x8000;
/// The header bits that hold the kind of query. The server supports only standard queries, where they are zero.
const OPCODE: u16 = 0x7800;
/// The header flag "authoritative answer".
const AA: u16 = 0x0400;
/// The header flag that marks a response as truncated, so that the resolver retries over TCP.
const TC: u16 = 0x0200;
/// The header flag "recursion desired", which a response copies from the query.
const RD: u16 = 0x0100;
/// The header flag "recursion available".
const RA: u16 = 0x0080;

/// The response code for success, even if there is no record of the requested type.
const NOERROR: u16 = 0;
/// The response code for a malformed query.
const FORMERR: u16 = 1;
/// The response code for a name that doesn't exist.
const NXDOMAIN: u16 = 3;
/// The response code for an unsupported kind of query.
const NOTIMP: u16 = 4;
/// The upper bits of the response code for an unsupported EDNS version. They go into the OPT record.
const BADVERS: u8 = 1;

/// A compression pointer to the name in the question, which follows the header. Answers use it instead of the name.
const POINTER_TO_QUESTION: u16 = 0xc000 | HEADER_BYTES as u16;

/// The time for which resolvers may cache a record. It is Docker's value.
const TTL_S: u32 = 600;

/// The same for a machine whose address can change. It is the default of CoreDNS's plugin for Kubernetes.
const DYNAMIC_TTL_S: u32 = 5;

/// The priority of every SRV record. All have the same, so clients prefer none of a service's targets.
const SRV_PRIORITY: u16 = 0;
/// The weight of every SRV record. All have the same, so clients pick a service's targets equally often.
const SRV_WEIGHT: u16 = 1;

/// The DNS records of a cluster, and the logic that answers queries from them.
#[derive(Default)]
pub struct NameServer {
    records: Vec<Record>,
}

/// The protocol over which a DNS query arrived. It determines how long the response can be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

/// A DNS resource record.
struct Record {
    /// The name in lower case, without a trailing dot.
    name: String,
    record_type: u16,
    /// The value, already encoded for a message.
    data: Vec<u8>,
    ttl_s: u32,
}

/// Returns the name of the PTR record for an address.
fn reverse_name(address: Ipv4Addr) -> String {
    let [a, b, c, d] = address.octets();
    format!("{d}.{c}.{b}.{a}.in-addr.arpa")
}

impl NameServer {
    /// Adds an A record for each of a machine's names, and a PTR record that maps its address to the first name.
    pub fn add_host(&mut self, address: Ipv4Addr, names: &[String]) {
        for name in names {
            self.add_record(name, TYPE_A, address.octets().to_vec());
        }
        if let Some(name) = names.first().and_then(|name| encode_name(name)) {
            self.add_record(&reverse_name(address), TYPE_PTR, name);
        }
    }

    /// Points a machine's records to its new address, and gives them a short lifetime.
    pub fn move_host(&mut self, from: Ipv4Addr, to: Ipv4Addr) {
        for record in &mut self.records {
            match record.record_type {
                TYPE_A if record.data == from.octets() => record.data = to.octets().to_vec(),
                TYPE_PTR if record.name == reverse_name(from) => record.name = reverse_name(to),
                _ => continue,
            }
            record.ttl_s = DYNAMIC_TTL_S;
        }
    }

    /// Adds an SRV record that points the service `name` to a port of the machine named `target`. Does nothing if
    /// `target` is not a valid domain name.
    pub fn add_service(&mut self, name: &str, target: &str, port: u16) {
        if let Some(target) = encode_name(target) {
            let mut data = [SRV_PRIORITY, SRV_WEIGHT, port].map(u16::to_be_bytes).concat();
            data.extend(target);
            self.add_record(name, TYPE_SRV, data);
        }
    }

    /// Adds a record, unless the server already has an identical one.
    fn add_record(&mut self, name: &str, record_type: u16, data: Vec<u8>) {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let is_same = |known: &Record| known.name == name && known.record_type == record_type && known.data == data;
        if !self.records.iter().any(is_same) {
            self.records.push(Record { name, record_type, data, ttl_s: TTL_S });
        }
    }

    /// Returns the encoded response to a DNS query. Returns `None` if the message is itself a response, or is too short
    /// to have a header.
    pub fn respond(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let (header, body) = query.split_first_chunk::<HEADER_BYTES>()?;
        let [id, flags, question_count] = [0, 2, 4].map(|at| u16::from_be_bytes([header[at], header[at + 1]]));
        if flags & QR != 0 {
            return None;
        }
        let header = ResponseHeader { id, flags: QR | AA | RA | (flags & (OPCODE | RD)), ..Default::default() };
        if flags & OPCODE != 0 {
            return Some(header.encode(NOTIMP));
        }
        match Question::parse(body) {
            Some(question) if question_count == 1 => {
                let edns = Edns::parse(&body[question.raw.len()..]);
                Some(self.answer_question(header, &question, edns, transport))
            }
            _ => Some(header.encode(FORMERR)),
        }
    }

    /// Returns the encoded response to a well-formed query, with as many of the matching records as the transport
    /// allows.
    fn answer_question(
        &self,
        mut header: ResponseHeader,
        question: &Question<'_>,
        edns: Option<Edns>,
        transport: Transport,
    ) -> Vec<u8> {
        let additional = edns.map_or(Vec::new(), Edns::encode_reply);
        let (response_code, mut answers) = match edns {
            // The OPT record reports the unsupported version.
            Some(Edns { version: 1.., .. }) => (NOERROR, Vec::new()),
            _ => self.look_up(question),
        };

        let bytes_max = match (transport, edns) {
            (Transport::Udp, Some(edns)) => usize::from(edns.udp_bytes_max.min(EDNS_UDP_BYTES_MAX)).max(UDP_BYTES_MAX),
            (Transport::Udp, None) => UDP_BYTES_MAX,
            (Transport::Tcp, _) => u16::MAX.into(),
        };
        let room = bytes_max.saturating_sub(HEADER_BYTES + question.raw.len() + additional.len());
        // A truncated response keeps the records that fit, because musl before 1.2.4 cannot retry over TCP.
        while answers.iter().map(Vec::len).sum::<usize>() > room {
            answers.pop();
            header.flags |= TC;
        }

        header.question_count = 1;
        header.answer_count = answers.len() as u16;
        header.additional_count = u16::from(edns.is_some());
        [&header.encode(response_code), question.raw, &answers.concat(), &additional].concat()
    }

    /// Returns the response code for a question, and the encoded records that match its name and type.
    fn look_up(&self, question: &Question<'_>) -> (u16, Vec<Vec<u8>>) {
        let has_name = |record: &Record| record.name == question.name;
        let is_subdomain =
            |record: &Record| question.name.is_empty() || record.name.ends_with(&format!(".{}", question.name));
        // A name with subdomains exists, because NXDOMAIN would deny those too (RFC 8020).
        let exists = self.records.iter().any(has_name) || self.records.iter().any(is_subdomain);
        let response_code = if exists { NOERROR } else { NXDOMAIN };

        let has_type = |record: &Record| question.record_type == record.record_type || question.record_type == TYPE_ANY;
        let matching = self.records.iter().filter(|record| has_name(record) && has_type(record));
        (response_code, matching.map(Record::encode_as_answer).collect())
    }
}

/// The header of a DNS response, apart from its response code.
#[derive(Default)]
struct ResponseHeader {
    /// The ID of the query.
    id: u16,
    flags: u16,
    question_count: u16,
    answer_count: u16,
    additional_count: u16,
}

impl ResponseHeader {
    /// Returns the header's bytes, with `response_code` in the low bits of the flags.
    fn encode(&self, response_code: u16) -> Vec<u8> {
        let flags = self.flags | response_code;
        let authority_count = 0;
        let fields = [self.id, flags, self.question_count, self.answer_count, authority_count, self.additional_count];
        fields.map(u16::to_be_bytes).concat()
    }
}

impl Record {
    /// Encodes the record for the answer section of a response whose question has the same name.
    fn encode_as_answer(&self) -> Vec<u8> {
        let mut bytes = [POINTER_TO_QUESTION, self.record_type, CLASS_IN].map(u16::to_be_bytes).concat();
        bytes.extend(self.ttl_s.to_be_bytes());
        bytes.extend((self.data.len() as u16).to_be_bytes());
        bytes.extend(&self.data);
        bytes
    }
}

/// The OPT record in a DNS query, with which a resolver announces that it supports EDNS.
#[derive(Clone, Copy)]
struct Edns {
    /// The largest UDP response that the resolver accepts.
    udp_bytes_max: u16,
    version: u8,
}

impl Edns {
    /// Parses the record that follows the question of a query. Returns `None` unless it is an OPT record.
    fn parse(record: &[u8]) -> Option<Self> {
        // The leading zero is the empty name that every OPT record has.
        let [0, type_high, type_low, size_high, size_low, _, version, ..] = *record else { return None };
        if u16::from_be_bytes([type_high, type_low]) != TYPE_OPT {
            return None;
        }
        Some(Self { udp_bytes_max: u16::from_be_bytes([size_high, size_low]), version })
    }

    /// Encodes the OPT record for the response. It has version 0, no flags and no options, and reports `BADVERS` if the
    /// resolver asked for another version.
    fn encode_reply(self) -> Vec<u8> {
        let extended_code = if self.version == 0 { 0 } else { BADVERS };
        [&[0][..], &TYPE_OPT.to_be_bytes(), &EDNS_UDP_BYTES_MAX.to_be_bytes(), &[extended_code, 0, 0, 0, 0, 0]].concat()
    }
}

/// The question section of a DNS query: the name and the record type to look up.
struct Question<'a> {
    /// The name in lower case, without a trailing dot.
    name: String,
    record_type: u16,
    /// The section exactly as it was sent. The response repeats it, because some resolvers check that the case of the
    /// name is unchanged.
    raw: &'a [u8],
}

impl<'a> Question<'a> {
    /// Parses the first question in the part of a message after the header. Returns `None` if it is malformed.
    fn parse(body: &'a [u8]) -> Option<Self> {
        let mut labels = Vec::new();
        let mut offset = 0;
        while let length @ 1.. = usize::from(*body.get(offset)?) {
            if length > LABEL_BYTES_MAX {
                return None;
            }
            let label = body.get(offset + 1..=offset + length)?;
            labels.push(String::from_utf8_lossy(label).to_ascii_lowercase());
            offset += 1 + length;
        }
        // The question ends with the empty label (one byte), the type and the class (two bytes each).
        let raw = body.get(..offset + 5)?;
        let record_type = u16::from_be_bytes([raw[offset + 1], raw[offset + 2]]);
        Some(Self { name: labels.join("."), record_type, raw })
    }
}

/// Encodes a domain name as a series of labels, each prefixed with its length. Returns `None` if a label is empty or
/// too long.
fn encode_name(name: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for label in name.trim_end_matches('.').split('.') {
        if !(1..=LABEL_BYTES_MAX).contains(&label.len()) {
            return None;
        }
        bytes.push(label.len() as u8);
        bytes.extend(label.bytes());
    }
    bytes.push(0);
    Some(bytes)
}
