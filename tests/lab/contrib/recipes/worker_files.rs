//! Tests which files a `command` step may use, on a machine with several users (R299). The program
//! runs as `nobody`, and `daemon` is the deploy user.

use std::fs;

use super::eventually;
use super::inits::Machine;

const WORKER: &str = "#!/bin/sh\nprintf '[%s]' \"$A\" \"$B\" \"$C\" \"$D\" \"$E\" \"$F\"; id -un\n\
                      exec sleep 1000\n";
const VARIABLES: &str = r#"# A comment.
 A = two  words # $HOME "x" it's
B='one
two\n' "\"\$\n" end
; C=comment
C=a\ \\b\
c
export D=ignored
no assignment
E=first
E=
F="continued\
line"
"#;

fn machine_with_release() -> Option<Machine> {
    let machine = Machine::alone("systemd")?;
    machine.found_single_node_cluster();
    machine.write("srv/shop/worker", WORKER);
    machine.write("etc/shop.env", VARIABLES);
    machine.must("chmod 600 /etc/shop.env");
    machine.must("chown -R daemon:daemon /srv/shop");
    machine.must("chmod -R g+w /srv/shop");
    machine.must("install -d -o nobody /var/log/shop");
    Some(machine)
}

#[test]
fn a_program_of_a_deploy_user_gets_the_same_variables_as_under_systemd() {
    let Some(machine) = machine_with_release() else { return };
    let unit = "[Service]\nExecStart=/srv/shop/worker\nUser=nobody\nEnvironmentFile=/etc/shop.env\n\
                StandardOutput=append:/var/log/shop/unit\n";
    machine.write("etc/systemd/system/app.service", unit);
    machine.must("quorate init-files systemd --root /");
    machine.must("systemctl start quorate app");
    machine.must(
        "quorate service add shop run.command=/srv/shop/worker run.user=nobody \
         run.env_file=/etc/shop.env run.log=/var/log/shop/step",
    );

    let log =
        |name| fs::read_to_string(machine.file("var/log/shop").join(name)).unwrap_or_default();
    eventually("both have started", || {
        ["unit", "step"].iter().all(|it| log(*it).ends_with("nobody\n"))
    });
    assert!(log("unit").starts_with("[two  words"));
    assert_eq!(log("step"), log("unit"));
    assert_eq!(machine.must("stat -c %U:%a /var/log/shop/step"), "nobody:640\n");
}

#[test]
fn a_step_is_refused_if_it_cannot_use_a_file_or_another_user_could_abuse_it() {
    let Some(machine) = machine_with_release() else { return };
    machine.must("ln -s /etc/shop.env /srv/shop/link");
    machine.must("ln -s /etc /srv/shop/logs");
    machine.must("install -m 777 /srv/shop/worker /srv/shop/open");
    machine.must("install -m 700 /srv/shop/worker /srv/shop/private");
    machine.must("install -o daemon /srv/shop/worker /tmp/planted");

    for (step, reason) in [
        ("[/srv/shop/worker]", "not to root"),
        ("[/srv/shop/worker], user: root", "not to root"),
        ("[/srv/shop/open], user: nobody", "all users"),
        ("[/srv/shop/private], user: nobody", "not executable"),
        ("[/tmp/planted], user: nobody", "not to root"),
        ("[/bin/true], env_file: /srv/shop/worker", "not to root"),
        ("[/bin/true], user: nobody, env_file: /srv/shop/link", "Permission denied"),
        ("[/bin/true], user: nobody, env_file: /srv/shop/open", "all users"),
        ("[/bin/true], user: nobody, log: /srv/shop/link", "Permission denied"),
        ("[/bin/true], user: nobody, log: /etc/new.log", "Permission denied"),
        ("[/bin/true], log: /srv/shop/link", "no symbolic link"),
        ("[/bin/true], log: /srv/shop/logs/shop.env", "no symbolic link"),
        ("[/bin/true], log: /var/log/none/log", "create the directory"),
        ("[/bin/true], dir: /srv/none", "create the directory"),
    ] {
        machine.write("etc/shop.yaml", &format!("run: {{command: {step}}}\n"));
        let tested = machine.run("quorate service test /etc/shop.yaml");
        let said = tested.stdout + &tested.stderr;
        assert!(tested.code != 0 && said.contains(reason), "{step}: {said}");
    }
}
