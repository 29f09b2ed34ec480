//! DNS messages (RFC 1035, section 4): encodes a query, and decodes the answers to it.

use std::net::IpAddr;

use base64ct::{Base64, Encoding};

/// Longest name, in bytes.
const NAME_BYTES_MAX: usize = 255;
/// Most labels and compression pointers in one name; it ends loops.
const STEPS_MAX: usize = 256;
const HEADER_BYTES: usize = 12;
/// The type of the pseudo-record of EDNS.
const OPT: u16 = 41;
/// The size of a response that is not fragmented on any usual path (DNS Flag Day 2020).
const EDNS_BYTES: u16 = 1232;

/// The type of IPv4 addresses.
pub const A: u16 = 1;
/// The type of IPv6 addresses.
pub(crate) const AAAA: u16 = 28;
/// The response code for a name that does not exist.
pub(crate) const NXDOMAIN: u8 = 3;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DnsResponse {
    /// Its response code.
    pub code: u8,
    /// Whether it did not fit into a datagram.
    pub is_truncated: bool,
    /// Whether the server is an authority for the name, or offers recursion.
    pub is_competent: bool,
    /// The numbers of answer, authority and additional records, without that of EDNS.
    pub counts: [u16; 3],
    /// The answers of the requested type, as in a zone file, without quotes and final dots.
    pub records: Vec<String>,
}

/// A query that asks for recursion; `None` if the name is not valid.
pub fn query(id: [u8; 2], name: &str, kind: u16) -> Option<Vec<u8>> {
    let mut bytes = vec![id[0], id[1], 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.strip_suffix('.').unwrap_or(name).split_terminator('.') {
        bytes.push(u8::try_from(label.len()).ok().filter(|length| (1..64).contains(length))?);
        bytes.extend_from_slice(label.as_bytes());
    }
    (bytes.len() - HEADER_BYTES < NAME_BYTES_MAX).then_some(())?;
    let [high, low] = kind.to_be_bytes();
    bytes.extend_from_slice(&[0, high, low, 0, 1]);
    Some(bytes)
}

/// `query` with the offer of a larger datagram (RFC 6891, section 6).
pub(super) fn with_edns(query: &[u8]) -> Vec<u8> {
    let mut bytes = [query, &[0], &OPT.to_be_bytes(), &EDNS_BYTES.to_be_bytes(), &[0; 6]].concat();
    bytes[HEADER_BYTES - 1] = 1;
    bytes
}

/// Decodes `message`; `None` if it is malformed, or not the response to `query`, which is given
/// without EDNS.
pub fn response(message: &[u8], query: &[u8]) -> Option<DnsResponse> {
    let mut reader = Reader { message, at: 0 };
    let id = reader.bytes(2)?;
    let [flags, code] = reader.array()?;
    (query.starts_with(id) && flags & 0x80 != 0).then_some(())?;
    let questions = reader.short()?;
    let counts = [reader.short()?, reader.short()?, reader.short()?];
    let is_competent = flags & 4 != 0 || code & 0x80 != 0;
    let code = code & 15;
    let is_truncated = flags & 2 != 0;
    let mut response =
        DnsResponse { code, is_truncated, is_competent, counts, records: Vec::new() };
    // A server that refuses a query need not repeat it.
    if questions == 0 && !matches!(code, 0 | NXDOMAIN) {
        return Some(response);
    }
    let question = query.get(HEADER_BYTES..)?;
    (questions == 1 && reader.bytes(question.len())?.eq_ignore_ascii_case(question))
        .then_some(())?;
    let [high, low, ..] = *question.last_chunk::<4>()?;
    for _ in 0..if is_truncated { 0 } else { counts[0] } {
        let (kind, mut data) = reader.entry()?;
        if kind == u16::from_be_bytes([high, low]) {
            response.records.push(data.record(kind)?);
        }
    }
    let mut others =
        std::iter::from_fn(|| reader.entry()).take(usize::from(counts[1]) + usize::from(counts[2]));
    response.counts[2] = counts[2].saturating_sub(others.any(|(kind, _)| kind == OPT).into());
    Some(response)
}

struct Reader<'a> {
    message: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// The type and the data of the next record.
    fn entry(&mut self) -> Option<(u16, Self)> {
        self.name()?;
        let kind = self.short()?;
        let _class_and_ttl = self.bytes(6)?;
        let length = self.short()?;
        let at = self.at;
        self.bytes(length.into())?;
        Some((kind, Self { message: &self.message[..self.at], at }))
    }

    /// The data of a record, which ends with the message.
    fn record(&mut self, kind: u16) -> Option<String> {
        // The fields: a name, a number of 1, 2 or 4 bytes, a string; or the rest as text, in
        // hexadecimal, in Base64, or as service parameters.
        let fields = match kind {
            A => return Some(IpAddr::from(self.array::<4>()?).to_string()),
            AAAA => return Some(IpAddr::from(self.array::<16>()?).to_string()),
            16 => return self.strings(),
            6 => "nn44444",
            15 => "2n",
            33 => "222n",
            35 => "22sssn",
            43 => "211x",
            44 => "11x",
            48 => "211b",
            52 => "111x",
            64 | 65 => "2np",
            257 => "1sr",
            _ => "n",
        };
        let mut words = Vec::new();
        for field in fields.bytes() {
            let word = match field {
                b'n' => self.name()?,
                b's' => text(self.string()?),
                b'r' => text(self.take_remaining()?),
                b'x' => self
                    .take_remaining()?
                    .iter()
                    .fold(String::new(), |all, it| all + &format!("{it:02X}")),
                b'b' => Base64::encode_string(self.take_remaining()?),
                b'p' => {
                    while self.at < self.message.len() {
                        words.push(self.parameter()?);
                    }
                    break;
                }
                digit => {
                    let bytes = self.bytes((digit - b'0').into())?;
                    bytes.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)).to_string()
                }
            };
            words.push(word);
        }
        Some(words.join(" "))
    }

    /// A parameter of SVCB or HTTPS (RFC 9460, sections 2.2 and 7).
    fn parameter(&mut self) -> Option<String> {
        let key = self.short()?;
        let length = self.short()?;
        let mut value = Self { message: self.bytes(length.into())?, at: 0 };
        let mut items = Vec::new();
        while value.at < value.message.len() {
            items.push(match key {
                0 => parameter_name(value.short()?),
                1 => text(value.string()?),
                3 => value.short()?.to_string(),
                4 => IpAddr::from(value.array::<4>()?).to_string(),
                5 => Base64::encode_string(value.take_remaining()?),
                6 => IpAddr::from(value.array::<16>()?).to_string(),
                _ => text(value.take_remaining()?),
            });
        }
        let name = parameter_name(key);
        Some(if items.is_empty() { name } else { format!("{name}={}", items.join(",")) })
    }

    fn take_remaining(&mut self) -> Option<&'a [u8]> {
        self.bytes(self.message.len().checked_sub(self.at)?)
    }

    /// The strings of a TXT record, joined as SPF and DKIM join them (RFC 7208, section 3.3).
    fn strings(&mut self) -> Option<String> {
        let mut joined = Vec::new();
        while self.at < self.message.len() {
            joined.extend_from_slice(self.string()?);
        }
        Some(text(&joined))
    }

    fn name(&mut self) -> Option<String> {
        let mut name = Vec::new();
        let mut end = None;
        for _ in 0..STEPS_MAX {
            match *self.message.get(self.at)? {
                0 => {
                    self.at = end.unwrap_or(self.at + 1);
                    return Some(text(name.get(1..).unwrap_or(b".")));
                }
                0xc0.. => {
                    let target = self.short()? & 0x3fff;
                    end.get_or_insert(self.at);
                    self.at = target.into();
                }
                1..64 if name.len() < NAME_BYTES_MAX => {
                    name.push(b'.');
                    name.extend_from_slice(self.string()?);
                }
                _ => return None,
            }
        }
        None
    }

    fn string(&mut self) -> Option<&'a [u8]> {
        let [length] = self.array()?;
        self.bytes(length.into())
    }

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

fn parameter_name(key: u16) -> String {
    let mut names = "mandatory alpn no-default-alpn port ipv4hint ech ipv6hint dohpath".split(' ');
    names.nth(key.into()).map_or_else(|| format!("key{key}"), str::to_owned)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
