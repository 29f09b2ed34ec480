//! A mapping of cluster.yaml under construction. Empty values are left out.

use std::time::Duration;

use base64ct::{Base64, Encoding};
use quorate_alerting::config::NAME_BYTES_MAX;
use quorate_config::settings::duration;
use quorate_config::settings::spelling::targets::split_login;
use quorate_config::settings::yaml_edit::YamlValue;
use quorate_protocol::text::one_line;

use super::foreign::Foreign;
use super::templates::TemplateDraft;

pub(super) const DAY_MINUTES: u64 = 24 * 60;
/// How the note on a lost condition begins.
const LOST_CONDITION: &str = "paused, because it lacks ";
const DESCRIPTION_BYTES_MAX: usize = 400;
/// How many redirects Go's net/http follows, and uptime-kuma by default.
const REDIRECTS: u64 = 10;

#[derive(Default)]
pub(super) struct EntryDraft {
    pub(super) entries: Vec<(String, YamlValue)>,
    /// What could not be converted, or works differently now.
    pub(super) notes: Vec<String>,
}

impl EntryDraft {
    /// Sets `key`, in place of an earlier value.
    pub(super) fn set(&mut self, key: &str, value: YamlValue) -> &mut Self {
        let key = YamlValue::Word(key.to_owned()).to_yaml();
        match self.entries.iter_mut().find(|(own, _)| *own == key) {
            Some(entry) => entry.1 = value,
            None => self.entries.push((key, value)),
        }
        self
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.iter().any(|(own, _)| own == key)
    }

    pub(super) fn text(&mut self, key: &str, text: &str) -> &mut Self {
        if text.is_empty() { self } else { self.set(key, YamlValue::Word(text.to_owned())) }
    }

    /// Copies texts. `pairs` has words of the form `OURS=THEIRS` or `OURS=THEIRS=DEFAULT`.
    pub(super) fn copy(&mut self, from: &Foreign, pairs: &str) -> &mut Self {
        for (ours, rest) in pairs.split(' ').filter_map(|pair| pair.split_once('=')) {
            let (theirs, default) = rest.split_once('=').unwrap_or((rest, ""));
            self.text(ours, from.text_or(theirs, default));
        }
        self
    }

    pub(super) fn number(&mut self, key: &str, number: Option<u64>) -> &mut Self {
        let Some(number) = number else { return self };
        self.set(key, YamlValue::Whole(number))
    }

    pub(super) fn switch(&mut self, key: &str, is_on: bool) -> &mut Self {
        if is_on { self.set(key, YamlValue::Switch(true)) } else { self }
    }

    pub(super) fn seconds(&mut self, key: &str, seconds: Option<u64>) -> &mut Self {
        self.span(key, &format!("{}s", seconds.unwrap_or(0)))
    }

    /// A duration as Go writes it, where a number means nanoseconds, and zero the default.
    pub(super) fn span(&mut self, key: &str, text: &str) -> &mut Self {
        match text.parse().map(Duration::from_nanos).or_else(|_| duration::parse(text)) {
            Ok(Duration::ZERO) => self,
            Ok(span) => self.text(key, &duration::show(span)),
            Err(_) => self.text(key, text),
        }
    }

    pub(super) fn list(&mut self, key: &str, items: &[impl AsRef<str>]) -> &mut Self {
        let words = items.iter().map(|item| YamlValue::Word(item.as_ref().to_owned()));
        if items.is_empty() { self } else { self.set(key, YamlValue::List(words.collect())) }
    }

    /// Moves the content of `inner` below `key`. A mapping with only a `url` becomes that URL.
    pub(super) fn nest(&mut self, key: &str, inner: &mut Self) -> &mut Self {
        self.notes.append(&mut inner.notes);
        match &inner.entries[..] {
            [] => self,
            [(only, url)] if only == "url" && key != "headers" => self.set(key, url.clone()),
            _ => self.set(key, YamlValue::Table(std::mem::take(&mut inner.entries))),
        }
    }

    /// Sets `key` to `url`, whose credentials become `user` and `password`.
    pub(super) fn url(&mut self, key: &str, url: &str) -> &mut Self {
        let Some([url, user, password]) = split_login(url) else { return self.text(key, url) };
        self.text(key, &url).text("user", &user).text("password", &password)
    }

    /// Sets `headers`, with `content_type` unless they have their own.
    pub(super) fn headers(&mut self, headers: &[Foreign], content_type: &str) -> &mut Self {
        let mut table = Self::default();
        for header in headers {
            table.text(&header.key, &header.value);
        }
        if !headers.iter().any(|header| header.key.eq_ignore_ascii_case("content-type")) {
            table.text("Content-Type", content_type);
        }
        self.nest("headers", &mut table)
    }

    /// Makes a `user` without a `password`, or the reverse, the header of basic authentication
    /// (RFC 7617). Many APIs take their key in that way, and the two keys are only valid together.
    pub(super) fn move_partial_login_to_header(&mut self) -> &mut Self {
        let value = |key| self.entries.iter().find(|it| it.0 == key).map(|it| &it.1);
        let login = match (value("user"), value("password")) {
            (Some(YamlValue::Word(user)), None) => format!("{user}:"),
            (None, Some(YamlValue::Word(password))) => format!(":{password}"),
            _ => return self,
        };
        let mut headers = Self::default();
        if let Some(YamlValue::Table(others)) = value("headers") {
            headers.entries.clone_from(others);
        }
        headers
            .text("Authorization", &format!("Basic {}", Base64::encode_string(login.as_bytes())));
        self.entries.retain(|it| it.0 != "user" && it.0 != "password");
        self.nest("headers", &mut headers)
    }

    /// Refers to secret files in place of the other tool's. `pairs` has words `OURS=THEIRS`.
    pub(super) fn copy_files(&mut self, from: &Foreign, pairs: &str) -> &mut Self {
        for (ours, theirs) in pairs.split(' ').filter_map(|pair| pair.split_once('=')) {
            let path = from.text(theirs);
            if let Some(name) = path.rsplit('/').next().filter(|name| !name.is_empty()) {
                let file = self.secret_file(name, path);
                self.set(ours, file);
            }
        }
        self
    }

    /// The value that refers to the secret file `name`, which the user has to fill.
    pub(super) fn secret_file(&mut self, name: &str, origin: &str) -> YamlValue {
        let path = format!("/etc/quorate/secrets/{name}");
        self.note(&format!("put the content of {origin} into {path} on every node"));
        YamlValue::Table(vec![("file".to_owned(), YamlValue::Text(path))])
    }

    pub(super) fn description(&mut self, text: &str) -> &mut Self {
        let words = Vec::from_iter(text.split_whitespace()).join(" ");
        if words.len() > DESCRIPTION_BYTES_MAX {
            self.lose("the end of its long description");
        }
        self.text("description", &one_line(&words, DESCRIPTION_BYTES_MAX))
    }

    pub(super) fn group(&mut self, name: &str) -> &mut Self {
        self.text("group", &one_line(name.trim(), NAME_BYTES_MAX))
    }

    /// The first tag becomes its group, unless it has one.
    pub(super) fn tags(&mut self, tags: &[&str]) -> &mut Self {
        for tag in tags {
            match self.has("group") {
                true => self.lose(&format!("the tag `{tag}`, since a check has one group")),
                false => self.group(tag),
            };
        }
        self
    }

    /// Translates a template with `{{NAME}}`. `variables` has words of the form `THEIRS=OURS`.
    pub(super) fn template(&mut self, key: &str, theirs: &str, variables: &str) -> &mut Self {
        match TemplateDraft::convert(theirs, variables) {
            Ok(ours) if ours.lost.is_empty() => self.text(key, &ours.text),
            Ok(ours) => self
                .lose(&format!("the parts of its {key} template about {}", ours.lost.join(", ")))
                .text(key, &ours.text),
            Err(action) => self.lose(&format!("its {key} template, because of `{action}`")),
        }
    }

    /// The other tools judge the last response even if they expect only a redirect, where a check
    /// would by default accept the first.
    pub(super) fn follow_redirects(&mut self) {
        let Some((_, YamlValue::Table(expect))) = self.entries.iter().find(|it| it.0 == "expect")
        else {
            return;
        };
        let Some((_, statuses)) = expect.iter().find(|it| it.0 == "status") else { return };
        let statuses = statuses.to_yaml();
        let mut numbers = statuses.split(|c: char| !c.is_ascii_digit());
        if numbers.all(|it| it.is_empty() || it.starts_with('3')) && !self.has("redirects") {
            self.number("redirects", Some(REDIRECTS));
        }
    }

    pub(super) fn lose(&mut self, what: &str) -> &mut Self {
        self.note(&format!("not converted: {what}"))
    }

    /// Notes a condition that the check no longer has.
    pub(super) fn lose_condition(&mut self, condition: &str) -> &mut Self {
        self.lose_evidence(&format!("the condition `{condition}`"))
    }

    /// Notes something without which the check could be up while its original is down. Such a check
    /// is imported paused.
    pub(super) fn lose_evidence(&mut self, what: &str) -> &mut Self {
        self.note(&[LOST_CONDITION, what].concat())
    }

    pub(super) fn note_new_beat_url(&mut self) -> &mut Self {
        self.note("its job has to call `quorate beat`, or /beat/NAME/TOKEN on a node, from now on")
    }

    /// The notes on lost conditions.
    pub(super) fn lost_conditions(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().filter(|note| note.starts_with(LOST_CONDITION))
    }

    pub(super) fn has_lost_conditions(&self) -> bool {
        self.lost_conditions().next().is_some()
    }

    pub(super) fn note(&mut self, note: &str) -> &mut Self {
        if !self.notes.iter().any(|known| known == note) {
            self.notes.push(note.to_owned());
        }
        self
    }
}

pub(super) fn address(host: &str, port: &str) -> String {
    match host.contains(':') && !host.starts_with('[') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// The JSON pointer for a path such as `data[0].id`; none for an expression.
pub(super) fn pointer(path: &str) -> Option<String> {
    let is_plain = path.chars().all(|c| c.is_alphanumeric() || "._-[]".contains(c));
    let steps = path.split(['.', '[', ']']).filter(|step| !step.is_empty());
    // JSONata counts a negative index from the end.
    (is_plain && !path.contains("[-"))
        .then(|| steps.fold(String::new(), |pointer, step| pointer + "/" + step))
}

/// A maintenance window of the kind `key` that begins `start` minutes after midnight on `days`.
pub(super) fn window(key: &str, days: &str, [start, minutes]: [u64; 2], zone: &str) -> EntryDraft {
    let end =
        if start + minutes > DAY_MINUTES { start + minutes - DAY_MINUTES } else { start + minutes };
    let [start, end] = [start, end].map(|at| format!("{:02}:{:02}", at / 60, at % 60));
    let mut window = EntryDraft::default();
    window.text(key, format!("{days} {start}-{end} {zone}").trim_start());
    window
}

/// The minutes after midnight of `HH:MM`, which seconds may follow.
pub(super) fn minutes(time: &str) -> Option<u64> {
    let mut parts = time.split(':').map(|part| part.parse::<u8>().ok().map(u64::from));
    Some(parts.next()?? * 60 + parts.next()??)
}
