//! Checks that an HTTP request must pass before authentication: its source address, its `Host`
//! header, and its origin (against cross-site request forgery).

use std::net::IpAddr;

use quorate_settings::address::Address;
use quorate_wire::http::{HttpRequest, Method};

use super::{ApiError, WebRouter};

/// The header that every POST to the API must have. A page from another site cannot set it without
/// a CORS preflight, which this server never approves.
pub(super) const CSRF_HEADER: &str = "x-quorate-csrf";
/// Domain suffixes that are used on local networks, and cannot be registered in the public DNS.
const LOCAL_DOMAINS: [&str; 6] = ["local", "lan", "home", "home.arpa", "internal", "localdomain"];

impl WebRouter {
    fn is_proxy(&self, address: IpAddr) -> bool {
        self.plan.listener.proxy.iter().any(|network| network.contains(address))
    }

    /// Returns the address of the client, which differs from `peer` behind a reverse proxy. Fails
    /// if proxies are configured and `peer` is not one of them.
    ///
    /// Each proxy appends the address of its own peer to `X-Forwarded-For`. The header is therefore
    /// read from right to left, up to the first address that is not a configured proxy. Entries
    /// further left may be forged.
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

    /// Rejects a request whose `Host` header is not a known name of this cluster. This prevents DNS
    /// rebinding, in which another site points its own name at this node (H54).
    pub(super) fn check_host(&self, request: &HttpRequest<'_>) -> Result<(), ApiError> {
        let host = request.host.unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();

        // Accept an IP address or one of this node's own names, which is what `admit` tests. Also
        // accept such a name with a local domain appended, as in `alpha.lan`.
        let is_own_name = self.pages.hosts.admit(&host);
        let is_own_name_in_local_domain = host.split_once('.').is_some_and(|(name, domain)| {
            LOCAL_DOMAINS.contains(&domain) && self.pages.hosts.admit(name)
        });
        let is_shared_url = self.plan.url.as_ref().is_some_and(|url| url.host == host);

        if is_own_name || is_own_name_in_local_domain || is_shared_url || self.is_member_host(&host)
        {
            return Ok(());
        }

        let reason = "unknown name in the Host header: use this node's address, or declare the \
                      name with `quorate web enable --url https://NAME`";
        Err(ApiError::new(403, reason))
    }

    /// Returns whether `host` is the host in the address of any member in cluster.yaml.
    fn is_member_host(&self, host: &str) -> bool {
        let config = self.pages.driver.committed().config;
        let mut addresses = config.members.all().flat_map(|it| Address::parse(&it.address));
        addresses.any(|address| address.host.eq_ignore_ascii_case(host))
    }

    /// Rejects an API request that a page from another origin has caused, as recommended by OWASP's
    /// Cross-Site Request Forgery Prevention Cheat Sheet. The check uses the Fetch Metadata header
    /// `Sec-Fetch-Site`, or `Origin` if the browser does not send that header.
    pub(super) fn check_origin(&self, request: &HttpRequest<'_>) -> Result<(), ApiError> {
        let is_own = |origin: &str| {
            origin.split_once("://").map(|(_scheme, host)| host) == request.header("host")
                || self.plan.url.as_ref().is_some_and(|url| url.origin() == origin)
        };
        let is_same_origin = match request.header("sec-fetch-site") {
            // `none` means that the user has initiated the request, for example by typing the URL.
            Some(site) => site == "same-origin" || site == "none",
            None => request.header("origin").is_none_or(is_own),
        };
        if !is_same_origin {
            return Err(ApiError::new(403, "requests from other sites are refused"));
        }

        let content_type = request.header("content-type").and_then(|it| it.split(';').next());
        let has_api_headers =
            content_type == Some("application/json") && request.header(CSRF_HEADER).is_some();
        if request.method == Method::Post && !has_api_headers {
            let reason = "a POST needs `Content-Type: application/json` and `X-Quorate-Csrf`";
            return Err(ApiError::new(403, reason));
        }

        Ok(())
    }
}
