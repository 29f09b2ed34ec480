//! A file with only checks, contacts and the other keys about monitoring, and how it is merged into
//! cluster.yaml. Entries are copied as text, with their comments. Nothing in cluster.yaml is replaced.

use std::time::Duration;

use quorate_config::settings::error::ConfigError;
use quorate_config::settings::spans::{Spans, Step};
use quorate_config::settings::yaml::{self, YamlNode};
use quorate_config::settings::yaml_edit::{
    self, YamlEdit, YamlEditError, YamlValue, changes, entries,
};
use quorate_config::settings::{cluster, duration, masks, spelling};

use crate::settings::definition::NOT_IDENTIFYING;
use crate::settings::{self, CHECK, CONTACT, Monitoring, review};

const FILE: &str = "cluster.yaml";
const UNUSUAL: YamlEditError = YamlEditError::ByHand("its layout is unusual");
/// The keys of an entry that name others, and what those are.
const REFERENCES: [(&str, &str); 4] =
    [("notify", "contact"), ("otherwise", "contact"), ("needs", "check"), ("checks", "check")];

/// A cluster.yaml with the entries of a fragment.
#[derive(Debug, Default)]
pub struct Merged {
    pub text: String,
    /// The names of the new checks.
    pub checks: Vec<String>,
    /// The names of the new contacts.
    pub contacts: Vec<String>,
    /// What both have, but differently, in words. It stays as cluster.yaml has it.
    pub differences: Vec<String>,
    /// The entries that cluster.yaml has by another name, in words.
    pub renamed: Vec<String>,
    /// The checks and contacts whose name has another target in cluster.yaml, in words.
    taken: Vec<String>,
    /// The checks and contacts that new entries refer to, in the same form.
    used: Vec<String>,
}

/// Whether `text` is a fragment. Other tools have `checks` too, with keys of their own.
pub fn is_fragment(text: &str) -> bool {
    let Ok(mut tree) = yaml::read(&with_key(text), "") else { return false };
    let has_kind = |it: &YamlNode| CHECK.kinds.iter().any(|kind| get(it, kind.key.name).is_some());
    let is_plain = entries::named(&tree, "checks").iter().any(|(_, it)| has_kind(it));
    spelling::of_document(&mut tree);
    let is_own = |(_, it): &(&str, &YamlNode)| {
        get(it, "name").is_some() && pairs(it).iter().all(|(key, _)| CHECK.has(key))
    };
    // node.yaml has a mapping of that name.
    !pairs(&tree).is_empty()
        && get(&tree, "checks").is_none_or(|it| pairs(it).is_empty())
        && pairs(&tree).iter().all(|(key, _)| settings::is_section(key))
        && (is_plain || entries::named(&tree, "checks").iter().all(is_own))
}

/// `committed` with what only the fragment `text` has, in its usual spelling.
pub fn merge(committed: &str, text: &str, file: &str) -> Result<Merged, ConfigError> {
    let typed = with_key(text);
    let error = |error: YamlEditError| ConfigError::new(file, error.to_string());
    let restored = masks::restored(&typed, committed);
    let mut merged = combined(committed, &restored).map_err(error)?;
    // The file may come from a stranger, and its checks are probed before anybody has agreed.
    let adds_mask = || combined(committed, &typed).map(|it| masks::has_masks(&it.text));
    if restored != typed && merged.text != committed && adds_mask().map_err(error)? {
        let problem = "a new entry has the mask of a secret that belongs to another entry";
        return Err(ConfigError::new(file, problem).hint("write the secret itself"));
    }
    // Alerts would go to the wrong recipient, and windows would silence the wrong check.
    if let Some(entry) = merged.taken.iter().find(|it| merged.used.contains(it)) {
        let problem = format!("new entries refer to its {entry}, but the cluster has another one");
        return Err(ConfigError::new(file, problem).hint(
            "rename one of the two; if they are the same, remove it from the file, which `quorate \
             import` prints without --apply",
        ));
    }
    merged.text = cluster::usual_spelling(&merged.text, file).map_err(|problem| {
        // Its line is one of the merged text.
        let located = entries::complete(text, file, committed).err();
        let problem = ConfigError { line: None, column: None, ..problem };
        located.filter(|it| it.message == problem.message).unwrap_or(problem)
    })?;
    Ok(merged)
}

/// For each of these checks of `body`, the smallest document from which it can be probed, within
/// `timeout_max`. Each node parses that once for each probe.
pub fn for_probes(
    body: &str,
    settings: &Monitoring,
    names: &[String],
    timeout_max: Duration,
) -> Vec<String> {
    let tree = yaml::read(body, FILE).unwrap_or(YamlNode::Nothing);
    let is_needed =
        |key: &str| ["cluster", "id", "forced", "nodes", "resolvers", "warning"].contains(&key);
    let head: Vec<_> = pairs(&tree).iter().filter(|it| is_needed(&it.0)).cloned().collect();
    let all = entries::named(&tree, "checks");
    let document = |name: &String| {
        let entry = all.iter().find(|it| it.0 == name).map_or(&YamlNode::Nothing, |it| it.1);
        let mut keys = pairs(entry).to_vec();
        keys.retain(|(key, _)| !["notify", "needs", "timeout"].contains(&key.as_str()));
        let timeout = settings.check(name).map_or(timeout_max, |it| it.timeout.min(timeout_max));
        keys.push(("timeout".into(), YamlNode::Text(duration::show(timeout))));
        let checks = ("checks".into(), YamlNode::List(vec![YamlNode::Table(keys)]));
        changes::json(&YamlNode::Table([&head[..], &[checks]].concat()))
    };
    names.iter().map(document).collect()
}

fn combined(committed: &str, text: &str) -> Result<Merged, YamlEditError> {
    let old = yaml::read(committed, FILE).map_err(YamlEditError::Wrong)?;
    let mut merged = Merged { text: committed.to_owned(), ..Merged::default() };
    let text = merged.with_present_names(text, &old)?;
    let (typed, usual) = trees(&text)?;
    let spans = Spans::scan(&text, &typed).ok_or(UNUSUAL)?;
    for (key, value) in pairs(&usual).iter().filter(|it| it.1 != YamlNode::Nothing) {
        let mut edits = Vec::new();
        match (key.as_str(), value, get(&old, key)) {
            ("notify", ..) => {
                let names = entries::named(&usual, key).into_iter();
                edits.extend(
                    names.map(|it| YamlEdit::PutEntry("notify", YamlValue::Word(it.0.into()))),
                );
            }
            ("checks" | "contacts" | "silences" | "pages", YamlNode::List(_), _) => {
                let new =
                    merged.sort(key, &entries::named(&usual, key), &entries::named(&old, key));
                merged.text = appended(&merged.text, key, &spans, &new)?;
            }
            (_, _, None) => {
                if let ("uplink", YamlNode::Text(name)) = (key.as_str(), value) {
                    merged.used.push(format!("check `{name}`"));
                }
                let value = YamlValue::of(value).ok_or(UNUSUAL)?.without_needless_quotes();
                edits.push(YamlEdit::at(&[key], Some(value)));
            }
            (_, _, Some(present)) if is_same(value, present) => {}
            (_, _, Some(_)) => merged.differences.push(format!("`{key}`")),
        }
        for edit in &edits {
            merged.text = yaml_edit::apply_edit(&merged.text, edit)?;
        }
    }
    Ok(merged)
}

/// `text` as it is written, and in its usual spelling.
fn trees(text: &str) -> Result<(YamlNode, YamlNode), YamlEditError> {
    let typed = yaml::read(text, FILE).map_err(YamlEditError::Wrong)?;
    let spans = Spans::scan(text, &typed).ok_or(UNUSUAL)?;
    let mut usual = with_digits(&spans, &mut Vec::new()).ok_or(UNUSUAL)?;
    spelling::of_document(&mut usual);
    Ok((typed, usual))
}

impl Merged {
    /// `text` with the names that its entries have in `old`, where they were renamed.
    fn with_present_names(&mut self, text: &str, old: &YamlNode) -> Result<String, YamlEditError> {
        let usual = trees(text)?.1;
        let mut text = text.to_owned();
        for list in ["checks", "contacts"] {
            let wanted = entries::named(&usual, list);
            let mut others = entries::named(old, list);
            let names: Vec<_> = others.iter().map(|it| it.0).collect();
            others.retain(|other| wanted.iter().all(|it| it.0 != other.0));
            for (name, entry) in wanted {
                if name.is_empty() || names.contains(&review::meant(name, &names)) {
                    continue;
                }
                let Some(at) = others.iter().position(|it| is_renamed(entry, it.1)) else {
                    continue;
                };
                let new = others.remove(at).0;
                let noun = list.trim_end_matches('s');
                let edit = YamlEdit::at(&[list, name, "name"], Some(YamlValue::Word(new.into())));
                text = yaml_edit::apply_edit(&text, &edit)?;
                self.renamed.push(format!("{noun} `{name}`: the cluster has it as `{new}`"));
            }
        }
        Ok(text)
    }

    /// The indices of the `wanted` entries of `list` that are not `present`. Notes the others.
    fn sort(
        &mut self,
        list: &str,
        wanted: &[(&str, &YamlNode)],
        present: &[(&str, &YamlNode)],
    ) -> Vec<usize> {
        let names: Vec<_> = present.iter().map(|it| it.0).collect();
        let mut new = Vec::new();
        for (index, (name, entry)) in wanted.iter().enumerate() {
            let name_there = review::meant(name, &names);
            let is_it = |(own, other): &&(&str, &YamlNode)| match *name {
                "" => is_same(entry, other),
                _ => *own == name_there,
            };
            let Some((_, other)) = present.iter().find(is_it) else {
                new.push(index);
                for (key, noun) in REFERENCES {
                    for (name, _) in entries::named(entry, key) {
                        self.used.push(format!("{noun} `{}`", name.trim_start_matches('+')));
                    }
                }
                match list {
                    "checks" => self.checks.push((*name).to_owned()),
                    "contacts" => self.contacts.push((*name).to_owned()),
                    _ => {}
                }
                continue;
            };
            let differs = |key: &&str| {
                get(entry, key).zip(get(other, key)).is_none_or(|(one, other)| !is_same(one, other))
            };
            let more = pairs(other).iter().filter(|(key, _)| get(entry, key).is_none());
            let keys: Vec<_> =
                pairs(entry).iter().chain(more).map(|it| &*it.0).filter(differs).collect();
            if !keys.is_empty() {
                let noun = list.trim_end_matches('s');
                let mut kinds = CHECK.kinds.iter().chain(CONTACT.kinds);
                if kinds.any(|kind| keys.contains(&kind.key.name)) {
                    self.taken.push(format!("{noun} `{name}`"));
                }
                self.differences.push(format!("{noun} `{name_there}`, in {}", keys.join(", ")));
            }
        }
        new
    }
}

/// `text` with the items of `list` in `source` that have the `new` indices.
fn appended(
    text: &str,
    list: &str,
    source: &Spans<'_>,
    new: &[usize],
) -> Result<String, YamlEditError> {
    if new.is_empty() {
        return Ok(text.to_owned());
    }
    let tree = yaml::read(text, FILE).map_err(YamlEditError::Wrong)?;
    let spans = Spans::scan(text, &tree).ok_or(UNUSUAL)?;
    let path = [Step::Key(list.to_owned())];
    let mut expected: Vec<_> = entries::named(&tree, list).iter().map(|it| it.1.clone()).collect();
    let offered = entries::named(source.tree, list);
    expected.extend(new.iter().map(|index| offered[*index].1.clone()));
    let expected = YamlNode::List(expected);
    let set = |value| yaml_edit::apply_edit(text, &YamlEdit::at(&[list], value));
    if spans.is_flow(&[]) == Some(true) {
        return set(Some(YamlValue::of(&expected).ok_or(UNUSUAL)?));
    }
    let (old, end) = items(&spans, list)?;
    let (offered, _) = items(source, list)?;
    let mut lines: Vec<&str> = new.iter().map(|index| &*offered[*index]).collect();
    let (mut after, indent, rest) = match end {
        Some((end, indent)) => (text[..end].to_owned(), indent, &text[end..]),
        None if spans.value(&path).is_some_and(|range| text[range].contains(" #")) => {
            return Err(YamlEditError::ByHand("a list in brackets has a comment"));
        }
        None => {
            lines.splice(..0, old.iter().map(String::as_str));
            (format!("{}\n{list}:\n", set(None)?.trim_end()), 2, "")
        }
    };
    after += if after.ends_with('\n') { "" } else { "\n" };
    for line in lines.iter().flat_map(|item| item.lines()) {
        after += &format!("{:width$}{line}\n", "", width = indent * usize::from(!line.is_empty()));
    }
    after += rest;
    let actual = yaml::read(&after, FILE).map_err(YamlEditError::Wrong)?;
    if get(&actual, list) == Some(&expected) { Ok(after) } else { Err(UNUSUAL) }
}

/// Where the last item of a list without brackets ends, and how far its dash is indented.
type ListEnd = Option<(usize, usize)>;

/// The lines of each item of `list`, from the dash in their first column on. An item has the
/// comments above it, and those below it that are indented further than its dash.
fn items(spans: &Spans<'_>, list: &str) -> Result<(Vec<String>, ListEnd), YamlEditError> {
    let text = spans.text;
    let key = Step::Key(list.to_owned());
    let line_end = |at: usize| text[at..].find('\n').map_or(text.len(), |length| at + length + 1);
    let indent_of = |line: &str| line.len() - line.trim_start_matches(' ').len();
    let mut items = Vec::new();
    let mut last = None;
    for index in 0..entries::named(spans.tree, list).len() {
        let value = spans.value(&[key.clone(), Step::Item(index)]).ok_or(UNUSUAL)?;
        if spans.is_flow(std::slice::from_ref(&key)) == Some(true) {
            items.push(format!("- {}", text[value].replace('\n', "\n  ")));
            continue;
        }
        let first = || spans.colon_end(std::slice::from_ref(&key)).map(line_end);
        let start = last.map(|(end, _)| end).or_else(first).ok_or(UNUSUAL)?;
        let mut end = line_end(value.end);
        let dash = text[start..].lines().find(|line| line.trim_start().starts_with('-'));
        let indent = indent_of(dash.ok_or(UNUSUAL)?);
        while indent_of(&text[end..]) > indent
            && text[end..].trim_start_matches(' ').starts_with('#')
        {
            end = line_end(end);
        }
        let lines = text[start..end].split_inclusive('\n');
        items.push(lines.map(|line| &line[indent_of(line).min(indent)..]).collect());
        last = Some((end, indent));
    }
    Ok((items, last))
}

/// The value at `path`, with fractions and negative numbers as text, as cluster.yaml has them.
fn with_digits(spans: &Spans<'_>, path: &mut Vec<Step>) -> Option<YamlNode> {
    let node = spans.tree.at(path)?;
    if *node == YamlNode::Number {
        return Some(YamlNode::Text(spans.text[spans.value(path)?].to_owned()));
    }
    let mut below = |step| {
        path.push(step);
        with_digits(spans, path).inspect(|_| drop(path.pop()))
    };
    let mut copy = node.clone();
    if let YamlNode::List(items) = &mut copy {
        for (index, item) in items.iter_mut().enumerate() {
            *item = below(Step::Item(index))?;
        }
    } else if let YamlNode::Table(entries) = &mut copy {
        for (key, value) in entries {
            *value = below(Step::Key(key.clone()))?;
        }
    }
    Some(copy)
}

/// Whether `present` is `wanted` by another name, as a rename is recognized (M16). Only its token
/// tells one beat from another.
fn is_renamed(wanted: &YamlNode, present: &YamlNode) -> bool {
    let is_within = |one, other| {
        pairs(one).iter().all(|(key, value)| {
            NOT_IDENTIFYING.contains(&&**key)
                || get(other, key).is_some_and(|it| is_same(value, it))
        })
    };
    get(present, "was").is_some_and(|was| Some(was) == get(wanted, "name"))
        || (get(wanted, "beat").is_none() || get(wanted, "token").is_some())
            && is_within(wanted, present)
            && is_within(present, wanted)
}

/// Apart from the order of keys, and from quotes around numbers.
fn is_same(one: &YamlNode, other: &YamlNode) -> bool {
    match (one, other) {
        (YamlNode::Table(own), YamlNode::Table(others)) => {
            let is_there =
                |(key, it): &(String, _)| get(other, key).is_some_and(|to| is_same(it, to));
            own.len() == others.len() && own.iter().all(is_there)
        }
        (YamlNode::List(own), YamlNode::List(others)) => {
            own.len() == others.len() && own.iter().zip(others).all(|(it, to)| is_same(it, to))
        }
        (YamlNode::Whole(number), YamlNode::Text(text))
        | (YamlNode::Text(text), YamlNode::Whole(number)) => number.to_string() == *text,
        _ => one == other,
    }
}

/// A bare list is one of checks.
fn with_key(text: &str) -> String {
    match yaml::read(text, "") {
        Ok(YamlNode::List(_)) => {
            let lines = text.lines().filter(|line| line.trim_end() != "---");
            lines.fold("checks:\n".to_owned(), |all, line| all + " " + line + "\n")
        }
        Ok(_) | Err(_) => text.to_owned(),
    }
}

fn get<'a>(node: &'a YamlNode, key: &str) -> Option<&'a YamlNode> {
    pairs(node).iter().find(|it| it.0 == key).map(|it| &it.1)
}

/// Empty unless `node` is a mapping.
fn pairs(node: &YamlNode) -> &[(String, YamlNode)] {
    if let YamlNode::Table(entries) = node { entries } else { &[] }
}
