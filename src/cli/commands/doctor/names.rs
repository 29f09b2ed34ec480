//! This module explains why quorate's static binary cannot resolve a host name that other programs
//! on the machine can resolve.
//!
//! The binary's C library (musl) reads /etc/hosts and queries the servers in /etc/resolv.conf. It
//! does not use the services in /etc/nsswitch.conf, such as mDNS. It appends `search` domains only
//! to names with fewer than `ndots` dots (musl: src/network/lookup_name.c, `name_from_dns_search`).

use quorate_settings::address::Address;
use quorate_wire::codes::Code;
use quorate_wire::findings::{Finding, Weight};

/// The suffix of host names that are resolved by multicast DNS (RFC 6762).
const MULTICAST: &str = ".local";
/// The nsswitch.conf services that musl has built in: /etc/hosts and DNS.
const SUPPORTED_SERVICES: [&str; 2] = ["files", "dns"];

/// How this machine is set up to resolve names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ResolverSetup {
    /// The search domains from resolv.conf, which are appended to relative names.
    pub search: Vec<String>,
    /// The services in the `hosts:` line of nsswitch.conf that this binary does not support.
    pub services: Vec<String>,
}

impl ResolverSetup {
    /// Parses the contents of resolv.conf(5) and nsswitch.conf(5).
    pub(crate) fn of(resolv_conf: &str, nsswitch_conf: &str) -> Self {
        let words = |line: &str| -> Vec<String> {
            let line = line.split('#').next().unwrap_or_default();
            line.split_whitespace().map(str::to_owned).collect()
        };

        // `search` and `domain` override each other, so only the last such line applies.
        let search = resolv_conf
            .lines()
            .map(words)
            .rfind(|line| matches!(line.first().map(String::as_str), Some("search" | "domain")));
        let hosts = nsswitch_conf
            .lines()
            .map(words)
            .rfind(|line| line.first().is_some_and(|word| word == "hosts:"));

        // Words with brackets are actions such as `[NOTFOUND=return]`, not services.
        let is_service = |word: &String| !word.contains('[') && !word.contains(']');
        let is_unsupported =
            |word: &String| is_service(word) && !SUPPORTED_SERVICES.contains(&word.as_str());

        // `skip(1)` drops the keyword at the start of each line, such as `search` or `hosts:`.
        Self {
            search: search.into_iter().flatten().skip(1).collect(),
            services: hosts.into_iter().flatten().skip(1).filter(is_unsupported).collect(),
        }
    }

    /// Explains why this binary cannot resolve the host name in `address`, the address of the node
    /// `id`. Returns `None` if no known limitation of the binary's resolver explains the failure.
    ///
    /// `resolves` tests whether this binary can resolve a given name. It is used to try the host
    /// name with each search domain appended.
    pub(crate) fn why_unresolved(
        &self,
        id: &str,
        address: &str,
        resolves: impl Fn(&str) -> bool,
    ) -> Option<Finding> {
        let Address { host, port } = Address::parse(address).ok()?;

        let finding = |why: &str, advice: String| {
            let message = format!("{host}, the address of {id}, does not resolve here: {why}");
            Some(Finding::new(Weight::Warning, Code::ResolverLimits, message, advice))
        };

        if host.ends_with(MULTICAST) {
            let why = "it is a multicast DNS name, which this binary does not support";
            return finding(why, "write an IP address, or add the name to /etc/hosts".to_owned());
        }

        let is_relative_with_dot = host.contains('.') && !host.ends_with('.');
        let mut full_names = self.search.iter().map(|domain| format!("{host}.{domain}"));
        if is_relative_with_dot && let Some(full) = full_names.find(|full| resolves(full)) {
            let why = "this binary appends no search domain to a name with a dot";
            return finding(why, format!("quorate node set {id} address={full}:{port}"));
        }

        // One explanation is left. Other programs may resolve the name through a service in
        // nsswitch.conf that this binary does not support. `self.services` lists the unsupported
        // services.
        if self.services.is_empty() {
            return None;
        }
        let why = format!(
            "other programs may get it from {}, and this binary uses only /etc/hosts and \
             DNS",
            self.services.join(", ")
        );
        finding(&why, "write an IP address, or add the name to /etc/hosts".to_owned())
    }
}
