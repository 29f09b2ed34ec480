//! Tests of nodes in the folder of an ordinary user, and on the volumes of containers.
//!
//! Each test is a script that runs as root in namespaces of its own. It has the users anna and eve,
//! each with a private group, and `as USER COMMAND` runs a command as one of them.
//! `receive` starts a webhook on port 8081, which appends each request to the file `received`.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};

use rustix::fs::{XattrFlags, setxattr};
use rustix::process::geteuid;
use tempfile::TempDir;

use crate::lab::support::code_blocks::first_block;
use crate::lab::support::network::{apart, require};
use crate::support::command::{QUORATE, copy_program, run};
use crate::support::pages;
use crate::support::skipping::skip;

const ANNA: u32 = 4711;
const EVE: u32 = 4712;

const PRELUDE: &str = r#"
ip link set lo up
printf 'root:x:0:0::/:\nanna:x:4711:4711::/:\neve:x:4712:4712::/:\n' > passwd
printf 'root:x:0:\nanna:x:4711:\neve:x:4712:\nteam:x:4713:anna,eve\n' > group
mount --bind passwd /etc/passwd; mount --bind group /etc/group
PATH=$PWD:$PATH
umask 002
as() { user=$1; shift; setpriv --reuid $user --regid $user --init-groups "$@"; }
await() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; "$@"; }
q() { as $who quorate --home $home "$@"; }
serve() { q serve --cluster shop --name a --advertise 127.0.0.1:9901 --http off "$@"; }
stop() { kill $(cat $home/state/lock); wait; }
runs() { q service list | grep -q "^$1  *running"; }
receive() {
    : > received
    python3 -c 'if True:
        import http.server
        class Receiver(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                body = self.rfile.read(int(self.headers["Content-Length"]))
                with open("received", "a") as file:
                    print(self.headers["Authorization"], body.decode().replace("\n", " "), file=file)
                self.send_response(200)
                self.end_headers()
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 8081), Receiver)
        open("listening", "w")
        server.serve_forever()' >/dev/null 2>&1 &
    await test -e listening
}
"#;

/// Creates the directory in which a script runs. It has a copy of quorate that all users can reach.
pub(super) fn place() -> Option<TempDir> {
    if !geteuid().is_root() {
        skip("only root can act as other users");
        return None;
    }
    require(&["ip", "openssl", "python3", "setpriv"])?;

    let place = tempfile::tempdir().unwrap();
    fs::set_permissions(place.path(), Permissions::from_mode(0o755)).unwrap();
    copy_program(QUORATE, place.path().join("quorate"));
    Some(place)
}

/// Runs `script` in `place`, and returns its standard output. Every command has to succeed.
pub(super) fn play(place: &TempDir, script: &str) -> Option<String> {
    let mut prefix = apart()?;
    prefix.push("--net".to_owned());
    let script = format!("cd {:?}\n{PRELUDE}\n{script}", place.path());
    Some(run(&prefix, ["sh", "-ec", &script]).printed())
}

fn first_shell_block(path: &str) -> String {
    first_block(path, |language, _| language == "sh").unwrap()
}

#[test]
fn the_commands_of_the_readme_start_a_worker_move_it_and_stop_others_nodes() {
    let Some(place) = place() else { return };
    let page = pages::page("README.md").text;
    let kills: Vec<_> = page.split('`').filter(|it| it.starts_with("kill ")).collect();
    let [stop_master, stop_others] = kills[..] else { panic!("{kills:?}") };
    fs::write(place.path().join("block"), first_shell_block("README.md")).unwrap();

    let script = format!(
        r#"
        install -d -m 775 -o anna -g anna 'my clone'; cd 'my clone'
        mkdir -p target/debug; mv ../quorate target/debug
        as anna sh -e ../block > output
        await grep 'working on a' output

        {stop_master}
        await grep 'working on b' output
        {stop_others}
        await sh -c '! pgrep -u anna'
        grep working output | uniq
    "#
    );
    let Some(output) = play(&place, &script) else { return };
    assert_eq!(output, "working on a\nworking on b\n");
}

/// R303
#[test]
fn the_first_commands_of_the_guide_work_for_a_user_with_a_private_group_beside_a_service_file() {
    let Some(place) = place() else { return };
    let block = first_shell_block("contrib/doc/leader-election.md");
    fs::write(place.path().join("block"), block).unwrap();

    let script = r#"
        install -d -m 775 -o anna -g anna project; cd project; who=anna home=a
        printf '#!/bin/sh\necho "working on $QUORATE_NODE"; exec sleep 600\n' > worker
        chown anna:anna worker; chmod 775 worker
        as anna sh ../block
        await q wait --for failover
        await runs main

        q service add own run.command=$PWD/worker >/dev/null
        await runs own
        kill $(cat [abc]/state/lock)
        await sh -c '! pgrep -u anna'
    "#;
    let Some(output) = play(&place, script) else { return };
    assert!(output.starts_with("working on a\n"), "{output}");
}

/// R303
#[test]
fn a_folder_that_another_account_can_write_through_a_group_or_an_access_control_list_is_refused() {
    let Some(place) = place() else { return };
    let listed = place.path().join("listed");
    fs::create_dir(&listed).unwrap();
    chown(&listed, Some(ANNA), Some(ANNA)).unwrap();

    // The version, and then the tag, permissions and id of the owner, eve, the group, the mask and
    // the others (include/uapi/linux/posix_acl_xattr.h).
    let mut list = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in [(1, 7, 0), (2, 7, EVE), (4, 5, 0), (0x10, 7, 0), (0x20, 5, 0)] {
        list.extend([u16::to_le_bytes(tag), u16::to_le_bytes(permissions)].concat());
        list.extend(id.to_le_bytes());
    }
    setxattr(&listed, "system.posix_acl_access", &list, XattrFlags::empty()).unwrap();

    let script = r#"
        install -d -m 775 -o anna -g team shared; who=anna
        for folder in shared listed; do
            as eve touch $folder/proof; home=$folder/a
            serve -- sleep 600 2>&1 || echo "exit code $?"
        done
    "#;
    let Some(output) = play(&place, script) else { return };
    assert!(output.contains("/shared can be changed by its group"), "{output}");
    assert!(output.contains("/listed can be changed by its group"), "{output}");
    assert_eq!(output.matches("exit code 77").count(), 2, "{output}");
}

/// R303
#[test]
fn with_may_move_services_run_on_a_volume_that_others_can_write_also_at_the_second_start() {
    let Some(place) = place() else { return };
    let script = r#"
        mkdir volume
        for case in 'anna mode=777 .' 'anna mode=2775,gid=4713 .' \
            'anna mode=2775,uid=4711,gid=4711 node' 'root mode=777 node'; do
            set -- $case; mount -t tmpfs -o $2 none volume; who=$1 home=volume/$3
            (export QUORATE_MAY_MOVE=false; serve -- sleep 600 2>&1) | grep -o may_move

            serve --may-move -- sleep 600 &
            await runs main
            q service add web 'run={start: [/bin/true], stop: [/bin/true]}' >/dev/null
            stop

            serve --may-move -- sleep 600 &
            await runs main; await runs web
            as eve cat $home/state/keys/node.key 2>&1 | grep -o 'Permission denied'
            stop; umount volume
        done
    "#;
    let Some(output) = play(&place, script) else { return };
    assert_eq!(output, "may_move\nPermission denied\n".repeat(4));
}

/// R303
#[test]
fn another_account_cannot_supply_a_service_file_or_a_node_yaml_on_such_a_volume() {
    let Some(place) = place() else { return };
    let script = r#"
        mkdir volume elsewhere; mount -t tmpfs -o mode=777 none volume; who=root home=volume
        echo "health: {command: [/bin/touch, $PWD/ran]}" > elsewhere/web.yaml; chmod -R go-w elsewhere
        mistake() { q service list | tr -s ' \n' ' ' | grep -o "$1"; }
        serve --may-move -- sleep 600 &
        await runs main

        as eve cp -r elsewhere volume/services
        kill -HUP $(cat volume/state/lock)
        await mistake 'services belongs to user 4712'
        q service test web 2>&1 | grep 'belongs to user 4712'

        as eve rm -r volume/services; as eve ln -s $PWD/elsewhere volume/services
        kill -HUP $(cat volume/state/lock)
        await mistake 'services is a symbolic link'
        stop

        as eve mv volume/node.yaml volume/old.yaml; as eve cp volume/old.yaml volume/node.yaml
        serve & await q is-master; stop
        echo "hooks: {master: [/bin/touch, $PWD/ran]}" >> volume/node.yaml
        serve 2>&1 || echo "exit code $?"
        test ! -e ran
    "#;
    let Some(output) = play(&place, script) else { return };
    assert!(output.contains("node.yaml names programs, but belongs to user 4712"), "{output}");
    assert!(output.ends_with("exit code 77\n"), "{output}");
}

/// R303
#[test]
fn another_account_cannot_supply_a_node_yaml_below_a_sticky_directory() {
    let Some(place) = place() else { return };
    let script = r#"
        mkdir volume; mount -t tmpfs -o mode=1777 none volume; mkdir -m 1777 folder; who=anna
        for home in volume folder; do
            health="health: {command: [/bin/touch, $PWD/$home/ran]}"
            echo "{id: a, advertise: 127.0.0.1:9901, http: off, $health}" | as eve tee $home/node.yaml >/dev/null
            serve 2>&1 || echo "exit code $?"
            test ! -e $home/ran

            chown anna $home/node.yaml
            serve 2>/dev/null & await test -e $home/ran; stop
        done
    "#;
    let Some(output) = play(&place, script) else { return };
    assert_eq!(output.matches("names programs, but belongs to user 4712").count(), 2, "{output}");
    assert_eq!(output.matches("exit code 77").count(), 2, "{output}");
}

#[test]
fn a_volume_that_the_user_cannot_use_is_refused_with_the_cause() {
    let Some(place) = place() else { return };
    let script = r#"
        mkdir volume; mount -t tmpfs -o mode=755 none volume; home=volume
        who=anna; serve 2>&1 || echo "exit code $?"

        who=root; serve & await q is-master; stop
        chmod 777 volume
        who=anna; serve 2>&1 || echo "exit code $?"
        serve --may-move -- sleep 600 2>&1 || echo "exit code $?"
    "#;
    let Some(output) = play(&place, script) else { return };
    assert!(output.contains("on a volume that its user can write"), "{output}");
    assert_eq!(output.matches("belongs to user 0, and this is user 4711").count(), 2, "{output}");
    assert_eq!(output.matches("exit code 77").count(), 3, "{output}");
}

#[test]
fn a_new_volume_of_the_image_becomes_the_state_directory_but_no_other_open_directory_does() {
    let Some(place) = place() else { return };
    let script = r#"
        mount -t tmpfs -o mode=755 none /var/lib; volume=/var/lib/quorate
        export QUORATE_CONFIG=$volume/node.yaml QUORATE_SOCKET=$PWD/socket
        q() { quorate "$@"; }
        refuses() { serve --state-dir $1 2>&1 | grep -q 'can be written by others'; stat -c %a $1; }

        mkdir -m 777 $volume; refuses $volume
        chmod 1777 $volume; as eve touch $volume/planted; refuses $volume
        mkdir -m 1777 /var/lib/other; refuses /var/lib/other

        rm -r $volume; mkdir -m 1777 $volume
        serve --state-dir $volume & await q is-master
        kill $(cat $volume/lock); wait; stat -c %a $volume
    "#;
    let Some(output) = play(&place, script) else { return };
    assert_eq!(output, "777\n1777\n1777\n700\n");
}
