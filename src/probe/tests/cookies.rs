//! Tests of the expiry of cookies.

use quorate_probe::client::cookies::CookieJar;
use quorate_probe::settings::url::Url;

/// 2023-11-14T22:13:20Z.
const NOW: u64 = 1_700_000_000;

/// Sets a cookie, sets it again with `attributes`, and returns whether it is sent at `time`.
fn is_sent(attributes: &str, time: u64) -> bool {
    let url = Url::parse("http://shop.test/").unwrap();
    let mut jar = CookieJar::default();
    jar.store(&url, "a=old", NOW);
    jar.store(&url, &format!("a=; {attributes}"), NOW);
    jar.header(&url, "", time).is_some()
}

#[test]
fn an_expiry_in_the_past_deletes_a_cookie() {
    for attributes in [
        "Max-Age=0",
        "Max-Age=-1",
        "Max-Age=0; Expires=Fri, 31 Dec 9999 23:59:59 GMT",
        "Expires=Thu, 01 Jan 1970 00:00:00 GMT",
        "expires=Thu, 01-Jan-1970 00:00:01 GMT",
        "expires=Thursday, 01-Jan-70 00:00:01 GMT",
        "Expires=Sun Nov  6 08:49:37 1994",
        "Expires=Wed, 31 Dec 1969 23:59:59 GMT",
        "Expires=Mon, 01 Jan 1970 00:00:00 GMT",
    ] {
        assert!(!is_sent(attributes, NOW), "{attributes}");
    }
}

#[test]
fn a_cookie_is_sent_until_it_expires() {
    for attributes in ["Max-Age=10", "Expires=Tue, 14 Nov 2023 22:13:30 GMT"] {
        assert!(is_sent(attributes, NOW + 9), "{attributes}");
        assert!(!is_sent(attributes, NOW + 10), "{attributes}");
    }
    assert!(is_sent("Expires=never", NOW + 10));
}
