//! Tests of names that an operator has copied from a chat message.

use crate::support::cluster::Cluster;
use crate::support::shop::Shop;

#[test]
fn a_name_with_the_zero_width_space_of_a_chat_message_is_found() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let node = &cluster.nodes[0];
    let shop = Shop::with_webhook(node, |_| "checks:\n  - {name: db@15, beat: 1h}\n".to_owned());
    node.ask(&["beat", "db@15", "--fail", "disk full"]).printed();
    shop.await_alerts(&["down"]);

    let pasted = "db@\u{200b}15";
    node.ask(&["ack", pasted]).printed();
    node.ask(&["check", "show", pasted]).printed();
    node.ask(&["silence", pasted, "--for", "1m"]).printed();
}
