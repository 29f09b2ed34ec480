//! Helpers that convert notification providers into contacts. The importers of all tools share
//! them.

use super::conversion::Drafted;
use super::draft::{EntryDraft, address};
use super::foreign::Foreign;

/// Describes a notification provider that can be converted just by renaming its settings. The
/// fields are:
///
/// 1. the provider's type in the source tool,
/// 2. the kind of contact in quorate,
/// 3. the key mappings for `EntryDraft::copy`,
/// 4. the source tool's key for the priority, or an empty string.
pub(super) type Renaming = (&'static str, &'static str, &'static str, &'static str);

/// Builds a contact of the given `kind`, such as `email`, with `settings` nested below that key.
pub(super) fn contact(kind: &str, settings: &mut EntryDraft) -> EntryDraft {
    let mut contact = EntryDraft::default();
    contact.nest(kind, settings);
    contact
}

/// Looks up the type `provider` in `table`, and converts its settings in `source` into a contact.
pub(super) fn renamed(table: &[Renaming], provider: &str, source: &Foreign) -> Drafted {
    let found = table.iter().find(|(name, ..)| name.eq_ignore_ascii_case(provider));
    let (_, kind, key_mappings, priority_key) = found.ok_or_else(|| {
        format!("there is no contact of type `{provider}`; a `webhook` or `command` may reach it")
    })?;

    let mut settings = EntryDraft::default();
    settings.copy(source, key_mappings);
    if settings.entries.is_empty() {
        return Err("it has no address or token".to_owned());
    }
    settings.number("priority", source.number(priority_key));
    Ok(contact(kind, &mut settings))
}

/// Builds the settings of an `email` contact. `to` is a comma-separated list. Display names, as in
/// `Ann <ann@example.org>`, are dropped.
pub(super) fn email([host, port]: [&str; 2], from: &str, to: &str) -> EntryDraft {
    fn bare_addresses(text: &str) -> Vec<&str> {
        text.split([',', ';', '<', '>', ' ']).filter(|word| word.contains('@')).collect()
    }

    let mut email = EntryDraft::default();
    email.list("to", &bare_addresses(to)).text("server", &address(host, port));

    // Add a note for each recipient without a domain. A display name may contain a comma, as in
    // `Doe, Ann <ann@example.org>`, and `Doe` must not be taken for such a recipient. So examine
    // only the text after the last `>`.
    let after_display_names = to.rsplit('>').next().unwrap_or_default();
    for part in after_display_names.split([',', ';']).map(str::trim) {
        if !part.is_empty() && !part.contains('@') {
            email.note_lost(&format!("the recipient `{part}`, which has no domain"));
        }
    }

    email.text("from", bare_addresses(from).last().unwrap_or(&""));
    email
}

/// Builds the settings of an `ntfy` contact. `server`, `topic` and `priority` are the names of the
/// corresponding keys in `source`.
pub(super) fn ntfy(source: &Foreign, [server, topic, priority]: [&str; 3]) -> EntryDraft {
    let server = source.text_or(server, "https://ntfy.sh").trim_end_matches('/');
    let mut ntfy = EntryDraft::default();
    ntfy.url("url", &format!("{server}/{}", source.text(topic)));
    ntfy.number("priority", source.number(priority));
    ntfy
}
