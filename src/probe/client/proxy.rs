//! Connections through an HTTP proxy, including its authentication.

use base64ct::{Base64, Encoding};
use quorate_settings::address::Address;
use quorate_settings::host_port::HostPort;
use quorate_settings::percent_encoding::percent_decoded;

use super::stream::Stream;
use super::{Client, ClientError, http};
use crate::settings::url::ProxyUrl;

/// The header that carries the proxy credentials. It is never sent through a tunnel.
pub(crate) const AUTHORIZATION: &str = "Proxy-Authorization";

/// An HTTP proxy and the credentials for it.
pub struct Proxy {
    url: ProxyUrl,
    /// The value of the [`AUTHORIZATION`] header, if the proxy has credentials.
    pub authorization: Option<String>,
}

impl Proxy {
    /// Returns the proxy that is configured for `client`, if any. The credentials are taken from
    /// `headers`, or else from the proxy's URL.
    pub fn of(
        client: Client<'_>,
        headers: &[(String, String)],
    ) -> Result<Option<Self>, ClientError> {
        let Some(secret) = &client.transport.proxy else { return Ok(None) };
        let text = client.context.reveal(secret).map_err(ClientError::local)?;
        let url = ProxyUrl::parse(&text)
            .map_err(|why| ClientError::local(format!("correct the file of `proxy`: {why}")))?;

        let basic = |login: &String| {
            format!("Basic {}", Base64::encode_string(percent_decoded(login).as_bytes()))
        };
        let from_headers = http::find(headers, AUTHORIZATION).map(str::to_owned);
        let from_url = url.login.as_ref().map(basic);
        Ok(Some(Self { authorization: from_headers.or(from_url), url }))
    }

    pub fn address(&self) -> HostPort {
        HostPort { host: self.url.host.clone(), port: self.url.port }
    }

    /// Returns the password from the proxy's URL.
    pub fn password(&self) -> Option<String> {
        let (_user, password) = self.url.login.as_ref()?.split_once(':')?;
        Some(percent_decoded(password))
    }

    /// Connects to the proxy itself, without opening a tunnel.
    pub(super) fn connect<'a>(&self, client: Client<'a>) -> Result<Stream<'a>, ClientError> {
        Stream::direct(client, &self.url.host, self.url.port)
    }

    /// Opens a CONNECT tunnel to `host` and `port` (RFC 9110, section 9.3.6).
    pub(super) fn tunnel<'a>(
        &self,
        client: Client<'a>,
        host: &str,
        port: u16,
    ) -> Result<Stream<'a>, ClientError> {
        let address = Address { host, port }.for_others();
        let mut head = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n");
        if let Some(value) = &self.authorization {
            head += &http::header_line(AUTHORIZATION, value)?;
        }

        let mut stream = self.connect(client)?;
        stream.write_all((head + "\r\n").as_bytes())?;

        let response = http::final_head(&mut stream)?;
        match response.status {
            200..300 => response.body_error.map_or(Ok(stream), Err),
            407 => Err(refused_login()),
            status => Err(ClientError::remote(format!("the proxy answers with status {status}"))),
        }
    }
}

/// Returns the error for status 407, with which a proxy rejects the credentials. The error counts
/// as a problem of this node, because the proxy has not contacted the target.
pub(crate) fn refused_login() -> ClientError {
    ClientError::local(
        "the proxy lacks or refuses the login, with status 407; write `proxy` as \
         http://USER:PASSWORD@HOST:PORT",
    )
}
