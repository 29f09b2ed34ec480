//! Tests the hook `service` under three real init systems, each in its own container. The tests
//! count the service's processes to see whether it runs.
//!
//! The hook's own arguments are `SERVICE [within MILLISECONDS]`. The daemon appends the event, the
//! node's role and the cluster's name.

use super::eventually;
use super::inits::{INITS, Machine, STUBBORN, WILLING, command};

/// Runs `test` once for each init system that can boot on this host.
fn for_each_init(test: impl Fn(&Machine, &str)) {
    for init in INITS {
        if let Some(machine) = Machine::alone(init) {
            test(&machine, init);
        }
    }
}

/// Runs the hook `service` with the arguments `words`, and asserts that it succeeds.
fn run_hook(machine: &Machine, words: &str) {
    let outcome = machine.hook(words);
    assert_eq!(outcome.code, 0, "{words}: {}{}", outcome.stdout, outcome.stderr);
}

#[test]
fn a_service_of_a_real_init_runs_on_the_master_and_nowhere_else() {
    for_each_init(|machine, init| {
        machine.define("shop", WILLING);
        run_hook(machine, "shop backup backup cluster");

        for event in ["backup", "no_quorum", "what-nobody-knows"] {
            run_hook(machine, "shop master master cluster");
            run_hook(machine, "shop master master cluster");
            assert_eq!(machine.count_started("shop"), 1, "{init} {event}");
            for _ in 0..2 {
                // Allow 60 s, because on a busy machine the stop takes longer than the hook's
                // default timeout.
                run_hook(machine, &format!("shop within 60000 {event} {event} cluster"));
                assert_eq!(machine.count("shop"), 0, "{init} {event}");
            }
        }
    });
}

#[test]
fn a_killed_service_of_a_real_init_is_not_mistaken_for_a_running_one() {
    for_each_init(|machine, init| {
        machine.define("shop", WILLING);
        run_hook(machine, "shop master master cluster");
        assert_eq!(machine.count_started("shop"), 1, "{init}");

        machine.kill("^/usr/local/bin/shop");
        run_hook(machine, "shop master master cluster");
        assert_eq!(machine.count_started("shop"), 1, "{init}");

        machine.kill("^/usr/local/bin/shop");
        run_hook(machine, "shop backup backup cluster");
        assert_eq!(machine.count("shop"), 0, "{init}");
    });
}

#[test]
fn a_service_of_a_real_init_that_is_down_is_reported_with_the_command_for_its_log() {
    for_each_init(|machine, init| {
        machine.define("shop", WILLING);
        let (log, advice) = match init {
            "openrc" => ("var/log/shop.err", "see `tail -n 20 /var/log/shop.err`"),
            "runit" => ("var/log/shop/current", "see `tail -n 20 /var/log/shop/current`"),
            _ => ("var/log/unused", "see `journalctl -n 20 -u shop`"),
        };

        // The hook's error message must point to the service's log file. It must not quote the log,
        // because a log may contain secrets.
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
    for_each_init(|machine, init| {
        machine.define("slow", STUBBORN);
        for _ in 0..2 {
            run_hook(machine, "slow master master cluster");
            assert_eq!(machine.count_started("slow"), 1, "{init}");
            run_hook(machine, "slow within 50 backup backup cluster");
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

    run_hook(&machine, "shop master master cluster");
    super::eventually("the worker and the logger run", || {
        machine.count("worker") + machine.count("logger") == 2
    });
    let logger = machine.must("pgrep -x logger");

    run_hook(&machine, "shop within 60000 backup backup cluster");
    assert_eq!((machine.count("worker"), machine.must("pgrep -x logger")), (0, logger));
}

/// Kills the runsv of the service `shop`, and waits until runsvdir has replaced it.
fn replace_runsv(machine: &Machine) {
    machine.kill("^runsv.shop");
    eventually("a new runsv runs", || machine.run("sv status shop").code == 0);
}

#[test]
fn a_service_that_has_outlived_its_runsv_is_ended_before_a_start_and_at_a_stop() {
    for program in [WILLING, STUBBORN] {
        let Some(machine) = Machine::alone("runit") else { return };
        machine.define("shop", program);

        for _ in 0..2 {
            run_hook(&machine, "shop master master cluster");
            assert_eq!(machine.count_started("shop"), 1);
            replace_runsv(&machine);
            machine.hook("shop check master cluster").refused(1, &["crashed"]);
        }

        run_hook(&machine, "shop backup backup cluster");
        assert_eq!(machine.count("shop"), 0);
    }
}

#[test]
fn a_service_whose_session_record_is_damaged_is_killed_but_not_reported_as_stopped() {
    let Some(machine) = Machine::alone("runit") else { return };
    machine.define("shop", STUBBORN);
    run_hook(&machine, "shop master master cluster");
    assert_eq!(machine.count_started("shop"), 1);

    machine.must("sed -i s/$/x/ /run/quorate-runit/shop");
    machine.hook("shop backup backup cluster").refused(1, &["/run/quorate-runit/shop", "damaged"]);
    assert_eq!(machine.count("shop"), 0);

    machine.must("rm /run/quorate-runit/shop");
    run_hook(&machine, "shop backup backup cluster");
}

#[test]
fn a_stranger_that_has_got_the_session_id_of_a_killed_runsv_is_left_alone() {
    // The stranger leads its session, or has gone into the background like a daemon.
    for ending in ["", "&"] {
        let Some(machine) = Machine::alone("runit") else { return };
        machine.install("usr/local/bin/stranger", std::path::Path::new("/bin/sleep"));
        machine.define("shop", WILLING);
        run_hook(&machine, "shop master master cluster");
        assert_eq!(machine.count_started("shop"), 1);

        let old = machine.must("pgrep -fx runsv.shop");
        let old = old.trim();
        replace_runsv(&machine);
        // The machine's /proc/sys is read-only. `ns_last_pid` affects only its own process ids.
        let script = format!(
            "set -e
             mkdir /run/proc
             mount -t proc none /run/proc
             while pkill -KILL -s {old}; do sleep 0.1; done
             echo $(({old} - 1)) >/run/proc/sys/kernel/ns_last_pid
             setsid sh -c 'exec /usr/local/bin/stranger 1000 {ending}' </dev/null >/dev/null 2>&1 &"
        );
        machine.write("reuse", &script);
        machine.must("sh /reuse");
        eventually("the stranger runs", || machine.count("stranger") == 1);
        let stranger = machine.must(&format!("pgrep -s {old} -x stranger"));

        run_hook(&machine, "shop backup backup cluster");
        assert_eq!(machine.must("pgrep -x stranger"), stranger);
    }
}

#[test]
fn a_service_that_a_real_init_does_not_know_is_not_started() {
    for_each_init(|machine, _| {
        machine.hook("nothing master master cluster").refused(1, &["nothing cannot be started"]);
    });
}

#[test]
fn a_dependency_that_was_killed_together_with_the_service_is_started_again() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("base", WILLING);
    machine.define("shop", WILLING);
    let init_script = "command_background=yes\npidfile=/run/shop.pid\ndepend() { need base; }";
    machine.define_for_openrc("shop", &format!("{init_script}\n{}", command("shop", WILLING)));

    run_hook(&machine, "shop master master cluster");
    assert_eq!((machine.count_started("base"), machine.count_started("shop")), (1, 1));

    machine.kill("^/usr/local/bin/");
    run_hook(&machine, "shop backup backup cluster");
    run_hook(&machine, "shop master master cluster");
    assert_eq!((machine.count_started("base"), machine.count_started("shop")), (1, 1));
}

#[test]
fn a_process_orphaned_by_a_killed_supervisor_is_stopped_and_never_duplicated() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("shop", WILLING);
    let init_script = format!("supervisor=supervise-daemon\n{}", command("shop", WILLING));
    machine.define_for_openrc("shop", &init_script);

    for event in ["master", "backup", "master", "master", "backup"] {
        run_hook(&machine, &format!("shop {event} {event} cluster"));
        if event == "master" {
            assert_eq!(machine.count_started("shop"), 1);
            machine.kill("^supervise-daemon");
        }
        assert_eq!(machine.count("shop"), usize::from(event == "master"), "{event}");
    }
}

#[test]
fn an_openrc_service_without_a_known_pid_is_stopped_only_by_its_own_script() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("shop", WILLING);
    // This init script writes no pid file, and its stop waits until the file /run/enough exists.
    let how = "start() { start-stop-daemon --start --background --exec /usr/local/bin/shop -- \
               -c 'while :; do sleep 1; done'; }\n\
               stop() { until [ -e /run/enough ]; do sleep 0.1; done; \
               pkill -f ^/usr/local/bin/shop; }";
    machine.define_for_openrc("shop", how);

    run_hook(&machine, "shop master master cluster");
    machine.hook("shop within 50 backup backup cluster").refused(1, &["shop still runs"]);
    assert_eq!(machine.count_started("shop"), 1);

    machine.write("run/enough", "");
    run_hook(&machine, "shop within 60000 backup backup cluster");
    assert_eq!(machine.count("shop"), 0);
}

/// OpenRC can start a unit by itself, for example after a restart of the network. The hook
/// `service` may therefore be asked to stop a unit that is still starting.
#[test]
fn a_unit_that_openrc_is_starting_is_stopped_by_its_script_once_it_has_started() {
    let Some(machine) = Machine::alone("openrc") else { return };
    machine.define("shop", WILLING);
    // These OpenRC functions keep the unit in the state "starting" until its status has been
    // queried three times, so that the hook is sure to see that state. `stop_pre` creates a marker
    // file, which later proves that the unit was stopped by its init script rather than killed.
    let functions = "status() { echo >>/run/asked; default_status; }\n\
                     start_post() { : >/run/asked; touch /run/starting\n\
                     until [ $(wc -l </run/asked) -ge 3 ]; do sleep 0.1; done; }\n\
                     stop_pre() { touch /run/stopped-by-script; }\n";
    machine.write("etc/conf.d/shop", functions);
    machine.write("begin", "#!/bin/sh\nsetsid rc-service shop start >/dev/null 2>&1 &\n");
    machine.must("/begin");
    eventually("the unit is starting", || machine.file("run/starting").exists());

    run_hook(&machine, "shop within 60000 backup backup cluster");
    assert_eq!(machine.count("shop"), 0);
    assert!(machine.file("run/stopped-by-script").exists());
}
