//! Keeps secrets out of errors, which reach the log and the history (N16). In a flow mapping, a
//! comma or a missing space turns a part of a value into a key.

use super::{Field, is_of_monitoring};
use crate::settings::kind::FileKind;
use crate::settings::known_keys::Secrecy;
use crate::settings::yaml::YamlNode;
use crate::settings::{masks, suggest};

impl Field<'_> {
    pub(in crate::settings) fn secrecy(&self) -> Secrecy {
        masks::secrecy_at(&self.path)
    }

    /// node.yaml has a key `checks` too, but no secrets.
    fn may_have_secrets(&self) -> bool {
        let YamlNode::Table(top) = &self.source.tree else { return false };
        is_of_monitoring(&self.path) && FileKind::of(top) == FileKind::Cluster
    }

    /// The secrets in this value, and in those below it.
    pub(in crate::settings) fn secrets(&self) -> Vec<String> {
        masks::all_at(&self.source.tree, &self.path)
    }

    /// `text`, which is this value, as an error may quote it.
    pub(in crate::settings) fn quotable(&self, text: &str) -> String {
        if !self.may_have_secrets() {
            return text.to_owned();
        }
        masks::quotable(&self.source.tree, &self.path, text)
    }

    /// `message` without the secrets of this value, if it quotes that.
    pub(super) fn without_secrets(&self, message: String) -> String {
        let Some(text) = self.as_text() else { return message };
        let shown = format!("`{}`", self.quotable(text).escape_debug());
        let forms = [format!("`{text}`"), format!("`{}`", text.escape_debug())];
        match forms.iter().find(|form| message.contains(*form)) {
            Some(form) if !forms.contains(&shown) => message.replace(form, &shown),
            Some(_) | None => message,
        }
    }

    /// Whether this is a header without a value, whose name may be the rest of another one's.
    pub(super) fn is_stray_header(&self) -> bool {
        let Some((_, parent)) = self.path.split_last() else { return false };
        *self.tree == YamlNode::Nothing && masks::secrecy_at(parent) == Secrecy::Headers
    }

    /// The message for a `key` that this mapping does not have.
    pub(super) fn unknown_key(&self, key: &str, value: &YamlNode, known: &[&str]) -> String {
        let follows_comma = self.source.text.contains(&format!(",{key}"));
        if !self.may_have_secrets() || *value != YamlNode::Nothing && !follows_comma {
            let meant = suggest::did_you_mean(key, known);
            return format!("unknown key `{}`{meant}", key.escape_debug());
        }
        let meant = suggest::did_you_mean(key.split([':', '=', ' ']).next().unwrap_or(key), known);
        format!(
            "unknown key (not shown, since it may be part of a secret){meant}; a value with a \
             comma needs quotes, and a colon needs a space after it"
        )
    }
}
