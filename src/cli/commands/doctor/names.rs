//! Names that other programs of this machine resolve, and the static binary does not.
//!
//! The C library in the binary (musl) reads /etc/hosts and asks the servers in /etc/resolv.conf. It
//! does not use the services in /etc/nsswitch.conf, such as mDNS, and appends `search` domains only
//! to names with fewer than `ndots` dots (musl: src/network/lookup_name.c, `name_from_dns_search`).

use quorate_config::settings::address::Address;
use quorate_config::wire::codes::Code;
use quorate_config::wire::findings::{Finding, Weight};

/// Domains that resolve names by multicast (RFC 6762).
const MULTICAST: &str = ".local";
/// The services that this binary has, too.
const OURS: [&str; 2] = ["files", "dns"];

/// How this machine is set up to resolve names.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ResolverSetup {
    /// The domains to append.
    pub search: Vec<String>,
    /// Services for host names that this binary does not have.
    pub services: Vec<String>,
}

impl ResolverSetup {
    /// Reads resolv.conf(5) and nsswitch.conf(5).
    pub(crate) fn of(resolv_conf: &str, nsswitch_conf: &str) -> Self {
        let words = |line: &str| -> Vec<String> {
            let line = line.split('#').next().unwrap_or_default();
            line.split_whitespace().map(str::to_owned).collect()
        };
        // The last of several lines counts, and both keywords exclude each other.
        let search = resolv_conf
            .lines()
            .map(words)
            .rfind(|line| matches!(line.first().map(String::as_str), Some("search" | "domain")));
        let hosts = nsswitch_conf
            .lines()
            .map(words)
            .rfind(|line| line.first().is_some_and(|word| word == "hosts:"));
        let is_other = |word: &String| !word.contains('[') && !word.contains(']');
        let is_other = |word: &String| is_other(word) && !OURS.contains(&word.as_str());
        Self {
            search: search.into_iter().flatten().skip(1).collect(),
            services: hosts.into_iter().flatten().skip(1).filter(is_other).collect(),
        }
    }

    /// Why this binary does not resolve the name in `address`, where other programs of this machine
    /// may. `resolves` says whether it resolves another name.
    pub(crate) fn why_unresolved(
        &self,
        id: &str,
        address: &str,
        resolves: impl Fn(&str) -> bool,
    ) -> Option<Finding> {
        let Address { host, port } = Address::parse(address).ok()?;
        let (why, advice) = if host.ends_with(MULTICAST) {
            let why = "it is a multicast DNS name, which this binary does not support";
            (why.to_owned(), "write an IP address, or add the name to /etc/hosts".to_owned())
        } else {
            let is_relative_with_dot = host.contains('.') && !host.ends_with('.');
            let mut full_names = self.search.iter().map(|domain| format!("{host}.{domain}"));
            if is_relative_with_dot && let Some(full) = full_names.find(|full| resolves(full)) {
                let why = "this binary appends no search domain to a name with a dot";
                (why.to_owned(), format!("quorate node set {id} address={full}:{port}"))
            } else if self.services.is_empty() {
                return None;
            } else {
                let why = format!(
                    "other programs may get it from {}, and this binary uses only /etc/hosts and \
                     DNS",
                    self.services.join(", ")
                );
                (why, "write an IP address, or add the name to /etc/hosts".to_owned())
            }
        };
        let message = format!("{host}, the address of {id}, does not resolve here: {why}");
        Some(Finding::new(Weight::Warning, Code::ResolverLimits, message, advice))
    }
}
