//! Tests of the command lines of container engines.

use quorate_settings::container_line::{ContainerLine, ContainerWork};
use quorate_settings::split_words;

fn work_of(line: &str) -> ContainerWork {
    ContainerLine::owned(&split_words(line)).unwrap_or_else(|| panic!("{line}")).work
}

/// R318
#[test]
fn every_spelling_of_an_option_is_told_apart_from_the_image_and_its_arguments() {
    for (options, kept) in [
        ("-d --restart always --name web", "--name web"),
        ("--restart=on-failure:3 --detach=true --rm=false", "--rm=false"),
        ("-dit -e=A=1 -p80:80", "-i -t -e A=1 -p 80:80"),
        ("-dp 80:80 --init --stop-timeout -1", "-p 80:80 --init --stop-timeout -1"),
        ("--label --restart -d --", "--label --restart"),
    ] {
        let line = format!("docker --config /etc/docker run {options} shop -d --restart always");
        let ContainerWork::Run(run) = work_of(&line) else { panic!("{line}") };

        assert_eq!(run.options.without("-d --detach --restart").join(" "), kept);
        assert_eq!(run.image, "shop", "{line}");
        assert_eq!(run.arguments, ["-d", "--restart", "always"]);
    }
}

#[test]
fn the_last_of_several_flags_counts() {
    let ContainerWork::Run(run) = work_of("podman run --rm --rm=false -d shop") else { panic!() };
    assert!(!run.options.is_on("--rm") && run.options.is_on("-d --detach"));
}

/// R318
#[test]
fn the_options_of_compose_may_follow_its_services() {
    for compose in ["docker --context a compose -f up -p shop", "docker-compose -f up -p shop"] {
        let line = format!("{compose} up --scale web=2 web -d worker -t 5");
        let ContainerWork::Up(up) = work_of(&line) else { panic!("{line}") };

        assert_eq!(up.compose.join(" "), compose);
        assert_eq!(up.services, ["web", "worker"]);
        assert_eq!(up.options.without("-d").join(" "), "--scale web=2 -t 5");
    }
}
