//! A program that fails under a real systemd: the status has the cause, and only its node has the log.

use super::eventually;
use super::inits::Machine;

const COMPLAINT: &str = "bad option at line 1";

/// The lab's systemd has no units of its own, and discards all output.
fn start_journal(machine: &Machine) {
    let journal = "[Service]\nType=notify\nExecStart=/usr/lib/systemd/systemd-journald\n";
    machine.write("etc/systemd/system/systemd-journald.service", journal);
    for unit in ["app", "quorate-services"] {
        let path = format!("etc/systemd/system/{unit}.service.d/journal.conf");
        machine.write(&path, "[Service]\nStandardOutput=journal\n");
    }
    machine.write("etc/machine-id", "0123456789abcdef0123456789abcdef\n");
    machine.must("systemctl daemon-reload");
    machine.must("systemctl start systemd-journald");
}

#[test]
fn the_command_that_the_status_advises_shows_the_complaint_of_a_unit_or_a_program() {
    let Some(machine) = Machine::alone("systemd") else { return };
    start_journal(&machine);
    machine.must("ip link set lo up");
    let line = machine.must("quorate init --name alpha --advertise 127.0.0.1:9901 --cluster shop");
    machine.write("etc/quorate/cluster.yaml", &line);
    machine.must("quorate init --from /etc/quorate/cluster.yaml");
    machine.must("quorate init-files systemd --root /");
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
        let test = format!("quorate service test {name}");
        eventually(&cause, || {
            let status = machine.run("quorate status").stdout;
            status.contains(&cause) && status.contains(&test)
        });
        eventually(&test, || machine.run(&test).stdout.contains(&format!("{name}: {COMPLAINT}")));
    }
    assert!(!machine.run("quorate status --json").stdout.contains(COMPLAINT));
}
