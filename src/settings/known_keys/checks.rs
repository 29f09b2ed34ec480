//! The keys of checks and silences.

use super::{Mapping, Secrecy, key};

const SWITCH: &str = "`true` or `false`";
const NAME: &str = "text of at most 100 bytes";
const SECRET: &str = "text, or {file: PATH}";
const PEM: &str = "{file: PATH}, or PEM text";
const TEXTS: &str = "a text, or a list of texts";
const NOTHING: &str = "nothing";
const KIND: &str = "another kind";

/// An entry of `checks`.
pub static CHECKS: Mapping = Mapping {
    place: "checks",
    about: "Each check has one of the keys `http`, `tcp`, `ping`, `tls`, `dns`, `command` and \
             `beat`, which is its kind. checks.md has a recipe for each.",
    keys: &[
        key("name", NAME, "needed", "Its unique name; spaces and any script are allowed."),
        key("was", NAME, NOTHING, "Its previous name, if a rename changes other keys too."),
        key("http", "a URL", KIND, "Sends a request; any status 2xx is good by default."),
        key("tcp", "an address", KIND, "Opens a connection."),
        key("ping", "a host", KIND, "Sends up to three ICMP echo requests; one reply is enough."),
        key(
            "tls",
            "an address or a host",
            KIND,
            "Verifies a certificate. Beside `tcp`, the value `true` turns TLS on.",
        ),
        key("dns", "a name, or a mapping", KIND, "Asks a name server."),
        key(
            "command",
            "a list of words, the first an absolute path",
            KIND,
            "Runs a Nagios plugin, if `checks` of node.yaml allows it.",
        )
        .secret(Secrecy::Arguments),
        key("beat", "1s to 366d", KIND, "The period within which a job has to report."),
        key(
            "expect",
            "a text, or a mapping",
            "see its keys",
            "What the target has to answer. A text stands for `body`.",
        ),
        key("every", "1s to 24h", "`30s`", "The interval between the probes of one node."),
        key("timeout", "10ms to 2m", "`10s`", "The time limit of a whole probe."),
        key("fails", "1 to 100", "`2`", "Failures in a row after which a node reports it down."),
        key("rises", "1 to 100", "`1`", "Successes in a row after which a node reports it up."),
        key(
            "confirm",
            "10ms to 1h",
            "`2s`, at most the interval",
            "The pause before a probe that confirms a change.",
        ),
        key(
            "on",
            "`each`, or a list of nodes",
            "all voters and witnesses",
            "The nodes that probe. `each` is short for `each: true`.",
        ),
        key("each", SWITCH, "`false`", "Each node probes for itself, and has its own incidents."),
        key("alert_partly", SWITCH, "`false`", "Alerts even if only a minority sees it down."),
        key(
            "needs",
            "a list of checks",
            "`[]`",
            "While one of them is down, this one does not alert.",
        ),
        key(
            "notify",
            "a list of contacts",
            "the default contacts",
            "Who is told. `[+phone, -ops]` changes the default, and `[]` tells nobody.",
        ),
        key("paused", SWITCH, "`false`", "It is neither probed nor judged."),
        key("public", SWITCH, "`false`", "The public page shows its name and state."),
        key("group", NAME, NOTHING, "The heading under which pages show it."),
        key(
            "method",
            "a method, such as `HEAD`",
            "`GET`; with a body, POST",
            "The method of the request.",
        ),
        key(
            "headers",
            "a mapping",
            NOTHING,
            "Headers of the request; each is text, or {file: PATH}.",
        )
        .secret(Secrecy::Headers),
        key("body", SECRET, NOTHING, "The body of the request.").secret(Secrecy::IfSensitive),
        key("user", "text", NOTHING, "The user for basic authentication."),
        key("password", SECRET, NOTHING, "The password of `user`.").secret(Secrecy::Whole),
        key("bearer", SECRET, NOTHING, "The token for bearer authentication.")
            .secret(Secrecy::Whole),
        key(
            "redirects",
            "0 to 10",
            "`10`; none if a redirect is expected",
            "How many redirects are followed.",
        ),
        key("send", SECRET, NOTHING, "What a `tcp` check sends.").secret(Secrecy::IfSensitive),
        key(
            "starttls",
            "`smtp`, `imap`, `pop3`, `ftp` or `postgres`",
            NOTHING,
            "The protocol in which a `tcp` or `tls` check asks for TLS.",
        ),
        key(
            "expires_in",
            "a duration",
            "14d for the kind tls, otherwise nothing",
            "It is down if the certificate expires within this time.",
        ),
        key("sni", "a host", "the host of the target", "The name that the certificate must have."),
        key("ca", PEM, "the machine's root certificates", "The certificates that are trusted.")
            .secret(Secrecy::Public),
        key(
            "pin",
            "a SHA-256 hash, or a list",
            NOTHING,
            "Accepts only this certificate, whatever its issuer and name.",
        ),
        key("insecure", SWITCH, "`false`", "Accepts any certificate."),
        key("client_cert", PEM, NOTHING, "The client certificate and its chain.")
            .secret(Secrecy::Public),
        key("client_key", PEM, NOTHING, "The key of `client_cert`.").secret(Secrecy::Whole),
        key(
            "family",
            "`ipv4` or `ipv6`",
            "both are tried",
            "The only address family that is used.",
        ),
        key(
            "resolvers",
            "a list of at most 8 IP addresses, with or without a port",
            "/etc/hosts and /etc/resolv.conf",
            "The name servers, in the order in which they are asked.",
        ),
        key("proxy", "a URL", NOTHING, "An HTTP proxy for `http`, `tcp` and `tls`."),
        key("warning", "`up` or `down`", "`down`", "What exit code 1 of a `command` means."),
        key(
            "unknown",
            "`unknown` or `down`",
            "`unknown`",
            "What UNKNOWN (3) of a `command` means.",
        ),
        key(
            "grace",
            "a duration",
            "a tenth of the period, between 1s and 5m",
            "How late a `beat` may be.",
        ),
        key("token", SECRET, NOTHING, "What a `beat` over HTTP has to present.")
            .secret(Secrecy::Whole),
    ],
};

/// `expect` of a check.
pub static EXPECT: Mapping = Mapping {
    place: "expect",
    about: "All conditions must hold.",
    keys: &[
        key("status", "`200`, `2xx`, `200-399`, or a list", "2xx", "The good HTTP statuses."),
        key("body", TEXTS, NOTHING, "What the answer or output contains."),
        key("absent", TEXTS, NOTHING, "What it does not contain."),
        key(
            "json",
            "a mapping, such as `{/db/status: ok}`",
            NOTHING,
            "JSON pointers into the body, and the value at each.",
        ),
        key("headers", "a mapping", NOTHING, "Headers of the response, and a text in each."),
        key("redirect", "text", NOTHING, "The beginning of the URL or path that it redirects to."),
        key("latency", "a duration", NOTHING, "The longest time that the target may take."),
    ],
};

/// `dns` of a check.
pub static DNS: Mapping = Mapping {
    place: "dns",
    about: "",
    keys: &[
        key("name", "a name, or an IP address", "needed", "What is looked up."),
        key(
            "type",
            "`A`, `AAAA`, `CNAME`, `MX`, `NS`, `PTR`, `SOA`, `SRV`, `TXT` or `CAA`",
            "`A`; for an address, PTR",
            "The type of the records.",
        ),
        key("expect", TEXTS, "any answer", "Records that must be among the answers."),
        key("contains", TEXTS, NOTHING, "What must be part of an answer."),
        key(
            "server",
            "an address or a host",
            "the usual name servers",
            "The server that is asked.",
        ),
    ],
};

/// An entry of `silences`.
pub static SILENCES: Mapping = Mapping {
    place: "silences",
    about: "Each has `weekly`, or `daily`, or `from` and `until`. The default zone is UTC.",
    keys: &[
        key(
            "weekly",
            "days, times and zone: `\"Sat,Sun 02:00-04:00 Europe/Berlin\"`",
            NOTHING,
            "A window that begins on these days.",
        ),
        key("daily", "times and zone: `\"23:30-00:15 UTC\"`", NOTHING, "A window on every day."),
        key("from", "a time", NOTHING, "The beginning of a single window."),
        key("until", "a time", NOTHING, "Its end."),
        key(
            "checks",
            "a list of checks",
            "all checks and nodes",
            "The checks that do not alert meanwhile.",
        ),
    ],
};

/// `watch` of cluster.yaml.
pub static WATCH: Mapping = Mapping {
    place: "watch",
    about: "`off` turns one report off. monitoring.md describes them.",
    keys: &[
        key("nodes", "1s to 24h, or `off`", "`30s`", "How long a voter may be silent."),
        key("quorum", "1s to 24h, or `off`", "`2m`", "How long a voter may be without a master."),
        key(
            "reboot",
            "1s to 24h",
            "`10m`",
            "The least wait for a voter that was stopped, and for the others after a boot.",
        ),
        key(
            "checks",
            "1 to 100, or `off`",
            "`3`",
            "For how many of its intervals a check may have no verdict.",
        ),
        key("failovers", SWITCH, "`false`", "Reports each change of master."),
        key(
            "notify",
            "a list of contacts",
            "the default contacts",
            "Who is told about nodes, failovers and the quorum.",
        ),
    ],
};

/// `public` of cluster.yaml.
pub static PUBLIC: Mapping = Mapping {
    place: "public",
    about: "",
    keys: &[key("title", NAME, "a default title", "The title of the page.")],
};

/// `checks` of node.yaml.
pub static COMMAND_POLICY: Mapping = Mapping {
    place: "checks",
    about: "",
    keys: &[
        key(
            "commands",
            "a list of absolute paths",
            "`[/usr/lib/nagios/plugins]`",
            "Directories and single programs that cluster.yaml may run, with any arguments.",
        ),
        key("user", "a name in /etc/passwd, or a number", "`nobody`", "The user that they run as."),
    ],
};
