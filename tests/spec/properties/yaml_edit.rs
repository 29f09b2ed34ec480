//! Fuzz target and property test for automatic edits of cluster.yaml.
//!
//! An edit must change exactly the requested setting and keep all comments. If that is not
//! possible, the edit must be refused, and the operator has to make it by hand.

use quorate_protocol::membership::{Member, MemberRole, Membership};
use quorate_protocol::types::{Pin, StorageId};
use quorate_settings::cluster;
use quorate_settings::yaml_edit::{YamlEdit, YamlEditError, YamlValue, write};

use super::Target;
use super::any::Any;
use super::cluster_yaml::{LATER, SHOP, YAML_WORDS};
use super::sample::id;
use super::yaml_styles::{GeneratedYaml, member};

pub(super) const TARGET: Target = Target { name: "pen", check, seeds, words: &YAML_WORDS };

/// The number of random cluster.yaml files that the layout test generates.
const GENERATED_FILES: u64 = 400;

/// Applies one or two edits to a cluster.yaml, and returns whether that succeeded. The first eight
/// bytes of `bytes` select the edits, and the rest is the file.
fn check(bytes: &[u8]) -> bool {
    let (choices, body) = bytes.split_at(bytes.len().min(8));
    let Ok(body) = std::str::from_utf8(body) else { return false };

    let mut any = Any::from_bytes(choices);
    let edits: Vec<YamlEdit> = (0..1 + any.pick(2)).map(|_| random_edit(&mut any)).collect();

    match write(body, &edits) {
        Ok(text) => {
            assert!(cluster::parse_agreed(&text, "x").is_ok(), "{edits:?}\n{text}");
            true
        }
        Err(error) => {
            assert!(!error.to_string().is_empty());
            false
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let bodies = [SHOP, LATER, &SHOP.replace('\n', "\r\n"), SHOP.trim_end()];
    // Put eight different prefixes in front of each file. `check` uses such an eight-byte prefix to
    // select its edits.
    let prefixes = (0..8u8).map(|n| [n.wrapping_mul(2), n, 1, 0, n, 2, 9, n]);
    prefixes.flat_map(|prefix| bodies.map(|body| [&prefix, body.as_bytes()].concat())).collect()
}

/// Returns a random edit of the kind that commands make, for a cluster.yaml like `SHOP`.
fn random_edit(any: &mut Any<'_>) -> YamlEdit {
    let node = id(["alpha", "bravo", "node9"][any.pick(3) as usize]);
    match any.pick(8) {
        0 => YamlEdit::AddNode(member(9, any)),
        1 => YamlEdit::RemoveNode(node),
        2 => YamlEdit::of_node(&node, "priority", Some(YamlValue::Whole(any.pick(200)))),
        3 => YamlEdit::of_node(&node, "role", Some(YamlValue::Word("observer".into()))),
        4 => YamlEdit::of_node(&node, "role", None),
        5 => YamlEdit::at(&["timing", "dead_after"], Some(YamlValue::Word("3s".into()))),
        6 => YamlEdit::at(&["election", "failback"], None),
        _ => YamlEdit::at(&["election", "policy"], Some(YamlValue::Word("lowest-id".into()))),
    }
}

#[test]
fn in_any_layout_an_edit_makes_the_requested_change_and_keeps_the_comments() {
    let mut done = 0;
    let mut by_hand = 0;

    for seed in 0..GENERATED_FILES {
        let mut any = Any::from_seed(seed);
        let mut file = super::yaml_styles::generate(&mut any);
        let config = cluster::parse(&file.text, "x").unwrap_or_else(|problem| {
            panic!("seed {seed} gave an invalid file: {problem}\n{}", file.text)
        });
        assert_eq!(config.members, Membership::new(file.members.clone()).unwrap());

        for _ in 0..4 {
            match edit_and_check(&mut file, &mut any, seed) {
                Verdict::Done => done += 1,
                Verdict::ByHand => by_hand += 1,
                Verdict::Invalid => (),
            }
        }
    }

    // Most edits must succeed, or the checks above would prove little.
    assert!(done > 10 * by_hand && done > 800, "{done} done, {by_hand} left to the operator");
}

/// The outcome of one edit.
enum Verdict {
    /// The edit was applied.
    Done,
    /// The layout of the file is too unusual for an automatic edit, so the operator has to make the
    /// edit by hand.
    ByHand,
    /// The edit was rejected, because the resulting list of members would be invalid.
    Invalid,
}

/// Applies one random edit to `file`, and checks the result. `seed` is used only in failure
/// messages.
fn edit_and_check(file: &mut GeneratedYaml, any: &mut Any<'_>, seed: u64) -> Verdict {
    let PlannedEdit { edit, members, allowed } = plan_edit(file, any);
    let before = file.text.clone();
    let context = |after: &str| format!("seed {seed}, {edit:?}:\n{before}\n=== became\n{after}");

    let after = match write(&before, std::slice::from_ref(&edit)) {
        Ok(after) => after,
        Err(YamlEditError::ByHand(_)) => {
            assert!(file.is_hard, "an edit of a simple layout was refused: {}", context(""));
            return Verdict::ByHand;
        }
        Err(error) => {
            let valid = Membership::new(members);
            assert!(valid.is_err(), "{error}: {}", context(""));
            return Verdict::Invalid;
        }
    };

    // Build the expected configuration: the old one with the expected members. If the edit was to
    // `timing` or `election`, copy that section from the result, so that only the rest of the file
    // is compared.
    let config = cluster::parse(&after, "x").unwrap();
    let mut expected = cluster::parse(&before, "x").unwrap();
    expected.members = Membership::new(members.clone()).unwrap();
    if let YamlEdit::At(steps, _) = &edit {
        match steps[0].as_str() {
            "timing" => expected.timing = config.timing,
            "election" => expected.election = config.election,
            _ => {}
        }
    }
    assert_eq!(config, expected, "{}", context(&after));

    check_text_change(&before, &after, &allowed)
        .unwrap_or_else(|why| panic!("{why}, {}", context(&after)));

    // The edit must keep the final newline, or its absence, and must not add LF to a CRLF file.
    assert_eq!(before.ends_with('\n'), after.ends_with('\n'), "final newline: {}", context(&after));
    let bare_line_feeds = |text: &str| text.matches('\n').count() - text.matches("\r\n").count();
    assert!(bare_line_feeds(&after) == 0 || !before.contains("\r\n"), "{}", context(&after));

    *file = GeneratedYaml { text: after, members, is_hard: file.is_hard };
    Verdict::Done
}

/// How an edit may change the text of the file. In every case, the changed bytes must form one
/// contiguous range.
enum AllowedChange {
    /// The edit may only insert text.
    Insertion,
    /// The edit may only remove text. Comments about the node with this name may be removed too.
    Removal(String),
    /// The edit may replace at most this many bytes.
    Replacement(usize),
}

/// An edit, and what the test expects of its result.
struct PlannedEdit {
    edit: YamlEdit,
    /// The members that the file must list after the edit.
    members: Vec<Member>,
    allowed: AllowedChange,
}

/// Returns a random edit of `file`, together with its expected result.
fn plan_edit(file: &GeneratedYaml, any: &mut Any<'_>) -> PlannedEdit {
    // The most bytes that an edit may replace: 10 for a word or a number, 73 for a node's quoted
    // public key, and 34 for a quoted storage id.
    const SHORT_VALUE: AllowedChange = AllowedChange::Replacement(10);
    const KEY: AllowedChange = AllowedChange::Replacement(73);
    const STORAGE_ID: AllowedChange = AllowedChange::Replacement(34);

    let mut members = file.members.clone();
    let at = any.below(members.len());
    let node = members[at].id.clone();
    let node_name = node.to_string();

    // Each arm builds an edit, and makes the same change to `members`, the expected result. New
    // names, keys and storage ids are derived from numbers of 100 and above, because the generated
    // file uses only lower numbers.
    let (edit, allowed) = match any.pick(8) {
        0 => {
            let new = member(100 + any.pick(100) as u8, any);
            members.push(new.clone());
            (YamlEdit::AddNode(new), AllowedChange::Insertion)
        }
        1 => {
            members.remove(at);
            (YamlEdit::RemoveNode(node), AllowedChange::Removal(node_name))
        }
        2 => {
            let roles = [MemberRole::Witness, MemberRole::Observer];
            let role = any.choose(&roles).unwrap();
            members[at].role = role;
            let word = if role == MemberRole::Witness { "witness" } else { "observer" };
            (YamlEdit::of_node(&node, "role", Some(YamlValue::Word(word.into()))), SHORT_VALUE)
        }
        3 => {
            // Without the key `role`, a node is a voter.
            members[at].role = MemberRole::Voter;
            (YamlEdit::of_node(&node, "role", None), AllowedChange::Removal(node_name))
        }
        4 => {
            let priority = any.pick(250) as u32;
            members[at].priority = priority;
            let value = YamlValue::Whole(priority.into());
            (YamlEdit::of_node(&node, "priority", Some(value)), SHORT_VALUE)
        }
        5 => {
            let number = 200 + any.pick(50) as u8;
            members[at].pin = Pin([number; 32]);
            let value = YamlValue::Text(format!("SHA256:{}", members[at].pin));
            (YamlEdit::of_node(&node, "key", Some(value)), KEY)
        }
        6 => {
            let number = 200 + any.pick(50) as u8;
            members[at].storage = StorageId([number; 16]);
            let value = YamlValue::Text(members[at].storage.to_string());
            (YamlEdit::of_node(&node, "storage", Some(value)), STORAGE_ID)
        }
        _ => {
            let (keys, word) = match any.pick(3) {
                0 => (["election", "policy"], "lowest-id"),
                1 => (["election", "failback"], "never"),
                _ => (["timing", "dead_after"], "9s"),
            };
            (YamlEdit::at(&keys, Some(YamlValue::Word(word.into()))), SHORT_VALUE)
        }
    };

    PlannedEdit { edit, members, allowed }
}

/// Checks that `before` and `after` differ in only one contiguous range, and that `allowed` permits
/// this change.
///
/// Also checks that no comment was lost. Only a `Removal` may drop comments, and only those about
/// its node.
fn check_text_change(before: &str, after: &str, allowed: &AllowedChange) -> Result<(), String> {
    // Strip the common prefix and suffix to find the range that changed.
    let prefix = before.bytes().zip(after.bytes()).take_while(|(a, b)| a == b).count();
    let old = &before.as_bytes()[prefix..];
    let new = &after.as_bytes()[prefix..];
    let suffix = old.iter().rev().zip(new.iter().rev()).take_while(|(a, b)| a == b).count();
    let removed = old.len() - suffix;
    let inserted = new.len() - suffix;

    let is_allowed = match allowed {
        AllowedChange::Insertion => removed == 0,
        AllowedChange::Removal(_) => inserted == 0,
        AllowedChange::Replacement(most) => removed <= *most,
    };
    if !is_allowed {
        return Err(format!("{removed} bytes were removed, {inserted} inserted"));
    }

    // The generator writes each comment as `# remark NUMBER on NODE: TEXT .`
    let remarks = before.split("# remark ").skip(1).filter_map(|rest| rest.split_once(" ."));
    for (remark, _) in remarks {
        let may_be_removed = match allowed {
            AllowedChange::Removal(node_name) => remark.contains(&format!("on {node_name}:")),
            AllowedChange::Insertion | AllowedChange::Replacement(_) => false,
        };
        if !may_be_removed && !after.contains(&format!("# remark {remark} .")) {
            return Err(format!("remark {remark:?} was lost"));
        }
    }

    Ok(())
}
