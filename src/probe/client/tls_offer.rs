//! Finds out why a server has refused a TLS handshake: whether it refuses every client, or needs a
//! feature that rustls lacks.
//!
//! The failure itself does not show the cause. A server sends the same alert for a missing
//! certificate as for a missing cipher, and some servers just close the connection. This module
//! therefore opens a second connection, and sends a hand-built `ClientHello` that offers far more
//! ciphers and versions. If the server accepts that offer, the cause is a feature that rustls
//! lacks.

use std::net::IpAddr;
use std::time::Duration;

use quorate_system::poll::Deadline;
use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;

use super::stream::Stream;
use super::{Client, ClientError, FailedAttempt, nonce, tls};

/// The time limit for the second, diagnostic connection that is opened after a failed handshake.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Common cipher suites that rustls lacks (CCM, CBC, DHE, RSA key exchange, 3DES, RC4). All of them
/// require a server certificate. The last entry, 0x00ff, is not a suite, but signals support for
/// secure renegotiation.
const OTHER_SUITES: [u16; 33] = [
    0x1304, 0x1305, 0xc0ac, 0xc0ad, 0xc009, 0xc00a, 0xc013, 0xc014, 0xc023, 0xc024, 0xc027, 0xc028,
    0x009e, 0x009f, 0xccaa, 0x0033, 0x0039, 0x0067, 0x006b, 0x0032, 0x0038, 0x009c, 0x009d, 0x002f,
    0x0035, 0x003c, 0x003d, 0xc012, 0x0016, 0x000a, 0x0005, 0x0004, 0x00ff,
];
/// The offered key exchange groups: X25519, the NIST curves, secp256k1, X448, Brainpool, finite
/// fields, and ML-KEM, alone and in its three hybrids (IANA's registry "TLS Supported Groups").
const GROUPS: [u16; 23] = [
    X25519, 23, 24, 25, 22, 30, 26, 27, 28, 31, 32, 33, 256, 257, 258, 259, 260, 512, 513, 514,
    0x11eb, 0x11ec, 0x11ed,
];
const X25519: u16 = 29;
/// The offered signature schemes: ECDSA, `EdDSA`, RSA-PSS, RSA and DSA, including variants with
/// SHA-1 and with Brainpool, and ML-DSA.
const SIGNATURES: [u16; 24] = [
    0x0403, 0x0503, 0x0603, 0x0807, 0x0808, 0x0804, 0x0805, 0x0806, 0x0809, 0x080a, 0x080b, 0x0401,
    0x0501, 0x0601, 0x0402, 0x0201, 0x0202, 0x0203, 0x081a, 0x081b, 0x081c, 0x0904, 0x0905, 0x0906,
];
/// The offered versions, from TLS 1.3 down to 1.0.
const VERSIONS: [u16; 4] = [0x0304, 0x0303, 0x0302, 0x0301];

/// The record type of handshake messages.
const HANDSHAKE_RECORD: u8 = 22;
/// The message type of a `ClientHello`.
const CLIENT_HELLO: u8 = 1;
/// The message type of a `ServerHello`.
const SERVER_HELLO: u8 = 2;

/// Finds out why the handshake with `host` has failed with `error`. It opens a second connection,
/// and offers far more ciphers and versions. If that shows that the server needs a feature that
/// quorate lacks, returns an error that says so. Otherwise returns `error` unchanged.
///
/// `open` must open a new connection that is ready for TLS.
pub(crate) fn diagnose_handshake_failure<'a>(
    error: ClientError,
    client: Client<'a>,
    host: &str,
    open: &dyn Fn(Client<'a>) -> Result<Stream<'a>, ClientError>,
) -> ClientError {
    let is_refused = error.attempt == Some(FailedAttempt::TlsRefused);
    if !is_refused && error.attempt != Some(FailedAttempt::TlsDropped) {
        return error;
    }

    let deadline = client.deadline.min(Deadline::after(ANSWER_WITHIN));
    let name = client.transport.sni.as_deref().unwrap_or(host).trim_end_matches('.');
    match open(Client { deadline, ..client }).and_then(|stream| chosen_suite(stream, name)) {
        // The server has accepted the second handshake, which offered many more ciphers and
        // versions. That points to a feature that rustls lacks if either of these holds:
        //
        // - The server rejected the first handshake with an alert (`is_refused`).
        // - The server has chosen a suite that rustls lacks.
        //
        // If neither holds, the first connection was dropped for an unrelated reason.
        Ok(Some(suite)) if is_refused || OTHER_SUITES.contains(&suite) => ClientError::limit(
            "the server's TLS needs what quorate lacks (such as RSA key exchange, DHE, CBC, X448)",
            tls::WAY_OUT,
        ),
        Ok(_) | Err(_) => error,
    }
}

/// Sends the `ClientHello` that offers many additional ciphers and versions, and returns the cipher
/// suite that the server chooses. Returns `None` if the reply is not a `ServerHello` (RFC 8446,
/// section 4.1.3).
fn chosen_suite(mut stream: Stream<'_>, name: &str) -> Result<Option<u16>, ClientError> {
    stream.write_all(&client_hello(name, &[nonce()?, nonce()?].concat()))?;

    // Read the record header (type, version, length), and the type of the first message.
    let [HANDSHAKE_RECORD, 3, _, _, _, SERVER_HELLO] = stream.read_exact(6)?[..] else {
        return Ok(None);
    };

    // Skip the message length (3 bytes), the version (2) and the random value (32). Then read the
    // session id, which has a length byte, and the two bytes of the cipher suite.
    stream.read_exact(3 + 2 + 32)?;
    let id_bytes = usize::from(stream.read_exact(1)?[0]);
    let id_and_suite = stream.read_exact(id_bytes + 2)?;
    Ok(id_and_suite.last_chunk().copied().map(u16::from_be_bytes))
}

/// Builds the `ClientHello` record (RFC 8446, section 4.1.2). The 32 `random` bytes are used both
/// as the client's random value and as its X25519 public key.
fn client_hello(name: &str, random: &[u8]) -> Vec<u8> {
    // The first argument of `extension` is the extension's number in IANA's registry.
    let server_name = extension(0, sized(2, &[vec![0], sized(2, name.as_bytes())].concat()));
    let uncompressed_points = extension(11, sized(1, &[0]));
    let extended_master_secret = extension(23, Vec::new());
    let key_share = extension(51, sized(2, &[numbers(&[X25519]), sized(2, random)].concat()));
    let supported_groups = extension(10, sized(2, &numbers(&GROUPS)));
    let signature_algorithms = extension(13, sized(2, &numbers(&SIGNATURES)));
    let supported_versions = extension(43, sized(1, &numbers(&VERSIONS)));
    let extensions = [
        // The server name must not be an IP address (RFC 6066, section 3).
        if name.parse::<IpAddr>().is_ok() { Vec::new() } else { server_name },
        supported_groups,
        uncompressed_points,
        signature_algorithms,
        extended_master_secret,
        supported_versions,
        key_share,
    ];

    let rustls_suites = ALL_CIPHER_SUITES.iter().map(|it| u16::from(it.suite()));
    let suites = sized(2, &numbers(&Vec::from_iter(rustls_suites.chain(OTHER_SUITES))));

    // The fields are the legacy version, the random value, an empty session id, the suites, "no
    // compression", and the extensions.
    let hello = [&[3, 3], random, &[0], &suites, &[1, 0], &sized(2, &extensions.concat())].concat();

    // Wrap the fields in a message, and the message in a record. `3, 1` is the record's version.
    let message = [vec![CLIENT_HELLO], sized(3, &hello)].concat();
    [vec![HANDSHAKE_RECORD, 3, 1], sized(2, &message)].concat()
}

/// Encodes `values` as consecutive big-endian numbers.
fn numbers(values: &[u16]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_be_bytes()).collect()
}

/// Encodes a TLS extension, which consists of its number, the length of `data`, and `data`.
fn extension(kind: u16, data: Vec<u8>) -> Vec<u8> {
    [numbers(&[kind]), sized(2, &data)].concat()
}

/// Returns `data` with a big-endian length prefix of `width` bytes.
fn sized(width: usize, data: &[u8]) -> Vec<u8> {
    [&data.len().to_be_bytes()[size_of::<usize>() - width..], data].concat()
}
