//! Tests of the recognition of a secret in the value of another variable.

use quorate_wire::stray_secret::{NOT_SHOWN, is_evident_in, shown};
use test_common::secrets::{SECRETS, beside};

#[test]
fn a_value_with_a_secret_is_not_shown() {
    let values = ["a", "10.0.0.1:9901", "/etc/quorate/token"].into_iter().flat_map(beside);
    let others = SECRETS.into_iter().chain(["a correct horse battery"]).map(str::to_owned);
    for value in values.chain(others) {
        assert_eq!(shown(&value), NOT_SHOWN, "{value}");
    }
}

#[test]
fn an_ordinary_value_is_shown() {
    for value in ["my shop", "http://alpha.example.net:9901", "[fd00::1]/64", "/etc/quorate/token"]
    {
        assert_eq!(shown(value), value);
    }
}

#[test]
fn a_secret_is_evident_beside_a_path_but_not_in_an_ordinary_path() {
    for path in beside("/srv/quorate") {
        assert!(is_evident_in(&path), "{path}");
    }
    for path in ["/home/ann/My Projects/Quorate2/testing/cluster1/a", "/srv/a=b,c", SECRETS[0]] {
        assert!(!is_evident_in(path), "{path}");
    }
}
