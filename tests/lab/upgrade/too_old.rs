//! Tests a cluster in which one voter runs a release that is too old to be a peer.

use super::{becomes, founded_with_older, masterships};
use crate::lab::support::previous_release::{PREVIOUS, TOO_OLD, program};
use crate::support::cluster::{acting, report};
use crate::support::polling::eventually;
use crate::support::shop::Shop;

/// The refused node is alpha, which would be the preferred master.
#[test]
fn a_voter_that_is_too_old_is_refused_until_it_is_upgraded_and_the_others_elect_a_master() {
    let (Some(too_old), Some(previous)) = (program(TOO_OLD), program(PREVIOUS)) else { return };
    let mut cluster = founded_with_older(&too_old, &["alpha"], "never");
    cluster.start();

    for node in &cluster.nodes[1..] {
        eventually(&format!("{} reports the refusal and the way forward", node.name), || {
            let events = node.ask(&["events", "--json"]).stdout;
            let words = ["\"peer-incompatible\"", "alpha", PREVIOUS];
            events.lines().any(|event| words.iter().all(|word| event.contains(word))).then_some(())
        });
    }

    let (master, follower) = cluster.until("bravo or charlie is master", |view| {
        let roles = [("bravo", "charlie"), ("charlie", "bravo")];
        roles.into_iter().find(|(master, _)| acting(view, master).is_some())
    });
    let term = cluster.await_settled_on(master, &[follower]);
    cluster.assert_stays_master(master, term);

    let votes =
        cluster.until("the master responds", |view| Some(report(view, master)?.quorum.have));
    assert_eq!(votes, 2, "alpha must not count");
    let is_led =
        cluster.until("alpha responds", |view| Some(report(view, "alpha")?.master.is_some()));
    assert!(!is_led, "alpha must not follow a master");

    // The alert about alpha must not blame its power or its network.
    let shop = Shop::with_webhook(cluster.node(master), |_| "watch: {nodes: 1s}\n".to_owned());
    let (_, alert) = shop.await_alerts(&["down"]).remove(0);
    assert!(alert["reason"].as_str().unwrap().contains("because of its release"), "{alert}");

    let settled = becomes(&mut cluster, "alpha", previous.to_str().unwrap());
    assert_eq!(settled, (master.to_owned(), term));
    assert_eq!(masterships(&cluster), 1);
}
