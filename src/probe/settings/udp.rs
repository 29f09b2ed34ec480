//! The keys of a `udp` check, and bytes written as hexadecimal digits.

use quorate_config::settings::error::ConfigError;
use quorate_config::settings::host_port::HostPort;
use quorate_config::settings::keys::{SWITCH, keys};
use quorate_config::settings::reader::{Field, Table};

use super::expect::Expectation;
use super::secret::Secret;

keys! {
    pub(super) struct UdpKeys {
        /// `send` and the texts of `expect` are bytes in hexadecimal, such as `1b 00`.
        #[label = "Hexadecimal data"]
        #[help = "The text to send and the expected texts are bytes, such as `1b 00`."]
        hex: bool = SWITCH.or("false"),
    }
}

/// The datagram of a `udp` check.
#[derive(Clone, PartialEq, Debug)]
pub struct UdpProbe {
    pub address: HostPort,
    pub send: Secret,
    /// Whether `send` is decoded by [`from_hex`], and the answer is judged as [`to_hex`] writes it.
    pub is_hex: bool,
}

impl UdpProbe {
    /// Reads the check, and writes the bytes in `expect` as they will appear in an answer.
    pub(super) fn read(
        field: &Field<'_>,
        table: &Table<'_>,
        send: Option<Secret>,
        expect: &mut Expectation,
    ) -> Result<Self, ConfigError> {
        let address = HostPort::read(field, None)?;
        let is_hex = UdpKeys::read(table)?.hex;
        let send = send.ok_or_else(|| {
            let problem = table.problem("this `udp` check has no `send`");
            problem.hint("add a request that the server answers: only a reply shows that it runs")
        })?;
        let bytes = |key: &str, text: &str| {
            from_hex(text).ok_or_else(|| {
                let message = format!("`{key}` is not pairs of hexadecimal digits");
                table.problem_with(key, message).hint("write bytes like \"1b 00\", or remove `hex`")
            })
        };
        if is_hex {
            send.inline().map(|text| bytes("send", text)).transpose()?;
            for text in expect.body.iter_mut().chain(&mut expect.absent) {
                *text = to_hex(&bytes("expect", text)?);
            }
        }
        Ok(Self { address, send, is_hex })
    }
}

/// The bytes of pairs of digits, which white space or colons may separate; at least one.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for word in text.split(|c: char| c.is_whitespace() || c == ':') {
        for pair in word.as_bytes().chunks(2) {
            let digit = |at: usize| char::from(*pair.get(at)?).to_digit(16);
            bytes.push(u8::try_from(digit(0)? * 16 + digit(1)?).ok()?);
        }
    }
    (!bytes.is_empty()).then_some(bytes)
}

/// Pairs of digits in lower case. The spaces between them align a search with the bytes.
pub(crate) fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}
