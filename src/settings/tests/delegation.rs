//! Tests of the commands that hand their work to a daemon.

use quorate_settings::delegation::Delegation;
use quorate_settings::service::{self, Step};
use quorate_settings::split_words;

fn examine(line: &str) -> Option<Delegation> {
    Delegation::of(&split_words(&format!("/usr/sbin/{line}")), "/srv/my shop")
}

/// Returns the steps that the advice for `line` proposes.
fn steps_for(line: &str) -> Vec<Step> {
    let advice = examine(line).unwrap_or_else(|| panic!("{line} is accepted")).advice_for_program();
    let command = last_argument(advice.lines().last().unwrap());
    let step = command.strip_prefix("run=").unwrap_or_else(|| panic!("{advice}"));
    service::parse("app", &format!("run: {step}"), "").unwrap().run
}

/// Returns the last argument of `command`, which is in single quotes.
fn last_argument(command: &str) -> String {
    let quoted = &command[command.find('\'').unwrap() + 1..command.len() - 1];
    quoted.replace(r"'\''", "'")
}

/// R311
#[test]
fn a_container_of_a_daemon_gets_a_step_that_stops_it() {
    for line in [
        "docker run --rm -v /srv:/srv shop worker --name 'a b'",
        "docker --context remote container run shop",
        "docker -H unix:///run/docker.sock start -a shop",
        "docker compose -f shop.yaml -p shop up worker",
        "docker-compose up",
        "nerdctl --namespace shop run shop",
        "podman --remote run shop",
        "podman --url=unix:///run/podman.sock run shop",
        "podman-remote start shop",
        "sudo -n docker run shop",
        "env A=1 /usr/bin/docker compose up",
        "flock /run/shop.lock docker run shop",
        "systemctl --user start shop",
    ] {
        let steps = steps_for(line);
        assert!(matches!(&steps[..], [step] if step.has_stop()), "{line}: {steps:?}");
    }
}

/// R311
#[test]
fn a_unit_gets_a_unit_step_and_a_transient_unit_a_scope() {
    for line in [
        "systemctl start shop",
        "systemctl --wait restart shop.service",
        "rc-service shop start",
        "service shop start",
        "sv up shop",
    ] {
        assert_eq!(steps_for(line).iter().map(Step::unit).collect::<Vec<_>>(), [Some("shop")]);
    }

    let steps = steps_for("systemd-run --wait --uid shop -P /srv/worker --wait");
    let [Step::Command { command, .. }] = &steps[..] else { panic!("{steps:?}") };
    assert_eq!(command[1..], ["--scope", "--uid", "shop", "/srv/worker", "--wait"]);
}

/// R311
#[test]
fn a_command_that_does_its_work_itself_is_accepted() {
    for line in [
        "podman run --rm shop -r",
        "podman --remote=false run shop",
        "docker logs --follow run",
        "docker compose logs -f",
        "docker",
        "systemctl is-active start",
        "systemd-run --user --scope -p MemoryMax=1G /srv/worker",
        "worker docker run",
        "sh -c 'docker run --rm migrate && exec /srv/worker'",
        "sh -c '/srv/worker || systemctl start cleanup'",
        "worker sh -c 'docker run shop'",
        "timeout 1h /srv/worker start",
        "sv",
        "../../srv/service shop start",
    ] {
        assert!(examine(line).is_none(), "{line}");
    }
}

/// R311
#[test]
fn a_shell_that_ends_up_as_such_a_command_is_refused_too() {
    for line in [
        "sh -c 'docker run -e A=$A shop'",
        "bash -ec 'cd /srv && exec docker compose up 2>&1'",
        "su shop -c 'docker run shop'",
        "sudo sh -c 'exec systemctl start shop'",
    ] {
        assert!(examine(line).is_some(), "{line}");
    }
}

#[test]
fn the_step_has_no_restart_policy_and_finds_relative_paths() {
    let start_of = |line| match steps_for(line).remove(0) {
        Step::Script(script) => script.start.unwrap().join(" "),
        step => panic!("{step}"),
    };
    for line in
        ["docker run --restart always shop --restart", "docker run --restart=always shop --restart"]
    {
        let start = start_of(line);
        assert!(!start.contains("always") && start.ends_with(" shop --restart"), "{start}");
    }
    assert!(start_of("docker run -v ./data:/data shop").contains("cd '/srv/my shop'"));
}

#[test]
fn only_the_stop_of_a_local_container_can_succeed_without_its_daemon() {
    let looks_at_processes = |line| examine(line).unwrap().advice_for_program().contains("/proc");
    assert!(looks_at_processes("docker run shop") && looks_at_processes("docker compose -p a up"));
    for line in
        ["docker -H ssh://db run a", "env DOCKER_HOST=db docker run a", "podman-remote run a"]
    {
        assert!(!looks_at_processes(line), "{line}");
    }
}

#[test]
fn the_advice_hides_a_password_but_no_port() {
    let secrets = "-e DB_PASSWORD=hunter22 shop --token hunter22 postgres://shop:hunter22@db/shop";
    let advice = examine(&format!("docker run -p 8080:80 {secrets}")).unwrap().advice_for_program();
    assert!(advice.contains("8080:80") && !advice.contains("hunter22"), "{advice}");
}

/// R311
#[test]
fn a_service_file_may_start_a_container_only_in_a_step_with_start() {
    let line = "[/usr/bin/docker, run, shop]";
    for list in ["run", "backup"] {
        let text = format!("{list}:\n  command: {line}\n");
        let error = service::parse("app", &text, "app.yaml").unwrap_err().to_string();
        assert!(error.starts_with("app.yaml:2") && error.contains("service add"), "{error}");
    }
    service::parse("app", &format!("run: {{start: {line}, stop: [/bin/true]}}"), "").unwrap();
}
