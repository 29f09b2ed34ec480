//! Crashes each node at each step of a founding from `--peers`.
//!
//! A step is a `write` or an `fsync` of one of the node's files, from its key to its promotion. A
//! crash between two such calls leaves the same files as a crash at the second call.

use rustix::process::Signal;

use crate::support::fault_injection::Faults;
use crate::support::listed_nodes::{await_one_cluster, listed};
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Founds one cluster for each step, until the node `name` no longer gets to that step.
fn crash_at_each(call: &str, name: &str) {
    for step in 1.. {
        let Some(faults) = Faults::for_each_of(1) else { return };
        let faults = &faults[0];
        let mut cluster = listed(3);
        let node = cluster.node(name);
        let home = node.home.display();
        faults.set_orders(&format!(
            "under {home}\nexcept {home}/log\ndisk {call} {step} crash-before"
        ));

        // Only the first daemon gets the fault.
        let usual_prefix = node.prefix.clone();
        node.prefix.extend(faults.prefix());
        cluster.nodes.iter_mut().for_each(Node::start);
        let node = cluster.node(name);
        node.prefix = usual_prefix;

        let has_crashed = || faults.has_logged(&format!("hit {call} crash-before"));
        eventually("the node crashes, or the founding is complete", || {
            let is_founded =
                node.ask(&["wait", "--for", "failover", "--timeout", "300ms"]).code == 0;
            (is_founded || has_crashed()).then_some(())
        });
        if !has_crashed() {
            return assert!(step > 8, "a founding has more than {step} calls of {call}");
        }

        println!("{name} has crashed at {call} {step}");
        node.end(Signal::KILL);
        node.start();
        await_one_cluster(&cluster);
    }
}

#[test]
fn one_cluster_forms_if_the_first_node_crashes_at_any_write() {
    crash_at_each("write", "alpha");
}

#[test]
fn one_cluster_forms_if_the_first_node_crashes_at_any_fsync() {
    crash_at_each("fsync", "alpha");
}

#[test]
fn one_cluster_forms_if_the_second_node_crashes_at_any_write() {
    crash_at_each("write", "bravo");
}

#[test]
fn one_cluster_forms_if_the_second_node_crashes_at_any_fsync() {
    crash_at_each("fsync", "bravo");
}

#[test]
fn one_cluster_forms_if_the_third_node_crashes_at_any_write() {
    crash_at_each("write", "charlie");
}

#[test]
fn one_cluster_forms_if_the_third_node_crashes_at_any_fsync() {
    crash_at_each("fsync", "charlie");
}
