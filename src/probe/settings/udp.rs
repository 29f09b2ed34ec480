//! The settings of a `udp` check, and conversions between bytes and hexadecimal text.

use quorate_settings::error::ConfigError;
use quorate_settings::host_port::HostPort;
use quorate_settings::keys::{SWITCH, keys};
use quorate_settings::reader::{Field, Table};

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

/// The target of a `udp` check, and the datagram that is sent to it.
#[derive(Clone, PartialEq, Debug)]
pub struct UdpProbe {
    pub address: HostPort,
    pub send: Secret,
    /// Whether the check uses hexadecimal data. If so, `send` is decoded with [`from_hex`], and the
    /// reply is encoded with [`to_hex`] before it is compared.
    pub is_hex: bool,
}

impl UdpProbe {
    /// Reads a `udp` check. With `hex`, this also rewrites the texts in `expect` in the format of
    /// `to_hex`, so that they can be compared with an encoded reply.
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

        let decode = |key: &str, text: &str| {
            from_hex(text).ok_or_else(|| {
                let message = format!("`{key}` is not pairs of hexadecimal digits");
                table.problem_with(key, message).hint("write bytes like \"1b 00\", or remove `hex`")
            })
        };
        if is_hex {
            // Check that an inline `send` is valid hexadecimal, and discard the result. The probe
            // decodes `send` itself each time it runs.
            if let Some(text) = send.inline() {
                decode("send", text)?;
            }
            for text in expect.body.iter_mut().chain(&mut expect.absent) {
                *text = to_hex(&decode("expect", text)?);
            }
        }

        Ok(Self { address, send, is_hex })
    }
}

/// Decodes pairs of hexadecimal digits, which may be separated by white space or colons. Returns
/// `None` if `text` is invalid or contains no byte.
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

/// Encodes `bytes` as pairs of lower-case hexadecimal digits, such as `1b 00`. Without the spaces,
/// a search for the byte `b0` would wrongly match in `1b00`.
pub(crate) fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}
