//! `EntryDraft`, a builder for one YAML mapping in cluster.yaml, such as a check or a contact. Its
//! setters ignore empty values, so converters can copy optional settings without testing them.

use std::time::Duration;

use base64ct::{Base64, Encoding};
use quorate_alerting::config::NAME_BYTES_MAX;
use quorate_protocol::text::one_line;
use quorate_settings::duration;
use quorate_settings::host_port::HostPort;
use quorate_settings::probe_kinds::IDENTIFYING;
use quorate_settings::spelling::targets::split_login;
use quorate_settings::yaml_edit::YamlValue;

use super::foreign::Foreign;
use super::templates::TemplateDraft;
use super::urls;

pub(super) const DAY_MINUTES: u64 = 24 * 60;
/// The prefix that identifies a note about a condition that could not be converted.
const LOST_CONDITION: &str = "paused, because it lacks ";
const DESCRIPTION_BYTES_MAX: usize = 400;
/// The redirect limit that is given to an imported check. It is the limit in Go's net/http, and
/// also the default of uptime-kuma.
const REDIRECTS: u64 = 10;

/// A YAML mapping that is being built, with the notes that its conversion has produced.
#[derive(Default)]
pub(super) struct EntryDraft {
    /// The keys and their values, in output order. The keys are already formatted as YAML.
    pub(super) entries: Vec<(String, YamlValue)>,
    /// Messages for the user about what could not be converted, or works differently in quorate.
    pub(super) notes: Vec<String>,
}

impl EntryDraft {
    /// Sets `key` to `value`, replacing any earlier value.
    pub(super) fn set(&mut self, key: &str, value: YamlValue) -> &mut Self {
        let key = YamlValue::Word(key.to_owned()).to_yaml();
        match self.entries.iter_mut().find(|(existing, _)| *existing == key) {
            Some((_, old_value)) => *old_value = value,
            None => self.entries.push((key, value)),
        }
        self
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.entries.iter().any(|(existing, _)| existing == key)
    }

    pub(super) fn value_of(&self, key: &str) -> Option<&YamlValue> {
        self.entries.iter().find(|(existing, _)| existing == key).map(|(_, value)| value)
    }

    /// Sets `key` to `text`, unless `text` is empty.
    pub(super) fn text(&mut self, key: &str, text: &str) -> &mut Self {
        if text.is_empty() { self } else { self.set(key, YamlValue::Word(text.to_owned())) }
    }

    /// Copies string values from `from`. `pairs` is a space-separated list of `OURS=THEIRS` or
    /// `OURS=THEIRS=DEFAULT`. For example, `proxy=client.proxy-url` sets the key `proxy` to the
    /// value at the path `client.proxy-url` in `from`.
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

    /// Sets `key` to `true` if `is_on`, and otherwise does nothing.
    pub(super) fn switch(&mut self, key: &str, is_on: bool) -> &mut Self {
        if is_on { self.set(key, YamlValue::Switch(true)) } else { self }
    }

    /// Sets `key` to a duration of `seconds`, unless that is `None` or zero.
    pub(super) fn seconds(&mut self, key: &str, seconds: Option<u64>) -> &mut Self {
        self.span(key, &format!("{}s", seconds.unwrap_or(0)))
    }

    /// Sets `key` to the duration `text`, which is in Go's notation. A bare number means
    /// nanoseconds. A zero duration means "use the default", so it leaves the key unset.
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

    /// Moves the entries of `inner` into a nested mapping below `key`, and moves its notes to
    /// `self`.
    ///
    /// If `inner` has only a `url`, it is written in the short form `key: URL`. The exception is
    /// `headers`, where `url` would be the name of a header.
    pub(super) fn nest(&mut self, key: &str, inner: &mut Self) -> &mut Self {
        self.notes.append(&mut inner.notes);
        match &inner.entries[..] {
            [] => self,
            [(only, url)] if only == "url" && key != "headers" => self.set(key, url.clone()),
            _ => self.set(key, YamlValue::Table(std::mem::take(&mut inner.entries))),
        }
    }

    /// Sets `key` to `url`. Credentials in the URL are moved to the keys `user` and `password`.
    pub(super) fn url(&mut self, key: &str, url: &str) -> &mut Self {
        let Some([url, user, password]) = split_login(url) else { return self.text(key, url) };
        self.text(key, &url).text("user", &user).text("password", &password)
    }

    /// Sets `headers`. Adds `content_type` as the `Content-Type` header unless `headers` already
    /// has one.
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

    /// Converts a partial login, which has only `user` or only `password`, to an `Authorization:
    /// Basic` header (RFC 7617). Many APIs expect their API key in one of these two fields alone,
    /// but cluster.yaml accepts the fields only together.
    pub(super) fn move_partial_login_to_header(&mut self) -> &mut Self {
        let login = match (self.value_of("user"), self.value_of("password")) {
            (Some(YamlValue::Word(user)), None) => format!("{user}:"),
            (None, Some(YamlValue::Word(password))) => format!(":{password}"),
            _ => return self,
        };

        let mut headers = Self::default();
        if let Some(YamlValue::Table(others)) = self.value_of("headers") {
            headers.entries.clone_from(others);
        }
        headers
            .text("Authorization", &format!("Basic {}", Base64::encode_string(login.as_bytes())));

        self.entries.retain(|(key, _)| key != "user" && key != "password");
        self.nest("headers", &mut headers)
    }

    /// Converts the settings in `from` that name a secret file. Each becomes a reference to a file
    /// of the same name in quorate's directory for secrets. `pairs` is a space-separated list of
    /// `OURS=THEIRS`, where `OURS` is the key to set and `THEIRS` is the key in `from`.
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

    /// Returns a reference to the secret file `name`, and adds a note that tells the user to fill
    /// that file from `origin`.
    pub(super) fn secret_file(&mut self, name: &str, origin: &str) -> YamlValue {
        let path = format!("/etc/quorate/secrets/{name}");
        self.note(&format!("put the content of {origin} into {path} on every node"));
        YamlValue::Table(vec![("file".to_owned(), YamlValue::Text(path))])
    }

    pub(super) fn description(&mut self, text: &str) -> &mut Self {
        let collapsed = Vec::from_iter(text.split_whitespace()).join(" ");
        if collapsed.len() > DESCRIPTION_BYTES_MAX {
            self.note_lost("the end of its long description");
        }
        self.text("description", &one_line(&collapsed, DESCRIPTION_BYTES_MAX))
    }

    pub(super) fn group(&mut self, name: &str) -> &mut Self {
        self.text("group", &one_line(name.trim(), NAME_BYTES_MAX))
    }

    /// Uses the first tag as the check's group, unless it already has a group. The other tags are
    /// reported as not converted.
    pub(super) fn tags(&mut self, tags: &[&str]) -> &mut Self {
        for tag in tags {
            if self.has("group") {
                self.note_lost(&format!("the tag `{tag}`, since a check has one group"));
            } else {
                self.group(tag);
            }
        }
        self
    }

    /// Converts the source tool's template `theirs`, and sets `key` to the result. The template has
    /// placeholders of the form `{{NAME}}`. `variables` maps their names to quorate's names, as a
    /// space-separated list of `THEIRS=OURS`.
    pub(super) fn template(&mut self, key: &str, theirs: &str, variables: &str) -> &mut Self {
        match TemplateDraft::convert(theirs, variables) {
            Ok(ours) if ours.lost.is_empty() => self.text(key, &ours.text),
            Ok(ours) => self
                .note_lost(&format!(
                    "the parts of its {key} template about {}",
                    ours.lost.join(", ")
                ))
                .text(key, &ours.text),
            Err(action) => self.note_lost(&format!("its {key} template, because of `{action}`")),
        }
    }

    /// Makes the check follow redirects if it expects only 3xx statuses. By default, quorate does
    /// not follow redirects for such a check, and tests the first response. The source tools follow
    /// them, and test the last response.
    pub(super) fn follow_redirects(&mut self) {
        let Some(YamlValue::Table(expect)) = self.value_of("expect") else { return };
        let Some((_, statuses)) = expect.iter().find(|(key, _)| key == "status") else { return };

        // The expected status may be a number, a range or a list. To handle all forms alike, format
        // it as text and extract the numbers.
        let statuses = statuses.to_yaml();
        let mut numbers = statuses.split(|c: char| !c.is_ascii_digit());
        let expects_only_redirects =
            numbers.all(|number| number.is_empty() || number.starts_with('3'));
        if expects_only_redirects && !self.has("redirects") {
            self.number("redirects", Some(REDIRECTS));
        }
    }

    /// Lets an `http` check follow redirects to any host, as the source tool does. Without `redirects`
    /// or a condition that identifies the page, an answer from another host would be a warning.
    pub(super) fn allow_other_hosts(&mut self) {
        let identifies_page = match self.value_of("expect") {
            Some(YamlValue::Table(keys)) => {
                keys.iter().any(|(key, _)| IDENTIFYING.contains(&&**key))
            }
            Some(_) | None => false,
        };
        if self.has("http") && !identifies_page && !self.has("redirects") {
            self.number("redirects", Some(REDIRECTS));
        }
    }

    /// Adds a note that `what` was not converted.
    pub(super) fn note_lost(&mut self, what: &str) -> &mut Self {
        self.note(&format!("not converted: {what}"))
    }

    /// Adds a note that `condition` could not be converted. The check is then imported as paused.
    pub(super) fn note_lost_condition(&mut self, condition: &str) -> &mut Self {
        self.note_lost_evidence(&format!("the condition `{condition}`"))
    }

    /// Adds a note that `what` could not be converted, and that the check could therefore report
    /// "up" while the original reports "down". Such a check is imported as paused.
    pub(super) fn note_lost_evidence(&mut self, what: &str) -> &mut Self {
        self.note(&[LOST_CONDITION, what].concat())
    }

    /// Adds a note that the monitored job has to report its runs to quorate instead of the source
    /// tool.
    pub(super) fn note_new_beat_url(&mut self) -> &mut Self {
        self.note("its job has to call `quorate beat`, or /beat/NAME/TOKEN on a node, from now on")
    }

    /// Adds a note if the target is a loopback address. The source meant one machine by it, but
    /// each node would probe itself.
    pub(super) fn note_loopback_target(&mut self) -> &mut Self {
        let target = ["http", "tcp", "udp", "tls", "ping"].iter().find_map(|it| self.value_of(it));
        if let Some(YamlValue::Text(target) | YamlValue::Word(target)) = target
            && is_loopback(target)
            && !self.has("on")
        {
            self.note(
                "its target is a loopback address, so each node probes itself, and one failing \
                 node is an outage; write the real address, or name the node: quorate check set \
                 NAME on=NODE",
            );
        }
        self
    }

    /// Returns the notes about conditions that could not be converted.
    pub(super) fn lost_conditions(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().filter(|note| note.starts_with(LOST_CONDITION))
    }

    pub(super) fn has_lost_conditions(&self) -> bool {
        self.lost_conditions().next().is_some()
    }

    /// Adds a message for the user, unless the draft already has the same message.
    pub(super) fn note(&mut self, note: &str) -> &mut Self {
        if !self.notes.iter().any(|existing| existing == note) {
            self.notes.push(note.to_owned());
        }
        self
    }
}

/// Returns whether the URL, address or host `target` names the machine that probes it.
fn is_loopback(target: &str) -> bool {
    let address = urls::name_of(target);
    let address = address.split('/').next().unwrap_or_default();
    // Only the host matters, so any default port will do.
    let host = HostPort::parse(address, Some(1)).map_or_else(|_| address.to_owned(), |it| it.host);

    quorate_settings::address::is_loopback(&host)
}

/// Formats `host:port`, with brackets around an IPv6 address.
pub(super) fn address(host: &str, port: &str) -> String {
    let is_bare_ipv6 = host.contains(':') && !host.starts_with('[');
    if is_bare_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Converts a path such as `data[0].id` into a JSON pointer. Returns `None` if `path` is a more
/// complex expression.
pub(super) fn pointer(path: &str) -> Option<String> {
    let is_plain = path.chars().all(|c| c.is_alphanumeric() || "._-[]".contains(c));
    // Reject a negative index such as `[-1]`. In query languages such as JSONata it counts from the
    // end, which a JSON pointer cannot express.
    if !is_plain || path.contains("[-") {
        return None;
    }

    let steps = path.split(['.', '[', ']']).filter(|step| !step.is_empty());
    Some(steps.fold(String::new(), |pointer, step| pointer + "/" + step))
}

/// Builds a recurring maintenance window. `key` is `daily`, `weekly` or `monthly`. On each of the
/// `days`, the window begins `start` minutes after midnight. `minutes` is its length.
pub(super) fn window(key: &str, days: &str, [start, minutes]: [u64; 2], zone: &str) -> EntryDraft {
    // A window may end on the next day.
    let end =
        if start + minutes > DAY_MINUTES { start + minutes - DAY_MINUTES } else { start + minutes };
    let [start, end] = [start, end].map(|at| format!("{:02}:{:02}", at / 60, at % 60));

    let mut window = EntryDraft::default();
    window.text(key, format!("{days} {start}-{end} {zone}").trim_start());
    window
}

/// Parses `HH:MM` or `HH:MM:SS` into minutes after midnight. Seconds are ignored.
pub(super) fn minutes(time: &str) -> Option<u64> {
    let mut parts = time.split(':');
    let hours: u8 = parts.next()?.parse().ok()?;
    let minutes: u8 = parts.next()?.parse().ok()?;
    Some(u64::from(hours) * 60 + u64::from(minutes))
}
