//! DNS messages (RFC 1035, section 4): encodes a query, and decodes the answers to it.

use std::net::IpAddr;

use base64ct::{Base64, Encoding};

/// The maximum length of a name, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// The maximum number of labels and compression pointers in one name. The limit stops pointer
/// loops.
const STEPS_MAX: usize = 256;
/// The length of the fixed header of a message.
const HEADER_BYTES: usize = 12;
/// The record type of the EDNS pseudo-record.
const OPT: u16 = 41;
/// The response size that is offered with EDNS. It avoids fragmentation on all usual paths (DNS
/// Flag Day 2020).
const EDNS_BYTES: u16 = 1232;

// The flags in the third byte of the header.
const IS_RESPONSE: u8 = 0x80;
const IS_AUTHORITATIVE: u8 = 0x04;
const IS_TRUNCATED: u8 = 0x02;
// The fourth byte of the header holds one more flag, and the response code.
const OFFERS_RECURSION: u8 = 0x80;
const CODE_MASK: u8 = 0x0f;

/// The response code for success.
pub(super) const NOERROR: u8 = 0;
/// The record type of IPv4 addresses.
pub const A: u16 = 1;
/// The record type of IPv6 addresses.
pub(crate) const AAAA: u16 = 28;
/// The response code for a name that does not exist.
pub(crate) const NXDOMAIN: u8 = 3;

// Further record types. Each has its own data format, which `layout` describes.
const SOA: u16 = 6;
const MX: u16 = 15;
const TXT: u16 = 16;
const SRV: u16 = 33;
const NAPTR: u16 = 35;
const DS: u16 = 43;
const SSHFP: u16 = 44;
const DNSKEY: u16 = 48;
const TLSA: u16 = 52;
const SVCB: u16 = 64;
const HTTPS: u16 = 65;
const CAA: u16 = 257;

/// A decoded DNS response.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DnsResponse {
    /// The response code (RCODE).
    pub code: u8,
    /// Whether the response did not fit into a datagram.
    pub is_truncated: bool,
    /// Whether the server is authoritative for the name, or offers recursion.
    pub is_competent: bool,
    /// The numbers of answer, authority and additional records. The EDNS pseudo-record is not
    /// counted.
    pub counts: [u16; 3],
    /// The answer records of the requested type, as text in zone file notation. Quotes and trailing
    /// dots are left out.
    pub records: Vec<String>,
}

/// Encodes a recursive query for the records of type `kind`. Returns `None` if `name` is invalid.
pub fn query(id: [u8; 2], name: &str, kind: u16) -> Option<Vec<u8>> {
    // The 12-byte header holds the id, the flag "recursion desired" (the first 1), and the number
    // of questions (the second 1).
    let mut bytes = vec![id[0], id[1], 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.trim_suffix('.').split_terminator('.') {
        // Each label is preceded by its length, which must be from 1 to 63.
        let length = u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length))?;
        bytes.push(length);
        bytes.extend_from_slice(label.as_bytes());
    }
    if bytes.len() - HEADER_BYTES >= NAME_BYTES_MAX {
        return None;
    }

    // End the name with an empty label. Then append the record type and the class IN (1), of two
    // bytes each.
    let [high, low] = kind.to_be_bytes();
    bytes.extend_from_slice(&[0, high, low, 0, 1]);
    Some(bytes)
}

/// Returns `query` with an EDNS record, which allows a larger response datagram (RFC 6891, section
/// 6).
pub(super) fn with_edns(query: &[u8]) -> Vec<u8> {
    // The EDNS record has an empty name and the type OPT. Its class field holds the maximum
    // response size, and its TTL and data length are zero.
    let mut bytes = [query, &[0], &OPT.to_be_bytes(), &EDNS_BYTES.to_be_bytes(), &[0; 6]].concat();
    // The EDNS record is the only additional record. Set their count, which is the last field of
    // the header, to 1.
    bytes[HEADER_BYTES - 1] = 1;
    bytes
}

/// Decodes `message`. Returns `None` if it is malformed, or is not the response to `query`. Pass
/// `query` without its EDNS record.
pub fn response(message: &[u8], query: &[u8]) -> Option<DnsResponse> {
    let mut reader = Reader { message, at: 0 };
    let id = reader.bytes(2)?;
    let [flags, code_byte] = reader.array()?;
    let is_response = flags & IS_RESPONSE != 0;
    if !query.starts_with(id) || !is_response {
        return None;
    }

    let questions = reader.short()?;
    let answers = reader.short()?;
    let authorities = reader.short()?;
    let additionals = reader.short()?;
    let mut response = DnsResponse {
        code: code_byte & CODE_MASK,
        is_truncated: flags & IS_TRUNCATED != 0,
        is_competent: flags & IS_AUTHORITATIVE != 0 || code_byte & OFFERS_RECURSION != 0,
        counts: [answers, authorities, additionals],
        records: Vec::new(),
    };

    // A server that refuses a query need not repeat the question in its response.
    if questions == 0 && !matches!(response.code, NOERROR | NXDOMAIN) {
        return Some(response);
    }
    let question = query.get(HEADER_BYTES..)?;
    if questions != 1 || !reader.bytes(question.len())?.eq_ignore_ascii_case(question) {
        return None;
    }

    // The question ends with its type and its class, of two bytes each.
    let [high, low, ..] = *question.last_chunk::<4>()?;
    let requested_kind = u16::from_be_bytes([high, low]);

    // Collect the answers of the requested type. Skip them if the response is truncated, because
    // they may then be incomplete.
    if !response.is_truncated {
        for _ in 0..answers {
            let (kind, mut data) = reader.entry()?;
            if kind == requested_kind {
                response.records.push(data.record(kind)?);
            }
        }
    }

    // If the response has an EDNS pseudo-record (`OPT`), subtract it from the count of additional
    // records. A malformed record merely ends the search for `OPT`. The response is still accepted.
    let remaining = usize::from(authorities) + usize::from(additionals);
    let has_edns =
        std::iter::from_fn(|| reader.entry()).take(remaining).any(|(kind, _)| kind == OPT);
    if has_edns {
        response.counts = [answers, authorities, additionals.saturating_sub(1)];
    }
    Some(response)
}

/// One field in the data of a record.
#[derive(Clone, Copy)]
enum RecordField {
    Ipv4,
    Ipv6,
    /// A domain name.
    Name,
    U8,
    U16,
    U32,
    /// A string with a length prefix.
    Text,
    /// The remaining bytes, as strings with length prefixes.
    RestAsStrings,
    RestAsText,
    RestAsHex,
    RestAsBase64,
    /// The remaining bytes, as the parameters of an SVCB or HTTPS record.
    RestAsParameters,
}

/// Returns the fields of a record of type `kind`, in order.
fn layout(kind: u16) -> &'static [RecordField] {
    use RecordField::{
        Ipv4, Ipv6, Name, RestAsBase64, RestAsHex, RestAsParameters, RestAsStrings, RestAsText,
        Text, U8, U16, U32,
    };
    match kind {
        A => &[Ipv4],
        AAAA => &[Ipv6],
        TXT => &[RestAsStrings],
        SOA => &[Name, Name, U32, U32, U32, U32, U32],
        MX => &[U16, Name],
        SRV => &[U16, U16, U16, Name],
        NAPTR => &[U16, U16, Text, Text, Text, Name],
        DS => &[U16, U8, U8, RestAsHex],
        SSHFP => &[U8, U8, RestAsHex],
        DNSKEY => &[U16, U8, U8, RestAsBase64],
        TLSA => &[U8, U8, U8, RestAsHex],
        SVCB | HTTPS => &[U16, Name, RestAsParameters],
        CAA => &[U8, Text, RestAsText],
        // CNAME, NS and PTR.
        _ => &[Name],
    }
}

/// A cursor over a DNS message.
struct Reader<'a> {
    message: &'a [u8],
    /// The offset of the next byte to read.
    at: usize,
}

impl<'a> Reader<'a> {
    /// Reads the next record. Returns its type, and a reader that covers the record's data.
    fn entry(&mut self) -> Option<(u16, Self)> {
        self.name()?;
        let kind = self.short()?;
        let _class_and_ttl = self.bytes(6)?;
        let length = self.short()?;
        let at = self.at;
        self.bytes(length.into())?;

        // Return a reader that starts at the record's data, and ends where that data ends. The
        // reader keeps the earlier part of the message, because compression pointers in the data
        // refer back to it.
        Some((kind, Self { message: &self.message[..self.at], at }))
    }

    /// Formats the data of a record of type `kind`. `self.message` must end with the last byte of
    /// that record, as in a reader that `entry` returns.
    fn record(&mut self, kind: u16) -> Option<String> {
        let mut words = Vec::new();
        for field in layout(kind) {
            let word = match field {
                RecordField::Ipv4 => IpAddr::from(self.array::<4>()?).to_string(),
                RecordField::Ipv6 => IpAddr::from(self.array::<16>()?).to_string(),
                RecordField::Name => self.name()?,
                RecordField::U8 => u8::from_be_bytes(self.array()?).to_string(),
                RecordField::U16 => self.short()?.to_string(),
                RecordField::U32 => u32::from_be_bytes(self.array()?).to_string(),
                RecordField::Text => text(self.string()?),
                RecordField::RestAsStrings => self.strings()?,
                RecordField::RestAsText => text(self.take_remaining()?),
                RecordField::RestAsHex => hexadecimal(self.take_remaining()?),
                RecordField::RestAsBase64 => Base64::encode_string(self.take_remaining()?),
                // Each parameter is a word of its own, and there may be none.
                RecordField::RestAsParameters => {
                    while self.at < self.message.len() {
                        words.push(self.parameter()?);
                    }
                    break;
                }
            };
            words.push(word);
        }

        Some(words.join(" "))
    }

    /// Reads and formats one parameter of an SVCB or HTTPS record (RFC 9460, sections 2.2 and 7).
    fn parameter(&mut self) -> Option<String> {
        const MANDATORY: u16 = 0;
        const ALPN: u16 = 1;
        const PORT: u16 = 3;
        const IPV4_HINT: u16 = 4;
        const ECH: u16 = 5;
        const IPV6_HINT: u16 = 6;
        let key = self.short()?;
        let length = self.short()?;
        let mut value = Self { message: self.bytes(length.into())?, at: 0 };

        let mut items = Vec::new();
        while value.at < value.message.len() {
            items.push(match key {
                MANDATORY => parameter_name(value.short()?),
                ALPN => text(value.string()?),
                PORT => value.short()?.to_string(),
                IPV4_HINT => IpAddr::from(value.array::<4>()?).to_string(),
                ECH => Base64::encode_string(value.take_remaining()?),
                IPV6_HINT => IpAddr::from(value.array::<16>()?).to_string(),
                _ => text(value.take_remaining()?),
            });
        }

        let name = parameter_name(key);
        Some(if items.is_empty() { name } else { format!("{name}={}", items.join(",")) })
    }

    fn take_remaining(&mut self) -> Option<&'a [u8]> {
        self.bytes(self.message.len().checked_sub(self.at)?)
    }

    /// Reads the strings of a TXT record, and joins them without a separator, as SPF and DKIM do
    /// (RFC 7208, section 3.3).
    fn strings(&mut self) -> Option<String> {
        let mut joined = Vec::new();
        while self.at < self.message.len() {
            joined.extend_from_slice(self.string()?);
        }
        Some(text(&joined))
    }

    /// Reads a domain name, and follows its compression pointers (RFC 1035, section 4.1.4).
    fn name(&mut self) -> Option<String> {
        let mut name = Vec::new();
        // A compression pointer makes the reader jump to another part of the message. `resume_at`
        // is the offset just after the first such pointer, where reading continues once the name is
        // complete.
        let mut resume_at = None;
        for _ in 0..STEPS_MAX {
            match *self.message.get(self.at)? {
                // The empty label ends the name. Each label was stored with a dot in front of it,
                // so drop the first dot. The root name has no label, and is shown as a single dot.
                0 => {
                    self.at = resume_at.unwrap_or(self.at + 1);
                    return Some(text(name.get(1..).unwrap_or(b".")));
                }
                // The two highest bits mark a pointer. The other 14 bits are an offset in the
                // message.
                0xc0.. => {
                    let target = self.short()? & 0x3fff;
                    resume_at.get_or_insert(self.at);
                    self.at = target.into();
                }
                // A byte from 1 to 63 is the length of a label.
                1..64 if name.len() < NAME_BYTES_MAX => {
                    name.push(b'.');
                    name.extend_from_slice(self.string()?);
                }
                _ => return None,
            }
        }
        None
    }

    /// Reads a string that is preceded by a length byte.
    fn string(&mut self) -> Option<&'a [u8]> {
        let [length] = self.array()?;
        self.bytes(length.into())
    }

    /// Reads a big-endian number of two bytes.
    fn short(&mut self) -> Option<u16> {
        self.array().map(u16::from_be_bytes)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.at += count;
        self.message.get(self.at - count..self.at)
    }
}

/// Returns the name of the service parameter `key`. The known names are listed in the order of
/// their keys, starting at 0.
fn parameter_name(key: u16) -> String {
    let mut names = "mandatory alpn no-default-alpn port ipv4hint ech ipv6hint dohpath".split(' ');
    names.nth(key.into()).map_or_else(|| format!("key{key}"), str::to_owned)
}

/// Formats `bytes` as upper-case hexadecimal digits.
fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |all, byte| all + &format!("{byte:02X}"))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
