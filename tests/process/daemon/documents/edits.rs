//! Tests of editing cluster.yaml while the cluster runs. Any node accepts an edit, and the master
//! decides whether to commit it.

use std::fs::{self, File};
use std::path::PathBuf;

use serde_json::Value;

use crate::support::cluster::{Cluster, loopback_addresses};
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::cluster_timing::STOP_MS;
use crate::support::command::{QUORATE, Running, make_executable};
use crate::support::polling::eventually;

/// Starts a cluster of `count` nodes with alpha as master.
///
/// On every node, `quorate edit` uses the shell script at `$EDITOR_SCRIPT` as its editor. Tests
/// write that script before they run the command.
fn with_master(count: usize) -> Cluster {
    let editor = "VISUAL=".to_owned() + "sh \"$EDITOR_SCRIPT\"";
    let addresses = loopback_addresses(count);
    let script = std::env::temp_dir().join(format!("editor-{}", addresses[0].replace(':', "-")));
    let prefix = ["env".to_owned(), editor, format!("EDITOR_SCRIPT={}", script.display())];

    let mut cluster =
        ClusterBuilder::at(&addresses).prefixes(&vec![prefix.to_vec(); count]).found();
    cluster.start();
    cluster.make_master("alpha");
    cluster
}

/// Returns the path of the script that `quorate edit` runs as its editor. `with_master` has stored
/// it as `EDITOR_SCRIPT=PATH`, the third word of each node's command prefix.
fn editor_script(cluster: &mut Cluster) -> PathBuf {
    let (_, path) = cluster.node("alpha").prefix[2].split_once('=').unwrap();
    PathBuf::from(path)
}

/// Returns the file in which a failed `quorate edit` has kept the edited text, according to the
/// command's `stderr`.
fn kept_file(stderr: &str) -> PathBuf {
    let (_, path) = stderr.split_once("your text is kept in ").unwrap();
    PathBuf::from(path.trim())
}

/// Returns the text and the revision of the cluster.yaml that `node` has committed.
fn committed_config(cluster: &mut Cluster, node: &str) -> (String, u64) {
    let report = cluster.node(node).ask(&["show", "--json"]).printed();
    let report: Value = serde_json::from_str(&report).unwrap();
    (report["body"].as_str().unwrap().to_owned(), report["revision"].as_u64().unwrap())
}

/// Returns the text of the cluster.yaml that `node` has committed.
fn committed_text(cluster: &mut Cluster, node: &str) -> String {
    let (text, _) = committed_config(cluster, node);
    text
}

/// Returns the revision of the cluster.yaml that `node` has committed.
fn committed_revision(cluster: &mut Cluster, node: &str) -> u64 {
    let (_, revision) = committed_config(cluster, node);
    revision
}

/// Writes a copy of the committed cluster.yaml with `old` replaced by `new`. Returns the text and
/// the path of the copy.
fn write_edited_copy(cluster: &mut Cluster, old: &str, new: &str) -> (String, PathBuf) {
    let (body, _) = committed_config(cluster, "alpha");
    assert!(body.contains(old), "{body}");

    // Name the file after the length of `new`. This is a cheap way to give the different edits of
    // one test separate files.
    let file = cluster.place().join(format!("{}.yaml", new.len()));
    let text = body.replace(old, new);
    fs::write(&file, &text).unwrap();
    (text, file)
}

/// Waits until `text` is the committed cluster.yaml on all three nodes.
fn await_committed(cluster: &mut Cluster, text: &str) {
    for name in ["alpha", "bravo", "charlie"] {
        eventually(&format!("{name} has the new document"), || {
            (committed_text(cluster, name) == text).then_some(())
        });
    }
}

#[test]
fn a_file_applied_on_a_follower_is_committed_on_all_nodes() {
    let mut cluster = with_master(3);
    let (_, before) = committed_config(&mut cluster, "bravo");
    let (text, file) = write_edited_copy(&mut cluster, "failback: never", "failback: 7m");
    let path = file.to_str().unwrap().to_owned();

    let dry = cluster.node("bravo").ask(&["apply", &path, "--dry-run"]).printed();
    assert!(dry.contains("failback: 7m") && dry.contains("\n-") && dry.contains("\n+"), "{dry}");
    assert_eq!(committed_revision(&mut cluster, "bravo"), before, "a dry run changes nothing");

    let outcome = cluster.node("bravo").ask(&["apply", &path]);
    assert!(outcome.stderr.contains(&format!("committed as revision {}", before + 1)));
    assert_eq!(outcome.printed(), dry);
    await_committed(&mut cluster, &text);

    let again = cluster.node("charlie").ask(&["apply", &path, "--json"]).printed();
    let again: Value = serde_json::from_str(&again).unwrap();
    assert_eq!(
        (&again["outcome"], &again["revision"]),
        (&"unchanged".into(), &(before + 1).into())
    );
}

#[test]
fn the_second_of_two_edits_based_on_the_same_revision_is_rejected() {
    let mut cluster = with_master(3);
    let (_, base_revision) = committed_config(&mut cluster, "charlie");
    let (text, first) = write_edited_copy(&mut cluster, "failback: never", "failback: 3m");
    let (_, second) = write_edited_copy(&mut cluster, "failback: never", "failback: 55m");
    let revision = base_revision.to_string();
    let apply = |cluster: &mut Cluster, node: &str, file: &PathBuf| {
        let line = ["apply", file.to_str().unwrap(), "--revision", &revision];
        cluster.node(node).ask(&line)
    };

    apply(&mut cluster, "charlie", &first).printed();
    let conflict = format!("cluster.yaml is at revision {} now", base_revision + 1);
    apply(&mut cluster, "bravo", &second).refused(1, &["nothing was changed", &conflict]);
    await_committed(&mut cluster, &text);
}

#[test]
fn rejected_edits_report_the_location_of_the_error_or_the_reason() {
    let mut cluster = with_master(3);
    let (before, _) = committed_config(&mut cluster, "alpha");

    // An unknown key is reported with its location in the file.
    let (_, file) = write_edited_copy(&mut cluster, "failback: never", "failbock: never");
    let path = file.to_str().unwrap().to_owned();
    let location = format!("{path}:");
    let node = cluster.node("alpha");
    node.ask(&["apply", &path]).refused(65, &[&location, "failbock", "failback"]);

    // The cluster cannot be renamed.
    let (_, file) = write_edited_copy(&mut cluster, "shop", "shed");
    let path = file.to_str().unwrap().to_owned();
    let messages = ["nothing was changed", "cluster, id and generation cannot be edited"];
    cluster.node("bravo").ask(&["apply", &path]).refused(1, &messages);
    cluster.node("bravo").ask(&["apply", &path, "--dry-run"]).refused(1, &messages);

    assert_eq!(committed_text(&mut cluster, "alpha"), before);
}

#[test]
fn an_edit_is_not_reported_as_committed_without_a_majority() {
    let mut cluster = with_master(3);
    let (text, file) = write_edited_copy(&mut cluster, "failback: never", "failback: 4m");
    let path = file.to_str().unwrap().to_owned();

    cluster.crash("bravo");
    cluster.crash("charlie");
    let outcome = cluster.node("alpha").ask(&["apply", &path, "--wait", "1s"]);
    // Exit code 75 means a temporary failure.
    assert_eq!(outcome.code, 75, "{}{}", outcome.stdout, outcome.stderr);

    // After that failure, the edit may or may not take effect. Restore the majority and repeat the
    // command, which must then succeed.
    cluster.node("bravo").start();
    cluster.node("charlie").start();
    cluster.await_settled();
    let outcome = cluster.node("charlie").ask(&["apply", &path, "--wait", "30s"]);
    assert_eq!(outcome.code, 0, "{}{}", outcome.stdout, outcome.stderr);
    await_committed(&mut cluster, &text);
}

#[test]
fn an_edit_shortly_before_the_lease_expires_fails_with_a_temporary_error() {
    let mut cluster = with_master(3);
    let (_, file) = write_edited_copy(&mut cluster, "failback: never", "failback: 4m");

    cluster.crash("bravo");
    cluster.crash("charlie");
    let alpha = cluster.node("alpha");
    // The master begins to stop when about `STOP_MS` of its lease are left.
    eventually("the lease is about to expire", || {
        let status: serde_json::Value =
            serde_json::from_str(&alpha.ask(&["status", "--json"]).stdout).unwrap();
        status["lease_left_ms"].as_u64().is_none_or(|left| left < STOP_MS + 500).then_some(())
    });

    let outcome = alpha.ask(&["apply", file.to_str().unwrap(), "--wait", "1s"]);
    assert_eq!(outcome.code, 75, "{}{}", outcome.stdout, outcome.stderr);
}

/// H74: each round interrupts `quorate apply` a little later than the round before.
#[test]
fn an_interrupted_edit_is_committed_completely_or_not_at_all() {
    let mut cluster = with_master(3);
    let mut exit_codes = Vec::new();
    for round in 0..6 {
        let (before, _) = committed_config(&mut cluster, "alpha");
        let (text, file) = write_edited_copy(&mut cluster, "nodes:", &format!("# {round}\nnodes:"));
        let log = fs::File::create(cluster.place().join("interrupted")).unwrap();
        let args = ["apply", file.to_str().unwrap(), "--wait", "60s"];
        let mut apply = cluster.node("bravo").start_words(&args, log);

        // These requests serve only as a delay that grows with each round.
        for _ in 0..round {
            committed_config(&mut cluster, "charlie");
        }
        apply.signal(rustix::process::Signal::INT);
        exit_codes.push(apply.wait());

        let current = eventually("all nodes show the same cluster.yaml", || {
            let current =
                ["alpha", "bravo", "charlie"].map(|name| committed_text(&mut cluster, name));
            (current[0] == current[1] && current[1] == current[2]).then(|| current[0].clone())
        });
        assert!(
            current == before || current == text,
            "neither the old nor the new text: {current}"
        );

        // The edit that SIGINT interrupted may still reach the master, and would then disturb the
        // next round. To prevent that, apply the same edit again and wait until it is committed.
        cluster.node("alpha").ask(&args).printed();
        assert_eq!(committed_text(&mut cluster, "alpha"), text);
    }

    // Each command has either finished (0) or was ended by SIGINT (130).
    assert!(exit_codes.iter().all(|code| [0, 130].contains(code)), "{exit_codes:?}");
}

/// H74
#[test]
fn edit_commits_the_editors_changes_and_keeps_an_invalid_text_in_a_file() {
    let mut cluster = with_master(3);
    let script = editor_script(&mut cluster);
    let edit_with_script = |cluster: &mut Cluster, commands: &str| {
        fs::write(&script, format!("{commands}\n")).unwrap();
        make_executable(&script);
        let outcome = cluster.node("bravo").ask(&["edit"]);
        fs::remove_file(&script).unwrap();
        outcome
    };
    let (before, revision) = committed_config(&mut cluster, "bravo");

    let outcome = edit_with_script(&mut cluster, "true");
    assert!(outcome.stderr.contains("nothing to change"), "{}", outcome.stderr);

    let outcome = edit_with_script(&mut cluster, "sed -i 's/failback: never/failback: 6m/' \"$1\"");
    assert!(outcome.stderr.contains(&format!("committed as revision {}", revision + 1)));
    assert!(outcome.printed().contains("+election: {policy: lowest-id, failback: 6m}"));
    await_committed(&mut cluster, &before.replace("failback: never", "failback: 6m"));

    let outcome = edit_with_script(&mut cluster, "echo 'no yaml: [' >> \"$1\"");
    outcome.refused(65, &["cluster.yaml:", "your text is kept in "]);
    let kept = kept_file(&outcome.stderr);
    assert!(fs::read_to_string(&kept).unwrap().ends_with("no yaml: [\n"));
    fs::remove_dir_all(kept.parent().unwrap()).unwrap();

    // The editor script removes the directory of the file that it is given. Then it runs a command
    // that does not exist, so that it fails as a missing editor would.
    let outcome = edit_with_script(&mut cluster, "rm -r \"${1%/*}\"; exec no-such-editor");
    outcome.refused(1, &["there is no editor", "quorate show", "quorate apply"]);
}

#[test]
fn edit_with_rebase_merges_a_concurrent_change_and_a_conflict_keeps_the_text() {
    let mut cluster = with_master(3);
    let script = editor_script(&mut cluster);
    let (theirs, file) = write_edited_copy(&mut cluster, "failback: never", "failback: 3m");
    let socket = cluster.node("bravo").socket();
    let apply = format!("{QUORATE} apply {} --socket {}", file.display(), socket.display());

    // The editor script commits a concurrent change, and then appends a line to the edited text.
    let commands = format!("{apply} 2>/dev/null >&2; echo '# mine' >> \"$1\"\n");
    fs::write(&script, commands).unwrap();

    let outcome = cluster.node("bravo").ask(&["edit", "--rebase"]);
    assert_eq!(outcome.code, 0, "{}{}", outcome.stdout, outcome.stderr);
    await_committed(&mut cluster, &(theirs + "# mine\n"));

    // Run `edit` again with the same editor script. As before, the script applies `file` and then
    // appends `# mine` to the text being edited. But this time cluster.yaml already ends with `#
    // mine`, and applying `file` removes that line. Both edits thus change the end of the file, and
    // cannot be merged.
    let conflict = cluster.node("bravo").ask(&["edit"]);
    fs::remove_file(&script).unwrap();
    conflict.refused(1, &["Both edits changed line", "your text is kept in "]);
    fs::remove_dir_all(kept_file(&conflict.stderr).parent().unwrap()).unwrap();
}

#[test]
fn concurrent_edits_on_one_machine_are_committed_one_after_another() {
    let mut cluster = with_master(1);
    let (_, before) = committed_config(&mut cluster, "alpha");
    let log = |hours: u64| cluster.place().join(format!("edit-{hours}"));
    let edit = |hours| {
        let args = ["maintenance", "on", "--for", &format!("{hours}h")];
        cluster.nodes[0].start_words(&args, File::create(log(hours)).unwrap())
    };

    let edits: Vec<Running> = (1..=8).map(edit).collect();
    for (hours, mut edit) in (1..=8).zip(edits) {
        let code = edit.wait();
        let output = fs::read_to_string(log(hours)).unwrap();
        assert!(code == 0 && !output.contains("another edit was committed"), "{code}: {output}");
    }

    assert_eq!(committed_revision(&mut cluster, "alpha"), before + 8);
}

#[test]
fn a_repeated_command_succeeds_and_creates_no_new_revision() {
    let mut cluster = with_master(3);
    for line in [
        "transfer alpha",
        "standby bravo",
        "online bravo",
        "maintenance on",
        "maintenance off",
        "node set bravo priority=7",
        "node set bravo priority=",
        "node demote charlie",
        "node remove charlie",
        "invite --revoke 00000000",
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        // Runs the command, and returns the revision after it.
        let mut ask = || {
            let outcome = cluster.node("alpha").ask(&args);
            assert_eq!(outcome.code, 0, "{line}: {}{}", outcome.stdout, outcome.stderr);
            committed_revision(&mut cluster, "alpha")
        };

        let first = ask();
        assert_eq!(ask(), first, "{line} makes no second revision");
    }
}
