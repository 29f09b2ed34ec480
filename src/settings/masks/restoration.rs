//! Replaces the masks in an edited file by the stored secrets.
//!
//! A mask stands for a whole secret. A mask that is incomplete, or that has other text around it
//! within the secret, is refused: the user cannot see what would be stored.

use std::collections::BTreeSet;

use super::{
    DIGITS, FoundSecrets, NewValue, PREFIX, Scalar, SecretPart, find_mask, quoted_value,
    read_service, rewritten, with_values,
};
use crate::YamlText;
use crate::error::{ConfigError, Location};

/// With fewer digits, a text counts as a damaged mask only if a stored mask begins with it.
const UNMISTAKABLE_DIGITS: usize = 8;

/// Replaces the masks in the cluster.yaml `edited` by the secrets from the stored file `known`.
/// Fails if a mask is damaged. A mask that stands for no stored secret is left in place, and
/// `refuse_masks` reports it later.
///
/// If a user has edited the text, the edit could send a secret to a new host. The caller must check
/// for that with [`refuse_moved_masks`](crate::destination::refuse_moved_masks).
pub fn restored(edited: &YamlText, known: &YamlText, file: &str) -> Result<YamlText, ConfigError> {
    Restoration { edited, own: edited.secrets(), known, stored: known.secrets() }.run(file)
}

/// Replaces the masks in the service file `text` by the secrets from the stored file `known`.
/// Returns `None` if a mask is damaged, or has no secret in `known`.
pub fn restored_service(text: &str, known: &str) -> Option<String> {
    let Some((edited, own)) = read_service(text) else {
        // The caller reports the syntax error.
        return find_mask(text).is_none().then(|| text.to_owned());
    };
    let (known, stored) = read_service(known).or_else(|| read_service(""))?;
    let restoration = Restoration { edited: &edited, own: &own, known: &known, stored: &stored };
    let restored = restoration.run("").ok()?;

    let has_mask = FoundSecrets::of_service(restored.tree()).first_masked().is_some();
    if has_mask { None } else { Some(restored.text().to_string()) }
}

/// Fails if a value in `text` still contains a mask. Otherwise the mask would be stored, and used
/// as if it were the secret. In a comment, a mask does no harm.
pub(crate) fn refuse_masks(text: &YamlText, file: &str) -> Result<(), ConfigError> {
    let Some(masked) = text.secrets().first_masked() else { return Ok(()) };
    let message = "this value has the mask of a secret that is not in the committed cluster.yaml";
    Err(text
        .problem_at(&masked.path, file, message)
        .hint("write the secret itself; cluster.yaml in a member's state directory has no masks"))
}

/// An edited file and the stored file, each with its secrets.
struct Restoration<'a> {
    edited: &'a YamlText,
    own: &'a FoundSecrets,
    known: &'a YamlText,
    stored: &'a FoundSecrets,
}

impl Restoration<'_> {
    fn run(&self, file: &str) -> Result<YamlText, ConfigError> {
        self.refuse_damaged_masks(file)?;

        let restored = self.own.scalars.iter().map(|it| (it, self.restored_value(it)));
        let values: Vec<_> = restored.filter(|(scalar, value)| *value != scalar.value).collect();
        if values.is_empty() {
            return Ok(self.edited.clone());
        }
        let tree = with_values(self.edited.tree(), &values);

        // Prefer to copy each unedited value from the stored file, with its original quotes. If the
        // user has edited nothing, the result then equals the stored file.
        let known_spans = self.known.spans();
        let as_stored = |new @ (scalar, value): &NewValue<'_>| {
            let original = self.original_of(scalar, value);
            let span = original.and_then(|it| known_spans.as_ref()?.value(&it.path));
            span.map_or_else(|| quoted_value(new), |span| self.known.text()[span].to_owned())
        };
        if let Some(text) = rewritten(self.edited, &values, &as_stored)
            && let Ok(text) = YamlText::read(&text, file)
            && *text.tree() == tree
        {
            return Ok(text);
        }

        // Double quotes are valid in every place.
        Ok(match rewritten(self.edited, &values, &quoted_value) {
            Some(text) => YamlText::of(&text, tree),
            None => self.edited.clone(),
        })
    }

    /// Returns the value of `scalar` with its masks replaced by the stored secrets.
    fn restored_value(&self, scalar: &Scalar) -> String {
        scalar.replace_secrets(&|text, part| {
            let Some(mask) = find_mask(text) else { return text.to_owned() };

            // If no stored secret has this mask, use the secret that is stored at the same position
            // in the file.
            //
            // This lets a user apply the same text twice even if the text renames an entry. A mask
            // is derived from the entry's name, so after the first apply, the stored file has
            // different masks than the user's text.
            let mut secret = self.stored.secret_of(mask);
            if secret.is_none() && mask == text {
                secret = self.stored.secret_of(&part.mask);
            }
            secret.map_or_else(|| text.to_owned(), |secret| text.replace(mask, secret))
        })
    }

    /// Returns the stored value of which `scalar` is an unedited copy. `value` is the text of
    /// `scalar` with its secrets restored.
    fn original_of(&self, scalar: &Scalar, value: &str) -> Option<&Scalar> {
        // The mask of a position depends on the names of list entries, which the small build masks
        // too. So also try the mask that is written in the value.
        let masks = [scalar.secrets.first().map(|it| it.mask.as_str()), find_mask(&scalar.value)];
        let mut owners = masks.into_iter().flatten().filter_map(|it| self.stored.owner_of(it));
        owners.find(|original| original.value == value)
    }

    /// Fails if the edited file has a damaged mask that the stored file does not have.
    fn refuse_damaged_masks(&self, file: &str) -> Result<(), ConfigError> {
        const MESSAGE: &str = "the mask of a stored secret is incomplete here, or has other text \
                               around it";
        let stored_values: BTreeSet<&str> = self.stored.values().collect();
        let is_refused =
            |it: &&Scalar| !stored_values.contains(it.value.as_str()) && self.is_damaged(it);

        let problem = if let Some(damaged) = self.own.scalars.iter().find(is_refused) {
            self.edited.problem_at(&damaged.path, file, MESSAGE)
        } else if let Some(offset) = self.find_bare_digits() {
            ConfigError::new(file, MESSAGE).at(Location::of(self.edited.text(), offset))
        } else {
            return Ok(());
        };
        Err(problem.hint("keep the mask exactly as it was shown, or write the whole new secret"))
    }

    fn is_damaged(&self, scalar: &Scalar) -> bool {
        // The word alone may be part of a new secret. It is suspect only where it replaces one.
        let is_more_or_less_than_a_mask = |part: &SecretPart| {
            let text = &scalar.value[part.range.clone()];
            match find_mask(text) {
                Some(mask) => mask != text,
                None => {
                    text.contains(PREFIX.trim_end_matches('-'))
                        && self.stored.owner_of(&part.mask).is_some()
                }
            }
        };
        // The value of a short mask may not count as a secret, for example in the query of a URL.
        let is_too_short = |(at, _): (usize, &str)| {
            let rest = &scalar.value[at + PREFIX.len()..];
            let digits = rest.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
            let beginning = &scalar.value[at..at + PREFIX.len() + digits.len()];
            let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            match digits.len() {
                DIGITS.. => false,
                UNMISTAKABLE_DIGITS.. => is_hex,
                _ => self.stored.owners.keys().any(|mask| mask.starts_with(beginning)),
            }
        };

        // A mask can make the text around it look secret, as it does with the next argument of a
        // command. An unedited value is therefore never damaged.
        let is_unedited = || self.original_of(scalar, &self.restored_value(scalar)).is_some();
        (scalar.secrets.iter().any(is_more_or_less_than_a_mask) && !is_unedited())
            || scalar.value.match_indices(PREFIX).any(is_too_short)
    }

    /// Returns the offset of the digits of a known mask whose beginning is damaged.
    fn find_bare_digits(&self) -> Option<usize> {
        let text = self.edited.text();
        let mut run_length = 0;
        for (last, byte) in text.bytes().enumerate() {
            run_length = if byte.is_ascii_hexdigit() { run_length + 1 } else { 0 };
            if run_length < DIGITS {
                continue;
            }

            let start = last + 1 - DIGITS;
            let digits = &text[start..=last];
            if !text[..start].ends_with(PREFIX)
                && self.stored.owner_of(&[PREFIX, digits].concat()).is_some()
                && !self.known.text().contains(digits)
            {
                return Some(start);
            }
        }
        None
    }
}
