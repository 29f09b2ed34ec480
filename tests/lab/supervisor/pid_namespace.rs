//! Tests the command from stopping.md that runs a program in a PID namespace, both as root and as
//! an ordinary user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use rustix::process::geteuid;

use super::containment::AS_NOBODY;
use super::without_cgroups::{kill_all, start};
use crate::support::cluster::loopback_addresses;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::command::{Running, run};
use crate::support::pages::page;
use crate::support::run_cluster::RunCluster;
use crate::support::skipping::skip;

/// Calls `check` with a one-node cluster and the `unshare` wrapper from stopping.md, which goes in
/// front of the program.
///
/// This is done first as the user who runs the tests. If that user is root, it is repeated as
/// `nobody`.
fn for_each_user(check: impl Fn(RunCluster, &[&str])) {
    let text = page("contrib/doc/stopping.md").text;
    let line = text.lines().find_map(|line| line.strip_prefix("quorate run -- unshare "));
    let recipe = line.and_then(|line| line.strip_suffix(" CMD")).expect("the page has the command");

    let is_root = geteuid().is_root();
    for is_nobody in [false, true] {
        if is_nobody && !is_root {
            return skip("only root can start a program as another user");
        }

        // Only root can create a PID namespace without a user namespace.
        let flag = if is_root && !is_nobody { "" } else { "--map-current-user" };
        let script = format!("exec unshare {flag} {recipe} \"$@\"");
        let wrapper = ["sh", "-c", &script, "sh"];
        let user =
            if is_nobody { AS_NOBODY.split(' ').map(str::to_owned).collect() } else { Vec::new() };
        let prefixes: [Vec<String>; 1] = [user];

        // Check that this user may create the namespace.
        let trial = run(&prefixes[0], wrapper.into_iter().chain(["true"]));
        if trial.code != 0 {
            skip(&format!("this machine forbids process namespaces ({})", trial.stderr.trim()));
            continue;
        }

        let addresses = loopback_addresses(1);
        let mut cluster = ClusterBuilder::at(&addresses).prefixes(&prefixes).found_after(|nodes| {
            if is_nobody {
                chown(&nodes[0].home, Some(65534), Some(65534)).unwrap();
            }
        });
        cluster.start();
        cluster.await_settled();

        let stage = RunCluster::over(cluster);
        fs::write(stage.shared(), "").unwrap();
        fs::set_permissions(stage.shared(), Permissions::from_mode(0o666)).unwrap();
        check(stage, &wrapper);
    }
}

/// Runs `script` under `quorate run` and waits until it has written to the shared log. The script
/// gets the path of the log as `$0`.
fn start_script(stage: &RunCluster, wrapper: &[&str], script: &str) -> Running {
    let shared = stage.shared();
    let cmd = [wrapper, &["sh", "-c", script, shared.to_str().unwrap()]].concat();
    let client = start(stage, &[], "alpha", &[], &cmd);
    stage.await_term_after(0);
    client
}

/// F99: the test kills all of quorate's processes and restarts none. The program must die all the
/// same, because the kernel kills every process of a PID namespace when that namespace ends.
#[test]
fn a_program_in_a_pid_namespace_dies_with_the_last_process_of_quorate() {
    for_each_user(|mut stage, wrapper| {
        let script = "setsid sh -c 'echo 1 >> $0; exec sleep 600' $0 & wait";
        let client = start_script(&stage, wrapper, script);
        assert!(!stage.running_pids().is_empty());

        kill_all(&mut stage, &client);
        stage.await_all_exited();
    });
}

#[test]
fn a_program_in_a_pid_namespace_receives_sigterm_and_its_exit_code_is_passed_on() {
    for_each_user(|mut stage, wrapper| {
        let exits = [wrapper, &["sh", "-c", "exit 7"]].concat();
        assert_eq!(stage.run("alpha", &[], &exits).code, 7);

        // The script logs 1 when it starts, and 2 when it receives SIGTERM.
        let script = "trap 'echo 2 >> $0; exit' TERM; echo 1 >> $0; while :; do sleep 0.1; done";
        let mut client = start_script(&stage, wrapper, script);
        stage.cluster.stop("alpha");
        client.wait();
        assert_eq!(stage.terms(), [1, 2]);
    });
}
