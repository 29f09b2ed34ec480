//! Tests of the commands that write and examine the file of a service.

use std::{fs, thread};

use crate::support::cluster::Cluster;
use crate::support::command::run;
use crate::support::polling::eventually;

#[test]
fn simultaneous_changes_of_one_service_all_take_effect() {
    let cluster = Cluster::of(1);
    cluster.await_settled();
    let alpha = &cluster.nodes[0];
    let output = alpha.home.join("output");
    let script = format!("echo $A$B$C$D >{}; exec sleep 1000", output.display());
    let command = format!("run.command=[/bin/sh, -c, '{script}']");
    alpha.ask(&["service", "add", "web", &command]).printed();

    thread::scope(|scope| {
        for pair in ["run.env.A=a", "run.env.B=b", "run.env.C=c", "run.env.D=d"] {
            let line = alpha.line(&["service", "set", "web", pair]);
            scope.spawn(move || run(&[], line).printed());
        }
    });

    eventually("the program has all variables", || {
        fs::read_to_string(&output).ok().filter(|text| text == "abcd\n")
    });
}
