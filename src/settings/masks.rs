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
//! This file masks and restores whole files. The child modules decide what is secret:
//!
//! | module | finds the secrets in |
//! |---|---|
//! | `finder` | any value, by the rule that its key declares |
//! | `arguments` | the arguments of a command |
//! | `urls` | a URL |

mod finder;
mod arguments;
mod urls;

use std::ops::Range;

use self::arguments::{in_argument, is_setting};
use self::finder::{previous_items, texts_of};
use super::cluster::{self, hash};
use super::command::quoted;
use super::error::{ConfigError, Location};
use super::keys::Secrecy;
use super::spans::{Spans, Step};
use super::yaml::{self, YamlNode};

pub(crate) use arguments::without_named_secrets;
pub use arguments::{in_words, without_arguments};
pub(super) use finder::{SecretFinder, in_value, is_in_secret_section, secrecy_at};
pub use finder::{in_secret_file, is_public_header, is_sensitive};
pub use urls::{keys_in_path, misread_login_end, without_keys};

const PREFIX: &str = "REDACTED-";
const DIGITS: usize = 12;
/// The output that replaces a file whose secrets cannot be located.
const UNREADABLE: &str =
    "# This text is not shown: it may contain secrets, and cannot be parsed.\n";

/// Returns the cluster.yaml `body` with each secret replaced by its mask. The rest of the text is
/// unchanged.
pub fn masked(body: &str) -> String {
    masked_beside(body, "", "")
}

/// Replaces each secret in the cluster.yaml `body` with a placeholder (a mask), for a diff against
/// the version `other`.
///
/// A mask stays the same when its secret changes, which would hide the change from the diff. So if
/// a secret has a different value in `other`, `mark` is appended to its mask.
pub fn masked_beside(body: &str, other: &str, mark: &str) -> String {
    masked_by(scalars, body, other, mark)
}

/// A function that finds, in the text of a file, the values that contain secrets or masks. There is
/// one for cluster.yaml and one for service files. It returns `None` if the text cannot be parsed.
type ScalarSearch = fn(&str) -> Option<Vec<Scalar>>;

/// Replaces the secrets in `body` by masks, as described for `masked_beside`. `scalars` is the
/// search function for this kind of file: cluster.yaml or a service file.
fn masked_by(scalars: ScalarSearch, body: &str, other: &str, mark: &str) -> String {
    let Some(mut own) = scalars(body) else { return UNREADABLE.to_owned() };
    own.retain_mut(|scalar| {
        scalar.secrets.retain(|part| !part.is_setting);
        !scalar.secrets.is_empty() || find_mask(&scalar.value).is_some()
    });
    let others = scalars(other).unwrap_or_default();

    let marked_mask = |secret: &str, mask: &str| {
        let differs = secret_of(&others, mask).is_some_and(|other| other != secret);
        [mask, if differs { mark } else { "" }].concat()
    };
    rewritten(body, &own, &|scalar| Some(quoted(&scalar.replace_secrets(&marked_mask))))
}

/// Returns the service file `text` with each secret replaced by its mask. The file must be in its
/// canonical spelling.
pub fn masked_service(text: &str) -> String {
    masked_service_beside(text, "", "")
}

/// Masks a service file for a comparison with `other`, as [`masked_beside`] does for cluster.yaml.
pub fn masked_service_beside(text: &str, other: &str, mark: &str) -> String {
    masked_by(service_scalars, text, other, mark)
}

/// Replaces the masks in the service file `text` by the secrets from the stored file `known`.
/// Returns `None` if a mask has no secret in `known`.
pub fn restored_service(text: &str, known: &str) -> Option<String> {
    let text = restored_by(service_scalars, text, known);
    if find_mask(&text).is_none() {
        return Some(text);
    }

    // Fail only if a mask remains in a value. A mask elsewhere, such as in a comment, is harmless.
    let has_masked_value = service_scalars(&text)?.iter().any(|it| find_mask(&it.value).is_some());
    if has_masked_value { None } else { Some(text) }
}

/// Replaces the masks (`REDACTED-…` placeholders) in the cluster.yaml `text` by the secrets from
/// the stored file `known`. A mask that stands for no stored secret is left in place, and
/// `refuse_masks` reports it later.
///
/// If a user has edited `text`, the edit could send a secret to a new host. The caller must check
/// for that with [`refuse_moved_masks`](super::destination::refuse_moved_masks).
pub fn restored(text: &str, known: &str) -> String {
    restored_by(scalars, text, known)
}

/// Replaces the masks in `text` by the secrets from the stored file `known`. `scalars` is the
/// search function for this kind of file: cluster.yaml or a service file.
fn restored_by(scalars: ScalarSearch, text: &str, known: &str) -> String {
    if find_mask(text).is_none() {
        return text.to_owned();
    }
    let Some(own) = scalars(text) else { return text.to_owned() };
    let originals = scalars(known).unwrap_or_default();

    // Build a first result, in which every restored value is in double quotes. That is always valid
    // YAML.
    let requoted =
        rewritten(text, &own, &|scalar| Some(quoted(&scalar.restored_value(&originals)?)));

    // Build a second version of the text, in which each unedited value is copied from the stored
    // file with its original quotes. If the user has edited nothing, this version equals the stored
    // file.
    let as_stored = rewritten(text, &own, &|scalar| {
        let value = scalar.restored_value(&originals)?;
        Some(match scalar.find_original(&value, &originals) {
            Some(original) => known[original.span.clone()].to_owned(),
            None => quoted(&value),
        })
    });

    // Prefer `as_stored`, but only if it means the same as `requoted`, which is known to be
    // correct.
    if yaml::read(&as_stored, "") == yaml::read(&requoted, "") { as_stored } else { requoted }
}

/// Returns `part`, a piece of a YAML value, with its mask (`REDACTED-…`) replaced by the real
/// secret. Returns `part` unchanged if the secret is not found in `originals`, the values of the
/// stored file.
///
/// If the mask written in `part` is unknown, `own_mask` is looked up instead. That is the mask
/// which a secret at the position of `part` would have.
fn unmasked(part: &str, own_mask: &str, originals: &[Scalar]) -> String {
    let Some(mask) = find_mask(part) else { return part.to_owned() };

    // If no stored secret has this mask, use the secret that is stored at the same position in the
    // file.
    //
    // This lets a user apply the same text twice even if the text renames an entry. A mask is
    // derived from the entry's name, so after the first apply, the stored file has different masks
    // than the user's text.
    let mut secret = secret_of(originals, mask);
    if secret.is_none() && mask == part {
        secret = secret_of(originals, own_mask);
    }

    match secret {
        Some(secret) => part.replace(mask, secret),
        None => part.to_owned(),
    }
}

/// Fails if a value in `text` still contains a mask, the `REDACTED-…` placeholder that is shown
/// instead of a secret. Otherwise the placeholder would be stored, and used as if it were the
/// secret.
pub(super) fn refuse_masks(text: &str, file: &str) -> Result<(), ConfigError> {
    let Some(first) = find_mask(text) else { return Ok(()) };

    // Reject a mask (`REDACTED-…`) only in a value, because it does no harm in a comment. If the
    // text cannot be parsed, the values cannot be located, so reject a mask anywhere.
    let offset = match scalars(text) {
        Some(all) => all.iter().find(|it| find_mask(&it.value).is_some()).map(|it| it.span.start),
        None => text.find(first),
    };
    let Some(offset) = offset else { return Ok(()) };

    Err(ConfigError::new(
        file,
        "this value has the mask of a secret that is not in the committed cluster.yaml",
    )
    .at(Location::of(text, offset))
    .hint("write the secret itself; cluster.yaml in a member's state directory has no masks"))
}

/// Returns whether the valid cluster.yaml `body` has masks in place of secrets.
pub fn has_masks(body: &str) -> bool {
    refuse_masks(body, "").is_err()
}

/// Returns whether the user has left all secrets unchanged. `known` is the stored file, and `text`
/// is the user's edited copy, in which masks stand for the secrets.
///
/// `text` is compared with the masked form of `known`, never with the real secrets. So a user
/// cannot use the result to test a guessed secret.
pub fn keeps_masks(text: &str, known: &str) -> bool {
    let values = |text: &str| -> Option<Vec<String>> {
        Some(scalars(text)?.into_iter().map(|it| it.value).collect())
    };
    values(text) == values(&masked(known))
}

/// Returns whether `body` may contain secrets, so that a file with this text must be kept private.
pub fn has_secrets(body: &str) -> bool {
    scalars(body).is_none_or(|all| !all.is_empty())
}

/// Returns all secrets in the cluster.yaml `body`, for redaction. Returns `None` if the text cannot
/// be parsed.
pub fn in_document(body: &str) -> Option<Vec<String>> {
    Some(scalars(body)?.iter().flat_map(Scalar::secret_texts).collect())
}

/// Returns all secrets in the service file `text`, for redaction. Returns `None` if the text cannot
/// be parsed.
pub fn in_service(text: &str) -> Option<Vec<String>> {
    Some(service_scalars(text)?.iter().flat_map(Scalar::secret_texts).collect())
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

/// Returns the secret that `mask` stands for in `scalars`.
fn secret_of<'a>(scalars: &'a [Scalar], mask: &str) -> Option<&'a str> {
    scalars.iter().find_map(|scalar| {
        let part = scalar.secrets.iter().find(|it| it.mask == mask)?;
        Some(&scalar.value[part.range.clone()])
    })
}

/// Returns `text` with each of `scalars` replaced by the YAML that `new` returns for it. A scalar
/// for which `new` returns `None` is left unchanged.
fn rewritten(text: &str, scalars: &[Scalar], new: &dyn Fn(&Scalar) -> Option<String>) -> String {
    let mut result = String::with_capacity(text.len());
    let mut copied_until = 0;
    for scalar in scalars {
        if let Some(yaml) = new(scalar) {
            result += &text[copied_until..scalar.span.start];
            result += &yaml;
            copied_until = scalar.span.end;
        }
    }
    result + &text[copied_until..]
}

/// A text value in a YAML file that contains secrets or masks.
struct Scalar {
    /// The byte range of the value in the file, including its quotes.
    span: Range<usize>,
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
    /// restored, because it occurs in files that were saved from releases up to 1.1.0.
    is_setting: bool,
}

impl Scalar {
    /// Returns the value with its secrets replaced. `replace` gets each secret and that secret's
    /// mask, and returns the replacement.
    fn replace_secrets(&self, replace: &dyn Fn(&str, &str) -> String) -> String {
        let mut value = self.value.clone();
        // Work backwards, so that a replacement does not shift the remaining ranges.
        for SecretPart { range, mask, .. } in self.secrets.iter().rev() {
            value.replace_range(range.clone(), &replace(&self.value[range.clone()], mask));
        }
        value
    }

    fn secret_texts(&self) -> Vec<String> {
        let secrets = self.secrets.iter().filter(|it| !it.is_setting);
        texts_of(&self.value, secrets.map(|it| it.range.clone()).collect())
    }

    /// Returns the mask that stands for the first secret in this value.
    fn first_mask(&self) -> Option<&str> {
        self.secrets.first().map(|it| it.mask.as_str())
    }

    /// Returns the value with its masks replaced by the secrets in `originals`. Returns `None` if
    /// that changes nothing.
    fn restored_value(&self, originals: &[Self]) -> Option<String> {
        let value = self.replace_secrets(&|part, own_mask| unmasked(part, own_mask, originals));
        if value == self.value { None } else { Some(value) }
    }

    /// Returns the value in the stored file that this scalar is a masked copy of. Returns `None` if
    /// the user has edited the copy.
    ///
    /// `originals` holds the values of the stored file. `value` is the text of this scalar with the
    /// real secrets put back.
    fn find_original<'a>(&self, value: &str, originals: &'a [Self]) -> Option<&'a Self> {
        // Look for a stored value with the same mask. A mask is a hash of the secret's position in
        // the file, and `first_mask` returns the mask for the position at which a scalar was found.
        //
        // The position includes the names of list entries. The small build masks those names too,
        // which changes the computed mask. So also try the mask that is written in this scalar's
        // text.
        originals.iter().find(|original| {
            let mask = original.first_mask();
            let is_counterpart = mask == self.first_mask() || mask == find_mask(&self.value);
            is_counterpart && original.value == value
        })
    }
}

/// Finds the values with secrets or masks in the cluster.yaml `text`. Returns `None` if `text` may
/// contain secrets but cannot be parsed.
fn scalars(text: &str) -> Option<Vec<Scalar>> {
    let mut found = Vec::new();
    let top = cluster::file().top;

    // Skip the parsing if the text mentions no section that can hold secrets.
    let sections = || top.keys().into_iter().filter(|key| key.has_secrets());
    if !sections().any(|section| text.contains(section.name)) {
        return Some(found);
    }

    let tree = yaml::read(text, "").ok()?;
    // The substring search above may have matched a section's name in a comment or a value. So
    // check the parsed tree, and return early if it has no section that can hold secrets.
    if sections().all(|section| tree.at(&[Step::Key(section.name.into())]).is_none()) {
        return Some(found);
    }

    Spans::scan(text, &tree)?.visit_texts(&mut |path, value, span| {
        if !is_in_secret_section(top, path) {
            return;
        }

        let ranges = SecretFinder { top, tree: &tree }.secrets_in(path, value);
        let secrets = with_masks(ranges, value, &tree, path);
        if !secrets.is_empty() || find_mask(value).is_some() {
            found.push(Scalar { span, value: value.to_owned(), secrets });
        }
    });
    Some(found)
}

/// Finds the values with secrets or masks in the service file `text`. Returns `None` if `text`
/// cannot be parsed.
fn service_scalars(text: &str) -> Option<Vec<Scalar>> {
    let top = super::service::file().top;
    let mut found = Vec::new();
    if text.is_empty() {
        return Some(found);
    }

    let tree = yaml::read(text, "").ok()?;
    Spans::scan(text, &tree)?.visit_texts(&mut |path, value, span| {
        let ranges = if is_in_secret_section(top, path) {
            let finder = SecretFinder { top, tree: &tree };
            finder.secrets_in(path, value)
        } else if let [.., Step::Key(parent), Step::Key(variable)] = path
            && parent == "env"
            && is_sensitive(variable)
        {
            in_value(Secrecy::Whole, value)
        } else {
            // In a service file, only the keys of health probes are declared as secret, and this
            // value is not in a probe. It may still be a program's argument, so search it for
            // credentials such as `--password=…`.
            in_argument(&previous_items(&tree, path), value)
        };

        let secrets = with_masks(ranges, value, &tree, path);
        if !secrets.is_empty() || find_mask(value).is_some() {
            found.push(Scalar { span, value: value.to_owned(), secrets });
        }
    });
    Some(found)
}

/// Pairs each secret range of the `value` at `path` with its mask.
fn with_masks(
    mut ranges: Vec<Range<usize>>,
    value: &str,
    tree: &YamlNode,
    path: &[Step],
) -> Vec<SecretPart> {
    // Number the keys in paths last. Releases up to 1.3.0 do not mask them, and every other mask
    // must stand for the same secret in all releases.
    ranges.sort_by_key(|range| urls::is_in_path(value, range));

    let mut secrets = Vec::new();
    for (index, range) in ranges.into_iter().enumerate() {
        let digits = hash(&format!("{}{index}", place(tree, path))).to_string();
        let is_setting = is_setting(&previous_items(tree, path), value, &range);
        secrets.push(SecretPart { range, mask: [PREFIX, &digits[..DIGITS]].concat(), is_setting });
    }

    secrets.sort_by_key(|secret| secret.range.start);
    secrets
}

/// Converts `path` to a string, whose hash becomes the mask (the placeholder) of the secret at that
/// path. A list item is identified by its `name` if it has one, so that reordering a list does not
/// change the masks.
fn place(tree: &YamlNode, path: &[Step]) -> String {
    let mut place = String::new();
    for (depth, step) in path.iter().enumerate() {
        let name = tree.at(&path[..=depth]).and_then(|it| it.at(&[Step::Key("name".into())]));
        match (step, name) {
            (Step::Key(key) | Step::Name(key), _) => place += key,
            (Step::Item(_), Some(YamlNode::Text(name))) => place += name,
            (Step::Item(index), _) => place += &index.to_string(),
        }
        place.push('\t');
    }
    place
}
