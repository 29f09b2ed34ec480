//! The `dns` probe: one query for exactly the given name, without /etc/hosts and search domains.

use std::net::IpAddr;

use quorate_config::settings::host_port::ascii_name;
use quorate_system::clock::Stopwatch;

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::dns_message::NXDOMAIN;
use crate::client::resolver::Resolver;
use crate::client::{Client, ClientError, addresses};
use crate::settings::probes::DnsProbe;

const PHASES: &str = "probe_dns_duration_seconds";
const COUNTS: [&str; 3] =
    ["probe_dns_answer_rrs", "probe_dns_authority_rrs", "probe_dns_additional_rrs"];

pub(super) fn probe(
    client: Client<'_>,
    query: &DnsProbe,
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let watch = Stopwatch::start();
    let resolver = match &query.server {
        Some(server) => {
            let servers = addresses::of(client, &server.host, server.port)?;
            Resolver { servers, ..Resolver::default() }
        }
        None => Resolver::of(client)?,
    };
    evidence.phase(PHASES, "resolve", watch.elapsed());
    evidence.servers.clone_from(&resolver.servers);
    let name = query.name.parse().map_or_else(|_| query.name.clone(), reverse_name);
    let watch = Stopwatch::start();
    let (kind, number) = query.record;
    evidence.transcript.push(format!("> {name} {kind}"));
    let response = resolver.ask(client, &name, number);
    evidence.phase(PHASES, "request", watch.elapsed());
    evidence.measure("probe_dns_query_succeeded", response.is_ok().into());
    let hosts = match resolver.listed(name.trim_end_matches('.')).is_empty() {
        false if matches!(kind, "A" | "AAAA") => {
            "; /etc/hosts has it, which `dns` does not read: use `ping` or `tcp`"
        }
        _ => "",
    };
    let response = response.map_err(|it| ClientError { message: it.message + hosts, ..it })?;
    // The name server of a node outside the LAN is not the one that should know the name.
    evidence.has_answer = query.server.is_some();
    for (metric, count) in COUNTS.into_iter().zip(response.counts) {
        evidence.measure(metric, count.into());
    }
    let records = &response.records;
    if query.expects_nxdomain {
        // With an alias, the code is that of its target (RFC 6604, section 3).
        return match (response.code, response.counts[0]) {
            (NXDOMAIN, 0) => Ok(format!("{name} does not exist (NXDOMAIN)")),
            _ => Err(evidence.refute(format!("{name} exists, expected NXDOMAIN"))),
        };
    }
    let first = match records.first() {
        _ if response.code == NXDOMAIN => {
            return Err(evidence.refute(format!("{name} does not exist (NXDOMAIN){hosts}")));
        }
        None => return Err(evidence.refute(format!("{name} has no {kind} record{hosts}"))),
        Some(first) => first,
    };
    if let ("SOA", Some(Ok(serial))) = (kind, first.split(' ').nth(2).map(str::parse::<u32>)) {
        evidence.measure("probe_dns_serial", serial.into());
    }
    (evidence.answer, evidence.has_answer) = (records.join("\n").into(), true);
    let found = evidence.quote(records.join(", ").as_bytes());
    for wanted in &query.answers {
        if !records.iter().any(|record| is_same(kind, record, wanted)) {
            return Err(evidence.refute(format!("expected {wanted}, but the answer is {found}")));
        }
    }
    // dig ends a name with a dot.
    let has_names = ["CNAME", "MX", "NS", "PTR", "SOA", "SRV"].contains(&kind);
    let has = |part: &String| {
        let lower = part.to_ascii_lowercase();
        let name = match lower.strip_suffix('.') {
            Some(name) if has_names => Some(format!("{name} ")),
            Some(_) | None => None,
        };
        records.iter().map(|it| it.to_ascii_lowercase()).any(|it| {
            it.contains(&lower) || name.as_ref().is_some_and(|name| (it + " ").contains(name))
        })
    };
    if let Some(part) = query.contains.iter().find(|part| !has(part)) {
        return Err(evidence.refute(format!("no answer contains {part:?}: {found}")));
    }
    if let Some(part) = evidence.probe.expect.absent.iter().find(|part| has_names && has(part)) {
        return Err(evidence.refute(format!("the answer contains {part:?}")));
    }
    evidence.check_answer().map(|()| found)
}

/// Whether `wanted` is a way to write `record`, such as that of dig. For MX and SRV the host alone
/// is enough.
fn is_same(kind: &str, record: &str, wanted: &str) -> bool {
    let plain = |text: &str| {
        let word = |it: &str| ascii_name(it).unwrap_or_else(|| it.to_ascii_lowercase());
        Vec::from_iter(
            text.replace('"', "").split_whitespace().map(|it| word(it.trim_matches('.'))),
        )
    };
    // dig breaks the data behind these numbers into several words.
    let joined = |text: &str, numbers| {
        let mut words = text.split_whitespace();
        let numbers = Vec::from_iter(words.by_ref().take(numbers)).join(" ");
        format!("{numbers} {}", String::from_iter(words))
    };
    match kind {
        "TXT" => record == wanted || unquoted(wanted).is_some_and(|it| it == record),
        "A" | "AAAA" => record.parse::<IpAddr>() == wanted.parse(),
        "DNSKEY" => joined(record, 3) == joined(wanted, 3),
        "DS" | "TLSA" => joined(record, 3).eq_ignore_ascii_case(&joined(wanted, 3)),
        "SSHFP" => joined(record, 2).eq_ignore_ascii_case(&joined(wanted, 2)),
        _ => plain(record).ends_with(&plain(wanted)),
    }
}

/// The joined text of strings in quotes, with their escapes (RFC 1035, section 5.1).
fn unquoted(text: &str) -> Option<String> {
    let mut rest = text.as_bytes();
    let mut bytes = Vec::new();
    let mut is_inside = false;
    loop {
        let length = match (is_inside, rest) {
            (false, []) => return Some(String::from_utf8_lossy(&bytes).into_owned()),
            (_, [b'"', ..]) => {
                is_inside = !is_inside;
                1
            }
            (false, [b' ' | b'\t', ..]) => 1,
            (false, _) | (true, []) => return None,
            (true, [b'\\', b'0'..=b'9', ..]) => {
                bytes.push(str::from_utf8(rest.get(1..4)?).ok()?.parse().ok()?);
                4
            }
            (true, [b'\\', byte, ..]) => {
                bytes.push(*byte);
                2
            }
            (true, [byte, ..]) => {
                bytes.push(*byte);
                1
            }
        };
        rest = &rest[length..];
    }
}

/// RFC 1035, section 3.5, and RFC 3596, section 2.5.
fn reverse_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(ip) => {
            ip.octets().iter().fold("in-addr.arpa".into(), |name, byte| format!("{byte}.{name}"))
        }
        IpAddr::V6(ip) => ip.octets().iter().fold("ip6.arpa".into(), |name, byte| {
            format!("{:x}.{:x}.{name}", byte & 15, byte >> 4)
        }),
    }
}
