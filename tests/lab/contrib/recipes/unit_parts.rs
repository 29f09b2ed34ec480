//! Tests units that consist of several processes or other units, under real init systems. The tests
//! run the hook `service`. The `unit` steps of quorate's services use the same code, so they are
//! covered too.
//!
//! An *umbrella* is a unit that has no process of its own and only starts other units. Those units
//! are its *parts*.

use super::eventually;
use super::inits::{Machine, STUBBORN, WILLING};
use crate::support::command::Outcome;

/// The `[Service]` section of a unit that stays active without running a process.
const UMBRELLA: &str = "[Service]\nType=oneshot\nExecStart=/bin/true\nRemainAfterExit=on\n";
/// Shell code for a service that exits one second after it receives SIGTERM.
const SLOW: &str = "trap \"sleep 1; exit\" TERM; while :; do sleep 0.1; done";
/// The exit code of a command that needs --force.
const NEEDS_FORCE: i32 = 107;

/// Starts the unit `name` through the hook, and asserts that the hook succeeds.
fn start(machine: &Machine, name: &str) {
    machine.hook(&format!("{name} master master cluster")).printed();
}

/// Runs the hook's `check` event for the unit `name`.
fn check(machine: &Machine, name: &str) -> Outcome {
    machine.hook(&format!("{name} check master cluster"))
}

/// Stops the unit through the hook `service`, and asserts that the unit stops without being killed.
///
/// `within 600000` lets the hook kill the unit only after 10 minutes, but `timeout` ends the hook
/// after 60 s. So the command succeeds only if no kill is needed.
fn stop(machine: &Machine, name: &str) {
    let hook = "timeout 60 /etc/quorate/hooks/service";
    machine.must(&format!("{hook} {name} within 600000 backup backup cluster"));
}

/// Writes the systemd unit file `name`.
fn write_unit(machine: &Machine, name: &str, text: &str) {
    machine.write(&format!("etc/systemd/system/{name}"), text);
}

/// Adds a systemd drop-in with `text` to the service `name`.
fn add_drop_in(machine: &Machine, name: &str, text: &str) {
    write_unit(machine, &format!("{name}.service.d/more.conf"), text);
}

/// Runs `quorate service add --dry-run` for the unit `name`.
fn try_add(machine: &Machine, name: &str) -> Outcome {
    machine.write("etc/quorate/node.yaml", "id: alpha\n");
    machine.run(&format!("quorate service add shop run.unit={name} --dry-run"))
}

/// Asserts that adding the unit `name` needs `--force`, and that the output contains `advice`.
fn assert_refused(machine: &Machine, name: &str, advice: &str) {
    let outcome = try_add(machine, name);
    assert_eq!(outcome.code, NEEDS_FORCE, "{name}: {outcome:?}");
    assert!(outcome.stdout.contains(advice), "{name}: {}", outcome.stdout);
}

#[test]
fn an_umbrella_unit_counts_as_running_or_stopped_according_to_its_part() {
    // The units are modelled on Debian's postgresql.service: `db` runs nothing itself, and starts
    // and stops the unit `server`.
    let Some(machine) = Machine::alone("systemd") else { return };
    write_unit(&machine, "db.service", &format!("[Unit]\nWants=server.service\n{UMBRELLA}"));
    machine.define("server", SLOW);
    let part = "[Unit]\nPartOf=db.service\nBefore=db.service\n[Service]\nRestart=no\n";
    add_drop_in(&machine, "server", part);

    // The unit `db` has no process of its own, and only groups the unit `server`, which is slow to
    // stop. Stopping `db` must wait for `server`, with or without the hook's option `unordered`.
    for stop_arguments in ["db", "db unordered"] {
        start(&machine, "db");
        check(&machine, "db").printed();
        stop(&machine, stop_arguments);
        assert_eq!(machine.count("server"), 0, "{stop_arguments}");
    }

    // When `server` dies, the check of the enclosing unit `db` fails. Starting `db` again restarts
    // `server`.
    start(&machine, "db");
    machine.kill("^/usr/local/bin/server");
    eventually("the check fails", || check(&machine, "db").stderr.contains("server.service"));
    start(&machine, "db");
    assert_eq!(machine.count_started("server"), 1);
}

#[test]
fn stopping_a_target_stops_its_exclusive_units_and_leaves_shared_ones_running() {
    let Some(machine) = Machine::alone("systemd") else { return };
    // The unit name `own\x2dapp` tests that systemd's escape for a hyphen is handled.
    write_unit(&machine, "shop.target", "[Unit]\nWants=own\\x2dapp.service shared.service\n");
    machine.define("app", STUBBORN);
    machine.must("mv /etc/systemd/system/app.service /etc/systemd/system/own\\x2dapp.service");
    machine.define("shared", WILLING);
    add_drop_in(&machine, "shared", "[Install]\nWantedBy=multi-user.target\n");
    machine.must("systemctl enable shared");

    start(&machine, "shop.target");
    eventually("both units run", || (machine.count("app"), machine.count("shared")) == (1, 1));
    machine.hook("shop.target within 50 backup backup cluster").printed();
    assert_eq!((machine.count("app"), machine.count("shared")), (0, 1));

    assert!(try_add(&machine, "shop.target").printed().contains("run.unit=shared.service"));
}

#[test]
fn processes_that_systemd_leaves_running_because_of_kill_mode_are_ended() {
    let Some(machine) = Machine::alone("systemd") else { return };
    machine.install("usr/local/bin/child", std::path::Path::new("/bin/sleep"));
    for mode in ["process", "none"] {
        machine.define(mode, "/usr/local/bin/child 1000 & wait");
        add_drop_in(&machine, mode, &format!("[Service]\nKillMode={mode}\n"));
        start(&machine, mode);
        eventually("the child runs", || machine.count("child") == 1);
        stop(&machine, mode);
        assert_eq!((machine.count(mode), machine.count("child")), (0, 0), "{mode}");
    }
}

#[test]
fn a_trigger_and_its_service_stop_together_whichever_is_named() {
    let Some(machine) = Machine::alone("systemd") else { return };
    for (kind, text) in [
        ("socket", "[Socket]\nListenStream=/run/shop"),
        ("timer", "[Timer]\nOnActiveSec=1h"),
        ("path", "[Path]\nPathChanged=/run/changed"),
    ] {
        // systemd links a triggering unit to the service with the same base name. For example,
        // `timer.timer` starts `timer.service`.
        let trigger = format!("{kind}.{kind}");
        let state = || machine.run(&format!("systemctl is-active {trigger}")).stdout;
        machine.define(kind, WILLING);
        write_unit(&machine, &trigger, &format!("{text}\n[Install]\nWantedBy=multi-user.target\n"));
        machine.must(&format!("systemctl enable {trigger}"));

        assert!(
            try_add(&machine, kind).printed().contains(&format!("systemctl disable {trigger}"))
        );

        for named in [kind, &trigger] {
            start(&machine, kind);
            assert_eq!(state(), "active\n", "{named}");
            stop(&machine, named);
            assert_eq!((state().trim(), machine.count(kind)), ("inactive", 0), "{named}");
        }
    }
}

#[test]
fn a_oneshot_unit_counts_as_stopped_only_when_its_stop_command_has_succeeded() {
    let Some(machine) = Machine::alone("systemd") else { return };

    // The stop command blocks until /run/go exists.
    let stop_command =
        "ExecStop=/bin/sh -c 'until [ -e /run/go ]; do sleep 0.1; done; rm /run/held'";
    write_unit(
        &machine,
        "disk.service",
        &format!("{UMBRELLA}ExecStart=/bin/touch /run/held\n{stop_command}\n"),
    );

    start(&machine, "disk");
    assert_eq!(machine.hook("disk within 50 backup backup cluster").code, 1);
    machine.write("run/go", "");
    stop(&machine, "disk");
    assert!(!machine.file("run/held").exists());

    // Delete /run/held, so that the `rm` in the stop command fails.
    start(&machine, "disk");
    machine.must("rm /run/held");
    eventually("the hook reports the failed stop command", || {
        let outcome = machine.hook("disk within 50 backup backup cluster");
        assert_eq!(outcome.code, 1);
        outcome.stderr.contains("systemctl reset-failed disk.service")
    });
    machine.must("systemctl reset-failed disk.service");
    stop(&machine, "disk");
}

#[test]
fn a_systemd_unit_that_would_not_stay_stopped_is_refused_with_an_alternative() {
    let Some(machine) = Machine::alone("systemd") else { return };
    for name in ["app", "held", "dependent"] {
        machine.define(name, WILLING);
    }
    add_drop_in(&machine, "app", "[Install]\nWantedBy=multi-user.target\n");
    add_drop_in(&machine, "dependent", "[Unit]\nRequires=quorate.service\n");
    write_unit(&machine, "empty.service", &format!("[Unit]\nWants=app.service\n{UMBRELLA}"));
    write_unit(&machine, "holder.target", "[Unit]\nUpholds=held.service\n");
    write_unit(&machine, "report.service", "[Service]\nType=oneshot\nExecStart=/bin/date\n");
    write_unit(&machine, "report.timer", "[Timer]\nOnActiveSec=1h\n");
    machine.must("systemctl enable app");
    machine.must("systemctl start holder.target report.timer");

    assert_refused(&machine, "empty", "run.unit=app.service");
    assert_refused(&machine, "held", "run.unit=holder.target");
    assert_refused(&machine, "report", "run.unit=report.timer");
    assert_refused(&machine, "dependent", "depends on quorate");
    assert_eq!(machine.hook("held within 50 backup backup cluster").code, 1);
    try_add(&machine, "holder.target").printed();

    // Adding `report.timer` is refused too if another quorate service already runs the unit that
    // the timer triggers.
    machine.write("etc/quorate/services/other.yaml", "run: {unit: report.service}\n");
    assert_refused(&machine, "report.timer", "belongs to the service other");
}

#[test]
fn stopping_an_openrc_umbrella_stops_only_the_services_that_nothing_else_needs() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("server", WILLING);
    machine.define("shared", WILLING);
    machine.define_for_openrc("db", "depend() { need server shared; }");
    machine.define_for_openrc("empty", "depend() { need shared; }");
    machine.must("rc-update add shared default");

    start(&machine, "db");
    stop(&machine, "db");
    assert_eq!((machine.count("server"), machine.count("shared")), (0, 1));

    start(&machine, "db");
    machine.kill("^/usr/local/bin/server");
    check(&machine, "db").refused(1, &["server"]);

    try_add(&machine, "db").printed();
    assert_refused(&machine, "empty", "run.unit=shared");
}

#[test]
fn under_openrc_a_process_without_its_environment_is_found_by_its_control_group() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.write("etc/rc.conf", "rc_sys=lxc\nrc_cgroup_mode=unified\n");
    machine.install("usr/local/bin/child", std::path::Path::new("/bin/sleep"));
    let script = "env -i /usr/local/bin/child 1000 & wait";
    machine.define("shop", script);

    start(&machine, "shop");
    eventually("the child runs", || machine.count("child") == 1);
    stop(&machine, "shop");
    assert_eq!(machine.count("child"), 0);

    // Stopping also succeeds after the init script was deleted.
    machine.must("rm /etc/init.d/shop");
    stop(&machine, "shop");
}

#[test]
fn a_service_of_runit_may_take_longer_to_start_than_sv_waits() {
    let Some(machine) = Machine::alone("runit") else { return };
    machine.write("etc/sv/shop/check", "#!/bin/sh\ntest -e /run/ready\n");
    // The service is ready after 9 s. By default, `sv` waits for 7 s.
    machine.define("shop", "sleep 9; : >/run/ready; while :; do sleep 1; done");
    start(&machine, "shop");
    assert!(machine.file("run/ready").exists());
}

/// R265
#[test]
fn a_unit_that_lacks_its_program_is_refused() {
    let Some(machine) = Machine::alone("systemd") else { return };
    write_unit(
        &machine,
        "shop.service",
        "[Service]\nExecStart=/usr/bin/shop-server --foreground\n",
    );
    assert_refused(&machine, "shop", "the unit shop cannot run /usr/bin/shop-server");

    machine.install("usr/bin/shop-server", std::path::Path::new("/bin/sleep"));
    try_add(&machine, "shop").printed();

    // With `RootDirectory`, the program's path is relative to a different root directory, so
    // quorate does not check whether the program exists.
    write_unit(
        &machine,
        "jail.service",
        "[Service]\nRootDirectory=/srv\nExecStart=/usr/bin/jailed\n",
    );
    try_add(&machine, "jail").printed();
}
