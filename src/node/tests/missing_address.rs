//! Tests of the warning that the master lacks an address of a follower's command line.

use std::time::Duration;

use quorate_node::services::missing_address::MainAddresses;
use quorate_settings::main_service::ROLLOUT_WITHIN;

const ADDRESS: &str = "192.0.2.10";
const OTHER: &str = "192.0.2.11";

/// Returns the message of a follower whose command line has `ADDRESS`.
fn warning(on_master: &[&str], is_same_network: bool, uptime: Duration) -> Option<String> {
    let on_master: Vec<_> = on_master.iter().map(ToString::to_string).collect();
    let addresses = MainAddresses {
        node: "charlie",
        own: &[ADDRESS.to_owned()],
        uptime,
        master: "bravo",
        on_master: &on_master,
        is_same_network,
    };
    addresses.finding().map(|finding| finding.message)
}

/// R302
#[test]
fn an_address_that_was_forgotten_or_mistyped_on_the_master_is_a_warning() {
    let expected =
        "main runs on bravo without the address 192.0.2.10, which the command line of charlie has";
    assert_eq!(warning(&[], false, ROLLOUT_WITHIN).unwrap(), expected);
    assert_eq!(warning(&[OTHER], true, ROLLOUT_WITHIN).unwrap(), expected);
}

/// R302
#[test]
fn a_deploy_or_an_address_in_another_network_is_no_warning() {
    let during_deploy = ROLLOUT_WITHIN / 2;
    assert_eq!(warning(&[], false, during_deploy), None);
    assert_eq!(warning(&[OTHER], true, during_deploy), None);

    assert_eq!(warning(&[OTHER], false, ROLLOUT_WITHIN), None);
    assert_eq!(warning(&[OTHER, ADDRESS], true, ROLLOUT_WITHIN), None);
}
