//! The table of all kinds of probe, and the parsers for the target and the options of each kind.
//!
//! To add a kind, add a row to `PROBES` and a variant to [`ProbeTarget`], and implement the probe
//! in a new file in `kinds`.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use quorate_protocol::text::program_name;
use quorate_settings::duration::LONGEST;
use quorate_settings::error::ConfigError;
use quorate_settings::host_port::HostPort;
use quorate_settings::keys::{
    Key, Kind, Mapping, SWITCH, Secrecy, Spelling, TEXT, TEXTS, Type, ValueType, choice, column_of,
    duration, hours, keys, select, text, whole,
};
use quorate_settings::probe_kinds::{self, CommandProbe, ProcessProbe, WARNING, WarningIs};
use quorate_settings::reader::{Field, Table};
use quorate_settings::spelling::targets::{RECORD_TYPES, has_scheme};

use super::expect::{self, Expectation};
use super::headers::{HEADERS, is_token};
use super::secret::{Login, SECRET, Secret};
use super::transport::{HOST, IDENTITY, INSECURE, NETWORK, PROXY, TRUST, Transport, dns_name};
use super::udp::{UdpKeys, UdpProbe};
use super::url::Url;

/// The maximum number of redirects that a probe follows. The Fetch Standard has the same limit.
pub const REDIRECTS_MAX: u64 = 20;

/// The default of `expires_in` for a certificate.
pub const CERTIFICATE_WARNING: Duration = hours(14 * 24);

/// The hint for the URL of a check that has not been given a default scheme.
const NEEDS_SCHEME: &str = "write one like \"https://shop.example.net/health\"; a check with a \
                            secret needs its scheme, because http:// sends the secret unencrypted";

/// One row of the table of probe kinds.
struct ProbeKind {
    /// The key that selects this kind, and the options that it accepts.
    kind: Kind,
    /// The keys of `expect` that this kind supports.
    conditions: &'static [&'static str],
    /// Parses the target. The arguments are the value of the kind's key, all keys of the check, and
    /// its `expect` section, which the parser may adjust.
    read: fn(&Field<'_>, &Table<'_>, &mut Expectation) -> Result<ProbeTarget, ConfigError>,
}

/// Returns the keys of `expect` that the probe kind named `kind` supports.
pub fn conditions_of(kind: &str) -> &'static [&'static str] {
    PROBES.iter().find(|it| it.kind.key.name == kind).map_or(&[], |it| it.conditions)
}

// The groups of option keys from which the rows of `PROBES` are assembled.
const EXPECT: &[Key] = &[expect::KEY];
const INVERT: &[Key] = Inversion::KEYS;
const SEND_KEY: &[Key] = &select(TcpKeys::KEYS, ["send"]);
/// The keys of `expect` for the kinds whose response is plain text.
const TEXT_CONDITIONS: &[&str] = &["body", "absent", "matches", "not_matches", "latency"];
const STARTTLS_KEY: &[Key] = &select(TcpKeys::KEYS, ["starttls"]);
/// The keys that have an effect only with TLS.
const TLS: [&[Key]; 4] = [TRUST, INSECURE, IDENTITY, Expiry::KEYS];

/// All kinds of probe. `tls` must come after `tcp`, so that a check with both keys is read as a
/// `tcp` check with the option `tls: true`.
const PROBES: &[ProbeKind] = &[
    ProbeKind {
        kind: Kind {
            key: TEXT
                .format("a URL")
                .spelled(Spelling::Url)
                .key("http", "Sends a request; by default, any 2xx status is up.")
                .label("HTTP")
                .target("URL"),
            options: &[
                EXPECT,
                INVERT,
                WARNING,
                HttpKeys::KEYS,
                Login::KEYS,
                NETWORK,
                PROXY,
                TRUST,
                INSECURE,
                IDENTITY,
                Expiry::KEYS,
            ],
        },
        conditions: &[
            "status",
            "body",
            "absent",
            "matches",
            "not_matches",
            "json",
            "headers",
            "redirect",
            "latency",
        ],
        read: http,
    },
    ProbeKind {
        kind: Kind {
            key: probe_kinds::TCP_KEY,
            options: &[
                EXPECT,
                INVERT,
                WARNING,
                TcpKeys::KEYS,
                NETWORK,
                PROXY,
                TRUST,
                INSECURE,
                IDENTITY,
                Expiry::KEYS,
            ],
        },
        conditions: TEXT_CONDITIONS,
        read: tcp,
    },
    ProbeKind {
        kind: Kind {
            key: HOST
                .key("ping", "Sends up to three ICMP echo requests; one reply is enough.")
                .label("Ping")
                .target("Host"),
            options: &[EXPECT, INVERT, WARNING, NETWORK],
        },
        conditions: &["latency", "loss"],
        read: |field, _, _| HOST.parse(field).map(ProbeTarget::Ping),
    },
    ProbeKind {
        kind: Kind {
            key: TEXT
                .format("a name, or a mapping")
                .or_mapping(&DNS)
                .key("dns", "Queries a name server.")
                .label("DNS"),
            options: &[EXPECT, INVERT, WARNING, NETWORK],
        },
        conditions: TEXT_CONDITIONS,
        read: |field, _, expect| dns(field, expect),
    },
    ProbeKind {
        kind: Kind {
            key: probe_kinds::COMMAND_KEY,
            options: &[EXPECT, INVERT, probe_kinds::COMMAND_OPTIONS],
        },
        conditions: TEXT_CONDITIONS,
        read: |field, table, _| probe_kinds::command(field, table).map(ProbeTarget::Command),
    },
    ProbeKind {
        kind: Kind {
            key: TEXT
                .value(ValueType::Scalar)
                .format("an address or a host")
                .spelled(Spelling::Address)
                .key(
                    "tls",
                    "Verifies a certificate. Together with `tcp`, the value `true` enables TLS.",
                )
                .label("TLS certificate")
                .help("Verifies the certificate of a server. The default port is 443.")
                .target("Host and port"),
            options: &[
                EXPECT,
                INVERT,
                WARNING,
                STARTTLS_KEY,
                NETWORK,
                PROXY,
                TRUST,
                INSECURE,
                IDENTITY,
                Expiry::KEYS,
            ],
        },
        conditions: &["latency"],
        read: tls,
    },
    ProbeKind {
        kind: Kind { key: probe_kinds::PROCESS_KEY, options: &[INVERT, WARNING] },
        conditions: &[],
        read: |field, _, _| probe_kinds::process(field).map(ProbeTarget::Process),
    },
    ProbeKind {
        kind: Kind { key: probe_kinds::UNIT_KEY, options: &[INVERT, WARNING] },
        conditions: &[],
        read: |field, _, _| probe_kinds::unit_name(field).map(ProbeTarget::Unit),
    },
    ProbeKind {
        kind: Kind {
            key: TEXT
                .format("an address")
                .spelled(Spelling::Address)
                .key("udp", "Sends `send` in up to three datagrams, and waits for a reply.")
                .label("UDP")
                .help("Sends up to three datagrams, and waits for a reply.")
                .target("Host and port"),
            options: &[EXPECT, INVERT, WARNING, SEND_KEY, UdpKeys::KEYS, NETWORK],
        },
        conditions: TEXT_CONDITIONS,
        read: |field, table, expect| {
            let send = PAYLOAD.read(table, SEND_KEY[0].name)?;
            UdpProbe::read(field, table, send, expect).map(ProbeTarget::Udp)
        },
    },
    ProbeKind {
        kind: Kind {
            key: TEXT
                .format("a registered domain")
                .spelled(Spelling::Host)
                .key("domain", "Looks up the expiry date of a domain at its registry, by RDAP.")
                .label("Domain expiry")
                .target("Domain"),
            options: &[DomainKeys::KEYS, WARNING, NETWORK, PROXY, TRUST, Expiry::KEYS],
        },
        conditions: &[],
        read: |field, table, _| domain(field, table),
    },
];

/// The keys and options of all probe kinds. A mapping that is passed to [`read`] must declare them.
pub const KINDS: [Kind; PROBES.len()] = column_of!(PROBES, kind);

keys! {
    struct HttpKeys {
        /// The method of the request.
        #[label = "Request method"]
        method: Option<String> =
            text("a method, such as `HEAD`", method).without("`GET`; with a body, POST"),
        /// Headers of the request.
        #[label = "Request headers"]
        headers: Vec<(String, Secret)> = HEADERS.or_empty(),
        /// The body of the request.
        #[label = "Request body"]
        body: Option<Secret> = PAYLOAD,
        /// How many redirects are followed.
        #[label = "Redirects to follow"]
        #[help = "Default: up to 20. Without this number and without a required text, JSON \
                  value or header, an answer from another host is a warning."]
        redirects: Option<u64> =
            whole(0, REDIRECTS_MAX).without(
                "up to 20, or none if a redirect is expected; unless `expect` identifies the \
                 page, an answer from another host is a warning",
            ),
        /// The token for bearer authentication.
        #[label = "Bearer token"]
        bearer: Option<Secret> = SECRET,
    }
}

/// The configuration type for the data that a probe sends. The data is written inline or read from
/// a file.
const PAYLOAD: Type<Secret> =
    SECRET.value(ValueType::Verbatim).format("text, or {file: PATH}").secrecy(Secrecy::IfSensitive);

keys! {
    struct TcpKeys {
        /// What a `tcp` or `udp` check sends.
        #[label = "Text to send"]
        #[help = "The check sends this text before it reads the response."]
        send: Option<Secret> = PAYLOAD,
        /// The protocol in which a `tcp` or `tls` check requests TLS.
        #[label = "STARTTLS protocol"]
        #[help = "The protocol in which the check requests TLS."]
        starttls: Option<(StartTls, u16)> = STARTTLS,
        /// Enables TLS.
        #[label = "Use TLS"]
        #[help = "Encrypts the connection, and verifies the certificate."]
        tls: bool = SWITCH.or("false"),
    }
}

/// The values of `starttls`. Each selects a protocol and its default port.
const STARTTLS: Type<(StartTls, u16)> = choice![
    "smtp" => (StartTls::Smtp, 25),
    "imap" => (StartTls::Imap, 143),
    "pop3" => (StartTls::Pop3, 110),
    "ftp" => (StartTls::Ftp, 21),
    "postgres" => (StartTls::Postgres, 5432),
];

keys! {
    struct Expiry {
        /// The check warns if the certificate or the domain expires within this time.
        #[label = "Warn before expiry"]
        #[help = "The check warns if the certificate or the domain expires within this time. \
                  Default: 14 days for a certificate, or a sixth of its lifetime if that is \
                  less; 30 days for a domain. For no warning, enter 0s."]
        expires_in: Option<Duration> =
            duration(Duration::ZERO, LONGEST).without("up to 14d for a certificate, 30d for a domain"),
    }
}

keys! {
    struct Inversion {
        /// The check is up while its target is known to fail, and down while it works.
        #[label = "Expect the target to fail"]
        invert: bool = SWITCH.or("false"),
    }
}

keys! {
    struct DomainKeys {
        /// The base URL of the RDAP server for a `domain`.
        #[label = "RDAP server"]
        #[help = "The base URL of the registry's server. Default: the one that IANA lists."]
        rdap: Option<Url> = text("a URL", Url::read).spelled(Spelling::Url).without("the one that IANA lists"),
    }
}

/// The value of `expect` for a name that must not exist.
const NXDOMAIN: &str = "NXDOMAIN";
/// The names of the DNS record types, such as `A` and `MX`.
const RECORD_NAMES: [&str; RECORD_TYPES.len()] = column_of!(RECORD_TYPES, 0);
const DNS: Mapping = Mapping::new("dns", &[DnsKeys::KEYS]).or_only("name");

keys! {
    struct DnsKeys {
        /// What is looked up.
        #[label = "Name to look up"]
        name: String = HOST
            .parsed_by(dns_name)
            .format("a name, or an IP address").spelled(Spelling::Host)
            .required("add the name to look up: `name: shop.example.net`"),
        /// The type of the records.
        #[label = "Record type"]
        record as "type": Option<(&'static str, u16)> =
            Type::choice(&RECORD_NAMES, |field, key| Ok(RECORD_TYPES[field.index_in(key.words)?]))
                .without("`A`; for an address, PTR"),
        /// Records that must be among the answers, or `NXDOMAIN` if the name must not exist.
        #[label = "Expected records"]
        expect: Vec<String> = TEXTS.without("any answer").or_empty(),
        /// Text that must be part of an answer.
        #[label = "An answer must contain"]
        contains: Vec<String> = TEXTS.or_empty(),
        /// The server that is queried.
        #[label = "Name server to query"]
        server: Option<HostPort> = text("an address or a host", |it| HostPort::read(it, Some(53))).spelled(Spelling::Address)
            .without("the usual name servers"),
    }
}

/// The settings that determine how the target of a check is probed.
#[derive(Clone, PartialEq, Debug)]
pub struct Probe {
    pub target: ProbeTarget,
    pub transport: Transport,
    pub expect: Expectation,
    /// The probe warns if the certificate or the domain expires within this time.
    pub expires_in: Option<Duration>,
    /// Whether the check leaves `expires_in` at its default. The default is shortened for a
    /// short-lived certificate, whereas a configured value is used as it is.
    pub has_default_expiry: bool,
    /// Whether the result is inverted, so that the check is up while the target fails.
    pub is_inverted: bool,
    /// How a warning is treated, or `None` for the default.
    pub warning: Option<WarningIs>,
}

/// The target of a check.
#[derive(Clone, PartialEq, Debug)]
pub enum ProbeTarget {
    Http(Box<HttpProbe>),
    Tcp(TcpProbe),
    /// A TLS handshake.
    Tls(TcpProbe),
    /// A host that must reply to ICMP echo requests.
    Ping(String),
    Dns(DnsProbe),
    /// A Nagios plugin.
    Command(CommandProbe),
    Process(ProcessProbe),
    /// A service of the init system.
    Unit(String),
    Udp(UdpProbe),
    Domain(DomainProbe),
}

/// The target of a `domain` check, which looks up when a domain registration expires.
#[derive(Clone, PartialEq, Debug)]
pub struct DomainProbe {
    /// The domain name, in lower case and without a trailing dot.
    pub name: String,
    /// The base URL of the RDAP server to query. If `None`, the server is taken from IANA's list.
    pub server: Option<Url>,
}

/// The request of an `http` check.
#[derive(Clone, PartialEq, Debug)]
pub struct HttpProbe {
    pub url: Url,
    pub method: String,
    pub headers: Vec<(String, Secret)>,
    pub body: Option<Secret>,
    /// The credentials for basic authentication.
    pub basic: Option<Login>,
    /// The token for bearer authentication.
    pub bearer: Option<Secret>,
    /// The maximum number of redirects to follow.
    pub redirects: u64,
    /// Whether a final response from another host is a warning. That is so for a check without
    /// `redirects` and `invert`, whose conditions would take any login page for the site.
    pub stays_on_host: bool,
}

/// The connection of a `tcp` or `tls` check.
#[derive(Clone, PartialEq, Debug)]
pub struct TcpProbe {
    pub address: HostPort,
    pub has_tls: bool,
    /// The plain-text protocol in which TLS is requested before the handshake, if any.
    pub starttls: Option<StartTls>,
    pub send: Option<Secret>,
}

/// A protocol that begins in plain text, and switches to TLS on request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartTls {
    /// SMTP's `STARTTLS` command (RFC 3207).
    Smtp,
    /// IMAP's `STARTTLS` command (RFC 9051, section 6.2.1).
    Imap,
    /// POP3's `STLS` command (RFC 2595, section 4).
    Pop3,
    /// FTP's `AUTH TLS` command (RFC 4217).
    Ftp,
    /// `SSLRequest` of the PostgreSQL protocol.
    Postgres,
}

/// The query of a `dns` check.
#[derive(Clone, PartialEq, Debug)]
pub struct DnsProbe {
    /// The name to look up, or an IP address for a reverse lookup.
    pub name: String,
    /// The record type's name and number, from [`RECORD_TYPES`].
    pub record: (&'static str, u16),
    /// Records that must all be among the answers.
    pub answers: Vec<String>,
    /// Texts that must each be part of an answer.
    pub contains: Vec<String>,
    /// Whether the name must not exist.
    pub expects_nxdomain: bool,
    /// The name server to query. If `None`, the check's usual resolvers are queried.
    pub server: Option<HostPort>,
}

impl Probe {
    /// Drops the warnings that no key asks for: about an answer from another host, and about the
    /// certificate of a kind other than `tls`.
    pub fn drop_implied_warnings(&mut self) {
        if self.has_implied_expiry() {
            self.expires_in = None;
        }
        if let ProbeTarget::Http(http) = &mut self.target {
            http.stays_on_host = false;
        }
    }

    /// Returns whether neither the kind nor a key asks for a warning about an expiry.
    pub(crate) fn has_implied_expiry(&self) -> bool {
        self.has_default_expiry && matches!(self.target, ProbeTarget::Http(_) | ProbeTarget::Tcp(_))
    }
}

impl ProbeTarget {
    /// Returns the key that selects this kind of probe in cluster.yaml.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Http(_) => "http",
            Self::Tcp(_) => "tcp",
            Self::Tls(_) => "tls",
            Self::Ping(_) => "ping",
            Self::Dns(_) => "dns",
            Self::Command(_) => "command",
            Self::Process(_) => "process",
            Self::Unit(_) => "unit",
            Self::Udp(_) => "udp",
            Self::Domain(_) => "domain",
        }
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.target.kind(), self.target)
    }
}

impl fmt::Display for ProbeTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Http(http) => f.write_str(&http.url.without_query()),
            Self::Tcp(tcp) | Self::Tls(tcp) => tcp.address.fmt(f),
            Self::Ping(host) => f.write_str(host),
            Self::Dns(dns) => write!(f, "{} {}", dns.name, dns.record.0),
            Self::Command(plugin) => f.write_str(&program_name(&plugin.argv[0])),
            Self::Process(process) => process.fmt(f),
            Self::Unit(name) | Self::Domain(DomainProbe { name, .. }) => f.write_str(name),
            Self::Udp(udp) => udp.address.fmt(f),
        }
    }
}

/// Returns whether `table` contains the key of any probe kind.
pub fn has_target(table: &Table<'_>) -> bool {
    KINDS.iter().any(|kind| table.field(&kind.key).is_some())
}

/// Reads a probe from `table`, whose mapping must declare the keys in [`KINDS`].
pub fn read(table: &Table<'_>) -> Result<Probe, ConfigError> {
    let (index, field) = probe_kinds::kind_of(table, &KINDS)?;
    let ProbeKind { kind, conditions, read } = &PROBES[index];
    let name = kind.key.name;

    let expect = table.field(&expect::KEY).map(|field| Expectation::of(&field, name, conditions));
    let mut expect = expect.transpose()?.unwrap_or_default();
    let target = read(&field, table, &mut expect)?;

    // `latency` and `loss` cannot be combined with `invert`. They only add a warning to a check
    // whose target works. An inverted check is down in that case, so the warning would never
    // matter.
    let is_inverted = Inversion::read(table)?.invert;
    let warning_key = expect.latency.map(|_| "latency").or(expect.loss_ppm.map(|_| "loss"));
    if is_inverted && let Some(key) = warning_key {
        let problem = table.problem_with("invert", format!("`{key}` has no effect with `invert`"));
        return Err(problem.hint("remove one"));
    }

    let default_expiry = match name {
        "tls" => Some(CERTIFICATE_WARNING),
        "domain" => Some(hours(30 * 24)),
        _ => None,
    };
    let configured_expiry = Expiry::read(table)?.expires_in;
    let expires_in = configured_expiry.or(default_expiry);

    Ok(Probe {
        target,
        transport: Transport::of(table)?,
        expect,
        expires_in,
        has_default_expiry: configured_expiry.is_none(),
        is_inverted,
        warning: probe_kinds::warning(table)?,
    })
}

/// Parses the URL and the options of an `http` check.
fn http(
    field: &Field<'_>,
    table: &Table<'_>,
    expect: &mut Expectation,
) -> Result<ProbeTarget, ConfigError> {
    let HttpKeys { method, headers, body, redirects, bearer } = HttpKeys::read(table)?;
    let basic = Login::read(table)?;
    if bearer.is_some() && basic.is_some() {
        let message = "`bearer` and `password` exclude each other";
        return Err(table.problem_with("bearer", message).hint("keep one"));
    }

    let method = method.unwrap_or_else(|| if body.is_some() { "POST" } else { "GET" }.into());

    let stays_on_host =
        redirects.is_none() && !expect.identifies_page() && !Inversion::read(table)?.invert;

    // A check that expects a redirect must not follow it.
    let redirects = redirects.unwrap_or(if expect.is_redirect() { 0 } else { REDIRECTS_MAX });
    let url = Url::read(field).map_err(|problem| match field.as_text() {
        Some(text) if !has_scheme(text) => problem.hint(NEEDS_SCHEME),
        Some(_) | None => problem,
    })?;

    Ok(ProbeTarget::Http(Box::new(HttpProbe {
        url,
        method,
        headers,
        body,
        basic,
        bearer,
        redirects,
        stays_on_host,
    })))
}

fn method(field: &Field<'_>) -> Result<String, ConfigError> {
    let method = Some(field.text()?).filter(|text| is_token(text)).map(str::to_ascii_uppercase);
    method.ok_or_else(|| field.invalid("a method", "write one like GET, HEAD or POST"))
}

/// Parses the address and the options of a `tcp` check.
fn tcp(
    field: &Field<'_>,
    table: &Table<'_>,
    _: &mut Expectation,
) -> Result<ProbeTarget, ConfigError> {
    let TcpKeys { send, starttls, tls } = TcpKeys::read(table)?;
    let (starttls, default_port) = starttls.unzip();
    let has_tls = tls || starttls.is_some();

    if !has_tls && let Some(option) = TLS.into_iter().flatten().find_map(|key| table.field(key)) {
        let message = format!("{} has no effect without TLS", option.name());
        return Err(option.problem(message).hint("add `tls: true` or `starttls`"));
    }

    Ok(ProbeTarget::Tcp(TcpProbe {
        address: HostPort::read(field, default_port)?,
        has_tls,
        starttls,
        send,
    }))
}

/// Parses the address of a `tls` check. The default port is that of the `starttls` protocol, or
/// else 443.
fn tls(
    field: &Field<'_>,
    table: &Table<'_>,
    _: &mut Expectation,
) -> Result<ProbeTarget, ConfigError> {
    let (starttls, port) = STARTTLS.read(table, STARTTLS_KEY[0].name)?.unzip();
    let address = HostPort::read(field, port.or(Some(443)))?;
    Ok(ProbeTarget::Tls(TcpProbe { address, has_tls: true, starttls, send: None }))
}

/// Parses the query of a `dns` check. `conditions` is the check's `expect` section.
fn dns(field: &Field<'_>, conditions: &mut Expectation) -> Result<ProbeTarget, ConfigError> {
    let DnsKeys { name, record, expect, contains, server } = DnsKeys::read(&field.table(&DNS)?)?;
    let default_record = if name.parse::<IpAddr>().is_ok() { ("PTR", 12) } else { ("A", 1) };
    let record = record.unwrap_or(default_record);

    // `NXDOMAIN` may be written in `dns.expect`, or in the `expect` section of the check.
    let mut expected_texts = expect.iter().chain(&conditions.body);
    let expects_nxdomain = expected_texts.any(|it| it.eq_ignore_ascii_case(NXDOMAIN));
    if expects_nxdomain {
        // If `NXDOMAIN` is expected, no other condition on the answer is allowed. `text_count`
        // includes `NXDOMAIN` itself, so it must not exceed 1.
        let text_count = expect.len() + contains.len() + conditions.body.len();
        if text_count > 1 || conditions.needs_whole_body() {
            let problem = field.problem("a name that does not exist has no records to compare");
            return Err(problem.hint("expect either NXDOMAIN or records"));
        }
    }

    let answers = expect;
    Ok(ProbeTarget::Dns(DnsProbe { name, record, answers, contains, expects_nxdomain, server }))
}

/// Parses the name of a `domain` check. The name must contain a dot, and must not be an IP address.
fn domain(field: &Field<'_>, table: &Table<'_>) -> Result<ProbeTarget, ConfigError> {
    let host = HOST.parse(field).ok().map(|host| host.trim_end_matches('.').to_ascii_lowercase());
    let name = host.filter(|name| name.contains('.') && name.parse::<IpAddr>().is_err());
    let hint = "write the name that was registered, such as example.net, without www";
    let name = name.ok_or_else(|| field.invalid("a domain", hint))?;

    Ok(ProbeTarget::Domain(DomainProbe { name, server: DomainKeys::read(table)?.rdap }))
}
