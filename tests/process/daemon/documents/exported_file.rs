//! Tests of the cluster.yaml that every daemon exports to its state directory. The file is
//! identical on all nodes.
//!
//! When a person edits the file, the daemon proposes the change like any other edit. If the change
//! cannot be committed, the edited text is kept: in `cluster.yaml.rejected` if the master has
//! rejected it, or in `cluster.yaml.mine` if a newer revision has replaced it.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::cluster_builder::ClusterBuilder;
use crate::support::polling::eventually;

/// The line of the initial cluster.yaml that the tests edit.
const FAILBACK: &str = "failback: never";

fn with_master() -> Cluster {
    let cluster = Cluster::of(3);
    cluster.make_master("alpha");
    cluster
}

/// Returns the path of the file `name` in the state directory of `node`.
fn file(cluster: &mut Cluster, node: &str, name: &str) -> PathBuf {
    cluster.node(node).state().join(name)
}

/// Returns the content of the file `name` in the state directory of `node`, or an empty string if
/// the file cannot be read.
fn text(cluster: &mut Cluster, node: &str, name: &str) -> String {
    fs::read_to_string(file(cluster, node, name)).unwrap_or_default()
}

/// Returns the output of `quorate show --json` on `node`.
fn show_json(cluster: &mut Cluster, node: &str) -> Value {
    let report = cluster.node(node).ask(&["show", "--json"]).printed();
    serde_json::from_str(&report).unwrap()
}

/// Returns the text of the cluster.yaml that `node` has committed.
fn body(cluster: &mut Cluster, node: &str) -> String {
    show_json(cluster, node)["body"].as_str().unwrap().to_owned()
}

/// Saves cluster.yaml like an editor that writes a new file and renames it over the old file.
fn save_by_rename(cluster: &mut Cluster, node: &str, text: &str) {
    let new = file(cluster, node, "cluster.yaml.swp");
    fs::write(&new, text).unwrap();
    fs::rename(new, file(cluster, node, "cluster.yaml")).unwrap();
}

/// Saves cluster.yaml like an editor that overwrites the existing file.
fn save_in_place(cluster: &mut Cluster, node: &str, text: &str) {
    fs::write(file(cluster, node, "cluster.yaml"), text).unwrap();
}

/// Waits until each of `nodes` has exported `text`.
fn await_exported(cluster: &mut Cluster, nodes: &[&str], text: &str) {
    for node in nodes {
        let path = file(cluster, node, "cluster.yaml");
        let is_there = || (fs::read_to_string(&path).ok()? == text).then_some(());
        eventually(&format!("{node} exports the document"), is_there);
    }
}

const ALL: [&str; 3] = ["alpha", "bravo", "charlie"];

#[test]
fn a_manual_edit_on_any_node_reaches_all_nodes_with_its_comments() {
    let mut cluster = with_master();
    let before = body(&mut cluster, "alpha");
    await_exported(&mut cluster, &ALL, &before);

    let renamed = before.replace(FAILBACK, "failback: 7m") + "# by rename\n";
    save_by_rename(&mut cluster, "bravo", &renamed);
    await_exported(&mut cluster, &ALL, &renamed);

    let written = renamed.replace("failback: 7m", "failback: 8m") + "# in place\n";
    save_in_place(&mut cluster, "charlie", &written);
    await_exported(&mut cluster, &ALL, &written);

    let report = show_json(&mut cluster, "alpha");
    assert_eq!((&report["body"], &report["revision"]), (&written.into(), &3.into()));
    assert!(report["author"].as_str().unwrap().ends_with("@charlie"), "{}", report["author"]);
    let events = cluster.node("charlie").ask(&["events", "--json"]).printed();
    assert_eq!(events.matches("\"hand-edit-committed\"").count(), 1, "{events}");
}

/// Encodes `text` as Windows editors do: with a byte order mark and CRLF line endings.
fn windows(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").replace('\n', "\r\n").into()
}

/// Encodes `text` as little-endian UTF-16 with a byte order mark.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn files_with_different_encodings_and_line_endings_form_one_cluster() {
    // Initialize each node from its own copy of cluster.yaml. The three copies have different
    // encodings.
    let mut cluster =
        ClusterBuilder::of(3).found_from_copies(&[|text| text.into(), windows, utf16]);
    cluster.start();
    cluster.make_master("alpha");

    let before = body(&mut cluster, "alpha");
    assert!(!before.contains('\r'));
    await_exported(&mut cluster, &ALL, &before);

    // Change the encoding of bravo's and charlie's files. That alone does not count as an edit.
    //
    // In charlie's file, also set `failback` to "7 Min". This edit must be exported as "7m", the
    // canonical spelling that all releases can parse.
    fs::write(file(&mut cluster, "bravo", "cluster.yaml"), windows(&before)).unwrap();
    let typed = before.replace(FAILBACK, "failback: 7 Min");
    let canonical = before.replace(FAILBACK, "failback: 7m");
    fs::write(file(&mut cluster, "charlie", "cluster.yaml"), windows(&typed)).unwrap();
    await_exported(&mut cluster, &ALL, &canonical);
    assert_eq!(show_json(&mut cluster, "alpha")["revision"], 2);
    assert_eq!(text(&mut cluster, "bravo", "cluster.yaml.mine"), "");
}

#[test]
fn an_invalid_manual_edit_is_reported_once_and_set_aside_by_the_next_revision() {
    let mut cluster = with_master();
    let before = body(&mut cluster, "alpha");
    await_exported(&mut cluster, &ALL, &before);

    let bad = before.replace(FAILBACK, "failbock: never");
    save_in_place(&mut cluster, "bravo", &bad);
    let edit_events = |cluster: &mut Cluster| {
        let events = cluster.node("bravo").ask(&["events", "--json"]).printed();
        let lines: Vec<_> = events.lines().filter(|line| line.contains("hand-edit-")).collect();
        lines.iter().map(|line| (*line).to_owned()).collect::<Vec<String>>()
    };
    let first = eventually("the invalid edit is reported", || edit_events(&mut cluster).pop());
    let location = format!("{}:", file(&mut cluster, "bravo", "cluster.yaml").display());
    assert!(first.contains("hand-edit-invalid") && first.contains(&location), "{first}");

    // Save the same invalid text on bravo again. It must not be reported a second time.
    //
    // To be sure that bravo has read the text, commit a valid edit on alpha. bravo then has to
    // overwrite its cluster.yaml. It reads that file first, and moves the invalid text to
    // cluster.yaml.mine.
    save_in_place(&mut cluster, "bravo", &bad);
    let good = before.replace(FAILBACK, "failback: 9m");
    save_in_place(&mut cluster, "alpha", &good);
    await_exported(&mut cluster, &ALL, &good);

    assert_eq!(text(&mut cluster, "bravo", "cluster.yaml.mine"), bad);
    let events = edit_events(&mut cluster);
    assert_eq!(events.iter().filter(|line| line.contains("invalid")).count(), 1, "{events:?}");
    assert!(events.last().unwrap().contains("hand-edit-set-aside"), "{events:?}");
}

#[test]
fn a_manual_edit_that_the_master_rejects_is_kept_and_the_reason_is_reported() {
    let mut cluster = with_master();
    let before = body(&mut cluster, "alpha");
    await_exported(&mut cluster, &ALL, &before);

    let renamed_cluster = before.replace("shop", "shed");
    save_by_rename(&mut cluster, "charlie", &renamed_cluster);
    let kept = file(&mut cluster, "charlie", "cluster.yaml.rejected");
    eventually("the text is kept", || {
        (fs::read_to_string(&kept).ok()? == renamed_cluster).then_some(())
    });
    await_exported(&mut cluster, &ALL, &before);

    let events = cluster.node("charlie").ask(&["events", "--json"]).printed();
    let rejection = events.lines().find(|line| line.contains("hand-edit-rejected")).unwrap();
    assert!(rejection.contains("rejected-other-cluster"), "{rejection}");
    assert_eq!(show_json(&mut cluster, "alpha")["revision"], 1);
}

#[test]
fn no_manual_edit_is_lost_when_two_nodes_are_edited_concurrently() {
    let mut cluster = with_master();
    let mut marks = Vec::new();
    for round in 0..10 {
        let before = body(&mut cluster, "alpha");
        await_exported(&mut cluster, &ALL, &before);

        for node in ["bravo", "charlie"] {
            let mark = format!("# edit {round} of {node}\n");
            let text = format!("{before}{mark}");
            let save = if round % 2 == 0 { save_by_rename } else { save_in_place };
            save(&mut cluster, node, &text);
            marks.push(mark);
        }

        eventually("one of the two edits wins and all nodes export it", || {
            let files = ALL.map(|node| text(&mut cluster, node, "cluster.yaml"));
            (files[0] != before && files[0] == files[1] && files[1] == files[2]).then_some(())
        });
    }

    let committed = body(&mut cluster, "alpha");
    assert_eq!(show_json(&mut cluster, "alpha")["revision"], 11, "one edit of each round wins");

    // Each edit must end up either committed, or saved in a file beside cluster.yaml, but never
    // both.
    for (number, mark) in marks.iter().enumerate() {
        // `marks` has one entry per edit, and the edits were made alternately on bravo and charlie.
        let node = ["bravo", "charlie"][number % 2];
        let state_dir = cluster.node(node).state();
        eventually(&format!("{mark} is committed or kept in another file"), || {
            let mut files = fs::read_dir(&state_dir).ok()?.flatten();
            let is_kept = files.any(|entry| {
                let is_aside = entry.file_name().to_string_lossy().starts_with("cluster.yaml.");
                is_aside && fs::read_to_string(entry.path()).is_ok_and(|text| text.ends_with(mark))
            });
            (committed.contains(mark) != is_kept).then_some(())
        });
    }
}

#[test]
fn a_manual_edit_while_the_daemon_is_down_is_proposed_or_kept_on_a_conflict() {
    let mut cluster = with_master();
    let before = body(&mut cluster, "alpha");
    await_exported(&mut cluster, &ALL, &before);

    // Edit charlie's file while its daemon is stopped. No other change competes with the edit, so
    // it is committed when the daemon starts.
    cluster.stop("charlie");
    let first = before.replace(FAILBACK, "failback: 5m");
    save_in_place(&mut cluster, "charlie", &first);
    cluster.node("charlie").start();
    await_exported(&mut cluster, &ALL, &first);

    // If another edit was committed while charlie was down, charlie's edit is not committed, but
    // saved in a separate file.
    cluster.crash("charlie");
    let late = first.replace("failback: 5m", "failback: 6m");
    save_by_rename(&mut cluster, "charlie", &late);
    let second = first.replace("failback: 5m", "failback: 4m");
    save_in_place(&mut cluster, "bravo", &second);
    await_exported(&mut cluster, &["alpha", "bravo"], &second);

    cluster.node("charlie").start();
    await_exported(&mut cluster, &ALL, &second);
    eventually("charlie's edit is kept in another file", || {
        let kept = ["cluster.yaml.mine", "cluster.yaml.rejected"];
        let kept = kept.map(|name| text(&mut cluster, "charlie", name));
        kept.contains(&late).then_some(())
    });
}

#[test]
fn a_manual_edit_survives_a_crash_in_the_middle_of_an_export() {
    let mut cluster = with_master();
    let before = body(&mut cluster, "alpha");
    await_exported(&mut cluster, &ALL, &before);
    let newer = before.replace(FAILBACK, "failback: 5m");
    save_in_place(&mut cluster, "alpha", &newer);
    await_exported(&mut cluster, &ALL, &newer);

    cluster.stop("charlie");
    // Simulate a crash while the daemon replaces cluster.yaml. The daemon writes the new text to
    // `.cluster.yaml.new`, and then swaps the two files. A crash right after the swap leaves this
    // state:
    //
    // - `.cluster.yaml.new` holds the previous content of cluster.yaml, here a manual edit.
    // - `exported`, the daemon's note of which version it has written, has two entries instead of
    //   one.
    let mine = before.replace(FAILBACK, "failback: 6m");
    fs::write(file(&mut cluster, "charlie", ".cluster.yaml.new"), &mine).unwrap();
    let note = text(&mut cluster, "charlie", "exported");
    fs::write(file(&mut cluster, "charlie", "exported"), note.repeat(2)).unwrap();

    cluster.node("charlie").start();
    eventually("the edit is kept in cluster.yaml.mine", || {
        (text(&mut cluster, "charlie", "cluster.yaml.mine") == mine).then_some(())
    });
    assert!(!file(&mut cluster, "charlie", ".cluster.yaml.new").exists());
    await_exported(&mut cluster, &ALL, &newer);
}
