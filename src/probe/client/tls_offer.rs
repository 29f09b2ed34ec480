//! Finds out whether a server refuses TLS to everybody, or needs what rustls lacks. The alert is the
//! same for a missing certificate as for a missing cipher, and some servers only close the
//! connection. So a second connection sends a much wider ClientHello, and ends at the answer.

use std::net::IpAddr;
use std::time::Duration;

use quorate_system::poll::Deadline;
use rustls::crypto::ring::ALL_CIPHER_SUITES;

use super::stream::Stream;
use super::{Client, ClientError, FailedAttempt, nonce, tls};

/// How long the second connection may take.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The usual suites with CCM, CBC, DHE, RSA key exchange, 3DES or RC4, and the signal for secure
/// renegotiation. None of them works without a certificate.
const OTHER_SUITES: [u16; 33] = [
    0x1304, 0x1305, 0xc0ac, 0xc0ad, 0xc009, 0xc00a, 0xc013, 0xc014, 0xc023, 0xc024, 0xc027, 0xc028,
    0x009e, 0x009f, 0xccaa, 0x0033, 0x0039, 0x0067, 0x006b, 0x0032, 0x0038, 0x009c, 0x009d, 0x002f,
    0x0035, 0x003c, 0x003d, 0xc012, 0x0016, 0x000a, 0x0005, 0x0004, 0x00ff,
];
/// X25519, the NIST curves, X448, Brainpool, finite fields, and X25519MLKEM768.
const GROUPS: [u16; 12] = [X25519, 23, 24, 25, 30, 26, 27, 28, 256, 257, 258, 0x11ec];
const X25519: u16 = 29;
/// ECDSA, EdDSA, RSA-PSS, RSA and DSA, also with SHA-1.
const SIGNATURES: [u16; 18] = [
    0x0403, 0x0503, 0x0603, 0x0807, 0x0808, 0x0804, 0x0805, 0x0806, 0x0809, 0x080a, 0x080b, 0x0401,
    0x0501, 0x0601, 0x0402, 0x0201, 0x0202, 0x0203,
];
/// TLS 1.3 to 1.0.
const VERSIONS: [u16; 4] = [0x0304, 0x0303, 0x0302, 0x0301];

/// The `error` of a handshake with `host`, or the limit of quorate that has caused it. `open` makes
/// a new connection that is ready for TLS.
pub(crate) fn attribute<'a>(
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
        // A server that drops some connections chooses a suite that was offered before.
        Ok(Some(suite)) if is_refused || OTHER_SUITES.contains(&suite) => ClientError::limit(
            "the server's TLS needs what quorate lacks (such as RSA key exchange, DHE, CBC, P-521)",
            tls::WAY_OUT,
        ),
        Ok(_) | Err(_) => error,
    }
}

/// The suite in the ServerHello, if the server answers with one (RFC 8446, section 4.1.3).
fn chosen_suite(mut stream: Stream<'_>, name: &str) -> Result<Option<u16>, ClientError> {
    stream.write_all(&client_hello(name, &[nonce()?, nonce()?].concat()))?;
    let [22, 3, _, _, _, 2] = stream.read_exact(6)?[..] else { return Ok(None) };
    // Its length, the version and the random value precede the session's id.
    stream.read_exact(3 + 2 + 32)?;
    let id_bytes = usize::from(stream.read_exact(1)?[0]);
    Ok(stream.read_exact(id_bytes + 2)?.last_chunk().copied().map(u16::from_be_bytes))
}

/// RFC 8446, section 4.1.2. The 32 `random` bytes also serve as a public key of X25519.
fn client_hello(name: &str, random: &[u8]) -> Vec<u8> {
    let numbers = |all: &[u16]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
    let extension = |kind: u16, data: Vec<u8>| [numbers(&[kind]), sized(2, &data)].concat();
    let server_name = extension(0, sized(2, &[vec![0], sized(2, name.as_bytes())].concat()));
    let uncompressed_points = extension(11, sized(1, &[0]));
    let extended_master_secret = extension(23, Vec::new());
    let key_share = extension(51, sized(2, &[numbers(&[X25519]), sized(2, random)].concat()));
    let extensions = [
        if name.parse::<IpAddr>().is_ok() { Vec::new() } else { server_name },
        extension(10, sized(2, &numbers(&GROUPS))),
        uncompressed_points,
        extension(13, sized(2, &numbers(&SIGNATURES))),
        extended_master_secret,
        extension(43, sized(1, &numbers(&VERSIONS))),
        key_share,
    ];
    let own = ALL_CIPHER_SUITES.iter().map(|it| u16::from(it.suite()));
    let suites = sized(2, &numbers(&Vec::from_iter(own.chain(OTHER_SUITES))));
    // It has no session and no compression.
    let hello = [&[3, 3], random, &[0], &suites, &[1, 0], &sized(2, &extensions.concat())].concat();
    [vec![22, 3, 1], sized(2, &[vec![1], sized(3, &hello)].concat())].concat()
}

/// `data` after its length, which takes `width` bytes.
fn sized(width: usize, data: &[u8]) -> Vec<u8> {
    [&data.len().to_be_bytes()[size_of::<usize>() - width..], data].concat()
}
