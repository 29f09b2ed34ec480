//! The requests of one `http` probe: where a redirect leads, and what goes along (Fetch Standard,
//! "HTTP-redirect fetch").

use quorate_config::settings::masks;

use crate::client::cookies::CookieJar;
use crate::client::http::{self, HttpResponse};
use crate::client::{ClientError, proxy};
use crate::settings::transport::Transport;
use crate::settings::url::{URL_BYTES_MAX, Url};

/// The current request.
pub(super) struct Visit<'a> {
    pub(super) method: &'a str,
    /// Where it is sent.
    pub(super) url: Url,
    pub(super) body: &'a [u8],
    pub(super) transport: Transport,
    pub(super) cookies: CookieJar,
    /// Whether a redirect to another origin has removed credentials.
    pub(super) has_dropped_credentials: bool,
    headers: Vec<(String, String)>,
    first: &'a Url,
    first_transport: &'a Transport,
    /// The first URL with the name in `Host` or `sni`: the server's own view of it.
    site: Url,
}

impl<'a> Visit<'a> {
    pub(super) fn new(
        method: &'a str,
        first: &'a Url,
        headers: Vec<(String, String)>,
        body: &'a [u8],
        transport: &'a Transport,
    ) -> Self {
        let named = http::find(&headers, "host").and_then(|it| first.join(&format!("//{it}")).ok());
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
            site: named.unwrap_or(Url { host, ..first.clone() }),
        }
    }

    /// Its headers, with the cookies. `now` is in seconds since 1970.
    pub(super) fn headers(&self, now: u64) -> Vec<(String, String)> {
        let mut headers = self.headers.clone();
        let configured = http::find(&self.headers, "cookie").unwrap_or_default();
        if let Some(cookies) = self.cookies.header(&self.cookie_url(), configured, now) {
            set(&mut headers, "Cookie", cookies);
        }
        headers
    }

    /// Becomes the request that follows `response`, which redirects to `next`.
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
        // RFC 9110, section 15.4.
        let is_get = matches!((response.status, self.method), (303, _) | (301 | 302, "POST"));
        if is_get && self.method != "HEAD" {
            (self.method, self.body) = ("GET", &[]);
            self.headers.retain(|(name, _)| !name.to_ascii_lowercase().starts_with("content-"));
        }
        // The name may belong to several servers, and the check is about this one.
        let name = (next.host == self.site.host && self.site.origin() != self.first.origin())
            .then(|| next.authority());
        if name.is_some() {
            next.port =
                if next.origin() == self.site.origin() { self.first.port } else { next.port };
            next.host.clone_from(&self.first.host);
        }
        if next.origin() != self.url.origin() {
            self.leave_origin_for(&next)?;
        }
        if let Some(name) = name {
            set(&mut self.headers, "Host", name);
            if next.origin() != self.first.origin() {
                self.transport.sni.get_or_insert_with(|| self.site.host.clone());
            }
        }
        self.url = next;
        Ok(())
    }

    fn leave_origin_for(&mut self, next: &Url) -> Result<(), ClientError> {
        let is_same_host = next.host == self.url.host;
        let is_downgrade = self.url.is_https && !next.is_https;
        if !self.body.is_empty() && (!is_same_host || is_downgrade) {
            return Err(ClientError::limit(
                "a redirect would send the body to another host, or without TLS",
                "probe the final URL",
            ));
        }
        let has_proxy = self.transport.proxy.is_some();
        self.headers.retain(|(name, _)| {
            if name.eq_ignore_ascii_case("host") {
                return is_same_host;
            }
            let stays = masks::is_public_header(name)
                || has_proxy && name.eq_ignore_ascii_case(proxy::AUTHORIZATION);
            self.has_dropped_credentials |= !stays;
            stays
        });
        // The client's identity is for the first server with TLS on the host that the check names.
        if !is_same_host || self.url.is_https {
            (self.transport.client_cert, self.transport.client_key) = (None, None);
        }
        let Transport { sni, pins, .. } = self.first_transport;
        (self.transport.sni, self.transport.pins) = match next.host == self.first.host {
            true => (sni.clone(), pins.clone()),
            false => (None, Vec::new()),
        };
        Ok(())
    }

    /// The URL under the name for which the server sets cookies.
    fn cookie_url(&self) -> Url {
        let host = if self.url.host == self.first.host { &self.site.host } else { &self.url.host };
        Url { host: host.clone(), ..self.url.clone() }
    }
}

fn set(headers: &mut Vec<(String, String)>, name: &str, value: String) {
    headers.retain(|(other, _)| !other.eq_ignore_ascii_case(name));
    headers.push((name.to_owned(), value));
}
