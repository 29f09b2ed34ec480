//! Masking of the secrets in cluster.yaml and in service files.
//!
//! All output shows a mask in place of each secret. When a user edits that output and applies it,
//! the masks are replaced by the stored secrets again.
//!
//! A mask is `REDACTED-` followed by twelve hexadecimal digits. The digits are a hash of the
//! secret's position in the stored file, so they reveal nothing about its value. If the user moves
//! or renames an entry, the mask in it still points to the stored secret. A mask is valid in a URL
//! and in unquoted YAML, so a masked file is still valid.
//!
//! The declaration of a key determines which parts of its value are secret (N16). The same rules
//! apply to masks, to the redaction of responses, and to the parser's error messages.
//!
//! This file masks whole files, and the module `restoration` puts their secrets back. The other
//! child modules decide what is secret:
//!
//! | module | finds the secrets in |
//! |---|---|
//! | `finder` | any value, by the rule that its key declares |
//! | `arguments` | the arguments of a command |
//! | `urls` | a URL |

mod restoration;
mod finder;
mod arguments;
mod urls;

use std::collections::BTreeMap;
use std::ops::Range;

use self::arguments::{in_argument, is_setting};
use self::finder::{previous_items, texts_of};
use quorate_protocol::sorting::SortOn;

use super::YamlText;
use super::cluster::{self, hash};
use super::command::quoted;
use super::keys::Secrecy;
use super::spans::Step;
use super::yaml::YamlNode;

pub(crate) use arguments::without_named_secrets;
pub use arguments::{in_words, without_arguments};
pub(super) use finder::{SecretFinder, in_value, is_in_secret_section, secrecy_at};
pub use finder::{in_secret_file, is_public_header, is_sensitive};
pub(super) use restoration::refuse_masks;
pub use restoration::{restored, restored_service};
pub use urls::{keys_in_path, misread_login_end, without_keys};

const PREFIX: &str = "REDACTED-";
const DIGITS: usize = 12;
/// The output that replaces a file whose secrets cannot be located.
const UNREADABLE: &str =
    "# This text is not shown: it may contain secrets, and cannot be parsed.\n";

/// Returns the cluster.yaml `body` with each secret replaced by its mask. The rest of the text is
/// unchanged.
pub fn masked(body: &str) -> String {
    if !mentions_secret_section(body) {
        return body.to_owned();
    }
    YamlText::read(body, "").map_or(UNREADABLE.to_owned(), |text| text.masked_text())
}

/// The secrets of a cluster.yaml.
impl YamlText {
    /// Returns this file with each secret replaced by its mask, or `None` if the secrets cannot be
    /// located in its text.
    pub fn masked(&self) -> Option<Self> {
        let values = self.secrets().masked_values(self.secrets(), "");
        if values.is_empty() {
            return Some(self.clone());
        }
        Some(Self::of(&rewritten(self, &values, &quoted_value)?, with_values(self.tree(), &values)))
    }

    /// Returns the text of this file with each secret replaced by its mask.
    pub fn masked_text(&self) -> String {
        self.masked_beside(self, "")
    }

    /// Returns the masked text, for a diff against the version `other`.
    ///
    /// A mask stays the same when its secret changes, which would hide the change from the diff. So
    /// if a secret has a different value in `other`, `mark` is appended to its mask.
    pub fn masked_beside(&self, other: &Self, mark: &str) -> String {
        masked_text(self, &self.secrets().masked_values(other.secrets(), mark))
    }

    /// Returns whether this file has masks in place of secrets.
    pub fn has_masks(&self) -> bool {
        self.secrets().first_masked().is_some()
    }

    /// Returns whether the user has left all secrets unchanged. `known` is the stored file, and
    /// `self` is the user's edited copy, in which masks stand for the secrets.
    ///
    /// The copy is compared with the masked form of `known`, never with the real secrets. So a user
    /// cannot use the result to test a guessed secret.
    pub fn keeps_masks_of(&self, known: &Self) -> bool {
        known.masked().is_some_and(|masked| self.secrets().values().eq(masked.secrets().values()))
    }

    /// Returns whether a file with this text must be kept private.
    pub fn has_secrets(&self) -> bool {
        !self.secrets().scalars.is_empty()
    }

    /// Returns all secrets, for redaction.
    pub fn secret_texts(&self) -> Vec<String> {
        self.secrets().texts()
    }
}

/// Returns `tree`, a parsed cluster.yaml, with each secret replaced by its mask.
pub(super) fn masked_tree(tree: &YamlNode) -> YamlNode {
    let secrets = FoundSecrets::of_cluster(tree);
    with_values(tree, &secrets.masked_values(&secrets, ""))
}

/// Returns the service file `text` with each secret replaced by its mask. The file must be in its
/// canonical spelling.
pub fn masked_service(text: &str) -> String {
    masked_service_beside(text, "", "")
}

/// Masks a service file for a comparison with `other`, as [`YamlText::masked_beside`] does for
/// cluster.yaml.
pub fn masked_service_beside(text: &str, other: &str, mark: &str) -> String {
    let Some((text, own)) = read_service(text) else { return UNREADABLE.to_owned() };
    let (_, others) = read_service(other).unzip();
    masked_text(&text, &own.masked_values(&others.unwrap_or_default(), mark))
}

/// Returns whether `body`, which need not be valid, may contain secrets.
pub fn has_secrets(body: &str) -> bool {
    mentions_secret_section(body)
        && YamlText::read(body, "").ok().is_none_or(|text| text.has_secrets())
}

/// Returns all secrets in the service file `text`, for redaction. Returns `None` if the text cannot
/// be parsed.
pub fn in_service(text: &str) -> Option<Vec<String>> {
    read_service(text).map(|(_, secrets)| secrets.texts())
}

fn read_service(text: &str) -> Option<(YamlText, FoundSecrets)> {
    let text = YamlText::read(text, "").ok()?;
    let secrets = FoundSecrets::of_service(text.tree());
    Some((text, secrets))
}

fn mentions_secret_section(body: &str) -> bool {
    cluster::file().top.declarations().any(|key| key.has_secrets() && body.contains(key.name))
}

fn find_mask(text: &str) -> Option<&str> {
    masks_in(text).next()
}

/// Returns every mask in `text`.
pub(super) fn masks_in(text: &str) -> impl Iterator<Item = &str> {
    let starts = text.match_indices(PREFIX);
    let masks = starts.filter_map(|(at, _)| text.get(at..at + PREFIX.len() + DIGITS));
    masks.filter(|mask| mask[PREFIX.len()..].bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// A value of a file, and the text that replaces it.
type NewValue<'a> = (&'a Scalar, String);

fn masked_text(text: &YamlText, values: &[NewValue<'_>]) -> String {
    rewritten(text, values, &quoted_value).unwrap_or_else(|| UNREADABLE.to_owned())
}

fn quoted_value((_, value): &NewValue<'_>) -> String {
    quoted(value)
}

/// Returns `text` with each of `values` written as `to_yaml` formats it. Returns `None` if the
/// values cannot be located.
fn rewritten(
    text: &YamlText,
    values: &[NewValue<'_>],
    to_yaml: &dyn Fn(&NewValue<'_>) -> String,
) -> Option<String> {
    if values.is_empty() {
        return Some(text.text().to_string());
    }

    let spans = text.spans()?;
    let mut result = String::with_capacity(spans.text.len());
    let mut copied_until = 0;
    for value @ (scalar, _) in values {
        let span = spans.value(&scalar.path)?;
        result += &spans.text[copied_until..span.start];
        result += &to_yaml(value);
        copied_until = span.end;
    }
    Some(result + &spans.text[copied_until..])
}

/// Returns a copy of `tree` that has the new `values`.
fn with_values(tree: &YamlNode, values: &[NewValue<'_>]) -> YamlNode {
    let mut tree = tree.clone();
    for (scalar, value) in values {
        let node = tree.at_mut(&scalar.path).expect("the scalar was found in this tree");
        *node = YamlNode::Text(value.clone());
    }
    tree
}

/// The values of one file that contain secrets or masks.
#[derive(Default)]
pub(crate) struct FoundSecrets {
    /// The values, in the order of the file.
    scalars: Vec<Scalar>,
    /// For each mask, the index of the value whose secret it stands for.
    owners: BTreeMap<String, usize>,
}

impl FoundSecrets {
    pub(crate) fn of_cluster(tree: &YamlNode) -> Self {
        let finder = SecretFinder { top: cluster::file().top, tree };
        let mut found = Self::default();
        let YamlNode::Table(sections) = tree else { return found };

        for (name, section) in sections {
            let mut path = vec![Step::Key(name.clone())];
            if is_in_secret_section(finder.top, &path) {
                section.visit_texts(&mut path, &mut |path, value| {
                    found.add(tree, path, value, finder.secrets_in(path, value));
                });
            }
        }
        found
    }

    fn of_service(tree: &YamlNode) -> Self {
        let top = super::service::file().top;
        let mut found = Self::default();
        tree.visit_texts(&mut Vec::new(), &mut |path, value| {
            let ranges = if is_in_secret_section(top, path) {
                SecretFinder { top, tree }.secrets_in(path, value)
            } else if let [.., Step::Key(parent), Step::Key(variable)] = path
                && parent == "env"
                && is_sensitive(variable)
            {
                in_value(Secrecy::Whole, value)
            } else {
                // In a service file, only the keys of health probes are declared as secret, and
                // this value is not in a probe. It may still be a program's argument, so search it
                // for credentials such as `--password=…`.
                in_argument(&previous_items(tree, path), value)
            };
            found.add(tree, path, value, ranges);
        });
        found
    }

    /// Records the `value` at `path`, if it has secret `ranges` or looks as if it had a mask.
    fn add(&mut self, tree: &YamlNode, path: &[Step], value: &str, ranges: Vec<Range<usize>>) {
        if ranges.is_empty() && !value.contains(PREFIX) {
            return;
        }

        let secrets = with_masks(ranges, value, tree, path);
        for part in &secrets {
            self.owners.entry(part.mask.clone()).or_insert(self.scalars.len());
        }
        self.scalars.push(Scalar { path: path.to_vec(), value: value.to_owned(), secrets });
    }

    /// Returns the value that has the secret for which `mask` stands.
    fn owner_of(&self, mask: &str) -> Option<&Scalar> {
        self.owners.get(mask).map(|index| &self.scalars[*index])
    }

    fn secret_of(&self, mask: &str) -> Option<&str> {
        let owner = self.owner_of(mask)?;
        let part = owner.secrets.iter().find(|part| part.mask == mask)?;
        Some(&owner.value[part.range.clone()])
    }

    /// Returns the first value that contains a mask.
    fn first_masked(&self) -> Option<&Scalar> {
        self.scalars.iter().find(|scalar| find_mask(&scalar.value).is_some())
    }

    fn values(&self) -> impl Iterator<Item = &str> {
        self.scalars.iter().map(|scalar| scalar.value.as_str())
    }

    fn texts(&self) -> Vec<String> {
        self.scalars.iter().flat_map(Scalar::secret_texts).collect()
    }

    /// Returns the masked form of each value that has a secret or a mask. `mark` is appended to a
    /// mask that stands for a different secret in `other`.
    fn masked_values(&self, other: &Self, mark: &str) -> Vec<NewValue<'_>> {
        let marked_mask = |secret: &str, part: &SecretPart| {
            if part.is_setting {
                return secret.to_owned();
            }
            let differs = other.secret_of(&part.mask).is_some_and(|other| other != secret);
            [part.mask.as_str(), if differs { mark } else { "" }].concat()
        };
        let is_masked = |scalar: &&Scalar| {
            scalar.secrets.iter().any(|part| !part.is_setting) || find_mask(&scalar.value).is_some()
        };
        let masked = self.scalars.iter().filter(is_masked);
        masked.map(|scalar| (scalar, scalar.replace_secrets(&marked_mask))).collect()
    }
}

/// A text value in a YAML file that contains secrets or masks.
struct Scalar {
    path: Vec<Step>,
    value: String,
    /// The secrets in `value`, in ascending order.
    secrets: Vec<SecretPart>,
}

/// One secret within a text value.
struct SecretPart {
    /// The byte range of the secret in the value.
    range: Range<usize>,
    /// The mask that stands for this secret. It is derived from the secret's position in the file.
    mask: String,
    /// Whether this part only resembles a secret, and is therefore shown. Its mask is still
    /// restored, because it occurs in files that users have stored from the output of releases up
    /// to 1.1.0.
    is_setting: bool,
}

impl Scalar {
    /// Returns the value with its secrets replaced. `replace` gets each secret and its description,
    /// and returns the replacement.
    fn replace_secrets(&self, replace: &dyn Fn(&str, &SecretPart) -> String) -> String {
        let mut value = self.value.clone();
        // Work backwards, so that a replacement does not shift the remaining ranges.
        for part in self.secrets.iter().rev() {
            let range = part.range.clone();
            value.replace_range(range.clone(), &replace(&self.value[range], part));
        }
        value
    }

    fn secret_texts(&self) -> Vec<String> {
        let secrets = self.secrets.iter().filter(|it| !it.is_setting);
        texts_of(&self.value, secrets.map(|it| it.range.clone()).collect())
    }
}

/// Pairs each secret range of the `value` at `path` with its mask.
fn with_masks(
    mut ranges: Vec<Range<usize>>,
    value: &str,
    tree: &YamlNode,
    path: &[Step],
) -> Vec<SecretPart> {
    // Number the keys in paths last. Users have stored files from releases that did not mask
    // them, and every other mask in such a file must still stand for the same secret.
    ranges.sort_on(|range| urls::is_in_path(value, range));

    let mut secrets = Vec::new();
    for (index, range) in ranges.into_iter().enumerate() {
        let digits = hash(&format!("{}{index}", place(tree, path))).to_string();
        let is_setting = is_setting(&previous_items(tree, path), value, &range);
        secrets.push(SecretPart { range, mask: [PREFIX, &digits[..DIGITS]].concat(), is_setting });
    }

    secrets.sort_on(|secret| secret.range.start);
    secrets
}

/// Converts `path` to a string, whose hash becomes the mask (the placeholder) of the secret at that
/// path. A list item is identified by its `name` if it has one, so that reordering a list does not
/// change the masks.
fn place(tree: &YamlNode, path: &[Step]) -> String {
    let mut place = String::new();
    for (depth, step) in path.iter().enumerate() {
        let name = tree.at(&path[..=depth]).and_then(|it| it.get("name"));
        match (step, name) {
            (Step::Key(key) | Step::Name(key), _) => place += key,
            (Step::Item(_), Some(YamlNode::Text(name))) => place += name,
            (Step::Item(index), _) => place += &index.to_string(),
        }
        place.push('\t');
    }
    place
}
