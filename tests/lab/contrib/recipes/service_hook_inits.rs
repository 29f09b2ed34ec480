//! The hook `service` under three real inits, each in a container of its own. The processes are
//! counted.

use super::eventually;
use super::inits::{INITS, Machine, STUBBORN, WILLING, command};

/// Runs a test under every init that there is.
fn each(test: impl Fn(&Machine, &str)) {
    for init in INITS {
        if let Some(machine) = Machine::alone(init) {
            test(&machine, init);
        }
    }
}

fn told(machine: &Machine, words: &str) {
    let outcome = machine.hook(words);
    assert_eq!(outcome.code, 0, "{words}: {}{}", outcome.stdout, outcome.stderr);
}

#[test]
fn a_service_of_a_real_init_runs_on_the_master_and_nowhere_else() {
    each(|machine, init| {
        machine.define("shop", WILLING);
        told(machine, "shop backup backup cluster");
        for event in ["backup", "no_quorum", "what-nobody-knows"] {
            told(machine, "shop master master cluster");
            told(machine, "shop master master cluster");
            assert_eq!(machine.count_started("shop"), 1, "{init} {event}");
            for _ in 0..2 {
                // On a busy machine it takes longer to die than a hook of a node may wait.
                told(machine, &format!("shop within 60000 {event} {event} cluster"));
                assert_eq!(machine.count("shop"), 0, "{init} {event}");
            }
        }
    });
}

#[test]
fn a_service_of_a_real_init_that_was_killed_is_not_taken_for_one_that_runs() {
    each(|machine, init| {
        machine.define("shop", WILLING);
        told(machine, "shop master master cluster");
        assert_eq!(machine.count_started("shop"), 1, "{init}");
        machine.kill("^/usr/local/bin/shop");
        told(machine, "shop master master cluster");
        assert_eq!(machine.count_started("shop"), 1, "{init}");
        machine.kill("^/usr/local/bin/shop");
        told(machine, "shop backup backup cluster");
        assert_eq!(machine.count("shop"), 0, "{init}");
    });
}

#[test]
fn a_service_of_a_real_init_that_is_down_is_reported_with_the_command_for_its_log() {
    each(|machine, init| {
        machine.define("shop", WILLING);
        let (log, advice) = match init {
            "openrc" => ("var/log/shop.err", "see `tail -n 20 /var/log/shop.err`"),
            "runit" => ("var/log/shop/current", "see `tail -n 20 /var/log/shop/current`"),
            _ => ("var/log/unused", "see `journalctl -n 20 -u shop`"),
        };
        machine.write(log, "password=secret\n");
        machine.write("etc/conf.d/shop", "error_log=\"/var/log/${RC_SVCNAME}.err\"\n");
        let outcome = machine.hook("shop check");
        outcome.refused(1, &["shop should run and is: stopped", advice]);
        assert!(!outcome.stderr.contains("secret"), "{}", outcome.stderr);
    });
}

/// F89
#[test]
fn a_service_of_a_real_init_that_does_not_stop_is_killed() {
    each(|machine, init| {
        machine.define("slow", STUBBORN);
        for _ in 0..2 {
            told(machine, "slow master master cluster");
            assert_eq!(machine.count_started("slow"), 1, "{init}");
            told(machine, "slow within 50 backup backup cluster");
            assert_eq!(machine.count("slow"), 0, "{init}");
        }
    });
}

#[test]
fn the_workers_of_a_service_of_runit_are_killed_with_it_and_its_logger_is_not() {
    let Some(machine) = Machine::alone("runit") else { return };
    machine.write("etc/sv/shop/log/run", "#!/bin/sh\nexec /usr/local/bin/logger 1000\n");
    for name in ["worker", "logger"] {
        machine.install(&format!("usr/local/bin/{name}"), std::path::Path::new("/bin/sleep"));
    }
    machine.define("shop", "/usr/local/bin/worker 1000 & wait");
    told(&machine, "shop master master cluster");
    super::eventually("both run", || machine.count("worker") + machine.count("logger") == 2);
    let logger = machine.must("pgrep -x logger");
    told(&machine, "shop within 60000 backup backup cluster");
    assert_eq!((machine.count("worker"), machine.must("pgrep -x logger")), (0, logger));
}

#[test]
fn a_service_that_a_real_init_does_not_know_is_not_started() {
    each(|machine, _| {
        machine.hook("nothing master master cluster").refused(1, &["nothing cannot be started"]);
    });
}

#[test]
fn what_a_service_needs_and_was_killed_with_it_is_started_again() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("base", WILLING);
    machine.define("shop", WILLING);
    let how = "command_background=yes\npidfile=/run/shop.pid\ndepend() { need base; }";
    machine.define_for_openrc("shop", &format!("{how}\n{}", command("shop", WILLING)));
    told(&machine, "shop master master cluster");
    assert_eq!((machine.count_started("base"), machine.count_started("shop")), (1, 1));
    machine.kill("^/usr/local/bin/");
    told(&machine, "shop backup backup cluster");
    told(&machine, "shop master master cluster");
    assert_eq!((machine.count_started("base"), machine.count_started("shop")), (1, 1));
}

#[test]
fn what_a_killed_supervisor_leaves_running_is_ended_and_never_doubled() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("shop", WILLING);
    let how = format!("supervisor=supervise-daemon\n{}", command("shop", WILLING));
    machine.define_for_openrc("shop", &how);
    for event in ["master", "backup", "master", "master", "backup"] {
        told(&machine, &format!("shop {event} {event} cluster"));
        if event == "master" {
            assert_eq!(machine.count_started("shop"), 1);
            machine.kill("^supervise-daemon");
        }
        assert_eq!(machine.count("shop"), usize::from(event == "master"), "{event}");
    }
}

#[test]
fn a_service_whose_process_openrc_does_not_know_is_left_to_its_own_stop() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("shop", WILLING);
    let how = "start() { start-stop-daemon --start --background --exec /usr/local/bin/shop -- \
               -c 'while :; do sleep 1; done'; }\n\
               stop() { until [ -e /run/enough ]; do sleep 0.1; done; \
               pkill -f ^/usr/local/bin/shop; }";
    machine.define_for_openrc("shop", how);
    told(&machine, "shop master master cluster");
    machine.hook("shop within 50 backup backup cluster").refused(1, &["shop still runs"]);
    assert_eq!(machine.count_started("shop"), 1);
    machine.write("run/enough", "");
    told(&machine, "shop within 60000 backup backup cluster");
    assert_eq!(machine.count("shop"), 0);
}

/// OpenRC starts a unit again by itself, for example after a restart of the network.
#[test]
fn a_unit_that_openrc_is_starting_is_stopped_by_its_script_once_it_has_started() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("shop", WILLING);
    // The start lasts until the hook has asked for the status three times.
    let functions = "status() { echo >>/run/asked; default_status; }\n\
                     start_post() { : >/run/asked; touch /run/starting\n\
                     until [ $(wc -l </run/asked) -ge 3 ]; do sleep 0.1; done; }\n\
                     stop_pre() { touch /run/stopped-by-script; }\n";
    machine.write("etc/conf.d/shop", functions);
    machine.write("begin", "#!/bin/sh\nsetsid rc-service shop start >/dev/null 2>&1 &\n");
    machine.must("/begin");
    eventually("the unit is starting", || machine.file("run/starting").exists());

    told(&machine, "shop within 60000 backup backup cluster");
    assert_eq!(machine.count("shop"), 0);
    assert!(machine.file("run/stopped-by-script").exists());
}
