//! Slow tests of the hooks that run when a node's role changes. They extend
//! `tests/process/daemon/hooks/role_hooks.rs`.

use std::fs;

use rustix::process::Signal;

use crate::support::hooked_cluster::HookedCluster;
use crate::support::polling::eventually;

/// F103
#[test]
fn excessive_hook_output_is_read_but_only_partly_logged() {
    let mut hooked = HookedCluster::founded(1, "");
    hooked.set_hook_mode("alpha", "master", "floods");
    hooked.cluster.start();
    hooked.await_hook(0, "alpha", "master", "end");

    let log = eventually("the log mentions the omitted output", || {
        let log = hooked.cluster.nodes[0].log();
        log.contains("more bytes of its output are not logged").then_some(log)
    });
    assert!(log.len() < 200_000, "{} bytes of log", log.len());
}

/// Replaces the hooks in the master's node.yaml, reloads that file, and then calls `end` to end the
/// node's mastership. Asserts that both the old and the new `backup` hook run.
///
/// The old `master` hook creates the file `NODE.old`, which only the old `backup` hook removes. The
/// new hooks do the same with `NODE.new`.
fn assert_both_clean_up(end: fn(&mut HookedCluster, &str)) {
    let mut hooked = HookedCluster::founded(3, "");
    let place = hooked.cluster.place().to_owned();

    // Replaces the hooks in node.yaml by hooks that use the file `NODE.{version}`.
    let configure = |home: &std::path::Path, version: &str| {
        let file = format!("{}/$QUORATE_NODE.{version}", place.display());
        let text = fs::read_to_string(home.join("node.yaml")).unwrap();
        let hooks = format!(
            "hooks:\n  master: [/bin/sh, -c, 'touch {file}']\n  check: [/bin/sh, -c, 'ls {file}']\n  \
             backup: [/bin/sh, -c, 'grep -q backup && rm -f {file}']\n"
        );
        let before_hooks = text.split("hooks:").next().unwrap();
        fs::write(home.join("node.yaml"), format!("{before_hooks}{hooks}")).unwrap();
    };

    hooked.cluster.nodes.iter().for_each(|node| configure(&node.home, "old"));
    hooked.cluster.start();
    let (master, _) = hooked.cluster.await_settled();
    let has_file = |version: &str| place.join(format!("{master}.{version}")).exists();
    eventually("the old hook has run", || has_file("old").then_some(()));

    configure(&hooked.cluster.node(&master).home, "new");
    hooked.cluster.node(&master).signal(Signal::HUP);
    eventually("the new hook has run", || has_file("new").then_some(()));

    end(&mut hooked, &master);
    eventually("both files are removed", || (!has_file("old") && !has_file("new")).then_some(()));
}

#[test]
fn a_replaced_master_hook_is_cleaned_up_by_its_original_backup_hook() {
    assert_both_clean_up(|hooked, master| drop(hooked.cluster.node(master).ask(&["transfer"])));
    assert_both_clean_up(|hooked, master| hooked.cluster.crash(master));
}
