//! Reads one property of a unit from systemd over D-Bus, which needs no new process.
//!
//! The socket is the one that `systemctl` uses as root. It leads directly to systemd, so it needs
//! neither a bus daemon nor a `Hello` (`bus_connect_system_systemd` in src/shared/bus-util.c). The
//! layout of a message is that of src/libsystemd/sd-bus/bus-protocol.h.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

const SOCKET: &str = "/run/systemd/private";
/// Authenticates as root: `30` is the user id `0` in hexadecimal ASCII. systemd accepts `BEGIN`
/// before it has replied (`bus_socket_auth_verify_server` in sd-bus/bus-socket.c).
const AUTHENTICATION: &[u8] = b"\0AUTH EXTERNAL 30\r\nBEGIN\r\n";
const READ_WITHIN: Duration = Duration::from_millis(500);
const RECEIVED_BYTES_MAX: u64 = 64 << 10;

const NATIVE_BYTE_ORDER: u8 = if cfg!(target_endian = "little") { b'l' } else { b'B' };
const PROTOCOL_VERSION: u8 = 1;
const SERIAL: u32 = 1;

// The types of messages.
const METHOD_CALL: u8 = 1;
const METHOD_RETURN: u8 = 2;
const SIGNAL: u8 = 4;

// The fields of a header.
const PATH: u8 = 1;
const INTERFACE: u8 = 2;
const MEMBER: u8 = 3;
const SIGNATURE: u8 = 8;

/// The beginning of a variant that holds a `u64`: its signature, and the padding.
const U64_VARIANT: [u8; 8] = *b"\x01t\0\0\0\0\0\0";

/// Returns when the state of the unit last changed. systemd renews that time for every change of
/// the substate too (`unit_notify` in src/core/unit.c).
pub(super) fn last_state_change(unit: &str) -> io::Result<u64> {
    let mut socket = &UnixStream::connect(SOCKET)?;
    socket.set_read_timeout(Some(READ_WITHIN))?;
    let mut received = BufReader::new(socket.take(RECEIVED_BYTES_MAX));

    socket.write_all(AUTHENTICATION)?;
    let mut verdict = String::new();
    received.read_line(&mut verdict)?;
    if !verdict.starts_with("OK ") {
        return Err(io::ErrorKind::PermissionDenied.into());
    }

    socket.write_all(&request(unit, "StateChangeTimestampMonotonic"))?;
    read_reply(&mut received)
}

fn request(unit: &str, property: &str) -> Vec<u8> {
    // In an object path, `_` and two hexadecimal digits stand for any byte (src/basic/bus-label.c).
    let label: String = unit.bytes().map(|byte| format!("_{byte:02x}")).collect();
    let path = format!("/org/freedesktop/systemd1/unit/{label}");

    // Each field is its code and a variant, whose signature has one character.
    let mut fields = vec![SIGNATURE, 1, b'g', 0, 2, b's', b's', 0];
    for (code, signature, text) in [
        (PATH, b'o', path.as_str()),
        (INTERFACE, b's', "org.freedesktop.DBus.Properties"),
        (MEMBER, b's', "Get"),
    ] {
        align(&mut fields, 8);
        fields.extend([code, 1, signature, 0]);
        push_string(&mut fields, text);
    }

    let mut body = Vec::new();
    push_string(&mut body, "org.freedesktop.systemd1.Unit");
    push_string(&mut body, property);

    let start = [NATIVE_BYTE_ORDER, METHOD_CALL, 0, PROTOCOL_VERSION];
    let mut message = [start, length_of(&body), SERIAL.to_ne_bytes(), length_of(&fields)].concat();
    message.extend(fields);
    align(&mut message, 8);
    message.extend(body);
    message
}

fn push_string(bytes: &mut Vec<u8>, text: &str) {
    align(bytes, 4);
    bytes.extend(length_of(text.as_bytes()));
    bytes.extend(text.bytes().chain([0]));
}

fn align(bytes: &mut Vec<u8>, boundary: usize) {
    bytes.resize(bytes.len().next_multiple_of(boundary), 0);
}

fn length_of(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).expect("the name of a unit is short").to_ne_bytes()
}

/// Reads the value from the reply. Signals may precede it, because systemd sends them to every
/// direct connection (`bus_foreach_bus` in src/core/dbus.c).
fn read_reply(received: &mut impl Read) -> io::Result<u64> {
    loop {
        let [byte_order, kind, _flags, _version] = read_array(received)?;
        let body_bytes = u32::from_ne_bytes(read_array(received)?);
        let _serial: [u8; 4] = read_array(received)?;
        let field_bytes = u32::from_ne_bytes(read_array(received)?);
        skip(received, u64::from(field_bytes).next_multiple_of(8))?;

        match (byte_order, kind) {
            (NATIVE_BYTE_ORDER, SIGNAL) => skip(received, body_bytes.into())?,
            (NATIVE_BYTE_ORDER, METHOD_RETURN) if read_array(received)? == U64_VARIANT => {
                return read_array(received).map(u64::from_ne_bytes);
            }
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

fn read_array<const N: usize>(received: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    received.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn skip(received: &mut impl Read, count: u64) -> io::Result<()> {
    io::copy(&mut received.take(count), &mut io::sink()).map(drop)
}
