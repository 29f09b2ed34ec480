//! Tests of secret files on a volume that other accounts can write. They use the scripts of
//! `directories`.

use super::directories::{place, play};

/// Starts anna's node on a volume of mode 0777. `send FILE` prints the token that a contact with
/// this secret file sends, or else the error.
const NODE: &str = r#"
    mkdir volume; mount -t tmpfs -o mode=777 none volume; who=anna home=volume
    umask 022; receive
    serve --may-move & await q is-master
    send() {
        q contact remove phone --yes >/dev/null 2>&1 || true
        q contact add phone ntfy.url=http://127.0.0.1:8081/topic ntfy.token.file=$PWD/$1 >/dev/null 2>&1
        : > received
        if q contact test phone > result 2>&1; then cut -d ' ' -f 2 received | uniq
        else test ! -s received; tr -s ' \n' ' ' < result | sed "s,$PWD/,,g"; echo; fi
    }
    list() {
        kill $(cat volume/state/lock); wait $!
        sed -i /^secrets:/d volume/node.yaml; echo "secrets: [$1]" >> volume/node.yaml
        serve & await q is-master
    }
"#;

fn sent_lines(script: &str) -> Option<Vec<String>> {
    let output = play(&place()?, &format!("{NODE}{script}"))?;
    Some(output.lines().map(str::to_owned).collect())
}

/// R303
#[test]
fn another_account_can_neither_supply_nor_redirect_a_secret_file() {
    let script = r#"
        as eve ln -s state/keys volume/secrets
        send volume/secrets/node.key
        send volume/state/keys/node.key

        rm volume/secrets; as eve mkdir volume/secrets; echo foreign > volume/secrets/token
        send volume/secrets/token

        chown anna volume/secrets; chmod 666 volume/secrets/token
        send volume/secrets/token

        ln -s volume named; as eve ln -s state/keys/node.key volume/token; list $PWD/named
        send named/token

        chmod 1777 volume; as eve ln -s state/keys volume/planted; list $PWD/volume/planted
        send volume/planted/node.key
    "#;
    let Some(lines) = sent_lines(script) else { return };
    let expected = [
        "volume/secrets belongs to user 4712, not to root (or to user 4711), on a volume that others",
        "node.key is not in a directory for secrets",
        "volume/secrets belongs to user 4712",
        "volume/secrets/token can be changed by all users",
        "volume/token belongs to user 4712",
        "volume/planted belongs to user 4712",
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:#?}");
    for (line, part) in lines.iter().zip(expected) {
        assert!(line.contains(part) && !line.contains("chown"), "{line}");
    }
}

/// R303
#[test]
fn own_files_kubernetes_secrets_and_files_off_such_a_volume_are_read() {
    let script = r#"
        as anna sh -c 'mkdir volume/secrets; echo own > volume/secrets/token'
        send volume/secrets/token

        for options in mode=1777 mode=3777,gid=4713; do
            mount -t tmpfs -o $options none volume/secrets
            (cd volume/secrets; mkdir ..2027; echo kubernetes > ..2027/token
                ln -s ..2027 ..data; ln -s ..data/token token)
            send volume/secrets/token; umount volume/secrets
        done

        mkdir folder team host; chown eve folder
        mount -t tmpfs -o mode=2775,gid=4713 none team; mount -t tmpfs -o mode=755,uid=4712 none host
        list $PWD/folder,$PWD/team,$PWD/host
        for place in folder team host; do
            as eve sh -c "echo $place > $place/token"; send $place/token
        done
    "#;
    let Some(lines) = sent_lines(script) else { return };
    assert_eq!(lines, ["own", "kubernetes", "kubernetes", "folder", "team", "host"]);
}

#[test]
fn config_check_as_root_judges_a_secret_file_as_the_daemon_does() {
    let script = r#"
        as anna sh -c 'mkdir volume/secrets; echo own > volume/secrets/token'
        send volume/secrets/token
        await grep -q secrets/token volume/state/cluster.yaml

        for owner in anna eve; do
            chown $owner volume/secrets
            quorate --home volume config check 2>&1 | grep -c 'volume that others' || true
        done
    "#;
    let Some(lines) = sent_lines(script) else { return };
    assert_eq!(lines, ["own", "0", "1"]);
}
