//! Tests programs that fail under a real systemd. The status must show the cause, but not the
//! program's log, which stays on the node.

use super::eventually;
use super::inits::Machine;

/// The message that the failing test program prints to its standard error.
const COMPLAINT: &str = "bad option at line 1";

/// Starts journald and sends the units' output to it. The test machine's systemd has no stock
/// units, and discards all output by default.
pub(super) fn start_journal(machine: &Machine) {
    let journal = "[Service]\nType=notify\nExecStart=/usr/lib/systemd/systemd-journald\n";
    machine.write("etc/systemd/system/systemd-journald.service", journal);
    // systemd sends its own messages only if this unit runs too (`manager_journal_is_running`).
    let socket = "[Socket]\nListenDatagram=/run/systemd/journal/socket\nPassCredentials=yes\n";
    machine.write("etc/systemd/system/systemd-journald.socket", socket);
    for unit in ["app", "quorate-services"] {
        let path = format!("etc/systemd/system/{unit}.service.d/journal.conf");
        machine.write(&path, "[Service]\nStandardOutput=journal\n");
    }
    machine.write("etc/machine-id", "0123456789abcdef0123456789abcdef\n");
    machine.must("systemctl daemon-reload");
    machine.must("systemctl start systemd-journald.socket systemd-journald");
}

#[test]
fn the_command_that_status_suggests_shows_the_error_output_of_a_unit_or_program() {
    let Some(machine) = Machine::alone("systemd") else { return };
    start_journal(&machine);
    machine.found_single_node_cluster();
    machine.must("quorate init-files systemd --root /");

    // Define two services that fail: `dns` runs a unit, and `web` runs a command.
    machine.write("usr/local/bin/app", &format!("#!/bin/sh\necho $1: {COMPLAINT} >&2\nexit 1\n"));
    let unit = "[Service]\nExecStartPre=/usr/local/bin/app dns\nExecStart=/bin/sleep 1000\n";
    machine.write("etc/systemd/system/app.service", unit);
    machine.write("etc/quorate/services/dns.yaml", "run: {unit: app}\n");
    machine.write("etc/quorate/services/web.yaml", "run: {command: [/usr/local/bin/app, web]}\n");
    machine.must("systemctl start quorate quorate-services");

    for (name, why) in
        [("dns", "unit app did not start"), ("web", "/usr/local/bin/app exited with code 1")]
    {
        let cause = format!("\n{name} failed on alpha: {why}\n");
        let suggested_command = format!("quorate service test {name}");
        eventually(&cause, || {
            let status = machine.run("quorate status").stdout;
            status.contains(&cause) && status.contains(&suggested_command)
        });
        eventually(&suggested_command, || {
            machine.run(&suggested_command).stdout.contains(&format!("{name}: {COMPLAINT}"))
        });
    }

    assert!(!machine.run("quorate status --json").stdout.contains(COMPLAINT));
}
