//! Redirect handling for the `http` probe. This module decides where the next request is sent, and
//! which headers, body and TLS settings it keeps (Fetch Standard, "HTTP-redirect fetch").

use quorate_settings::masks;

use crate::client::cookies::CookieJar;
use crate::client::http::{self, HttpResponse};
use crate::client::{ClientError, proxy};
use crate::settings::transport::Transport;
use crate::settings::url::{URL_BYTES_MAX, Url};

/// The state of a chain of redirects: the current request, and what is kept from earlier ones.
pub(super) struct RedirectChain<'a> {
    pub(super) method: &'a str,
    /// The URL to which the request is sent.
    pub(super) url: Url,
    pub(super) body: &'a [u8],
    pub(super) transport: Transport,
    pub(super) cookies: CookieJar,
    /// Whether a redirect to another origin has removed credentials.
    pub(super) has_dropped_credentials: bool,
    headers: Vec<(String, String)>,
    /// The URL that the check configures, at which the chain began.
    first: &'a Url,
    /// The connection settings that the check configures.
    first_transport: &'a Transport,
    /// The URL that the server uses for itself in redirects and cookies. It is normally the
    /// configured URL. If the check sets a `Host` header or `sni`, that name replaces the URL's
    /// host.
    site: Url,
}

impl<'a> RedirectChain<'a> {
    pub(super) fn new(
        method: &'a str,
        first: &'a Url,
        headers: Vec<(String, String)>,
        body: &'a [u8],
        transport: &'a Transport,
    ) -> Self {
        let from_host_header =
            http::find(&headers, "host").and_then(|it| first.join(&format!("//{it}")).ok());
        let host = transport.sni.as_ref().unwrap_or(&first.host).clone();

        Self {
            method,
            url: first.clone(),
            body,
            transport: transport.clone(),
            cookies: CookieJar::default(),
            has_dropped_credentials: false,
            headers,
            first,
            first_transport: transport,
            site: from_host_header.unwrap_or(Url { host, ..first.clone() }),
        }
    }

    /// Returns the headers of the request, including cookies. `now` is in seconds since 1970.
    pub(super) fn headers(&self, now: u64) -> Vec<(String, String)> {
        let mut headers = self.headers.clone();
        let configured = http::find(&self.headers, "cookie").unwrap_or_default();
        if let Some(cookies) = self.cookies.header(&self.cookie_url(), configured, now) {
            set(&mut headers, "Cookie", cookies);
        }
        headers
    }

    /// Turns this request into the next one in the chain, after `response` has redirected to
    /// `next`.
    pub(super) fn follow(
        &mut self,
        response: &HttpResponse,
        mut next: Url,
        now: u64,
    ) -> Result<(), ClientError> {
        if next.is_too_long() {
            let what = format!("quorate follows no URL of more than {} KiB", URL_BYTES_MAX >> 10);
            return Err(ClientError::limit(what, "use `expect.redirect`"));
        }

        let from = self.cookie_url();
        response.all("set-cookie").for_each(|header| self.cookies.store(&from, header, now));

        // Some redirects change the method to GET and drop the body (RFC 9110, section 15.4).
        let becomes_get = matches!((response.status, self.method), (303, _) | (301 | 302, "POST"));
        if becomes_get && self.method != "HEAD" {
            self.method = "GET";
            self.body = &[];
            self.headers.retain(|(name, _)| !name.to_ascii_lowercase().starts_with("content-"));
        }

        // A check may connect to one particular server, say 192.0.2.1, and name the site
        // `example.net` only in `Host` or `sni`. If that server redirects to `example.net`, keep
        // connecting to 192.0.2.1, with the name in the `Host` header. A lookup of `example.net`
        // could lead to a different server.
        let has_site_name = self.site.origin() != self.first.origin();
        let mut host_header = None;
        if has_site_name && next.host == self.site.host {
            host_header = Some(next.authority());
            if next.origin() == self.site.origin() {
                next.port = self.first.port;
            }
            next.host.clone_from(&self.first.host);
        }

        if next.origin() != self.url.origin() {
            self.leave_origin_for(&next)?;
        }

        // If the redirect points to the site name from the check's `Host` or `sni` setting, keep
        // sending that name (`host_header`). This must come after `leave_origin_for`, which may
        // clear both settings.
        if let Some(host_header) = host_header {
            set(&mut self.headers, "Host", host_header);
            if next.origin() != self.first.origin() {
                self.transport.sni.get_or_insert_with(|| self.site.host.clone());
            }
        }

        self.url = next;
        Ok(())
    }

    /// Returns whether the current request goes to a host other than the check's own, which is the
    /// host in its URL, in `Host` or in `sni`. A leading `www.` and a trailing dot are ignored.
    pub(super) fn has_left_host(&self) -> bool {
        let own = [&self.first.host, &self.site.host].into_iter().chain(&self.first_transport.sni);
        own.map(|host| bare_host(host)).all(|host| host != bare_host(&self.url.host))
    }

    /// Removes the headers and TLS settings that must not be carried over to the origin of `next`.
    /// Fails if the body would be sent to another host, or would lose the protection of TLS.
    fn leave_origin_for(&mut self, next: &Url) -> Result<(), ClientError> {
        let is_same_host = next.host == self.url.host;
        let is_downgrade = self.url.is_https && !next.is_https;
        if !self.body.is_empty() && (!is_same_host || is_downgrade) {
            return Err(ClientError::limit(
                "a redirect would send the body to another host, or without TLS",
                "probe the final URL",
            ));
        }

        // Remove the headers that may contain credentials. The proxy's credentials stay, because
        // the next request uses the same proxy.
        let has_proxy = self.transport.proxy.is_some();
        self.headers.retain(|(name, _)| {
            if name.eq_ignore_ascii_case("host") {
                return is_same_host;
            }
            let is_kept = masks::is_public_header(name)
                || (has_proxy && name.eq_ignore_ascii_case(proxy::AUTHORIZATION));
            self.has_dropped_credentials |= !is_kept;
            is_kept
        });

        // The client certificate is meant only for the configured server, so drop it. The exception
        // is a redirect from plain HTTP to the same host, because that usually leads to the same
        // server's HTTPS port.
        if !is_same_host || self.url.is_https {
            self.transport.client_cert = None;
            self.transport.client_key = None;
        }

        // The configured server name and certificate pins apply only to the configured host.
        let Transport { sni, pins, .. } = self.first_transport;
        if next.host == self.first.host {
            self.transport.sni = sni.clone();
            self.transport.pins = pins.clone();
        } else {
            self.transport.sni = None;
            self.transport.pins = Vec::new();
        }

        Ok(())
    }

    /// Returns the URL under which cookies are stored and looked up. A check may connect to
    /// 192.0.2.1, but send `example.net` in `Host` or `sni`. The server then sets its cookies for
    /// `example.net`, so the returned URL has that name instead of 192.0.2.1.
    fn cookie_url(&self) -> Url {
        let host = if self.url.host == self.first.host { &self.site.host } else { &self.url.host };
        Url { host: host.clone(), ..self.url.clone() }
    }
}

/// Returns `host` without a leading `www.` and a trailing dot, which do not make it another site.
pub fn bare_host(host: &str) -> String {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host.trim_prefix("www.").to_owned()
}

/// Sets the header `name`, replacing all earlier headers of that name.
fn set(headers: &mut Vec<(String, String)>, name: &str, value: String) {
    headers.retain(|(other, _)| !other.eq_ignore_ascii_case(name));
    headers.push((name.to_owned(), value));
}
