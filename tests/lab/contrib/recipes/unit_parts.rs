//! Units that are more than one process with one name, under real inits. The hook
//! `service` and the steps of a service share this code.

use super::eventually;
use super::inits::{Machine, STUBBORN, WILLING};
use crate::support::command::Outcome;

const UMBRELLA: &str = "[Service]\nType=oneshot\nExecStart=/bin/true\nRemainAfterExit=on\n";
/// Ends a second after it is asked to.
const SLOW: &str = "trap \"sleep 1; exit\" TERM; while :; do sleep 0.1; done";
/// The exit code of a command that needs --force.
const NEEDS_FORCE: i32 = 107;

fn start(machine: &Machine, name: &str) {
    machine.hook(&format!("{name} master master cluster")).printed();
}

fn check(machine: &Machine, name: &str) -> Outcome {
    machine.hook(&format!("{name} check master cluster"))
}

/// Fails the test if the unit had to be killed.
fn stop(machine: &Machine, name: &str) {
    let hook = "timeout 60 /etc/quorate/hooks/service";
    machine.must(&format!("{hook} {name} within 600000 backup backup cluster"));
}

fn unit(machine: &Machine, name: &str, text: &str) {
    machine.write(&format!("etc/systemd/system/{name}"), text);
}

fn extend(machine: &Machine, name: &str, text: &str) {
    unit(machine, &format!("{name}.service.d/more.conf"), text);
}

fn add(machine: &Machine, name: &str) -> Outcome {
    machine.write("etc/quorate/node.yaml", "id: alpha\n");
    machine.run(&format!("quorate service add shop run.unit={name} --dry-run"))
}

fn is_refused(machine: &Machine, name: &str, advice: &str) {
    let outcome = add(machine, name);
    assert_eq!(outcome.code, NEEDS_FORCE, "{name}: {outcome:?}");
    assert!(outcome.stdout.contains(advice), "{name}: {}", outcome.stdout);
}

#[test]
fn an_umbrella_runs_while_its_part_runs_and_is_stopped_when_that_has_ended() {
    // The units have the form of Debian's postgresql.service.
    let Some(machine) = Machine::alone("systemd") else { return };
    unit(&machine, "db.service", &format!("[Unit]\nWants=server.service\n{UMBRELLA}"));
    machine.define("server", SLOW);
    let part = "[Unit]\nPartOf=db.service\nBefore=db.service\n[Service]\nRestart=no\n";
    extend(&machine, "server", part);
    for words in ["db", "db unordered"] {
        start(&machine, "db");
        check(&machine, "db").printed();
        stop(&machine, words);
        assert_eq!(machine.count("server"), 0, "{words}");
    }
    start(&machine, "db");
    machine.kill("^/usr/local/bin/server");
    eventually("the check fails", || check(&machine, "db").stderr.contains("server.service"));
    start(&machine, "db");
    assert_eq!(machine.count_started("server"), 1);
}

#[test]
fn a_target_takes_along_what_only_it_starts_and_leaves_what_others_need() {
    let Some(machine) = Machine::alone("systemd") else { return };
    unit(&machine, "shop.target", "[Unit]\nWants=own\\x2dapp.service shared.service\n");
    machine.define("app", STUBBORN);
    machine.must("mv /etc/systemd/system/app.service /etc/systemd/system/own\\x2dapp.service");
    machine.define("shared", WILLING);
    extend(&machine, "shared", "[Install]\nWantedBy=multi-user.target\n");
    machine.must("systemctl enable shared");
    start(&machine, "shop.target");
    eventually("both run", || (machine.count("app"), machine.count("shared")) == (1, 1));
    machine.hook("shop.target within 50 backup backup cluster").printed();
    assert_eq!((machine.count("app"), machine.count("shared")), (0, 1));
    assert!(add(&machine, "shop.target").printed().contains("run.unit=shared.service"));
}

#[test]
fn the_processes_that_a_kill_mode_spares_are_ended() {
    let Some(machine) = Machine::alone("systemd") else { return };
    machine.install("usr/local/bin/child", std::path::Path::new("/bin/sleep"));
    for mode in ["process", "none"] {
        machine.define(mode, "/usr/local/bin/child 1000 & wait");
        extend(&machine, mode, &format!("[Service]\nKillMode={mode}\n"));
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
        let trigger = format!("{kind}.{kind}");
        let state = || machine.run(&format!("systemctl is-active {trigger}")).stdout;
        machine.define(kind, WILLING);
        unit(&machine, &trigger, &format!("{text}\n[Install]\nWantedBy=multi-user.target\n"));
        machine.must(&format!("systemctl enable {trigger}"));
        assert!(add(&machine, kind).printed().contains(&format!("systemctl disable {trigger}")));
        for named in [kind, &trigger] {
            start(&machine, kind);
            assert_eq!(state(), "active\n", "{named}");
            stop(&machine, named);
            assert_eq!((state().trim(), machine.count(kind)), ("inactive", 0), "{named}");
        }
    }
}

#[test]
fn a_oneshot_unit_is_stopped_only_when_its_own_stop_has_succeeded() {
    let Some(machine) = Machine::alone("systemd") else { return };
    let stops = "ExecStop=/bin/sh -c 'until [ -e /run/go ]; do sleep 0.1; done; rm /run/held'";
    unit(&machine, "disk.service", &format!("{UMBRELLA}ExecStart=/bin/touch /run/held\n{stops}\n"));
    start(&machine, "disk");
    assert_eq!(machine.hook("disk within 50 backup backup cluster").code, 1);
    machine.write("run/go", "");
    stop(&machine, "disk");
    assert!(!machine.file("run/held").exists());

    start(&machine, "disk");
    machine.must("rm /run/held");
    eventually("its stop has failed", || {
        let outcome = machine.hook("disk within 50 backup backup cluster");
        assert_eq!(outcome.code, 1);
        outcome.stderr.contains("systemctl reset-failed disk.service")
    });
    machine.must("systemctl reset-failed disk.service");
    stop(&machine, "disk");
}

#[test]
fn a_unit_of_systemd_that_would_not_stay_stopped_is_refused_with_the_one_to_use() {
    let Some(machine) = Machine::alone("systemd") else { return };
    for name in ["app", "held", "dependent"] {
        machine.define(name, WILLING);
    }
    extend(&machine, "app", "[Install]\nWantedBy=multi-user.target\n");
    extend(&machine, "dependent", "[Unit]\nRequires=quorate.service\n");
    unit(&machine, "empty.service", &format!("[Unit]\nWants=app.service\n{UMBRELLA}"));
    unit(&machine, "holder.target", "[Unit]\nUpholds=held.service\n");
    unit(&machine, "report.service", "[Service]\nType=oneshot\nExecStart=/bin/date\n");
    unit(&machine, "report.timer", "[Timer]\nOnActiveSec=1h\n");
    machine.must("systemctl enable app");
    machine.must("systemctl start holder.target report.timer");
    is_refused(&machine, "empty", "run.unit=app.service");
    is_refused(&machine, "held", "run.unit=holder.target");
    is_refused(&machine, "report", "run.unit=report.timer");
    is_refused(&machine, "dependent", "depends on quorate");
    assert_eq!(machine.hook("held within 50 backup backup cluster").code, 1);
    add(&machine, "holder.target").printed();
    machine.write("etc/quorate/services/other.yaml", "run: {unit: report.service}\n");
    is_refused(&machine, "report.timer", "belongs to the service other");
}

#[test]
fn an_umbrella_of_openrc_takes_along_what_only_it_needs() {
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
    add(&machine, "db").printed();
    is_refused(&machine, "empty", "run.unit=shared");
}

#[test]
fn under_openrc_a_process_without_its_environment_is_found_by_its_control_group() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.write("etc/rc.conf", "rc_sys=lxc\nrc_cgroup_mode=unified\n");
    machine.install("usr/local/bin/child", std::path::Path::new("/bin/sleep"));
    let deeds = "env -i /usr/local/bin/child 1000 & wait";
    machine.define("shop", deeds);
    start(&machine, "shop");
    eventually("the child runs", || machine.count("child") == 1);
    stop(&machine, "shop");
    assert_eq!(machine.count("child"), 0);
    machine.must("rm /etc/init.d/shop");
    stop(&machine, "shop");
}

#[test]
fn a_service_of_runit_may_take_longer_to_start_than_sv_waits() {
    let Some(machine) = Machine::alone("runit") else { return };
    machine.write("etc/sv/shop/check", "#!/bin/sh\ntest -e /run/ready\n");
    machine.define("shop", "sleep 9; : >/run/ready; while :; do sleep 1; done");
    start(&machine, "shop");
    assert!(machine.file("run/ready").exists());
}

/// R265
#[test]
fn a_unit_that_lacks_its_program_is_refused() {
    let Some(machine) = Machine::alone("systemd") else { return };
    unit(&machine, "shop.service", "[Service]\nExecStart=/usr/bin/shop-server --foreground\n");
    is_refused(&machine, "shop", "the unit shop cannot run /usr/bin/shop-server");
    machine.install("usr/bin/shop-server", std::path::Path::new("/bin/sleep"));
    add(&machine, "shop").printed();
    unit(&machine, "jail.service", "[Service]\nRootDirectory=/srv\nExecStart=/usr/bin/jailed\n");
    add(&machine, "jail").printed();
}
