//! Converts a `vrrp_instance`, or a `vrrp_sync_group` with its instances, into a service file.
//!
//! Keywords and their defaults are those of keepalived.conf(5) of keepalived 2.3.

use std::net::IpAddr;
use std::time::Duration;

use quorate_config::settings::route::ServiceRoute;
use quorate_config::settings::yaml_edit::YamlValue;
use quorate_config::settings::{self, users};

use super::syntax::Directive;
use super::{duration, election, routes, scripts};
use crate::draft::EntryDraft;

/// keepalived runs scripts as this user if it exists.
const DEFAULT_USER: &str = "keepalived_script";

/// The lists of a service file, in the order in which they are written.
#[derive(Default)]
pub(super) struct ServiceDraft {
    address: Vec<YamlValue>,
    route: Vec<ServiceRoute>,
    interface: Vec<YamlValue>,
    run: Vec<YamlValue>,
    backup: Vec<YamlValue>,
    health: Vec<YamlValue>,
    check: Vec<YamlValue>,
    announce: Option<String>,
    /// The units that run on the master only.
    units: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl ServiceDraft {
    /// `blocks` are instances, and the group that joins them.
    pub(super) fn of(blocks: &[&Directive], file: &Directive) -> Result<Self, String> {
        let mut draft = Self::default();
        for block in blocks {
            draft.add_addresses(block)?;
            draft.add_routes(block);
            draft.add_notify_scripts(block, file);
            let globals = file.all("global_defs");
            let global = globals.filter_map(|it| it.last("vrrp_garp_master_refresh")).last();
            if let Some(refresh) = block.last("garp_master_refresh").or(global) {
                draft.announce = duration(refresh.word(1));
            }
        }
        for block in blocks {
            draft.add_tracking(block, weight_effect(block, blocks, file), file);
        }
        Ok(draft)
    }

    pub(super) fn text(&self) -> String {
        let routes: Vec<_> = self.route.iter().map(|it| YamlValue::Word(it.to_string())).collect();
        let lists = [
            ("address", &self.address),
            ("route", &routes),
            ("interface", &self.interface),
            ("run", &self.run),
            ("backup", &self.backup),
            ("health", &self.health),
            ("check", &self.check),
        ];
        let mut text = String::new();
        for (key, items) in lists.into_iter().filter(|(_, items)| !items.is_empty()) {
            text += &format!("{key}:\n");
            text.extend(items.iter().map(|item| format!("  - {}\n", item.to_yaml())));
        }
        text.extend(self.announce.iter().map(|interval| format!("announce: {interval}\n")));
        text
    }

    fn note(&mut self, line: &Directive, note: &str) {
        self.notes.push(format!("{}: {note}", line.place));
    }

    fn add_addresses(&mut self, block: &Directive) -> Result<(), String> {
        let interface = block.last("interface").map(|line| line.word(1));
        let mut has_address = false;
        let lists = ["virtual_ipaddress", "virtual_ipaddress_excluded"];
        for line in lists.into_iter().flat_map(|list| block.items(list)) {
            let address = line.keyword();
            if address.split('/').next().unwrap_or_default().parse::<IpAddr>().is_err() {
                let text = line.words.join(" ");
                return Err(format!(
                    "{}: `{text}` is not an address. If this is a template, import the file \
                     that it produces",
                    line.place
                ));
            }
            let mut device = interface;
            let mut label = None;
            let mut lost = Vec::new();
            let mut options = line.words[1..].iter().map(String::as_str);
            while let Some(option) = options.next() {
                match option {
                    "dev" => device = options.next(),
                    "label" => label = options.next(),
                    other => lost.push(other),
                }
            }
            if !lost.is_empty() {
                self.note(line, &format!("not converted: `{}` of {address}", lost.join(" ")));
            }
            // keepalived deprecates only a /128, unless `preferred_lft` says otherwise.
            if address.contains(':') && address.contains('/') && !address.ends_with("/128") {
                let note = format!(
                    "{address} is added as deprecated, so outgoing connections do not use it. \
                     dnsmasq derives no prefix from such an address: write the prefix in \
                     `dhcp-range`, in place of `constructor:`"
                );
                self.note(line, &note);
            }
            has_address |= device == interface;
            let mut text = address.to_owned();
            text.extend(device.map(|device| format!(" dev {device}")));
            text.extend(label.map(|label| format!(" label {label}")));
            add(&mut self.address, YamlValue::Word(text));
        }
        // The interface of an address is always tracked, so only there is the keyword a loss.
        let is_tracked = !has_address && block.last("dont_track_primary").is_none();
        if is_tracked && let Some(interface) = interface {
            add(&mut self.interface, YamlValue::Word(interface.to_owned()));
        }
        Ok(())
    }

    fn add_routes(&mut self, block: &Directive) {
        for line in block.items("virtual_routes") {
            let text = line.words.join(" ");
            match routes::convert(&line.words) {
                Ok((route, _)) if self.route.contains(&route) => {}
                Ok((route, _)) if self.route.iter().any(|it| it.competes_with(&route)) => {
                    let why = "an earlier route has that destination and metric";
                    self.note(line, &format!("not converted: the route `{text}`: {why}"));
                }
                Ok((route, lost)) => {
                    if !lost.is_empty() {
                        let lost = lost.join(" ");
                        let target = route.target();
                        self.note(
                            line,
                            &format!("not converted: `{lost}` of the route to {target}"),
                        );
                    }
                    self.route.push(route);
                }
                Err(why) => {
                    let remedy = "add a step that runs `ip route replace` and `ip route flush`";
                    self.note(line, &format!("not converted: the route `{text}`: {why}; {remedy}"));
                }
            }
        }
    }

    fn add_notify_scripts(&mut self, block: &Directive, file: &Directive) {
        // keepalived ignores a second one: "already specified" in vrrp_parser.c.
        let master = block.first("notify_master");
        let ends = ["notify_backup", "notify_fault", "notify_stop"].map(|key| block.first(key));
        let end = ends.into_iter().flatten().next();
        for other in ends.into_iter().flatten() {
            if let Some(end) = end.filter(|end| end.words[1..] != other.words[1..]) {
                let lost = other.keyword();
                let kept = end.keyword();
                self.note(other, &format!("not converted: {lost}; {kept} runs at every stop"));
            }
        }
        let started = master.and_then(|line| scripts::unit(line.word(1), "start"));
        let stopped = end.and_then(|line| scripts::unit(line.word(1), "stop"));
        if let Some(unit) = started.filter(|unit| stopped.as_ref() == Some(unit)) {
            add(&mut self.run, table(EntryDraft::default().text("unit", &unit)));
            self.units.push(unit);
        } else {
            let command = |line: Option<&Directive>| {
                line.map_or_else(Vec::new, |line| scripts::command(line.word(1), &[]))
            };
            if let Some(first) = master.or(end) {
                let user = self.user(first, first.words.get(2..).unwrap_or_default(), file);
                if let Some(end) = end.filter(|end| end.word(2) != first.word(2)) {
                    self.note(end, "not converted: its user; `start` and `stop` share one");
                }
                self.add_step(first, [command(master), command(end), command(ends[0])], &user);
            }
        }
        for line in block.all("notify") {
            let kind = if block.keyword() == "vrrp_instance" { "INSTANCE" } else { "GROUP" };
            // Priorities differ between machines, and their service files must not.
            let commands = ["MASTER", "BACKUP", "BACKUP"]
                .map(|state| scripts::command(line.word(1), &[kind, block.word(1), state, "100"]));
            let user = self.user(line, line.words.get(2..).unwrap_or_default(), file);
            self.add_step(line, commands, &user);
            let note = "the script gets BACKUP also where keepalived passed FAULT or STOP, and 100 \
                        as the priority";
            self.note(line, note);
        }
    }

    /// `follow` runs whenever the node begins to follow a master, and when it recovers (R275).
    fn add_step(&mut self, line: &Directive, [start, stop, follow]: [Vec<String>; 3], user: &str) {
        let mut step = EntryDraft::default();
        add(
            &mut self.run,
            table(step.list("start", &start).list("stop", &stop).text("user", user)),
        );
        if !follow.is_empty() {
            let mut step = EntryDraft::default();
            add(&mut self.backup, table(step.list("start", &follow).text("user", user)));
        }
        let mut note = "the script is now a step: it must exit with 0 within 90 s (`timeout`), or \
                        within `timing.stop` when the lease is lost. It may run twice, and what it \
                        leaves running is killed when the step stops"
            .to_owned();
        if stop.is_empty() {
            note += ". It has no `stop`, so nothing cleans up after it when mastership moves";
        }
        self.note(line, &note);
        self.note_shell(line);
    }

    fn note_shell(&mut self, line: &Directive) {
        if scripts::relies_on_shell(line.word(1)) {
            let note = "a shell runs this command, as under keepalived 1; keepalived 2 passed \
                        arguments such as `|` and `&&` to the first program";
            self.note(line, note);
        }
    }

    /// The user of a script; empty for root. `own` is the user and group that `line` names.
    fn user(&mut self, line: &Directive, own: &[String], file: &Directive) -> String {
        let global = file.all("global_defs").filter_map(|it| it.last("script_user")).last();
        let named = if own.is_empty() { global.map_or(own, |it| &it.words[1..]) } else { own };
        match named {
            [] if has_default_user() => {
                return DEFAULT_USER.to_owned();
            }
            [] => self.note(line, "runs as root; keepalived uses keepalived_script if it exists"),
            [user, group] if group != user => {
                self.note(line, &format!("not converted: the group {group}; it runs as {user}"));
            }
            _ => {}
        }
        named.first().filter(|user| *user != "root").cloned().unwrap_or_default()
    }

    fn add_tracking(&mut self, block: &Directive, weight_effect: &str, file: &Directive) {
        for line in block.items("track_interface") {
            if self.is_plain(line, None, weight_effect) {
                add(&mut self.interface, YamlValue::Word(line.keyword().to_owned()));
            }
        }
        for (list, kind) in
            [("track_script", "vrrp_script"), ("track_process", "vrrp_track_process")]
        {
            for line in block.items(list) {
                let name = line.keyword();
                let is_named = |it: &&Directive| it.keyword() == kind && it.word(1) == name;
                let Some(definition) = file.block.iter().find(is_named) else {
                    self.note(line, &format!("not converted: there is no `{kind} {name}`"));
                    continue;
                };
                let mut earlier = file.block.iter().take_while(|it| !std::ptr::eq(*it, block));
                if !earlier.any(|it| is_named(&it)) {
                    let why = "because it is defined after its use; here its failure counts";
                    self.note(line, &format!("keepalived ignored {name}, {why}"));
                }
                let default = definition.used().last("weight");
                let probes = self.health.len();
                if self.is_plain(line, default, weight_effect) {
                    self.add_probe(definition, file);
                }
                // Without a weight, keepalived too needed it to pass before any `notify_master`.
                let is_weighted = weight(line, default).get(1).is_some_and(|it| it != "0");
                if is_weighted && self.health.len() > probes && !self.run.is_empty() {
                    let note = format!(
                        "warning: {name} has to pass on every node. If it tests what a notify \
                         script starts on the master, no other node is ever ready: then move it \
                         from `health` to `check` in the service file"
                    );
                    self.note(line, &note);
                }
            }
        }
    }

    /// Whether failing makes the node worse. Reports the weight, which is dropped.
    fn is_plain(
        &mut self,
        line: &Directive,
        default: Option<&Directive>,
        weight_effect: &str,
    ) -> bool {
        let name = line.keyword();
        let weight = weight(line, default);
        if line.words.iter().chain(weight).any(|word| word == "reverse") {
            self.note(line, &format!("not converted: {name}, because it is tracked in reverse"));
            return false;
        }
        if let Some(weight) = weight.get(1).filter(|weight| *weight != "0") {
            let note = format!(
                "the weight {weight} of {name} is dropped: every failure moves the address to a \
                 healthy node. {weight_effect}. While no node is healthy, the address does not \
                 return to the highest priority"
            );
            self.note(line, &note);
        } else {
            let effect = "the master keeps the address; keepalived removed it";
            self.note(line, &format!("if {name} fails on every node, {effect}"));
        }
        true
    }

    fn add_probe(&mut self, definition: &Directive, file: &Directive) {
        let mut probe = EntryDraft::default();
        if let Some(process) = definition.last("process") {
            if process.words.len() > 2 {
                self.note(process, "not converted: the arguments; only the name is compared");
            }
            probe.text("process", process.word(1).rsplit('/').next().unwrap_or_default());
        } else if let Some(script) = definition.last("script") {
            let user = definition.last("user").map_or(&[][..], |line| &line.words[1..]);
            probe = scripts::probe(script.word(1)).unwrap_or_else(|| {
                let mut probe = EntryDraft::default();
                probe.list("command", &scripts::command(script.word(1), &[]));
                probe.text("user", &self.user(script, user, file));
                probe.note("the script's background jobs are killed when it exits");
                self.note_shell(script);
                probe
            });
            if script.words.len() > 2 {
                self.note(script, "the arguments after the program are ignored, as by keepalived");
            }
            std::mem::take(&mut probe.notes).iter().for_each(|note| self.note(script, note));
        } else {
            return self.note(definition, "not converted: it names no script or process");
        }
        self.set_timing(&mut probe, definition);
        // A unit that runs on the master only is no condition for the other nodes.
        let target = probe.entries.first().map(|(_, target)| target.to_yaml()).unwrap_or_default();
        let list = if self.units.contains(&target) { &mut self.check } else { &mut self.health };
        add(list, table(&mut probe));
    }

    fn set_timing(&mut self, probe: &mut EntryDraft, definition: &Directive) {
        let every = self.number(definition, "interval", 1.0, [0.1, 3600.0]);
        let timeout = self.number(definition, "timeout", every, [0.01, 120.0]);
        let [every, timeout] = [every, timeout].map(Duration::from_secs_f64);
        // The program may have a shorter limit of its own, as `curl --max-time` has.
        let own = probe.entries.iter().find(|(key, _)| key == "timeout");
        let own = own.and_then(|(_, value)| settings::duration::parse(&value.to_yaml()).ok());
        for (key, span) in [("every", every), ("timeout", timeout.min(own.unwrap_or(timeout)))] {
            probe.text(key, &settings::duration::show(span));
        }
        for (ours, theirs) in [("fails", "fall"), ("rises", "rise")] {
            let count = self.number(definition, theirs, 1.0, [1.0, 100.0]);
            probe.number(ours, format!("{count:.0}").parse().ok());
        }
    }

    /// The value of `keyword`, within the range of a probe. Like keepalived, it takes the default
    /// for zero and for an invalid value.
    fn number(&mut self, block: &Directive, keyword: &str, default: f64, range: [f64; 2]) -> f64 {
        let line = block.last(keyword);
        let wanted = line.map_or(Some(default), |line| line.word(1).parse().ok());
        let value = wanted.filter(|it| *it > 0.0).unwrap_or(default).clamp(range[0], range[1]);
        if wanted != Some(value) {
            let [least, most] = range;
            let note = format!("`{keyword}` becomes {value}: a probe allows {least} to {most}");
            self.note(line.unwrap_or(block), &note);
        }
        value
    }
}

/// The words from `weight` on: those of the tracking `line`, or else of its `default`.
fn weight<'a>(line: &'a Directive, default: Option<&'a Directive>) -> &'a [String] {
    if line.word(1) == "weight" {
        &line.words[1..]
    } else {
        default.map_or(&[][..], |it| &it.words[..])
    }
}

/// What a weight in `block`, which is one of `blocks`, did under keepalived (`vrrp_complete_instance`
/// in its vrrp.c).
fn weight_effect(block: &Directive, blocks: &[&Directive], file: &Directive) -> &'static str {
    let keywords = ["sync_group_tracking_weight", "global_tracking"];
    let allows_weights = keywords.iter().any(|keyword| blocks[0].last(keyword).is_some());
    let is_member = !std::ptr::eq(block, blocks[0]);
    if election::is_owner(block) {
        "With priority 255, keepalived never moved it for a weight"
    } else if is_member && !allows_weights {
        "In a sync group, keepalived never moved it for a weighted script, and ignored the weight \
         of an interface"
    } else if election::never_preempts(block, file) {
        "With `nopreempt` on the other node, keepalived never moved it for a weight"
    } else {
        "keepalived moved it only if the weight exceeded the difference of the priorities"
    }
}

pub(super) fn has_default_user() -> bool {
    users::ids_of(&users::read("/etc/passwd"), DEFAULT_USER).is_some()
}

fn table(entry: &mut EntryDraft) -> YamlValue {
    YamlValue::Table(std::mem::take(&mut entry.entries))
}

fn add(list: &mut Vec<YamlValue>, item: YamlValue) {
    if !list.contains(&item) {
        list.push(item);
    }
}
