//! Tests of TLS probes against nginx: chains, names, dates, pins and client certificates.
//!
//! `Nginx` replaces placeholders in the YAML of a check. `@tls`, `@old` and `@plain` are the
//! addresses of its servers, `@ca` is a `ca` setting that trusts its CA, and `@home` is its
//! directory.

use quorate_protocol::time::WallTime;

use super::nginx::Nginx;
use super::{node, probe_on};
use crate::lab::support::probes::answering;
use crate::support::command::must;

#[test]
fn a_certificate_needs_a_trusted_issuer_the_right_name_and_time_left() {
    let Some(nginx) = Nginx::start() else { return };

    let good = nginx.probe("tls: @tls, @ca").up("2081-02-03T00:00:00Z");
    assert_eq!(good.measured("probe_ssl_earliest_cert_expiry"), 3_505_766_400.0);
    nginx.probe("tls: @tls, @ca, sni: shop.test").up("");
    nginx.probe("tls: @tls, @ca, sni: other.test").down("not valid for the name other.test");

    let expired = nginx.probe("tls: @tls, @ca, sni: expired.test").down("expired at 2020-02-03");
    assert_eq!(expired.measured("probe_ssl_earliest_cert_expiry"), 1_580_688_000.0);
    nginx.probe("tls: @tls, insecure: true, sni: expired.test").down("expired at 2020-02-03");

    nginx.probe("tls: @tls, ca: {file: @home/own}").down("unknown issuer");
    nginx.probe("tls: @tls, ca: {file: @home/users}").error("contains no certificate");
    nginx.probe("tls: @plain, @ca").down("does not speak TLS");

    // Without `ca`, the probe uses the machine's CA bundles.
    let mut machine = node("");
    machine.bundles = vec![nginx.home.path().join("missing")];
    probe_on(&machine, &nginx.fill("tls: @tls")).error("install the package ca-certificates");
    machine.bundles.push(nginx.home.path().join("ca"));
    probe_on(&machine, &nginx.fill("tls: @tls")).up("");
}

#[test]
fn a_certificate_is_judged_by_cluster_time() {
    let Some(nginx) = Nginx::start() else { return };
    let mut machine = node("");
    machine.bundles = vec![nginx.home.path().join("ca")];
    // Set the cluster time a hundred years ahead of the machine's clock. The probe must go by the
    // cluster time, at which the certificate has expired.
    machine.correct_clock(WallTime(0), WallTime(100 * 365 * 86_400_000));
    for keys in ["tls: @tls", "tls: @tls, insecure: true"] {
        probe_on(&machine, &nginx.fill(keys)).down("expired at 2081-02-03");
    }
}

#[test]
fn a_self_signed_certificate_is_trusted_by_its_hash() {
    let Some(nginx) = Nginx::start() else { return };
    let printed = must(&[], &nginx.fill("openssl x509 -noout -fingerprint -sha256 -in @home/own"));
    let refused = nginx.probe("tls: @old, @ca").down("self-signed; `pin`");

    // The hash can be given as the probe shows it, or as openssl prints it.
    let (_, from_probe) = refused.0.detail.split_once("* certificate ").unwrap();
    let (_, from_openssl) = printed.trim().split_once('=').unwrap();
    for pin in [from_probe, from_openssl] {
        nginx.probe(&format!("tls: @old, pin: '{pin}', expires_in: 9d")).up("");
        nginx.probe(&format!("tls: @old, pin: '{pin}', expires_in: 14d")).warning("days, at");
        nginx.probe(&format!("tls: @tls, pin: '{pin}'")).down("does not match `pin`");
    }

    nginx.probe("http: https://@old/ca, insecure: true").up("200");
    nginx.probe("http: https://@old/ca, insecure: true, expires_in: 11d").warning("days, at");
}

#[test]
fn a_client_certificate_is_presented_also_through_a_proxy() {
    let Some(nginx) = Nginx::start() else { return };
    let direct = "http: https://@tls/, @ca, sni: mutual.test, headers: {Host: mutual.test}";
    let identity = "client_cert: {file: @home/good}, client_key: {file: @home/key}";

    nginx.probe(direct).down("status 400");
    nginx.probe(&format!("{direct}, {identity}")).up("status 204");
    nginx.probe(&format!("{direct}, {}", identity.replace("/key", "/rsa"))).error("`client_key`");

    // The probe must send the proxy the unresolved host name, and the credentials `ada:a@b` in
    // Base64. No name server listens at 127.0.0.1:1, so the probe would fail if it tried to resolve
    // the name itself.
    let proxy = nginx.tunnel("Host: mutual.test:443\nProxy-Authorization: Basic YWRhOmFAYg==");
    let route = format!("proxy: 'http://ada:a%40b@{proxy}', resolvers: [127.0.0.1:1]");
    nginx.probe(&format!("http: https://mutual.test/, @ca, {identity}, {route}")).up("204");
}

#[test]
fn by_default_a_certificate_warns_for_a_sixth_of_its_lifetime_and_at_most_14_days() {
    let Some(nginx) = Nginx::start() else { return };
    // The probe starts to warn when a sixth of a certificate's lifetime is left, but no earlier
    // than 14 days before it expires. The certificate of the server `@old` is valid for 10 days, so
    // the warning starts 40 hours before. That of `@tls` is valid for decades, so the 14 days
    // apply.
    for (server, warning_hours) in [("@old", 40), ("@tls", 14 * 24)] {
        let keys = nginx.fill(&format!("tls: {server}, insecure: true"));
        let expiry = nginx.probe(&keys).up("").0.certificate_expiry.unwrap();
        let with_hours_left = |hours: u64| {
            let machine = node("");
            machine.correct_clock(machine.now(), WallTime(expiry.0 - hours * 3_600_000));
            probe_on(&machine, &keys)
        };
        with_hours_left(warning_hours + 1).up("");
        with_hours_left(warning_hours - 1).warning("expires");
    }
}

#[test]
fn a_warning_after_a_redirect_names_the_host_of_the_certificate() {
    let Some(nginx) = Nginx::start() else { return };
    let old = nginx.fill("@old");
    let port =
        answering(format!("HTTP/1.1 302 Found\r\nLocation: https://{old}/ca\r\n\r\n")).port();
    let keys =
        format!("http: http://localhost:{port}/, family: ipv4, insecure: true, expires_in: 14d");
    let (host, _) = old.split_once(':').unwrap();
    nginx.probe(&keys).warning(host);
}
