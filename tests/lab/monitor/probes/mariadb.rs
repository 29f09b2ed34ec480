//! Tests of the `tcp` probe against a mock of a MariaDB that requires TLS.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::scope;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::probe;
use crate::support::time_scale::PATIENCE;

const ADDRESS: &str = "127.33.6.9:3306";
/// The packet of error 3159, `ER_SECURE_TRANSPORT_REQUIRED`.
const TLS_REQUIRED: &[u8] = b"\xff\x57\x0c#08004";

/// Sends a packet, and returns the sequence number and the payload of the client's answer.
fn ask(stream: &mut (impl Read + Write), sequence: u8, payload: &[u8]) -> (u8, Vec<u8>) {
    send(stream, sequence, payload);
    receive(stream)
}

fn send(stream: &mut impl Write, sequence: u8, payload: &[u8]) {
    stream.write_all(&[&[payload.len() as u8, 0, 0, sequence], payload].concat()).unwrap();
}

fn receive(stream: &mut impl Read) -> (u8, Vec<u8>) {
    let mut header = [0; 4];
    stream.read_exact(&mut header).unwrap();
    let mut payload = vec![0; header[0].into()];
    stream.read_exact(&mut payload).unwrap();
    (header[3], payload)
}

/// Runs a probe, and greets it as `version`. `serve` gets the connection and the client's answer.
fn greet(listener: &TcpListener, version: &str, serve: impl FnOnce(TcpStream, Vec<u8>) + Send) {
    scope(|threads| {
        threads.spawn(|| {
            let (mut stream, _) = listener.accept().unwrap();
            stream.set_read_timeout(Some(PATIENCE)).unwrap();
            let greeting =
                [b"\x0a", version.as_bytes(), b"\0\x01\0\0\0abcdefgh\0\xff\xff"].concat();
            let (_, answer) = ask(&mut stream, 0, &greeting);
            serve(stream, answer);
        });
        probe(&format!("tcp: {ADDRESS}")).up("connected");
    });
}

#[test]
fn after_one_rejected_login_a_mariadb_gets_its_logins_over_tls() {
    let listener = TcpListener::bind(ADDRESS).unwrap();
    let reject_plain_login = |mut stream: TcpStream, login: Vec<u8>| {
        assert!(login[32..].starts_with(b"quorate_probe\0"), "{login:?}");
        send(&mut stream, 2, TLS_REQUIRED);
        assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the probe closes the connection");
    };
    greet(&listener, "11.8.3-MariaDB", reject_plain_login);

    let own = rcgen::generate_simple_self_signed(["db.test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let builder = ServerConfig::builder_with_provider(default_provider().into());
    let config = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], key).unwrap();

    greet(&listener, "11.8.3-MariaDB", |stream, request| {
        let mut tls = StreamOwned::new(ServerConnection::new(Arc::new(config)).unwrap(), stream);
        let (sequence, login) = receive(&mut tls);
        assert_eq!((sequence, &login[..32]), (2, &request[..]));
        assert!(login[32..].starts_with(b"quorate_probe\0"), "{login:?}");

        assert_eq!(ask(&mut tls, 3, b"\xfecaching_sha2_password\0nonce"), (4, vec![]));
        assert_eq!(ask(&mut tls, 5, &[0; 7]), (0, vec![1]));
    });

    // MySQL does not count the rejection, so it keeps getting the plain login.
    greet(&listener, "5.7.27", reject_plain_login);
}
