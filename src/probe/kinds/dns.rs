//! The `dns` probe. It sends one query for exactly the given name, and uses neither /etc/hosts nor
//! search domains.

use std::net::IpAddr;

use quorate_settings::host_port::ascii_name;
use quorate_system::clock::Stopwatch;

use super::ProbeFinding;
use super::evidence::Evidence;
use crate::client::dns_message::NXDOMAIN;
use crate::client::resolver::Resolver;
use crate::client::{Client, ClientError, addresses};
use crate::settings::probes::DnsProbe;

/// The name of the metric that records the duration of each phase of the probe.
const PHASES: &str = "probe_dns_duration_seconds";
/// The names of the metrics for the numbers of records, in the order of `DnsResponse::counts`.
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
    // Without a named server, the probe itself is this node's lookup of the target's name.
    evidence.is_resolved = query.server.is_some();

    // For an IP address, look up its reverse name.
    let name = query.name.parse().map_or_else(|_| query.name.clone(), reverse_name);
    let watch = Stopwatch::start();
    let (kind, kind_number) = query.record;
    evidence.transcript.push(format!("> {name} {kind}"));
    let response = resolver.ask(client, &name, kind_number);
    evidence.phase(PHASES, "request", watch.elapsed());
    evidence.measure("probe_dns_query_succeeded", response.is_ok().into());

    // A `dns` check does not read /etc/hosts. If the name is listed there, a failure would surprise
    // the operator, so prepare a hint for the error message.
    let is_in_hosts = !resolver.listed(name.trim_end_matches('.')).is_empty();
    let hosts_hint = if is_in_hosts && matches!(kind, "A" | "AAAA") {
        "; /etc/hosts has it, which `dns` does not read: use `ping` or `tcp`"
    } else {
        ""
    };
    let response = response.map_err(|it| ClientError { message: it.message + hosts_hint, ..it })?;

    // If the check names a server, that server is the target, and its reply shows that the target
    // is reachable. Otherwise the reply comes from this node's default name server, and says
    // nothing about the target's reachability.
    evidence.has_answer = query.server.is_some();
    for (metric, count) in COUNTS.into_iter().zip(response.counts) {
        evidence.measure(metric, count.into());
    }

    let records = &response.records;
    if query.expects_nxdomain {
        // NXDOMAIN alone does not prove that the queried name is missing. The name may be an alias
        // (CNAME) whose target is missing (RFC 6604, section 3). In that case the response has the
        // alias as an answer record, so also require that there are no answer records.
        let [answer_count, _, _] = response.counts;
        if response.code == NXDOMAIN && answer_count == 0 {
            return Ok(format!("{name} does not exist (NXDOMAIN)"));
        }
        return Err(evidence.unexpected_response(format!("{name} exists, expected NXDOMAIN")));
    }

    if response.code == NXDOMAIN {
        return Err(
            evidence.unexpected_response(format!("{name} does not exist (NXDOMAIN){hosts_hint}"))
        );
    }
    let Some(first) = records.first() else {
        return Err(
            evidence.unexpected_response(format!("{name} has no {kind} record{hosts_hint}"))
        );
    };

    // The third field of an SOA record is the serial number of the zone.
    if kind == "SOA"
        && let Some(Ok(serial)) = first.split(' ').nth(2).map(str::parse::<u32>)
    {
        evidence.measure("probe_dns_serial", serial.into());
    }

    check_records(query, records, evidence)
}

/// Checks the `records` of the answer against the conditions of `query` and of `expect`.
fn check_records(
    query: &DnsProbe,
    records: &[String],
    evidence: &mut Evidence<'_>,
) -> ProbeFinding {
    let (kind, _) = query.record;

    evidence.answer = records.join("\n").into();
    evidence.has_answer = true;
    let found = evidence.quote(records.join(", ").as_bytes());

    for wanted in &query.answers {
        if !records.iter().any(|record| is_same(kind, record, wanted)) {
            return Err(evidence
                .unexpected_response(format!("expected {wanted}, but the answer is {found}")));
        }
    }

    let has_names = ["CNAME", "MX", "NS", "PTR", "SOA", "SRV"].contains(&kind);
    let any_record_contains =
        |part: &String| records.iter().any(|record| record_contains(record, part, has_names));
    if let Some(part) = query.contains.iter().find(|part| !any_record_contains(part)) {
        return Err(evidence.unexpected_response(format!("no answer contains {part:?}: {found}")));
    }

    // Search the records for the forbidden texts in `absent`. `check_answer` below does this too,
    // but only literally. Domain names need this looser comparison, which ignores case and a
    // trailing dot.
    if let Some(part) =
        evidence.probe.expect.absent.iter().find(|part| has_names && any_record_contains(part))
    {
        return Err(evidence.unexpected_response(format!("the answer contains {part:?}")));
    }

    evidence.check_answer().map(|()| found)
}

/// Returns whether `record` contains `part`, ignoring case. `has_names` states whether records of
/// this type contain domain names.
fn record_contains(record: &str, part: &str, has_names: bool) -> bool {
    let record = record.to_ascii_lowercase();
    let part = part.to_ascii_lowercase();
    if record.contains(&part) {
        return true;
    }

    // The user may have copied `part` from `dig`, which ends each name with a dot. `record` has no
    // such dots, so let the dot match the end of a word. For example, `example.net.` matches any
    // word that ends in `example.net`.
    match part.strip_suffix('.') {
        Some(name) if has_names => format!("{record} ").contains(&format!("{name} ")),
        Some(_) | None => false,
    }
}

/// Returns whether the expected text `wanted` denotes `record`. Equivalent spellings are accepted,
/// such as the one that `dig` prints. For MX and SRV records, `wanted` may be just the host name.
fn is_same(kind: &str, record: &str, wanted: &str) -> bool {
    // `plain` splits a record into words, and normalizes each one: it removes quotes and leading or
    // trailing dots, and converts the word to lower-case ASCII.
    let plain = |text: &str| {
        let word = |token: &str| ascii_name(token).unwrap_or_else(|| token.to_ascii_lowercase());
        Vec::from_iter(
            text.replace('"', "").split_whitespace().map(|token| word(token.trim_matches('.'))),
        )
    };

    // `dig` splits a long key or digest into several words, and `joined` joins them again. The
    // first `numbers` words are numeric fields, and stay separate.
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

/// Parses a sequence of quoted strings with escapes (RFC 1035, section 5.1), and returns their
/// joined text. Returns `None` if `text` has another form.
fn unquoted(text: &str) -> Option<String> {
    let mut rest = text.as_bytes();
    let mut bytes = Vec::new();
    let mut is_in_quotes = false;
    loop {
        // Each arm consumes one token, and yields its length in bytes.
        let length = match (is_in_quotes, rest) {
            (false, []) => return Some(String::from_utf8_lossy(&bytes).into_owned()),
            (_, [b'"', ..]) => {
                is_in_quotes = !is_in_quotes;
                1
            }
            (false, [b' ' | b'\t', ..]) => 1,
            (false, _) | (true, []) => return None,
            // `\DDD` is a byte in decimal.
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

/// Returns the name for a reverse lookup of `address` (RFC 1035, section 3.5, and RFC 3596, section
/// 2.5).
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
