//! Tests `quorate service signal` with a service runner that a real init system has started.

use super::eventually;
use super::inits::{INITS, WILLING};
use super::unit_cost::machine_with_unit;
use crate::support::load::side_by_side;

const WORKER: &str = "#!/bin/sh\ntrap 'touch /run/reloaded' HUP\necho $$ >/run/worker.pid\n\
                      while :; do sleep 0.1; done\n";

/// R314
#[test]
fn a_program_gets_the_signal_and_for_a_unit_the_reload_command_is_named() {
    side_by_side(INITS, |init| {
        let Some(machine) = machine_with_unit(init, |it| it.define("app", WILLING)) else { return };
        let reload = match init {
            "openrc" => "`rc-service app reload` on alpha",
            "runit" => "`sv hup app` on alpha",
            _ => "`systemctl reload app` on alpha",
        };
        machine.run("quorate service signal shop HUP").refused(1, &[reload]);

        machine.write("usr/local/bin/worker", WORKER);
        machine.must("quorate service add queue run.command=/usr/local/bin/worker run.user=root");
        eventually("the worker runs", || machine.run("cat /run/worker.pid").stdout.ends_with('\n'));
        let pid = machine.must("cat /run/worker.pid");

        let printed = machine.must("quorate service signal queue HUP");
        assert_eq!(printed, format!("sent SIGHUP to process {} (worker) on alpha\n", pid.trim()));
        eventually("the worker has reloaded", || machine.file("run/reloaded").exists());
    });
}
