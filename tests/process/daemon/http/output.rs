//! Tests of which clients of the HTTP port get the body of a failed response.

use quorate_node::extension::HttpClient;

use crate::support::http::{founded, get, http_address, send_raw, start_monitoring};
use crate::support::polling::eventually;
use crate::support::stub_server::{StubServer, response};

#[test]
fn a_reverse_proxy_gets_the_reason_of_a_failure_but_not_the_body() {
    let site = StubServer::http(|_| response(500, "", "database password"));
    let mut cluster = founded(1);
    start_monitoring(
        &mut cluster,
        &site.at("checks: [{name: a, http: URL, every: 1s, fails: 1}]\n"),
    );
    let address = http_address(&cluster, "alpha");

    eventually("a local client gets the body", || {
        get(&address, "/checks/a").body.contains("database password").then_some(())
    });

    let request = "GET /checks/a HTTP/1.0\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n";
    let body = send_raw(&address, request.as_bytes()).unwrap().body;
    assert!(body.contains("status 500") && !body.contains("database password"), "{body}");
}

#[test]
fn only_a_loopback_client_without_forwarding_headers_may_read_output() {
    for (address, header, may_read) in [
        ("127.0.0.1", "Referer: http://localhost:9902/", true),
        ("::1", "Accept: */*", true),
        ("::ffff:127.0.0.1", "Accept: */*", true),
        ("::ffff:192.0.2.1", "Accept: */*", false),
        ("192.0.2.1", "X-Forwarded-For: 127.0.0.1", false),
        ("127.0.0.1", "Forwarded: for=192.0.2.1", false),
        ("127.0.0.1", "X-Forwarded-Proto: https", false),
    ] {
        let head = format!("GET /checks/a HTTP/1.0\r\n{header}\r\n\r\n");
        let request = quorate_wire::http::request(head.as_bytes()).unwrap();
        let client = HttpClient::anonymous(&request, address.parse().unwrap());
        assert_eq!(client.may_read_output, may_read, "{address} {header}");
    }
}
