"""DNS messages of the mocks (RFC 1035). Every name has an IPv4 address of its own."""

import ipaddress
import socket
import struct
import zlib

A, NS, CNAME, SOA, PTR, MX, TXT, AAAA, ANY = 1, 2, 5, 6, 12, 15, 16, 28, 255


def address_of(host: str) -> str:
    try:
        return str(ipaddress.IPv4Address("127.0.0.1" if host == "localhost" else host))
    except ValueError:
        return str(ipaddress.IPv4Address("198.18.0.0") + zlib.crc32(host.rstrip(".").encode()) % 2**17)


def question(query: bytes) -> tuple[str, int, int]:
    """The name, the type, and the end of the question."""
    labels, at = [], 12
    while query[at]:
        labels.append(query[at + 1 : at + 1 + query[at]].decode().lower())
        at += 1 + query[at]
    return ".".join(labels), int.from_bytes(query[at + 1 : at + 3]), at + 5


def response(query: bytes, rcode: int, record: str) -> bytes:
    """The response with that record, or with none if `record` is empty."""
    _, kind, end = question(query)
    kind = A if kind == ANY else kind
    data = encoded(kind, record) if record and not rcode else b""
    head = query[:2] + struct.pack(">5H", 0x8180 | rcode, 1, bool(data), 0, 0) + query[12:end]
    return head + (struct.pack(">3HIH", 0xC00C, kind, 1, 0, len(data)) + data if data else b"")


def encoded(kind: int, record: str) -> bytes:
    if kind == A:
        return socket.inet_aton(address_of(record))
    if kind == AAAA:
        return socket.inet_pton(socket.AF_INET6, record if "::" in record else "2001:db8::1")
    if kind == TXT:
        return bytes([len(record.encode())]) + record.encode()
    name = b"".join(bytes([len(it)]) + it for it in record.encode().split(b".") if it) + b"\0"
    return {NS: name, CNAME: name, PTR: name, MX: b"\0\x0a" + name, SOA: name + name + bytes(20)}.get(kind, b"")
