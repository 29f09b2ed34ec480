//! Tests of programs that an ordinary user starts with sudo, and that quorate may therefore not
//! kill. They use the scripts of `directories`.

use super::directories::{place, play};
use crate::lab::support::network::require;

/// Lets anna use sudo. The `worker` writes its pid to a file that is named after its first
/// argument, and ignores SIGTERM if its second argument is `stubborn`. `found ARGUMENT...` starts
/// three nodes, of which `a` is master, with a contact.
const SETUP: &str = r#"
    printf 'Defaults !fqdn, !syslog, !pam_session, !pam_acct_mgmt\nanna ALL=(ALL) NOPASSWD: ALL\n' > sudoers
    chmod 440 sudoers; mount --bind sudoers /etc/sudoers; mount -t tmpfs -o mode=755 none /run
    umask 022; install -d -o anna -g anna work; cd work; who=anna home=a
    printf '#!/bin/sh\n[ $2 != stubborn ] || trap "" TERM\necho $$ > $1.pid\n' > worker
    echo 'while :; do sleep 0.2; done' >> worker; chmod 755 worker; worker=$PWD/worker

    at() { node=$1; shift; as anna quorate --home $node "$@"; }
    start() {
        name=$1; shift
        as anna env QUORATE_SECRET=00112233445566778899aabbccddeeff \
            QUORATE_PEERS=a=127.0.0.1,b=127.0.0.2,c=127.0.0.3 \
            quorate serve --name $name --home $name --http off "$@" 2>> $name.log &
    }
    found() {
        receive
        for name in a b c; do start $name $(echo "$@" | sed s/NODE/$name/); done
        await q wait --for failover
        q set timing.dead_after=10s watch.nodes=6s >/dev/null
        q contact add hook webhook=http://127.0.0.1:8081/ --default >/dev/null
        await q wait --for failover; await q is-master
    }
    shows() { at $1 status > status || true; grep -q "$2" status || { cat status >&2; false; }; }
    assert_hidden() {
        { at c status --json; at c doctor --all; at c history; cat b.log c.log received; } > shown || true
        grep -q 'process [0-9]* (worker)' shown; test $(grep -c password shown) = 0
    }
"#;

const WARNING: &str = "without root, quorate may not kill what";

fn play_with_sudo(script: &str) -> Option<String> {
    require(&["sudo"])?;
    play(&place()?, &format!("{SETUP}{script}"))
}

/// Asserts that `received` is an alert about a second copy on `a`, and then its recovery.
fn assert_alert_and_recovery(received: &str) {
    let [alert, recovery] = received.lines().collect::<Vec<_>>()[..] else { panic!("{received}") };
    assert!(alert.contains("a second copy may be running on a: "), "{alert}");
    assert!(alert.contains(r#""state":"down""#), "{alert}");
    assert!(recovery.contains(r#""state":"up""#), "{recovery}");
}

/// F97
#[test]
fn a_program_that_outlives_its_daemon_causes_an_alert_about_a_second_copy() {
    let script = r#"
        found stop=1s -- sudo $worker NODE stubborn --password=secret
        await test -s a.pid

        kill $(cat a/state/lock)
        await grep 'second copy' received; await grep 'INFO.* stopped$' a.log
        await shows c 'a is down'; shows c 'second copy'; assert_hidden

        kill -9 $(cat a.pid); start a stop=1s -- sudo $worker a stubborn --password=secret
        await grep '"state":"up"' received; cat received
    "#;
    let Some(received) = play_with_sudo(script) else { return };
    assert_alert_and_recovery(&received);
}

/// F97
#[test]
fn a_program_of_run_that_outlives_a_standby_causes_an_alert_about_a_second_copy() {
    let script = r#"
        found
        q run --grace 1s -- sudo $worker a stubborn --password=secret 2> run.log &
        await test -s a.pid

        q standby a >/dev/null 2>&1 &
        await grep 'second copy' received; assert_hidden

        kill -9 $(cat a.pid)
        await grep '"state":"up"' received; cat received
    "#;
    let Some(received) = play_with_sudo(script) else { return };
    assert_alert_and_recovery(&received);
}

#[test]
fn a_program_that_exits_in_time_or_is_killed_causes_no_alert() {
    let script = r#"
        found -- sudo $worker NODE obedient
        q run --grace 1s -- $worker own stubborn 2> run.log &
        await test -s a.pid; await test -s own.pid

        q transfer b >/dev/null
        await test -s b.pid; await at b wait --for failover
        cat received; grep 'cannot kill' a.log || true
    "#;
    let Some(output) = play_with_sudo(script) else { return };
    assert_eq!(output, "");
}

#[test]
fn sudo_doas_and_su_cause_a_warning_unless_quorate_runs_as_root() {
    let script = r#"
        mkdir bin; for name in sudo doas su sudoku; do printf '#!/bin/sh\nexec sleep ${1:-600}\n' > bin/$name; done
        chmod 755 bin/*; PATH=$PWD/bin:$PATH
        for who in anna root; do
            home=/run/$who; install -d -o $who $home; user=; [ $who = anna ] || user=run.user=anna
            serve -- sudo 2> $who.log & await runs main
            q service add other run.command=$PWD/bin/doas $user 2>&1 | tr -s ' \n' ' '; echo
            await runs other
            q run -- su 0 2>&1; q run --once job -- $PWD/bin/sudo 0 2>&1; q run -- sudoku 0 2>&1
            stop; cat $who.log; echo "end of $who"
        done
    "#;
    let Some(output) = play_with_sudo(script) else { return };
    let (of_user, of_root) = output.split_once("end of anna").unwrap();
    let warned = of_user.split(WARNING).skip(1).filter_map(|rest| rest.split_whitespace().next());
    assert_eq!(warned.collect::<Vec<_>>(), ["doas", "su", "sudo", "sudo", "doas"], "{of_user}");
    assert!(!of_root.contains(WARNING), "{of_root}");
}
