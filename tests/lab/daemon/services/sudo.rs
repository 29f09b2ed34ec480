//! Tests of programs that an ordinary user starts with sudo, and that quorate may therefore not
//! kill. They use the scripts of `directories`.

use super::directories::{place, play};
use crate::lab::support::network::require;

/// Lets anna use sudo. The `worker` writes its pid to a file that is named after its first
/// argument, and ignores SIGTERM if its second argument is `stubborn`. `script` runs its arguments
/// under sudo, and `orphan` lets sudo exit. `found ARGUMENT...` starts three nodes, of which `a` is
/// master, with a contact.
const SETUP: &str = r#"
    printf 'Defaults !fqdn, !syslog, !pam_session, !pam_acct_mgmt\nanna ALL=(ALL) NOPASSWD: ALL\n' > sudoers
    chmod 440 sudoers; mount --bind sudoers /etc/sudoers; mount -t tmpfs -o mode=755 none /run
    umask 022; install -d -o anna -g anna work; cd work; who=anna home=a
    printf '#!/bin/sh\n[ $2 != stubborn ] || trap "" TERM\necho $$ > $1.pid\n' > worker
    echo 'while :; do sleep 0.2; done' >> worker; chmod 755 worker; worker=$PWD/worker
    printf '#!/bin/sh\nexec sudo "$@"\n' > script
    printf '#!/bin/sh\nsudo setsid -f "$@"; exec sleep 600\n' > orphan; chmod 755 script orphan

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
        found stop=1s -- sleep 600
        q run --grace 1s -- ./orphan $worker a stubborn --password=secret 2> run.log &
        await test -s a.pid

        kill $(cat a/state/lock)
        await grep 'second copy' received; await grep 'INFO.* stopped$' a.log
        await shows c 'a is down'; shows c 'second copy'; assert_hidden

        kill -9 $(cat a.pid); start a stop=1s -- sleep 600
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
        q run --grace 1s -- ./orphan $worker a stubborn --password=secret 2> run.log &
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
        found -- $worker NODE obedient
        q run -- ./script $worker sudo stubborn 2> sudo.log &
        q run --grace 1s -- $worker own stubborn 2> run.log &
        await test -s a.pid; await test -s own.pid; await test -s sudo.pid

        q transfer b >/dev/null
        await test -s b.pid; await at b wait --for failover
        test ! -e /proc/$(cat sudo.pid)
        cat received; grep 'cannot kill' a.log || true
    "#;
    let Some(output) = play_with_sudo(script) else { return };
    assert_eq!(output, "");
}

/// R310
#[test]
fn sudo_doas_and_su_are_refused_without_root_except_for_a_job() {
    let script = r#"
        mkdir bin; for name in sudo doas su sudoku; do printf '#!/bin/sh\nexec sleep ${1:-600}\n' > bin/$name; done
        chmod 755 bin/*; PATH=$PWD/bin:$PATH
        try() { "$@" > output 2>&1 && echo ran || grep -o 'may not kill what [a-z]*' output | uniq; }

        home=/run/anna; install -d -o anna $home
        try serve -- sudo
        serve 2>/dev/null & await q is-master
        try q service add other run.command=$PWD/bin/doas
        try q run -- su 0; try q run --once job -- sudo 0; try q run -- sudoku 0
        stop

        install -d -o anna $home/services; echo "run: {command: [$PWD/bin/su]}" > $home/services/old.yaml
        chown anna $home/services/old.yaml
        try q config check; try quorate --home $home config check
        serve 2> log & await grep 'may not kill what su' log; stop

        who=root home=/run/root
        serve -- sudo 2>/dev/null & await runs main
        try q service add other run.command=$PWD/bin/doas run.user=anna
        try q run -- su 0; try q config check
        stop
    "#;
    let Some(output) = play_with_sudo(script) else { return };
    let results: Vec<_> = output.lines().filter_map(|line| line.rsplit(' ').next()).collect();
    assert_eq!(results, ["sudo", "doas", "su", "ran", "ran", "su", "su", "ran", "ran", "ran"]);
}

/// R310
#[test]
fn a_program_that_keeps_a_process_under_sudo_fails_but_a_job_and_short_uses_do_not() {
    let script = r#"
        serve 2> log & await q is-master
        cp /bin/sleep exim4
        q service add short "run.command=[/bin/sh, -c, 'while sudo sleep 2; do :; done']" >/dev/null
        q service add mail "run.command=[$PWD/orphan, $PWD/exim4, '600']" >/dev/null
        q run --once job -- sudo sleep 15 & job=$!

        q run -- ./script $worker run stubborn 2>&1 || echo "exit code $?"
        test ! -e /proc/$(cat run.pid)
        wait $job; runs short; runs mail; test $(grep -c 'has failed' log) = 0

        q service add long "run.command=[$PWD/script, $worker, $PWD/long, stubborn]" >/dev/null
        await test -s long.pid; first=$(cat long.pid)
        await grep 'may not kill its process [0-9]* (worker)' log
        await test ! -e /proc/$first
    "#;
    let Some(output) = play_with_sudo(script) else { return };
    assert!(output.contains("(worker), which belongs to another user: remove sudo"), "{output}");
    assert!(output.ends_with("exit code 125\n"), "{output}");
}
