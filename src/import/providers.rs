//! What the contacts of all tools have in common.

use super::conversion::Drafted;
use super::draft::{EntryDraft, address};
use super::foreign::Foreign;

/// A provider whose settings only have other names: its type, our kind, the pairs for
/// `EntryDraft::copy`, and the key of its priority.
pub(super) type Renaming = (&'static str, &'static str, &'static str, &'static str);

/// The contact of `kind` with these settings.
pub(super) fn contact(kind: &str, settings: &mut EntryDraft) -> EntryDraft {
    let mut contact = EntryDraft::default();
    contact.nest(kind, settings);
    contact
}

/// The contact for a provider of `table`.
pub(super) fn renamed(table: &[Renaming], provider: &str, source: &Foreign) -> Drafted {
    let found = table.iter().find(|(name, ..)| name.eq_ignore_ascii_case(provider));
    let (_, kind, pairs, priority) = found.ok_or_else(|| {
        format!("there is no contact of type `{provider}`; a `webhook` or `command` may reach it")
    })?;
    let mut settings = EntryDraft::default();
    if settings.copy(source, pairs).entries.is_empty() {
        return Err("it has no address or token".to_owned());
    }
    Ok(contact(kind, settings.number("priority", source.number(priority))))
}

/// The settings of `email`. Addresses may have names, and be separated by commas.
pub(super) fn email([host, port]: [&str; 2], from: &str, to: &str) -> EntryDraft {
    fn bare(text: &str) -> Vec<&str> {
        text.split([',', ';', '<', '>', ' ']).filter(|word| word.contains('@')).collect()
    }
    let mut email = EntryDraft::default();
    email.list("to", &bare(to)).text("server", &address(host, port));
    // A name in front of `<` may have a comma.
    for part in to.rsplit('>').take(1).flat_map(|it| it.split([',', ';'])).map(str::trim) {
        if !part.is_empty() && !part.contains('@') {
            email.lose(&format!("the recipient `{part}`, which has no domain"));
        }
    }
    email.text("from", bare(from).last().unwrap_or(&""));
    email
}

/// The settings of `ntfy`.
pub(super) fn ntfy(source: &Foreign, [server, topic, priority]: [&str; 3]) -> EntryDraft {
    let server = source.text_or(server, "https://ntfy.sh").trim_end_matches('/');
    let mut ntfy = EntryDraft::default();
    ntfy.url("url", &format!("{server}/{}", source.text(topic)));
    ntfy.number("priority", source.number(priority));
    ntfy
}
