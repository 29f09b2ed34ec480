//! Edits a text until it says what another tree says, and keeps its layout and comments. Each round
//! makes one change in every mapping that differs, so the time does not grow with their number.

use super::apply::{self, Edit};
use super::{TextChange, YamlValue, value};
use crate::settings::error::ConfigError;
use crate::settings::spans::{Spans, Step};
use crate::settings::yaml::{self, YamlNode};

/// More than the keys of a mapping and of those within it can need.
const ROUNDS_MAX: usize = 200;

/// `text` changed into `wanted`.
pub(in crate::settings) fn rewrite(
    text: &str,
    file: &str,
    wanted: &YamlNode,
) -> Result<String, ConfigError> {
    let problem =
        ConfigError::new(file, "earlier releases do not accept the spelling of this entry")
            .hint("write its keys and values as the manual does, or remove the comments within it");
    let mut text = text.to_owned();
    for _ in 0..ROUNDS_MAX {
        let Ok(tree) = yaml::read(&text, file) else { break };
        let Some(spans) = Spans::scan(&text, &tree) else { break };
        let mut path = Vec::new();
        let mut edits = Vec::new();
        if collect(&spans, &mut path, wanted, &mut edits).is_none() {
            return Err(problem.at(spans.location(&path)));
        }
        if edits.is_empty() {
            return Ok(text);
        }
        let mut after = String::with_capacity(text.len());
        let mut done = 0;
        for Edit { place, text: new } in &edits {
            after.extend([text.get(done..place.start).unwrap_or_default(), new]);
            done = place.end;
        }
        text = after + &text[done..];
    }
    Err(problem)
}

/// [`rewrite`] where a new key is not another spelling of a removed key, and so must not inherit its
/// line and comment. None if the layout does not allow the change.
pub(in crate::settings) fn update(text: &str, wanted: &YamlNode) -> Option<String> {
    let mut both = wanted.clone();
    restore_keys(&mut both, &yaml::read(text, "").ok()?);
    rewrite(&rewrite(text, "", &both).ok()?, "", wanted).ok()
}

/// Adds the keys that only `old` has to `new`, at every depth.
fn restore_keys(new: &mut YamlNode, old: &YamlNode) {
    match (new, old) {
        (YamlNode::List(new), YamlNode::List(old)) if new.len() == old.len() => {
            new.iter_mut().zip(old).for_each(|(new, old)| restore_keys(new, old));
        }
        (YamlNode::Table(new), YamlNode::Table(old)) if !new.is_empty() => {
            for entry in old {
                match new.iter_mut().find(|it| it.0 == entry.0) {
                    Some((_, value)) => restore_keys(value, &entry.1),
                    None => new.push(entry.clone()),
                }
            }
        }
        _ => {}
    }
}

/// Adds the edits towards `wanted` at `path`, in the order of the text. If there is a value that
/// cannot be edited, `path` then leads to it.
fn collect(
    spans: &Spans<'_>,
    path: &mut Vec<Step>,
    wanted: &YamlNode,
    edits: &mut Vec<Edit>,
) -> Option<()> {
    let written = |node| YamlValue::of(node).map(YamlValue::without_needless_quotes);
    let mut below = |path: &mut Vec<Step>, step, wanted| {
        path.push(step);
        collect(spans, path, wanted, edits).and_then(|()| path.pop())
    };
    let change = match (spans.tree.at(path)?, wanted) {
        (old, new) if old == new => return Some(()),
        (YamlNode::List(old), YamlNode::List(new)) if old.len() == new.len() => {
            for (index, item) in new.iter().enumerate() {
                below(path, Step::Item(index), item)?;
            }
            return Some(());
        }
        (YamlNode::List(old), YamlNode::List(new)) if !old.is_empty() && new.starts_with(old) => {
            TextChange::Append(path.clone(), written(&new[old.len()])?)
        }
        (YamlNode::Table(old), YamlNode::Table(new)) if !new.is_empty() => {
            let gone = old.iter().find(|(key, _)| new.iter().all(|it| it.0 != *key));
            let fresh = new.iter().find(|(key, _)| old.iter().all(|it| it.0 != *key));
            match (gone, fresh) {
                (Some((key, _)), Some((name, _))) => {
                    let place = spans.key(&[path, &[Step::Key(key.clone())][..]].concat())?;
                    edits.push(Edit { place, text: name.clone() });
                    return Some(());
                }
                (Some((key, _)), None) => TextChange::Unset(path.clone(), key.clone()),
                (None, Some((key, it))) => TextChange::Set(path.clone(), key.clone(), written(it)?),
                (None, None) => {
                    for (key, _) in old {
                        let step = Step::Key(key.clone());
                        below(path, step.clone(), wanted.at(&[step])?)?;
                    }
                    return Some(());
                }
            }
        }
        _ => match path.split_last()? {
            (Step::Key(key) | Step::Name(key), owner) => {
                TextChange::Set(owner.to_vec(), key.clone(), written(wanted)?)
            }
            (Step::Item(_), _) => {
                let place = spans.value(path)?;
                let text =
                    written(wanted)?.to_yaml_like(value::Quotes::of(&spans.text[place.clone()]));
                edits.push(Edit { place, text });
                return Some(());
            }
        },
    };
    edits.push(apply::edit(spans, &change).ok()?);
    Some(())
}
