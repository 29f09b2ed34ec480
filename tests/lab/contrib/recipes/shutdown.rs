//! Tests that the daemon tells a shutdown of its machine from its own exit (R309). The test of
//! containers has the case of systemd, with a second machine.

use std::fs;

use super::inits::Machine;

/// Stops a daemon whose service cannot be stopped, first by itself and then after the command `$1`.
/// Prints how often the daemon has left its cleanup to a shutdown.
const SCRIPT: &str = r#"#!/bin/sh -e
mkdir -p /etc/quorate/services
echo 'run: {start: [/bin/touch, /run/held], stop: [/bin/false]}' > /etc/quorate/services/disk.yaml
for shut_down in true "$1"; do
    rm -f /run/held
    quorate serve 2> /run/log &
    until [ -e /run/held ]; do sleep 0.1; done
    $shut_down > /dev/null 2>&1
    kill $!; wait $! || true
    grep -c 'left to the shutdown' /run/log || true
done
"#;

#[test]
fn a_failed_stop_is_left_to_the_machine_only_if_openrc_or_runit_shuts_it_down() {
    // The lab's runit has no stages, so a script of the same name stands in for the third.
    for (init, shut_down) in [("openrc", "openrc shutdown"), ("runit", "setsid -f /etc/runit/3")] {
        let Some(machine) = Machine::alone(init) else { return };
        machine.found_single_node_cluster();
        machine.write("etc/runit/3", "#!/bin/sh\nsleep 600; exit\n");
        machine.write("usr/local/bin/stop-twice", &SCRIPT.replace("$1", shut_down));

        let log = || fs::read_to_string(machine.file("run/log")).unwrap_or_default();
        assert_eq!(machine.must("stop-twice"), "0\n1\n", "{init}: {}", log());
    }
}
