//! Feeds of the public incidents and notes, in Atom (RFC 4287) and JSON Feed 1.1 (jsonfeed.org).
//!
//! The end of an incident gets a separate entry, because feed readers do not notify users of a
//! changed entry. Entry ids are the same on all nodes. Links are relative, because a reverse proxy
//! may serve the page at any host and path.

use std::time::Duration;

use quorate_monitor::daemon::report::time;
use quorate_monitor::formats::PublicState;
use quorate_protocol::time::WallTime;
use quorate_wire::http::HttpResponse;
use quorate_wire::json;
use quorate_wire::words::Vocabulary;
use serde::Serialize;

use crate::public::files::{escaped, escaped_lines};
use crate::public::status::PublicStatus;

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
    let mut entries: Vec<Entry> = Vec::new();
    // `add` keeps `entries` sorted newest first. A new entry goes before any existing entries with
    // the same time.
    let mut add = |kind: &str, number: u64, at, title, text| {
        let entry = Entry { id: format!("urn:quorate:{kind}:{number}"), at, title, text };
        entries.insert(entries.partition_point(|other| other.at > at), entry);
    };

    for incident in &status.incidents {
        let check = &incident.check;
        let since = incident.since;
        let (began, recovery) = match incident.state == PublicState::Degraded {
            true => ("became degraded", "is no longer degraded"),
            false => ("went down", "has recovered"),
        };
        let text = format!("{check} {began} at {}.", time(since));
        add("down", incident.number, since, format!("{check} is {}", incident.state.word()), text);

        if let Some(ended) = incident.ended {
            let lasted = Duration::from_secs(ended.since(since).as_secs());
            let text = format!("The incident lasted {}.", humantime::format_duration(lasted));
            let end = if incident.is_withdrawn { "is no longer monitored" } else { recovery };
            add("up", incident.number, ended, format!("{check} {end}"), text);
        }
    }

    for note in &status.notes {
        let title = note.check.as_ref().map_or("Notice".into(), |it| format!("Update on {it}"));
        add("note", note.number, note.at, title, note.text.to_string());
    }

    entries
}
