//! Tests of the address that a new node advertises.

use crate::init::own_address::{OwnAddress, classify};

#[test]
fn a_host_name_that_resolves_only_to_loopback_is_replaced_by_the_routed_address() {
    // `found` is what the host name resolves to, and `route` is the address from which this machine
    // would reach other machines.
    let classified = |found: &[&str], route: Option<&str>| {
        let found: Vec<_> = found.iter().map(|address| address.parse().unwrap()).collect();
        classify("raspberrypi:9901", &found, || route.map(|ip| ip.parse().unwrap()))
    };
    let routed = |address: &str| OwnAddress::Routed(address.to_owned());

    assert_eq!(classified(&["127.0.1.1:9901"], Some("10.0.0.1")), routed("10.0.0.1:9901"));
    assert_eq!(classified(&["[::1]:9901"], Some("2001:db8::1")), routed("[2001:db8::1]:9901"));
    assert_eq!(classified(&["127.0.1.1:9901"], None), OwnAddress::Unknown);
    assert_eq!(classified(&["127.0.1.1:9901"], Some("fe80::1")), OwnAddress::Unknown);
    assert_eq!(classified(&["127.0.1.1:1", "10.0.0.1:1"], Some("10.0.0.1")), OwnAddress::Named);
    assert_eq!(classified(&[], Some("10.0.0.1")), OwnAddress::Named, "peers may resolve it");
}
