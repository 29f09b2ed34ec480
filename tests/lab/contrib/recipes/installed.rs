//! Tests a node under a real init system from installation to removal, including upgrade, rollback
//! and repair while its cluster is running.
//!
//! Each test boots a `Host`, which is one machine with three nodes. Only alpha is set up by the
//! installer. The `test_*` functions are steps that `run_life_cycle` runs between installation and
//! removal. Each step must leave alpha running.

mod host;
mod old_peers;

use self::host::{Host, NODES, ON_BRAVO};
use super::eventually;
use super::inits::INITS;

/// Installs and starts a node, runs `meanwhile`, and purges the node. Asserts that no file, user or
/// group is left behind.
fn run_life_cycle(init: &'static str, meanwhile: impl FnOnce(&Host)) {
    let Some(host) = Host::with(init) else { return };
    let before = host.tree();

    host.install("--user quorate").printed();
    host.create_cluster();
    host.start_others();
    assert!(!host.files_not_owned_by("quorate").is_empty(), "root has created the state files");

    host.start();
    host.make_alpha_master();
    host.assert_runs_as("quorate");
    host.start_dependents();

    meanwhile(&host);
    host.await_dependents();

    // `--uninstall` keeps the state directory. It also leaves a copy of the installer, which can
    // delete the state later with `--purge`.
    host.install("--uninstall").printed();
    assert!(host.machine.file("var/lib/quorate/state").exists());
    host.install("").printed();
    host.install("--uninstall").printed();
    host.machine.must("/usr/local/lib/quorate/install --uninstall --purge");

    assert!(!host.machine.file("run/quorate").exists());
    assert_eq!(host.tree(), before, "{init}");
    let names = host.machine.must("cat /etc/group /etc/passwd");
    assert!(!names.contains("quorate"), "{init}: {names}");
}

#[test]
fn a_node_under_openrc_is_installed_upgraded_repaired_and_uninstalled() {
    run_life_cycle("openrc", |host| {
        test_upgrade(host);
        test_restart_with_invalid_settings(host);
        test_repair(host);
        test_upgrade_that_needs_force(host);
    });
}

#[test]
fn a_node_under_runit_is_upgraded_and_rolled_back_after_a_broken_release() {
    run_life_cycle("runit", |host| {
        test_upgrade(host);
        test_rollback(host);
    });
}

#[test]
fn a_node_under_systemd_is_upgraded_and_rolled_back_after_a_broken_release() {
    run_life_cycle("systemd", |host| {
        test_upgrade(host);
        test_rollback(host);
    });
}

#[test]
fn a_node_that_waits_for_its_peers_is_upgraded_and_counts_as_up_unless_it_is_frozen() {
    for (init, check) in
        [("runit", "/etc/sv/quorate/check"), ("openrc", "rc-service quorate healthcheck")]
    {
        let Some(host) = Host::with(init) else { continue };
        host.install("").printed();
        host.enable_with_absent_peer();
        eventually("the waiting node passes its check", || host.machine.run(check).code == 0);
        host.ask("status").refused(75, &["state=waiting"]);

        host.simulate_new_release();
        let printed = host.install("").printed();
        assert!(printed.contains("the daemon is running again"), "{printed}");

        host.machine.must("pkill -STOP -f ^/usr/local/bin/quorate.serve");
        assert_ne!(host.machine.run(check).code, 0, "{init}");

        // A silent daemon may be a member that keeps its state in another directory.
        host.simulate_new_release();
        host.install("--wait 1").refused(75, &["its status is unknown", "Nothing was changed"]);
    }
}

#[test]
fn a_member_that_does_not_answer_is_not_restarted_for_an_upgrade() {
    let Some(host) = Host::with("runit") else { return };
    host.install("").printed();
    host.create_cluster();
    host.start();

    host.machine.must(&format!("kill -STOP {}", host.daemon_pid()));
    host.simulate_new_release();
    host.install("--wait 1").refused(75, &["its status is unknown", "Nothing was changed"]);
}

#[test]
fn the_master_steps_down_when_a_needed_voter_stops_but_not_when_it_restarts() {
    for host in INITS.into_iter().filter_map(Host::with) {
        host.install("").printed();
        host.create_cluster();
        let service = "run: {start: [/bin/true], stop: [/bin/true]}\n";
        host.machine.write("opt/bravo/services/web.yaml", service);
        host.start_other(NODES[1]);
        host.start();

        // `end_alpha` makes bravo master, runs `action`, and waits until alpha's daemon has exited.
        // The third node, charlie, is down, so bravo needs alpha for a majority.
        let end_alpha = |action: &dyn Fn()| {
            // Do not rely on alpha's status alone. After a slow restart of alpha, bravo may have
            // lost its lease while alpha still shows bravo as master. So the last condition asks
            // bravo directly, with `is-master`.
            eventually("bravo runs the service, and needs alpha", || {
                host.ask("transfer bravo");
                let status = host.ask("status --json").stdout;
                status.contains(r#""text":"running on bravo""#)
                    && status.contains(r#""have":2"#)
                    && status.contains(r#""promised_to":"bravo""#)
                    && host.machine.run(&format!("/opt/quorate is-master {ON_BRAVO}")).code == 0
            });

            let daemon_pid = host.daemon_pid();
            action();
            // Wait for the old daemon to exit. runit's `sv restart` can return before that, if the
            // old daemon was started within the current second (sv.c).
            let is_gone = || !host.machine.file("proc").join(&daemon_pid).exists();
            eventually(&format!("under {}, alpha's daemon ends", host.init), is_gone);
        };
        let has_stopped_master = || host.history().contains("too many voters are shutting down");

        // bravo is master, and needs alpha for its quorum. A restart or an upgrade of alpha is
        // brief, so bravo must stay master through both. bravo must step down only when alpha is
        // stopped.
        end_alpha(&|| drop(host.machine.order("restart", "quorate")));
        host.simulate_new_release();
        end_alpha(&|| drop(host.install("--force").printed()));

        end_alpha(&|| {
            assert!(!has_stopped_master(), "{}: {}", host.init, host.history());
            host.machine.order("stop", "quorate");
        });
        eventually(&format!("under {}, bravo stops first", host.init), has_stopped_master);
    }
}

#[test]
fn under_systemd_ping_checks_work_and_command_checks_name_the_drop_in_they_need() {
    let Some(host) = Host::with("systemd") else { return };
    host.install("").printed();
    host.create_cluster();
    host.start_others();
    host.start();

    host.machine
        .write("usr/lib/nagios/plugins/who", "#!/bin/sh\necho $(id -G; cat /proc/1/comm)\n");
    let checks = "checks: [{name: a, ping: 127.0.0.1, on: alpha},
        {name: b, command: [/usr/lib/nagios/plugins/who], on: alpha}]";
    host.machine.write("opt/new.yaml", &(host.machine.must("cat /opt/cluster.yaml") + checks));
    let probed = || host.ask("check test /opt/new.yaml --json");

    // Without the systemd drop-in checks.conf, the ping check works, but the command check cannot
    // run. Its error message names the missing drop-in.
    let before = probed();
    assert!(
        ["reply from", "checks.conf"].iter().all(|it| before.stdout.contains(it)),
        "{before:?}"
    );

    // Install the drop-in with the commands from the manual.
    let page = include_str!("../../../../contrib/doc/checks.md");
    let steps = page.lines().skip_while(|line| !line.starts_with("install ")).take(2);
    steps.flat_map(|line| line.split("&&")).for_each(|step| drop(host.machine.must(step)));
    // Now that the drop-in is installed, the command check must run. Its command prints its group
    // ids, which must be just the unprivileged 65534, and then the name of process 1.
    let after = probed();
    assert!(after.stdout.contains("\"65534 systemd\""), "{after:?}");
}

#[test]
fn under_systemd_a_hook_is_tested_with_the_restrictions_of_the_daemon() {
    let Some(host) = Host::with("systemd") else { return };
    host.install("").printed();
    host.create_cluster();
    let script = "#!/bin/sh\nsetpriv --reuid=65534 true && touch /srv/done\n";
    host.machine.write("etc/quorate/hooks/try", script);
    let settings = host.machine.must("cat /etc/quorate/node.yaml");
    let hooks = "hooks: {backup: [/etc/quorate/hooks/try]}\n";
    host.machine.write("etc/quorate/node.yaml", &(settings + hooks));
    host.start();

    // The hook needs to change its user and to write to /srv, but the shipped systemd unit forbids
    // both.
    // - `fails_with` asserts that the hook fails with `error`.
    // - `allow` installs a drop-in that permits the change of user, and adds the settings in
    //   `lines`.
    let fails_with = |error: &str| {
        let outcome = host.ask("hook test backup");
        let has_remedy = outcome.stderr.contains("hooks.conf");
        assert!(outcome.code == 1 && outcome.stderr.contains(error) && has_remedy, "{outcome:?}");
    };
    let allow = |lines: &str| {
        let text = format!("[Service]\nCapabilityBoundingSet=CAP_SETUID\n{lines}");
        host.machine.write("etc/systemd/system/quorate.service.d/hooks.conf", &text);
        host.machine.must("systemctl daemon-reload");
        host.machine.must("systemctl restart quorate");
    };

    fails_with("Operation not permitted");
    eventually("the daemon names the drop-in", || host.ask("events").stdout.contains("hooks.conf"));

    allow("");
    fails_with("Read-only file system");

    allow("ReadWritePaths=/srv\n");
    host.ask("hook test backup").printed();
}

/// Upgrades the node in place while it is master of a running cluster. Mastership must be handed
/// over, so that the other nodes need not wait for the lease to expire.
fn test_upgrade(host: &Host) {
    let daemon_pid = host.daemon_pid();
    host.simulate_new_release();
    let printed = host.install("").printed();

    assert!(printed.contains("the daemon is running again"), "{printed}");
    assert_ne!(host.daemon_pid(), daemon_pid, "{printed}");
    host.assert_runs_as("quorate");
    let history = host.history();
    assert!(history.contains("shutdown") && !history.contains("stopped responding"), "{history}");
}

/// Installs a broken release in which only `serve` fails. The installer must restore the old
/// release.
fn test_rollback(host: &Host) {
    // `--wait` is too short for a node that has just restarted to become ready.
    host.make_alpha_master();
    let script = "#!/bin/sh\n[ \"$1\" != serve ] || exit 1\nexec /opt/quorate \"$@\"\n";
    host.machine.write("opt/broken", script);
    let outcome = host.install("--wait 3 --binary /opt/broken");
    outcome.refused(1, &["did not start", "the old release is running again"]);
    host.assert_runs_as("quorate");
}

/// Verifies that OpenRC refuses a restart while node.yaml has a typo, and that the daemon keeps
/// running.
fn test_restart_with_invalid_settings(host: &Host) {
    let daemon_pid = host.daemon_pid();
    let settings = host.machine.must("cat /etc/quorate/node.yaml");

    host.machine.write("etc/quorate/node.yaml", &format!("{settings}lisen: 1\n"));
    host.machine.run("rc-service quorate restart").refused(1, &["lisen"]);
    host.machine.write("etc/quorate/node.yaml", &settings);

    host.await_dependents();
    host.ask("status").printed();
    assert_eq!(host.daemon_pid(), daemon_pid);
}

/// Gives state files to root, as if an administrator had run the daemon as root by mistake.
/// `install --repair` must correct the ownership and restart the daemon.
fn test_repair(host: &Host) {
    // The daemon needs these files only at its start. A failed write would make it give up its disk.
    host.machine.must("chown root:root /var/lib/quorate/lock /var/lib/quorate/keys/node.key");
    let daemon_pid = host.daemon_pid();
    host.install("--repair").printed();
    assert_ne!(host.daemon_pid(), daemon_pid);
    host.assert_runs_as("quorate");
}

/// Verifies that an upgrade needs `--force` if restarting this node would cost the cluster its
/// quorum.
fn test_upgrade_that_needs_force(host: &Host) {
    // The wait for "blocked" below must be ended by killing charlie, and by nothing else. A recent
    // restart also blocks a failover for a while, so first let `make_alpha_master` wait until
    // nothing does.
    host.make_alpha_master();
    host.machine.kill("^/opt/quorate.*charlie");
    eventually("a failover is blocked", || host.ask("status").stdout.contains("blocked"));

    let daemon_pid = host.daemon_pid();
    let before = host.tree();
    host.simulate_new_release();
    let refused = host.install("--wait 1");
    refused.refused(75, &["would cost mastership or quorum", "Nothing was changed"]);
    assert_eq!((host.daemon_pid(), host.tree()), (daemon_pid.clone(), before));

    host.install("--force").printed();
    assert_ne!(host.daemon_pid(), daemon_pid);
    host.assert_runs_as("quorate");
}

#[test]
fn the_only_node_of_a_cluster_is_upgraded_without_force() {
    let Some(host) = Host::with("runit") else { return };
    host.install("").printed();
    let (name, path_options) = NODES[0];
    let init = format!("/opt/quorate init {path_options}");
    let text = host
        .machine
        .must(&format!("{init} --name {name} --advertise 127.0.0.1:9901 --cluster shop"));
    host.machine.write("opt/cluster.yaml", &text);
    host.machine.must(&format!("{init} --from /opt/cluster.yaml"));
    host.start();
    eventually("the node is master", || host.ask("is-master").code == 0);

    let stranger = "setpriv --reuid=4711 --regid=4711 --clear-groups /usr/local/bin/quorate status";
    host.machine.run(stranger).refused(77, &["member of the socket's group"]);

    // Start a `quorate run`, which will keep running the old binary after the upgrade.
    host.machine.define("shop", "exec /usr/local/bin/quorate run --restart -- sleep 1000");
    host.machine.order("start", "shop");
    eventually("the program runs", || host.machine.run("pgrep -f ^sleep.1000").code == 0);
    let outdated = || host.ask("doctor --json").stdout.matches("that was replaced").count();
    assert_eq!(outdated(), 0);

    let daemon_pid = host.daemon_pid();
    host.simulate_new_release();
    let printed = host.install("").printed();
    assert!(printed.contains("only voter"), "{printed}");
    assert_ne!(host.daemon_pid(), daemon_pid, "{printed}");
    eventually("the doctor names the old `quorate run`", || outdated() == 1);
}

#[test]
fn a_non_root_daemon_creates_its_cluster_from_variables_once_root_writes_node_yaml() {
    let Some(host) = Host::with("runit") else { return };
    host.install("--user quorate").printed();
    let variables = "QUORATE_CLUSTER=shop\nQUORATE_NAME=alpha\nQUORATE_ADVERTISE=127.0.0.1:9901\n";
    host.machine.write("etc/quorate/environment", variables);

    // The daemon has no permission to create node.yaml. It prints the file's content instead, so
    // that root can install it.
    let refused = host.machine.run("env -C /etc/sv/quorate ./run");
    let (why, settings) = refused.stdout.split_once("try again:\n").expect(&refused.stdout);
    assert!(why.contains("cannot make /etc/quorate/node.yaml") && refused.code == 77, "{why}");
    assert!(!host.machine.file("var/lib/quorate/keys").exists());

    host.machine.write("etc/quorate/node.yaml", settings);
    host.start();
    host.assert_runs_as("quorate");
}

#[test]
fn a_running_daemon_is_restarted_as_a_new_user_or_else_stays_root() {
    for host in INITS.into_iter().filter_map(Host::with) {
        host.install("").printed();
        host.create_cluster();
        host.start();

        host.machine.must("chmod 600 /etc/quorate/node.yaml");
        host.install("--user quorate --force --wait 3").refused(1, &["is running again"]);
        host.assert_runs_as("root");

        host.machine.must("chmod 644 /etc/quorate/node.yaml");
        host.machine.write("etc/quorate/environment", "A= b\n");
        host.machine.must("chmod 600 /etc/quorate/environment");
        host.install("--user quorate --force").printed();
        host.assert_runs_as("quorate");

        // The daemon gets its variables from a file that only root can read.
        let daemon_pid = host.daemon_pid();
        host.machine.must(&format!("grep -zx A=b /proc/{daemon_pid}/environ"));

        host.install("--user quorate").printed();
        assert_eq!(host.daemon_pid(), daemon_pid, "{}", host.init);
    }
}

#[test]
fn a_daemon_that_no_service_manager_started_is_left_alone() {
    let Some(host) = Host::with("openrc") else { return };
    host.install("").printed();
    host.create_cluster();
    host.machine.define("byhand", "exec /usr/local/bin/quorate serve");
    host.machine.order("start", "byhand");
    eventually("the daemon responds", || host.ask("status").code == 0);

    let daemon_pid = host.daemon_pid();
    host.simulate_new_release();
    let printed = host.install("").printed();
    assert!(printed.contains("not started by the service quorate"), "{printed}");

    host.install("--uninstall").refused(75, &["stop it", "Nothing was removed"]);
    assert_eq!(host.daemon_pid(), daemon_pid);
    assert!(host.machine.file("usr/local/bin/quorate").exists());
}
