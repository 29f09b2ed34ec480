//! Slow tests that extend `tests/process/daemon/hooks/role_hooks.rs`.

use std::fs;

use rustix::process::Signal;

use crate::support::hooked_cluster::HookedCluster;
use crate::support::polling::eventually;

/// F103
#[test]
fn a_hook_that_floods_is_read_and_not_logged() {
    let mut hooked = HookedCluster::founded(1, "");
    hooked.let_it("alpha", "master", "floods");
    hooked.cluster.start();
    hooked.waits_for(0, "alpha", "master", "end");
    let log = eventually("the log owns up", || {
        let log = hooked.cluster.nodes[0].log();
        log.contains("more bytes of its output are not logged").then_some(log)
    });
    assert!(log.len() < 200_000, "{} bytes of log", log.len());
}

/// Each node holds a file with the name in its hooks. The master's hooks are replaced by a reload.
fn undoes_replaced_hooks(end: fn(&mut HookedCluster, &str)) {
    let mut hooked = HookedCluster::founded(3, "");
    let place = hooked.cluster.place().to_owned();
    let configure = |home: &std::path::Path, name: &str| {
        let file = format!("{}/$QUORATE_NODE.{name}", place.display());
        let text = fs::read_to_string(home.join("node.yaml")).unwrap();
        let hooks = format!(
            "hooks:\n  master: [/bin/sh, -c, 'touch {file}']\n  check: [/bin/sh, -c, 'ls {file}']\n  \
             backup: [/bin/sh, -c, 'grep -q backup && rm -f {file}']\n"
        );
        let rest = text.split("hooks:").next().unwrap();
        fs::write(home.join("node.yaml"), format!("{rest}{hooks}")).unwrap();
    };
    hooked.cluster.nodes.iter().for_each(|node| configure(&node.home, "old"));
    hooked.cluster.start();
    let (master, _) = hooked.cluster.settles();
    let holds = |name: &str| place.join(format!("{master}.{name}")).exists();
    eventually("the old hook has run", || holds("old").then_some(()));
    configure(&hooked.cluster.node(&master).home, "new");
    hooked.cluster.node(&master).signal(Signal::HUP);
    eventually("the new hook has run", || holds("new").then_some(()));
    end(&mut hooked, &master);
    eventually("both are undone", || (!holds("old") && !holds("new")).then_some(()));
}

#[test]
fn what_a_replaced_master_hook_did_is_undone_by_the_backup_hook_that_belonged_to_it() {
    undoes_replaced_hooks(|hooked, master| drop(hooked.cluster.node(master).ask(&["transfer"])));
    undoes_replaced_hooks(|hooked, master| hooked.cluster.crash(master));
}
