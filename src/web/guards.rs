//! Checks of a request before any operator is considered: its peer, its host name and the site
//! that caused it.

use std::net::IpAddr;

use quorate_config::settings::address::Address;
use quorate_config::wire::http::{HttpRequest, Method};

use super::{ApiError, WebRouter};

/// Every POST has this header. A page of another site cannot set it without a preflight, which
/// this server never grants.
pub(super) const CSRF_HEADER: &str = "x-quorate-csrf";
/// Suffixes of local networks, which cannot be registered in the public DNS.
const LOCAL_DOMAINS: [&str; 6] = ["local", "lan", "home", "home.arpa", "internal", "localdomain"];

impl WebRouter {
    fn is_proxy(&self, address: IpAddr) -> bool {
        self.plan.listener.proxy.iter().any(|network| network.contains(address))
    }

    /// The address of the client. Each proxy appends that of its own peer to `X-Forwarded-For`, so
    /// only the entries from the right up to the first stranger can be trusted.
    pub(super) fn client(
        &self,
        request: &HttpRequest<'_>,
        peer: IpAddr,
    ) -> Result<IpAddr, ApiError> {
        if !self.plan.listener.proxy.is_empty() && !self.is_proxy(peer) {
            return Err(ApiError::new(403, "this node accepts only the proxy in its node.yaml"));
        }
        let mut client = peer;
        for hop in request.headers("x-forwarded-for").flat_map(|it| it.split(',')).rev() {
            match hop.trim().parse::<IpAddr>() {
                Ok(address) if self.is_proxy(client) => client = address.to_canonical(),
                Ok(_) | Err(_) => break,
            }
        }
        Ok(client)
    }

    /// Refuses a name that another site may have pointed at this node (H54).
    pub(super) fn check_host(&self, request: &HttpRequest<'_>) -> Result<(), ApiError> {
        let host = request.host.unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
        let is_listed = || {
            let config = self.pages.driver.committed().config;
            let mut addresses = config.members.all().flat_map(|it| Address::parse(&it.address));
            addresses.any(|address| address.host.eq_ignore_ascii_case(&host))
        };
        let is_local = host.split_once('.').is_some_and(|(name, domain)| {
            LOCAL_DOMAINS.contains(&domain) && self.pages.hosts.admit(name)
        });
        let is_declared = self.plan.url.as_ref().is_some_and(|url| url.host == host);
        if self.pages.hosts.admit(&host) || is_local || is_declared || is_listed() {
            return Ok(());
        }
        let reason = "unknown name in the Host header: use this node's address, or declare the \
                      name with `quorate web enable --url https://NAME`";
        Err(ApiError::new(403, reason))
    }

    /// Refuses a request to the API that a page of another origin has caused, as in OWASP's
    /// Cross-Site Request Forgery Prevention Cheat Sheet: by Fetch Metadata, and for a browser
    /// without that by `Origin`.
    pub(super) fn check_origin(&self, request: &HttpRequest<'_>) -> Result<(), ApiError> {
        let is_own = |origin: &str| {
            origin.split_once("://").map(|it| it.1) == request.header("host")
                || self.plan.url.as_ref().is_some_and(|url| url.origin() == origin)
        };
        let is_same_origin = match request.header("sec-fetch-site") {
            Some(site) => site == "same-origin" || site == "none",
            None => request.header("origin").is_none_or(is_own),
        };
        if !is_same_origin {
            return Err(ApiError::new(403, "requests from other sites are refused"));
        }
        let kind = request.header("content-type").and_then(|it| it.split(';').next());
        let is_marked = kind == Some("application/json") && request.header(CSRF_HEADER).is_some();
        if request.method == Method::Post && !is_marked {
            let reason = "a POST needs `Content-Type: application/json` and `X-Quorate-Csrf`";
            return Err(ApiError::new(403, reason));
        }
        Ok(())
    }
}
