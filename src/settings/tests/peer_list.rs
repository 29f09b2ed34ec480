//! Tests of the value of `--peers`.

use quorate_settings::peer_list::PeerList;
use test_common::secrets::{beside, is_quoted_in};

#[test]
fn an_invalid_entry_is_reported_by_its_position_and_its_fault() {
    for (entry, fault) in [
        ("b=9001", "it is only a port"),
        ("b=10.0.0.2/24", "it has a prefix length"),
        ("b=[fd00::2]/64", "it has a prefix length"),
        ("b=http://10.0.0.2:9901", "leave out `://` and the scheme"),
        ("b=10.0.0.256", "neither a name nor an IP address"),
        ("b=10.0.0.2;c=10.0.0.3", "neither a name nor an IP address"),
        ("b=0.0.0.0", "other nodes cannot connect"),
        ("b!=10.0.0.2", "has an invalid name"),
        ("10.0.0.2", "has no `=`"),
        ("QUORATE_SECRET=abc", "is the variable QUORATE_SECRET"),
    ] {
        let message = PeerList::parse(&format!("a=10.0.0.1,{entry}")).unwrap_err();
        assert!(message.starts_with("entry 2 ") && message.contains(fault), "{entry}: {message}");
    }
}

#[test]
fn a_list_with_a_secret_is_rejected_without_quoting_it() {
    for text in beside("a=10.0.0.1,b=10.0.0.2") {
        let message = PeerList::parse(&text).unwrap_err();
        assert!(!is_quoted_in(&message), "{text}: {message}");
    }
}

#[test]
fn a_name_or_host_may_resemble_a_secret_or_a_variable() {
    let text = "QUORATE_1=00112233445566778899aabbccddeeff:1,00112233445566778899aabbccddeeff=b:2";
    assert_eq!(PeerList::parse(text).unwrap().to_string(), text);
}
