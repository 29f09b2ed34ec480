//! Tests of the commands that hand their work to a daemon.

use quorate_settings::delegation::Delegation;
use quorate_settings::service::{self, Step};
use quorate_settings::split_words;

fn examine(line: &str) -> Option<Delegation> {
    Delegation::of(&split_words(&format!("/usr/sbin/{line}")), "/srv/my shop")
}

/// Returns the steps that the advice for `line` proposes.
fn steps_for(line: &str) -> Vec<Step> {
    let advice = examine(line).unwrap_or_else(|| panic!("{line} is accepted")).advice();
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
        "timeout 1h /srv/worker start",
        "sv",
        "../../srv/service shop start",
    ] {
        assert!(examine(line).is_none(), "{line}");
    }
}

#[test]
fn the_advice_hides_a_password_but_no_port() {
    let secrets = "-e DB_PASSWORD=hunter22 shop --token hunter22 postgres://shop:hunter22@db/shop";
    let advice = examine(&format!("docker run -p 8080:80 {secrets}")).unwrap().advice();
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
