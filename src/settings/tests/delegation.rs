//! Tests of the commands that hand their work to a daemon.

use std::path::Path;

use quorate_settings::delegation::Delegation;
use quorate_settings::delegation::script::ShellScript;
use quorate_settings::service::{self, Step};
use quorate_settings::split_words;

fn words(line: &str) -> Vec<String> {
    split_words(&format!("/usr/sbin/{line}"))
}

fn examine(line: &str) -> Option<Delegation> {
    Delegation::of_step(&words(line))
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
fn a_line_that_quorate_can_own_is_a_program_of_a_step_but_not_of_quorate_run() {
    for line in [
        "docker run --rm -v /srv:/srv shop worker --name 'a b'",
        "docker -H unix:///run/docker.sock container run -d shop",
        "docker compose -f shop.yaml -p shop up worker",
        "docker-compose up -d",
        "podman run --rm shop -r",
        "podman --remote=false run shop",
        "podman compose up",
        "podman-compose up",
    ] {
        assert!(examine(line).is_none(), "{line}");
        let advice = Delegation::of_command(&words(line)).unwrap().advice_for_program();
        assert!(advice.contains("quorate serve --"), "{line}: {advice}");
    }
}

/// R311
#[test]
fn what_quorate_cannot_own_is_refused_with_one_line_that_names_what_to_type() {
    for (line, wanted) in [
        ("docker -H ssh://db run shop", "machine of the engine"),
        ("docker-compose --host=tcp://db:2375 up", "machine of the engine"),
        ("podman --remote run shop", "machine of the engine"),
        ("podman --url=unix:///run/podman.sock run shop", "machine of the engine"),
        ("podman-remote run shop", "machine of the engine"),
        ("docker start -a shop", "`docker run IMAGE …`"),
        ("podman container exec shop worker", "`podman run IMAGE …`"),
        ("docker compose run worker", "`docker compose up SERVICE`"),
        ("nerdctl --namespace shop run shop", "`docker run …` or `podman run …`"),
        ("sudo -n docker run -e PASSWORD=hunter22 shop", "`docker run …` itself"),
        ("env A=1 /usr/bin/docker compose up", "`docker compose up …` itself"),
        ("flock /run/shop.lock podman run -p 80:80 shop", "`podman run …` itself"),
    ] {
        let advice = examine(line).unwrap_or_else(|| panic!("{line}")).advice_for_program();
        assert!(advice.contains(wanted), "{line}: {advice}");
        assert!(!advice.contains('\n') && !advice.contains("hunter22"), "{line}: {advice}");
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

    assert!(steps_for("systemctl --user start shop")[0].has_stop());

    let steps = steps_for("systemd-run --wait --uid shop -P /srv/worker --wait");
    let [Step::Command { command, .. }] = &steps[..] else { panic!("{steps:?}") };
    assert_eq!(command[1..], ["--scope", "--uid", "shop", "/srv/worker", "--wait"]);
}

/// R311
#[test]
fn a_command_that_does_its_work_itself_is_accepted() {
    for line in [
        "nice podman run --rm shop",
        "sh -c 'exec podman run --rm shop'",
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
        "sh -c 'cd /srv && docker compose up'",
        "su shop -c 'docker run shop'",
        "sudo sh -c 'exec systemctl start shop'",
    ] {
        assert!(examine(line).is_some(), "{line}");
    }
}

#[test]
fn the_advice_hides_a_password() {
    let advice = examine("systemd-run /srv/worker --token hunter22").unwrap().advice_for_program();
    assert!(advice.contains("/srv/worker") && !advice.contains("hunter22"), "{advice}");
}

/// R311
#[test]
fn a_script_is_refused_only_if_its_whole_work_is_certain_to_escape() {
    let folder = tempfile::tempdir().unwrap();
    for (text, is_refused) in [
        (
            "#!/bin/sh\nset -e\nexec >>log 2>&1\nexec docker run \\\n  shop sh -c 'a; b' # it\n",
            true,
        ),
        ("#!/usr/bin/env bash\n# exec worker\ndocker compose up\n\n", true),
        ("#!/bin/sh\n[ -x worker ] && exec ./worker\nexec docker run shop\n", false),
        ("#!/bin/sh\ndocker run --rm migrate\nexec ./worker\n", false),
        ("#!/bin/sh\nwhile read task; do docker run shop $task; done\n", false),
        ("#!/usr/bin/python3\nexec docker run shop\n", false),
    ] {
        std::fs::write(folder.path().join("start"), text).unwrap();
        let found = Delegation::in_script(&["./start".to_owned()], folder.path());
        assert_eq!(found.is_some(), is_refused, "{text}");
    }
}

/// R311
#[test]
fn a_running_client_is_the_work_of_a_shell_only_if_it_is_its_last_command() {
    let client = split_words("docker run shop");
    for (text, is_last) in [
        ("cd /srv && docker run shop", true),
        ("until ping db; do sleep 1; done; /usr/bin/docker run shop | tee log", true),
        ("docker run shop & wait", true),
        ("if true; then A=1 $DOCKER run shop; fi; exit", true),
        ("docker run shop; exec worker", false),
        ("task() { docker run shop; }; while :; do task; done", false),
    ] {
        let shell = ["sh", "-c", text].map(str::to_owned);
        assert_eq!(
            ShellScript::of(&shell, Path::new("/")).unwrap().ends_with(&client),
            is_last,
            "{text}"
        );
    }
}

/// R311
#[test]
fn a_start_that_leaves_work_behind_needs_a_stop() {
    let parse = |list: &str, line: &str, more: &str| {
        let start = serde_json::to_string(&words(line)).unwrap();
        service::parse("app", &format!("{list}:\n  start: {start}\n  {more}"), "app.yaml")
    };

    for line in [
        "docker compose up -d",
        "docker run -dit shop",
        "podman start shop",
        "systemctl start shop",
        "mount /srv",
        "sudo mount /srv",
        "sh -c 'mountpoint -q /srv || mount /srv; echo done'",
    ] {
        let error = parse("run", line, "").unwrap_err().to_string();
        assert!(error.starts_with("app.yaml:2") && error.contains("add a `stop`"), "{error}");
        parse("run", line, "stop: [/bin/true]").unwrap();
        parse("backup", line, "").unwrap();
    }
    for line in [
        "docker run --rm migrate -d",
        "docker exec shop flush",
        "systemctl reload shop",
        "worker mount",
    ] {
        parse("run", line, "").unwrap();
    }
}
