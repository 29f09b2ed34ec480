//! Merges a fragment into cluster.yaml. A fragment is a YAML file that contains only monitoring
//! keys, such as `checks` and `contacts`.
//!
//! Merging only adds entries, and never replaces anything in cluster.yaml. New entries are copied
//! as text, so that they keep their comments.
//!
//! If cluster.yaml already has an entry under another name, the entry is not added a second time.
//! It is first renamed in the fragment, so that all later steps can match entries by name.
//!
//! Begin reading at `merge`. The child module `comparison` compares entries, and `list_text` copies
//! their text.

mod list_text;
mod comparison;

use std::time::Duration;

use quorate_settings::cluster::ClusterDocument;
use quorate_settings::error::ConfigError;
use quorate_settings::spans::{Spans, Step};
use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::{self, YamlEdit, YamlEditError, YamlValue, changes, entries};
use quorate_settings::{YamlText, cluster, duration, masks, spelling};

use crate::settings::{self, CHECK, CONTACT, review};

use comparison::{differing_keys, is_renamed, is_same};
use list_text::appended;

const FILE: &str = "cluster.yaml";
/// The error for YAML whose layout cannot be edited automatically.
const UNUSUAL: YamlEditError = YamlEditError::ByHand("its layout is unusual");
/// The keys by which an entry refers to other entries, each with the kind of entry that it refers
/// to.
const REFERENCES: [(&str, &str); 4] =
    [("notify", "contact"), ("otherwise", "contact"), ("needs", "check"), ("checks", "check")];

/// The result of merging a fragment into cluster.yaml.
#[derive(Debug, Default)]
pub struct Merged {
    /// The text of cluster.yaml with the new entries.
    pub text: String,
    /// The names of the new checks.
    pub checks: Vec<String>,
    /// The names of the new contacts.
    pub contacts: Vec<String>,
    /// A description of each entry or key that both files have, but with different values. The
    /// value in cluster.yaml is kept.
    pub differences: Vec<String>,
    /// Describes each entry of the fragment (the file being merged) that already exists in
    /// cluster.yaml under another name.
    pub renamed: Vec<String>,
    /// The checks and contacts that have the same name in both files, but different targets. Each
    /// is written as its kind and name, such as ``check `shop` ``.
    conflicting: Vec<String>,
    /// The checks and contacts that the new entries refer to, in the same format as `conflicting`.
    referenced: Vec<String>,
}

/// Adds the new entries of the fragment `text` (a YAML file with monitoring keys) to `committed`,
/// the current cluster.yaml. Then normalizes the spelling of the result. `file` is the fragment's
/// file name, for error messages.
pub fn merge(committed: &YamlText, text: &str, file: &str) -> Result<Merged, ConfigError> {
    let written = read_fragment(text, file)?;
    let error = |error: YamlEditError| ConfigError::new(file, error.to_string());

    // The fragment may have been copied from output in which secrets were masked. Put the secrets
    // back, so that its entries can be compared with those of cluster.yaml.
    let restored = masks::restored(&written, committed, file)?;
    let mut merged = combine(committed, &restored).map_err(error)?;

    // Reject a new entry that contains a mask, the placeholder that quorate prints instead of a
    // secret. Masks were replaced by the real secrets above, so an untrusted file could use one to
    // send a secret to a server of its choice. Asking the user for confirmation would not help,
    // because new checks are probed before the user is asked.
    let adds_mask = || Ok(YamlText::read(&combine(committed, &written)?.text, file)?.has_masks());
    if restored != written && *merged.text != **committed.text() && adds_mask().map_err(error)? {
        let problem = "a new entry has the mask of a secret that belongs to another entry";
        return Err(ConfigError::new(file, problem).hint("write the secret itself"));
    }

    // Reject the merge if a new entry refers to an ambiguous name. For example, the fragment and
    // cluster.yaml both have a contact `ops`, with different mail addresses. Merging keeps the
    // `ops` of cluster.yaml, so a new check that notifies `ops` would alert the wrong people. In
    // the same way, a new maintenance window could silence the wrong check.
    if let Some(entry) = merged.conflicting.iter().find(|it| merged.referenced.contains(it)) {
        let problem = format!("new entries refer to its {entry}, but the cluster has another one");
        return Err(ConfigError::new(file, problem).hint(
            "rename one of the two; if they are the same, remove it from the file, which `quorate \
             import` prints without --apply",
        ));
    }

    merged.text = cluster::usual_spelling(&merged.text, file).map_err(|problem| {
        // The line number in `problem` refers to the merged text, which the user has not seen. So
        // validate the fragment by itself. If that yields the same error, report it with its line
        // number in the fragment. Otherwise report `problem` without a location.
        let located = entries::complete(text, file, committed).err();
        let problem = ConfigError { line: None, column: None, ..problem };
        located.filter(|it| it.message == problem.message).unwrap_or(problem)
    })?;
    Ok(merged)
}

/// Returns whether `text` is a fragment: a YAML file with only quorate's monitoring keys. The
/// configuration files of other tools have a `checks` key too, so the keys within the checks are
/// examined as well.
pub fn is_fragment(text: &str) -> bool {
    let Ok(written) = read_fragment(text, "") else { return false };
    let top_level = pairs(written.tree());
    if top_level.is_empty() || !top_level.iter().all(|(key, _)| settings::is_section(key)) {
        return false;
    }

    let mut tree = written.tree().clone();

    let has_kind = |it: &YamlNode| CHECK.kinds.iter().any(|kind| it.get(kind.key.name).is_some());
    let has_known_kind = entries::named(&tree, "checks").iter().any(|(_, it)| has_kind(it));

    spelling::of_document(&mut tree);
    // In a fragment, `checks` is a list. If it is a mapping, the file is probably a node.yaml.
    if tree.get("checks").is_some_and(|checks| !pairs(checks).is_empty()) {
        return false;
    }

    // The file is a fragment in either of two cases:
    // - At least one check has one of quorate's target keys, such as `http`, spelled exactly
    //   (`has_known_kind`).
    // - Every check has a name, and all its keys are known to quorate. Alternative spellings of a
    //   key count as known.
    let has_only_known_keys = |(_, check): &(&str, &YamlNode)| {
        check.get("name").is_some() && pairs(check).iter().all(|(key, _)| CHECK.has(key))
    };
    has_known_kind || entries::named(&tree, "checks").iter().all(has_only_known_keys)
}

/// Returns a minimal cluster.yaml for each check in `names`. Each contains only the parts of
/// `document`, the full cluster.yaml, that are needed to probe that check. The check's timeout is
/// capped at `timeout_max`.
///
/// The files are kept small because each node parses one for every probe.
pub fn for_probes(
    document: &ClusterDocument,
    names: &[String],
    timeout_max: Duration,
) -> Vec<String> {
    let tree = document.source.tree();
    let settings = settings::of(document);
    let is_needed =
        |key: &str| ["cluster", "id", "forced", "nodes", "resolvers", "warning"].contains(&key);
    let shared_keys: Vec<_> =
        pairs(tree).iter().filter(|(key, _)| is_needed(key)).cloned().collect();

    let all = entries::named(tree, "checks");
    let document = |name: &String| {
        let found = all.iter().find(|(own_name, _)| *own_name == name.as_str());
        let entry = found.map_or(&YamlNode::Nothing, |(_, entry)| *entry);

        // The minimal file has no other checks or contacts, so drop `notify` and `needs`, which
        // refer to them. Replace `timeout` by the capped value.
        let mut keys = pairs(entry).to_vec();
        keys.retain(|(key, _)| !["notify", "needs", "timeout"].contains(&key.as_str()));
        let check = settings.and_then(|it| it.check(name));
        let timeout = check.map_or(timeout_max, |it| it.timeout.min(timeout_max));
        keys.push(("timeout".into(), YamlNode::Text(duration::show(timeout))));

        let checks = ("checks".into(), YamlNode::List(vec![YamlNode::Table(keys)]));
        changes::json(&YamlNode::Table([&shared_keys[..], &[checks]].concat()))
    };

    names.iter().map(document).collect()
}

/// Adds the new keys and entries of the fragment `text` to the cluster.yaml `committed`, without
/// validating the result.
fn combine(committed: &YamlText, text: &YamlText) -> Result<Merged, YamlEditError> {
    let old = committed.tree();
    let mut merged = Merged { text: committed.text().to_string(), ..Merged::default() };
    let text = merged.apply_renames(text, old)?;
    let spans = text.spans().ok_or(UNUSUAL)?;
    let normalized = normalized(&spans)?;

    for (key, value) in pairs(&normalized).iter().filter(|(_, value)| *value != YamlNode::Nothing) {
        let mut edits = Vec::new();
        match (key.as_str(), value, old.get(key)) {
            // The fragment's default contacts are added to those of cluster.yaml.
            ("notify", ..) => {
                for (name, _) in entries::named(&normalized, key) {
                    edits.push(YamlEdit::PutEntry("notify", YamlValue::Word(name.into())));
                }
            }
            // Lists are merged entry by entry.
            ("checks" | "contacts" | "silences" | "pages", YamlNode::List(_), _) => {
                let new = merged.find_new_entries(
                    key,
                    &entries::named(&normalized, key),
                    &entries::named(old, key),
                );
                merged.text = appended(&merged.text, key, &spans, &new)?;
            }
            // If cluster.yaml lacks this top-level key, copy it from the fragment as a whole. The
            // value of `uplink` names a check, so also record that reference.
            (_, _, None) => {
                if let ("uplink", YamlNode::Text(name)) = (key.as_str(), value) {
                    merged.referenced.push(format!("check `{name}`"));
                }
                let value = YamlValue::of(value).ok_or(UNUSUAL)?.without_needless_quotes();
                edits.push(YamlEdit::at(&[key], Some(value)));
            }
            // If both files have the key, cluster.yaml keeps its value.
            (_, _, Some(present)) if is_same(value, present) => {}
            (_, _, Some(_)) => merged.differences.push(format!("`{key}`")),
        }

        if !edits.is_empty() {
            let edited = yaml_edit::apply_edits(&YamlText::read(&merged.text, FILE)?, &edits)?;
            merged.text = edited.text().to_string();
        }
    }
    Ok(merged)
}

/// Returns the tree of `spans` with normalized spelling.
fn normalized(spans: &Spans<'_>) -> Result<YamlNode, YamlEditError> {
    let mut normalized = with_numbers_as_text(spans, &mut Vec::new()).ok_or(UNUSUAL)?;
    spelling::of_document(&mut normalized);
    Ok(normalized)
}

impl Merged {
    /// Finds the entries of the fragment `text` that the cluster.yaml `old` has under another name.
    /// Returns `text` with those entries renamed to match, and records each rename.
    fn apply_renames(
        &mut self,
        text: &YamlText,
        old: &YamlNode,
    ) -> Result<YamlText, YamlEditError> {
        let normalized = normalized(&text.spans().ok_or(UNUSUAL)?)?;
        let mut text = text.clone();

        for list in ["checks", "contacts"] {
            let wanted = entries::named(&normalized, list);
            let mut candidates = entries::named(old, list);
            let old_names: Vec<_> = candidates.iter().map(|(name, _)| *name).collect();
            // Keep only the entries of cluster.yaml whose names do not occur in the fragment
            // (`wanted`). Only these can be in the fragment under a different name.
            candidates.retain(|(old_name, _)| wanted.iter().all(|(name, _)| name != old_name));

            for (name, entry) in wanted {
                // Skip an entry that has no name, or whose name (ignoring case) is already in
                // cluster.yaml.
                if name.is_empty() || old_names.contains(&review::meant(name, &old_names)) {
                    continue;
                }
                let Some(at) = candidates.iter().position(|(_, other)| is_renamed(entry, other))
                else {
                    continue;
                };

                let (new, _) = candidates.remove(at);
                let noun = list.trim_end_matches('s');
                let edit = YamlEdit::at(&[list, name, "name"], Some(YamlValue::Word(new.into())));
                text = yaml_edit::apply_edit(&text, &edit)?;
                self.renamed.push(format!("{noun} `{name}`: the cluster has it as `{new}`"));
            }
        }
        Ok(text)
    }

    /// Returns the indices of the entries in `wanted` that are missing from `present`, and records
    /// their names and references. For an entry that is in both, records any differences. `list` is
    /// the name of the list, such as `checks`.
    fn find_new_entries(
        &mut self,
        list: &str,
        wanted: &[(&str, &YamlNode)],
        present: &[(&str, &YamlNode)],
    ) -> Vec<usize> {
        let names: Vec<_> = present.iter().map(|(name, _)| *name).collect();
        let mut new = Vec::new();

        for (index, (name, entry)) in wanted.iter().enumerate() {
            // If cluster.yaml has this name in a different letter case, use its spelling.
            let present_name = review::meant(name, &names);
            // Entries without a name, such as silences, are matched by their content.
            let is_match = |(own, other): &&(&str, &YamlNode)| match *name {
                "" => is_same(entry, other),
                _ => *own == present_name,
            };

            match present.iter().find(is_match) {
                Some((_, other)) => self.record_differences(list, name, entry, present_name, other),
                None => {
                    new.push(index);
                    self.record_new_entry(list, name, entry);
                }
            }
        }
        new
    }

    /// Records the name of a new entry of `list`, and the checks and contacts that it refers to.
    fn record_new_entry(&mut self, list: &str, name: &str, entry: &YamlNode) {
        for (key, noun) in REFERENCES {
            for (target, _) in entries::named(entry, key) {
                self.referenced.push(format!("{noun} `{}`", target.trim_start_matches('+')));
            }
        }

        match list {
            "checks" => self.checks.push(name.to_owned()),
            "contacts" => self.contacts.push(name.to_owned()),
            _ => {}
        }
    }

    /// Records how the fragment's `entry` differs from the entry `present` of cluster.yaml.
    fn record_differences(
        &mut self,
        list: &str,
        name: &str,
        entry: &YamlNode,
        present_name: &str,
        present: &YamlNode,
    ) {
        let keys = differing_keys(entry, present);
        if keys.is_empty() {
            return;
        }

        // The two entries have the same name, and `keys` are the keys in which they differ. If they
        // differ in their target, such as `http` or `email`, they are different things. Record that
        // as a conflict.
        let noun = list.trim_end_matches('s');
        let mut kinds = CHECK.kinds.iter().chain(CONTACT.kinds);
        if kinds.any(|kind| keys.contains(&kind.key.name)) {
            self.conflicting.push(format!("{noun} `{name}`"));
        }
        self.differences.push(format!("{noun} `{present_name}`, in {}", keys.join(", ")));
    }
}

/// Returns a copy of the value at `path`, with each fraction and negative number replaced by its
/// source text. This preserves these numbers, whose value the parsed tree does not store
/// (`YamlNode::Number`).
fn with_numbers_as_text(spans: &Spans<'_>, path: &mut Vec<Step>) -> Option<YamlNode> {
    let node = spans.tree.at(path)?;
    if *node == YamlNode::Number {
        return Some(YamlNode::Text(spans.text[spans.value(path)?].to_owned()));
    }

    let mut copy_child = |step| {
        path.push(step);
        let child = with_numbers_as_text(spans, path)?;
        path.pop();
        Some(child)
    };

    let mut copy = node.clone();
    if let YamlNode::List(items) = &mut copy {
        for (index, item) in items.iter_mut().enumerate() {
            *item = copy_child(Step::Item(index))?;
        }
    } else if let YamlNode::Table(entries) = &mut copy {
        for (key, value) in entries {
            *value = copy_child(Step::Key(key.clone()))?;
        }
    }
    Some(copy)
}

/// Parses a fragment. If `text` is a bare YAML list, it is wrapped in a `checks:` key.
fn read_fragment(text: &str, file: &str) -> Result<YamlText, ConfigError> {
    let written = YamlText::read(text, file)?;
    if !matches!(written.tree(), YamlNode::List(_)) {
        return Ok(written);
    }

    let lines = text.lines().filter(|line| line.trim_end() != "---");
    YamlText::read(&lines.fold("checks:\n".to_owned(), |all, line| all + " " + line + "\n"), file)
}

/// Returns the key-value pairs of `node`, or an empty slice if `node` is not a mapping.
fn pairs(node: &YamlNode) -> &[(String, YamlNode)] {
    if let YamlNode::Table(entries) = node { entries } else { &[] }
}
