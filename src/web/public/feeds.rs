//! Feeds of the public incidents and notes, in Atom (RFC 4287) and JSON Feed 1.1 (jsonfeed.org).
//!
//! The end of an incident gets a separate entry, because feed readers do not notify users of a
//! changed entry. For the same reason, each further failure of a flapping check and its end get
//! entries with new ids, which replace those of the previous failure. Entry ids are the same on all
//! nodes. Links are relative, because a reverse proxy may serve the page at any host and path.

use std::time::Duration;

use quorate_alerting::record::Announcement;
use quorate_monitor::daemon::report::time;
use quorate_monitor::formats::PublicState;
use quorate_protocol::sorting::SortOn;
use quorate_protocol::time::WallTime;
use quorate_wire::http::HttpResponse;
use quorate_wire::json;
use quorate_wire::words::Vocabulary;
use serde::Serialize;

use crate::public::files::{escaped, escaped_lines};
use crate::public::incidents::PublicIncident;
use crate::public::status::{PublicCheck, PublicStatus};

struct Entry {
    id: String,
    at: WallTime,
    title: String,
    text: String,
}

pub(super) fn atom(status: &PublicStatus) -> HttpResponse {
    let entries = entries(status);
    let title = escaped(&status.title);
    // The main page has no name, so its feed id is derived from its title, in hexadecimal.
    let id: String = match status.name.as_str() {
        "" => status.title.bytes().map(|byte| format!("{byte:02x}")).collect(),
        name => format!("page:{name}"),
    };

    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<feed xmlns=\"http://www.w3.org/2005/Atom\">\n\
         <id>urn:quorate:feed:{id}</id><title>{title}</title><subtitle>{}</subtitle>\
         <updated>{}</updated><author><name>{title}</name></author><link href=\"./\"/>\
         <link rel=\"self\" href=\"feed.atom\"/>\n",
        escaped(&status.headline()),
        time(entries.first().map_or(status.now, |entry| entry.at))
    );

    for Entry { id, at, title, text } in entries {
        let at = time(at);
        let title = escaped(&title);
        let text = escaped_lines(&text);
        xml += &format!(
            "<entry><id>{id}</id><title>{title}</title><updated>{at}</updated>\
             <link href=\"./\"/><content type=\"text\">{text}</content></entry>\n"
        );
    }

    HttpResponse { kind: "application/atom+xml", ..HttpResponse::text(&(xml + "</feed>\n")) }
}

#[derive(Serialize)]
struct JsonFeed<'a> {
    version: &'a str,
    title: &'a str,
    description: String,
    items: Vec<JsonFeedItem>,
}

#[derive(Serialize)]
struct JsonFeedItem {
    id: String,
    title: String,
    content_text: String,
    date_published: String,
}

pub(super) fn json(status: &PublicStatus) -> HttpResponse {
    let item = |Entry { id, at, title, text }| JsonFeedItem {
        id,
        title,
        content_text: text,
        date_published: time(at),
    };

    let feed = JsonFeed {
        version: "https://jsonfeed.org/version/1.1",
        title: &status.title,
        description: status.headline(),
        items: entries(status).into_iter().map(item).collect(),
    };
    HttpResponse { kind: "application/feed+json", ..HttpResponse::line(200, &json::of(&feed)) }
}

/// Returns the feed entries for the page's incidents and notes, newest first.
fn entries(status: &PublicStatus) -> Vec<Entry> {
    let mut entries: Vec<_> = status.incidents.iter().flat_map(entries_of).collect();
    entries.extend(status.withdrawn.iter().filter_map(|it| withdrawal(status, it)));
    entries.extend(status.checks.iter().filter_map(|check| resumption(status, check)));
    for note in &status.notes {
        let title = note.check.as_ref().map_or("Notice".into(), |it| format!("Update on {it}"));
        let id = format!("urn:quorate:note:{}", note.number);
        entries.push(Entry { id, at: note.at, title, text: note.text.to_string() });
    }

    // Among entries with the same time, the one that was added last comes first.
    entries.sort_on(|entry| entry.at);
    entries.reverse();
    entries
}

/// Returns the entry that closes an incident whose check the page has lost, unless the check is back.
fn withdrawal(status: &PublicStatus, announcement: &Announcement) -> Option<Entry> {
    let Announcement { check, incident, withdrawn, .. } = announcement;
    if status.checks.iter().any(|it| it.name == *check) {
        return None;
    }
    Some(Entry {
        id: format!("urn:quorate:up:{incident}"),
        at: (*withdrawn)?,
        title: format!("{check} is no longer monitored"),
        text: format!("This page no longer shows {check}."),
    })
}

/// Returns the entry for a check that is up, if the last entry about it was that it is no longer
/// monitored.
fn resumption(status: &PublicStatus, check: &PublicCheck) -> Option<Entry> {
    let latest = check.latest.as_ref()?;
    let was_lost = status.withdrawn.iter().any(|it| it.incident == latest.number);
    if !latest.is_withdrawn && !was_lost {
        return None;
    }
    Some(Entry {
        id: format!("urn:quorate:resumed:{}", latest.number),
        at: check.up_since?.max(latest.ended?),
        title: format!("{} is operational again", check.name),
        text: format!("{} is monitored again, and is up.", check.name),
    })
}

/// Returns the entries for the start of `incident`, for its last relapse, and for its end.
fn entries_of(incident: &PublicIncident) -> Vec<Entry> {
    let PublicIncident { number, check, since, ended, relapsed, state, .. } = incident;
    let (began, recovery) = if *state == PublicState::Degraded {
        ("became degraded", "is no longer degraded")
    } else {
        ("went down", "has recovered")
    };
    // An outage that spreads from a minority of the nodes is announced again.
    let is_minor = *state == PublicState::Degraded && !incident.is_warning;
    let failure = |id: &str, at: WallTime, again: &str| Entry {
        id: format!("urn:quorate:{}:{id}", if is_minor { "degraded" } else { "down" }),
        at,
        title: format!("{check} is {}{again}", state.word()),
        text: format!("{check} {began}{again} at {}.", time(at)),
    };

    let mut id = number.to_string();
    let mut entries = vec![failure(&id, *since, "")];
    if let Some(relapsed) = *relapsed {
        // The last failure has lasted, and has become an incident of its own (M5). So the recovery
        // before it must not be announced as news.
        if ended.is_some_and(|ended| ended < relapsed) {
            return entries;
        }
        id = format!("{number}-{}", relapsed.0);
        entries.push(failure(&id, relapsed, " again"));
    }

    if let Some(ended) = *ended {
        // The page has both times in whole seconds, and must show the same duration.
        let lasted = Duration::from_secs((ended.0 / 1000).saturating_sub(since.0 / 1000).max(1));
        let lasted = humantime::format_duration(lasted);
        let (end, text) = if incident.is_withdrawn {
            ("is no longer monitored", format!("The incident had lasted {lasted} by then."))
        } else if relapsed.is_some() {
            (recovery, format!("It failed several times within {lasted}."))
        } else {
            (recovery, format!("The incident lasted {lasted}."))
        };
        let title = format!("{check} {end}");
        entries.push(Entry { id: format!("urn:quorate:up:{id}"), at: ended, title, text });
    }
    entries
}
