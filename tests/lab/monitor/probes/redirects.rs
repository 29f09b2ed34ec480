//! Tests what the HTTP probe keeps when it follows a redirect: cookies, the probed address and the
//! proxy's credentials.

use quorate_probe::client::cookies::CookieJar;
use quorate_probe::settings::url::Url;

use super::nginx::Nginx;
use super::{Probed, page, probe, site};

/// Returns a redirect response with `status`, the location `to` and the extra `headers`. The
/// response announces a body, but has none.
fn moved(status: u16, to: &[u8], headers: &str) -> Vec<u8> {
    let start = format!("HTTP/1.1 {status} Moved\r\nContent-Length: 9\r\n{headers}Location: ");
    [start.as_bytes(), to, b"\r\n\r\n"].concat()
}

/// Starts a site that redirects `/` to `to`, and returns its address. For any other path, the site
/// echoes the request line and headers.
fn redirecting(status: u16, to: &[u8], headers: &str) -> String {
    let moved = moved(status, to, headers);
    let respond = move |head: &str| match head.split(' ').nth(1) {
        // A client that uses the site as a proxy sends the whole URL instead of the path.
        Some("/" | "http://a.test/") => moved.clone(),
        _ => page("A: b", format!("{head}\n").as_bytes()),
    };
    site(respond).to_string()
}

#[test]
fn a_cookie_is_sent_where_its_attributes_allow() {
    const NOW: u64 = 1_700_000_000;
    let url = |text: &str| Url::parse(text).unwrap();

    // Each row has the cookie's attributes, a URL that gets the cookie, and a URL that does not.
    for (attributes, within, outside) in [
        ("", "http://www.shop.test:81/a/c", "https://x.www.shop.test/a/c"),
        ("Path=relative", "https://www.shop.test/a?/b", "https://www.shop.test/ab"),
        ("path=/; DOMAIN=.Shop.test", "https://login.shop.test/", "https://workshop.test/"),
        ("Path=/x/", "https://www.shop.test/x/y", "https://www.shop.test/x"),
        ("Secure", "https://www.shop.test/a", "http://www.shop.test/a"),
        ("Max-Age=9; Expires=Thu, 01 Jan 1970 00:00:00 GMT", "https://www.shop.test/a", "http://b"),
        ("Expires=06-Nov-69 08:49:37 GMT; Expires=no", "https://www.shop.test/a", "http://b"),
    ] {
        let mut jar = CookieJar::default();
        jar.store(&url("https://www.shop.test/a/b"), &format!(" n = v=1 ; {attributes}"), NOW);
        assert_eq!(jar.header(&url(within), "", NOW).as_deref(), Some("n=v=1"), "{attributes}");
        assert_eq!(jar.header(&url(outside), "", NOW), None, "{attributes}");
    }

    // Later cookies replace or delete earlier ones, and invalid cookies are ignored.
    let mut jar = CookieJar::default();
    let at = url("http://shop.test/a");
    for header in [
        "a=old",
        "b=1",
        "c=1",
        "d=1",
        "a=new",
        "e=1; Path=/a",
        "b=; Max-Age=0",
        "f=1; Domain=test",
        "c=; expires=Thursday, 01-Jan-70 00:00:01 GMT",
        "d=; Expires=Sun Nov  6 08:49:37 1994",
        "g=1; Domain=other.test",
        "bare",
    ] {
        jar.store(&at, header, NOW);
    }
    assert_eq!(jar.header(&at, "a=mine; z=1", NOW).unwrap(), "z=1; e=1; a=new");
}

#[test]
fn cookies_last_for_one_probe_and_are_not_shown() {
    // The check always sends the cookie `own=1`. If that is the only cookie, the site sets a
    // session cookie and redirects. Otherwise it echoes the additional cookie.
    let at = site(|head| match head.split_once("Cookie: own=1; ") {
        Some((_, cookie)) => page("A: b", cookie.as_bytes()),
        None => moved(302, b"/", "Set-Cookie: session=0123456789\r\n"),
    });
    let keys = format!("http: http://{at}, headers: {{Cookie: own=1}}, expect:");

    // Probe twice. The second probe must be redirected too, which shows that it has not kept the
    // first probe's cookie.
    for _ in 0..2 {
        let welcome = probe(&format!("{keys} session=0123456789")).up("200");
        assert_eq!(welcome.measured("probe_http_redirects"), 1.0);
    }

    // The excerpt of the body in a failed probe has the cookie's value masked.
    let Probed(result) = probe(&format!("{keys} other")).down("lacks");
    assert!(result.detail.ends_with("session=<secret>"));
}

#[test]
fn a_location_is_followed_byte_for_byte() {
    let at = redirecting(302, b"caf\xe9/\xc3\xa9 a", "");
    probe(&format!("http: http://{at}, expect: GET /caf%E9/%C3%A9%20a HTTP")).up("200");
}

#[test]
fn a_redirect_to_the_name_in_the_host_header_stays_at_the_probed_address() {
    // The check connects to an IP address, and sends `Host: shop.test`. When the site redirects to
    // `shop.test`, the probe must reuse that address instead of resolving the name. The resolver is
    // unreachable, so a lookup would make the probe fail.
    let at = redirecting(302, b"http://shop.test/login", "Set-Cookie: a=1; Domain=shop.test\r\n");
    let keys = "headers: {Host: shop.test}, bearer: t0k3n, resolvers: [127.0.0.1:1]";
    let expect = r#"[/login, "Host: shop.test\n", Bearer t0k3n, "Cookie: a=1"]"#;
    probe(&format!("http: http://{at}, {keys}, expect: {expect}")).up("200");

    // Another port is another origin, which does not get the credentials.
    let other = site(|head| page("A: b", format!("{head}\n").as_bytes())).port();
    let at = redirecting(302, format!("http://shop.test:{other}/").as_bytes(), "");
    let expect = format!("{{body: 'Host: shop.test:{other}', absent: Bearer}}");
    probe(&format!("http: http://{at}, {keys}, expect: {expect}")).up("200");

    // Repeat the test with HTTPS. A redirect to the check's own host name, `shop.test`, must again
    // go to the probed address. That name is also sent as SNI.
    let Some(nginx) = Nginx::start() else { return };
    let secure = "http: 'https://@tls/to?https://shop.test/echo', sni: shop.test, @ca";
    nginx.probe(&format!("{secure}, {keys}, expect: 'shop.test [Bearer t0k3n]'")).up("200");

    // A redirect to another origin is followed without the credentials.
    let refused =
        nginx.probe(&format!("http: 'http://@plain/to?https://@tls/private', {keys}, @ca"));
    refused.down("status 401, expected 200-299; credentials do not follow");
}

#[test]
fn a_request_body_follows_a_redirect_only_to_the_same_host() {
    let other = site(|head| page("A: b", head.as_bytes()));
    let at = redirecting(307, format!("http://{other}/").as_bytes(), "");
    probe(&format!("http: http://{at}, body: a, expect: [POST, 'Content-Length: 1']")).up("200");

    let at = redirecting(307, b"http://other.localhost/", "");
    probe(&format!("http: http://{at}, body: a")).error("to another host");
}

#[test]
fn proxy_credentials_are_sent_only_to_the_proxy() {
    // The proxy echoes the request. `YTpiYmJi` is `a:bbbb` in Base64.
    let proxy = redirecting(302, b"http://b.test/next", "");
    let expect = "expect: [GET http://b.test/next, 'Proxy-Authorization: Basic YTpiYmJi']";
    let header = "headers: {Proxy-Authorization: Basic YTpiYmJi}";

    for login in [format!("'http://a:bbbb@{proxy}'"), format!("http://{proxy}, {header}")] {
        probe(&format!("http: http://a.test, proxy: {login}, {expect}")).up("200");

        // The excerpt of the body in a failed probe must not reveal the credentials.
        let echoed = probe(&format!("http: http://a.test, proxy: {login}, expect: other"));
        let Probed(result) = echoed.down("lacks");
        assert!(!result.detail.contains("YTpiYmJi"));
    }

    // This proxy rejects every request.
    let closed = site(|_| b"HTTP/1.1 407 Login\r\n\r\n".to_vec());
    probe(&format!("tcp: a:1, proxy: http://{closed}")).error("407; write `proxy` as http://USER");
    probe(&format!("tcp: a:1, proxy: 'http://a:b@{closed}'")).error("refuses the login");
    probe(&format!("http: http://a.test, proxy: http://{closed}")).error("407");

    // Probe through a proxy tunnel (`CONNECT`). The proxy must receive its credentials (`YTpiYmJi`
    // is `a:bbbb` in Base64), but the server behind the tunnel must not.
    let Some(nginx) = Nginx::start() else { return };
    std::fs::write(
        nginx.home.path().join("proxy"),
        format!("http://{}\n", nginx.tunnel("YTpiYmJi")),
    )
    .unwrap();
    let keys =
        format!("http: https://shop.test/login, @ca, proxy: {{file: @home/proxy}}, {header}");
    nginx.probe(&format!("{keys}, expect: '[] http/1.1'")).up("200");
}

#[test]
fn a_redirect_with_two_different_locations_is_down() {
    let at = super::answering("HTTP/1.1 302 Found\r\nLocation: /a\r\nLocation: /b\r\n\r\n");
    probe(&format!("http: http://{at}")).down("several different locations");
}
