//! Converts a `vrrp_instance`, or a `vrrp_sync_group` with its instances, into a service file.
//!
//! The keywords and their defaults follow keepalived.conf(5) of keepalived 2.3. The parts of a
//! block are converted like this:
//!
//! | keepalived.conf | service file |
//! |---|---|
//! | `virtual_ipaddress`, `virtual_routes` | `address`, `route` |
//! | `notify`, `notify_master` and the like | the steps in `run` and `backup` |
//! | `track_interface` | `interface` |
//! | `track_script`, `track_process` | the probes in `health` or `check` |
//!
//! Each difference in behavior is reported to the user in a *note*.
//!
//! The lookups `first`, `last`, `all` and `items` of a `Directive` mark the lines that they return
//! as used. Lines that are never looked up are later reported as not converted. So adding or
//! skipping a lookup changes the notes.

use std::net::IpAddr;
use std::time::Duration;

use quorate_settings::route::ServiceRoute;
use quorate_settings::yaml_edit::YamlValue;
use quorate_system::users;

use super::syntax::Directive;
use super::{duration, election, routes, scripts};
use crate::draft::EntryDraft;

/// keepalived runs scripts as this user if it exists.
const DEFAULT_USER: &str = "keepalived_script";

/// A service file under construction. The fields up to `announce` are the keys of that file, in the
/// order in which they are written.
#[derive(Default)]
pub(super) struct ServiceDraft {
    address: Vec<YamlValue>,
    route: Vec<ServiceRoute>,
    /// The additional network interfaces to track. An interface that carries an address of the
    /// service is always tracked, and need not be listed.
    interface: Vec<YamlValue>,
    /// The steps that run on the master.
    run: Vec<YamlValue>,
    /// The steps that run on a node that is not master.
    backup: Vec<YamlValue>,
    /// The probes that run on every node.
    health: Vec<YamlValue>,
    /// The probes that run only on the master.
    check: Vec<YamlValue>,
    /// The interval at which the master repeats its gratuitous ARP.
    announce: Option<String>,
    /// The units that the service runs on the master only.
    units: Vec<String>,
    /// The messages for the user about what is not converted, or works differently.
    pub(super) notes: Vec<String>,
}

/// The command lines that replace a notify script. An empty command line is not written to the
/// service file.
struct StepCommands {
    /// Runs when the node becomes master.
    start: Vec<String>,
    /// Runs when the node stops being master.
    stop: Vec<String>,
    /// Runs whenever this node starts to follow another node as master. It also runs when this
    /// node's `health` probe passes again after a failure (R275).
    follow: Vec<String>,
}

/// The weight of an entry in a `track_*` list, such as `weight -20 reverse`.
#[derive(Clone, Copy)]
struct Weight<'a> {
    /// The amount by which keepalived changes the priority. `None` if the entry has no weight, or
    /// the weight 0.
    amount: Option<&'a str>,
    /// Whether a failure counts as a success.
    is_reversed: bool,
}

impl<'a> Weight<'a> {
    /// Reads the weight from `entry`, a line of a `track_*` list. If `entry` has none, uses
    /// `default`, which is the `weight` line in the definition of the tracked script or process.
    fn of(entry: &'a Directive, default: Option<&'a Directive>) -> Self {
        // `words` has the form `weight AMOUNT [reverse]`, or is empty.
        let words = if entry.word(1) == "weight" {
            &entry.words[1..]
        } else {
            default.map_or(&[][..], |line| &line.words[..])
        };

        Self {
            amount: words.get(1).map(String::as_str).filter(|amount| *amount != "0"),
            is_reversed: entry.words.iter().chain(words).any(|word| word == "reverse"),
        }
    }
}

impl ServiceDraft {
    /// Converts `blocks` into one service. `blocks` is either a single instance, or a sync group
    /// followed by its instances. `file` is the whole keepalived.conf.
    pub(super) fn of(blocks: &[&Directive], file: &Directive) -> Result<Self, String> {
        let mut draft = Self::default();
        for block in blocks {
            draft.add_addresses(block)?;
            draft.add_routes(block);
            draft.add_state_scripts(block, file);
            draft.add_generic_scripts(block, file);

            let globals = file.all("global_defs");
            let global = globals.filter_map(|it| it.last("vrrp_garp_master_refresh")).last();
            if let Some(refresh) = block.last("garp_master_refresh").or(global) {
                draft.announce = duration(refresh.word(1));
            }
        }

        // Convert the `track_*` lists last, because their conversion depends on the `run` steps
        // that the loop above has collected from all blocks.
        for block in blocks {
            draft.add_tracking(block, weight_effect(block, blocks, file), file);
        }
        Ok(draft)
    }

    /// Returns the service file as YAML.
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
        if let Some(interval) = &self.announce {
            text += &format!("announce: {interval}\n");
        }
        text
    }

    /// Adds a note that begins with the file name and line number of `line`.
    fn note(&mut self, line: &Directive, note: &str) {
        self.notes.push(format!("{}: {note}", line.place));
    }

    /// Converts the virtual addresses of `block`, and its primary `interface`. Fails if a line in a
    /// list of addresses does not begin with an IP address.
    fn add_addresses(&mut self, block: &Directive) -> Result<(), String> {
        let interface = block.last("interface").map(|line| line.word(1));
        let mut interface_has_address = false;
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

            // Warn about an IPv6 address whose prefix length is not 128, because quorate treats it
            // differently than keepalived. quorate marks every IPv6 address as "deprecated", so
            // that outgoing connections do not use it as their source. keepalived does that only
            // for /128 addresses, unless `preferred_lft` is set.
            let is_ipv6_with_prefix = address.contains(':') && address.contains('/');
            if is_ipv6_with_prefix && !address.ends_with("/128") {
                let note = format!(
                    "{address} is added as deprecated, so outgoing connections do not use it. \
                     dnsmasq derives no prefix from such an address: write the prefix in \
                     `dhcp-range`, in place of `constructor:`"
                );
                self.note(line, &note);
            }

            interface_has_address |= device == interface;
            let mut text = address.to_owned();
            text.extend(device.map(|device| format!(" dev {device}")));
            text.extend(label.map(|label| format!(" label {label}")));
            add(&mut self.address, YamlValue::Word(text));
        }

        // Track the instance's primary interface, unless `dont_track_primary` is set.
        //
        // quorate always tracks an interface that carries an address of the service, even if it is
        // not listed. For such an interface, `dont_track_primary` cannot be converted, and the user
        // must be told. Only lines that were never looked up are reported as not converted. So in
        // that case, `&&` deliberately skips the lookup `block.last`.
        let needs_listing = !interface_has_address && block.last("dont_track_primary").is_none();
        if needs_listing && let Some(interface) = interface {
            add(&mut self.interface, YamlValue::Word(interface.to_owned()));
        }
        Ok(())
    }

    /// Converts the `virtual_routes` of `block`. An exact duplicate of an earlier route is skipped
    /// silently. Any other route that is left out gets a note.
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

    /// Converts `notify_master`, and the scripts that run when mastership ends, into one step of
    /// the service. Each of these lines has the form `KEYWORD COMMAND [USER [GROUP]]`.
    fn add_state_scripts(&mut self, block: &Directive, file: &Directive) {
        // If a notify keyword is repeated, keepalived uses only the first occurrence (see the
        // message "already specified" in its vrrp_parser.c).
        let on_master = block.first("notify_master");
        let on_backup = block.first("notify_backup");
        let stop_scripts = [on_backup, block.first("notify_fault"), block.first("notify_stop")];

        // keepalived has three scripts for the end of mastership: `notify_backup`, `notify_fault`
        // and `notify_stop`. A step of a quorate service has only one `stop` command. So use the
        // first script that is configured, and add a note for each other one that differs from it.
        let on_stop = stop_scripts.into_iter().flatten().next();
        for other in stop_scripts.into_iter().flatten() {
            if let Some(on_stop) = on_stop
                && on_stop.words[1..] != other.words[1..]
            {
                let lost = other.keyword();
                let kept = on_stop.keyword();
                self.note(other, &format!("not converted: {lost}; {kept} runs at every stop"));
            }
        }

        // Scripts that only start and stop the same unit become a `unit` step.
        let started = on_master.and_then(|line| scripts::unit(notify_command(line), "start"));
        let stopped = on_stop.and_then(|line| scripts::unit(notify_command(line), "stop"));
        if let Some(unit) = started.filter(|unit| stopped.as_ref() == Some(unit)) {
            add(&mut self.run, table(EntryDraft::default().text("unit", &unit)));
            self.units.push(unit);
            return;
        }

        // The `start` and `stop` commands of a step run as the same user. Take that user from the
        // `notify_master` script, or from the stop script if there is no `notify_master`.
        let Some(main_script) = on_master.or(on_stop) else { return };
        let user = self.script_user(main_script, notify_user_and_group(main_script), file);
        if let Some(on_stop) = on_stop
            && notify_user(on_stop) != notify_user(main_script)
        {
            self.note(on_stop, "not converted: its user; `start` and `stop` share one");
        }

        let command = |line: Option<&Directive>| {
            line.map_or_else(Vec::new, |line| scripts::command(notify_command(line), &[]))
        };
        let commands = StepCommands {
            start: command(on_master),
            stop: command(on_stop),
            follow: command(on_backup),
        };
        self.add_step(main_script, commands, &user);
    }

    /// Converts each generic `notify` script of `block` into a step. keepalived runs such a script
    /// at every change of state, with the arguments `INSTANCE|GROUP NAME STATE PRIORITY`.
    fn add_generic_scripts(&mut self, block: &Directive, file: &Directive) {
        for line in block.all("notify") {
            let kind = if block.keyword() == "vrrp_instance" { "INSTANCE" } else { "GROUP" };
            // keepalived passes the node's priority as the last argument. Priorities differ between
            // machines, but the service file must be the same on all of them. So always pass 100.
            let command_for = |state: &str| {
                scripts::command(notify_command(line), &[kind, block.word(1), state, "100"])
            };
            let commands = StepCommands {
                start: command_for("MASTER"),
                stop: command_for("BACKUP"),
                follow: command_for("BACKUP"),
            };

            let user = self.script_user(line, notify_user_and_group(line), file);
            self.add_step(line, commands, &user);
            let note = "the script gets BACKUP also where keepalived passed FAULT or STOP, and 100 \
                        as the priority";
            self.note(line, note);
        }
    }

    /// Adds a `run` step with the `start` and `stop` commands, and a `backup` step if there is a
    /// `follow` command.
    fn add_step(&mut self, line: &Directive, commands: StepCommands, user: &str) {
        let StepCommands { start, stop, follow } = commands;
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

    /// Adds a note if the command in `line` works only because it is run by a shell.
    fn note_shell(&mut self, line: &Directive) {
        if scripts::relies_on_shell(line.word(1)) {
            let note = "a shell runs this command, as under keepalived 1; keepalived 2 passed \
                        arguments such as `|` and `&&` to the first program";
            self.note(line, note);
        }
    }

    /// Returns the user that runs the script in `line`, or an empty string for root. `explicit`
    /// holds the user and group that are given for this script, if any. Adds a note if the script
    /// runs as root by default, or if it has a group, which is not converted.
    fn script_user(&mut self, line: &Directive, explicit: &[String], file: &Directive) -> String {
        let global = file.all("global_defs").filter_map(|it| it.last("script_user")).last();
        let user_and_group = match global {
            Some(global) if explicit.is_empty() => &global.words[1..],
            _ => explicit,
        };

        match user_and_group {
            [] if has_default_user() => {
                return DEFAULT_USER.to_owned();
            }
            [] => self.note(line, "runs as root; keepalived uses keepalived_script if it exists"),
            [user, group] if group != user => {
                self.note(line, &format!("not converted: the group {group}; it runs as {user}"));
            }
            _ => {}
        }

        user_and_group.first().filter(|user| *user != "root").cloned().unwrap_or_default()
    }

    /// Converts the `track_interface`, `track_script` and `track_process` lists of `block`.
    /// `weight_effect` is a sentence that explains what a `weight` did in keepalived. It is
    /// included in the notes for the user.
    fn add_tracking(&mut self, block: &Directive, weight_effect: &str, file: &Directive) {
        for line in block.items("track_interface") {
            if self.review_tracking_entry(line, Weight::of(line, None), weight_effect) {
                add(&mut self.interface, YamlValue::Word(line.keyword().to_owned()));
            }
        }

        // Each entry of a `track_script` or `track_process` list is the name of a top-level
        // `vrrp_script` or `vrrp_track_process` block, which defines what is tested.
        for (list, kind) in
            [("track_script", "vrrp_script"), ("track_process", "vrrp_track_process")]
        {
            for line in block.items(list) {
                let name = line.keyword();
                let is_definition = |it: &&Directive| it.keyword() == kind && it.word(1) == name;
                let Some(definition) = file.block.iter().find(is_definition) else {
                    self.note(line, &format!("not converted: there is no `{kind} {name}`"));
                    continue;
                };

                let mut earlier_blocks =
                    file.block.iter().take_while(|it| !std::ptr::eq(*it, block));
                if !earlier_blocks.any(|it| is_definition(&it)) {
                    let why = "because it is defined after its use; here its failure counts";
                    self.note(line, &format!("keepalived ignored {name}, {why}"));
                }

                self.add_tracked_probe(line, definition, weight_effect, file);
            }
        }
    }

    /// Converts `line`, an entry of `track_script` or `track_process`, into a probe. `definition`
    /// is the block that the entry names.
    fn add_tracked_probe(
        &mut self,
        line: &Directive,
        definition: &Directive,
        weight_effect: &str,
        file: &Directive,
    ) {
        let weight = Weight::of(line, definition.mark_as_used().last("weight"));
        if !self.review_tracking_entry(line, weight, weight_effect) {
            return;
        }

        let health_probes_before = self.health.len();
        self.add_probe(definition, file);
        let added_health_probe = self.health.len() > health_probes_before;

        // A `health` probe must pass on every node. So warn the user in case the script tests a
        // daemon that `notify_master` starts, which runs only on the master.
        //
        // A script without a weight needs no warning. keepalived required it to pass before the
        // node became master, so it cannot depend on such a daemon.
        if weight.amount.is_some() && added_health_probe && !self.run.is_empty() {
            let name = line.keyword();
            let note = format!(
                "warning: {name} has to pass on every node. If it tests what a notify \
                 script starts on the master, no other node is ever ready: then move it \
                 from `health` to `check` in the service file"
            );
            self.note(line, &note);
        }
    }

    /// Returns whether `line`, an entry of a `track_*` list, can be converted. An entry with
    /// `reverse`, which counts a failure as a success, cannot be converted.
    ///
    /// Also adds a note on what changes in quorate, for example that the entry's weight is dropped.
    fn review_tracking_entry(
        &mut self,
        line: &Directive,
        weight: Weight<'_>,
        weight_effect: &str,
    ) -> bool {
        let name = line.keyword();
        if weight.is_reversed {
            self.note(line, &format!("not converted: {name}, because it is tracked in reverse"));
            return false;
        }

        if let Some(weight) = weight.amount {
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

    /// Converts a `vrrp_script` or `vrrp_track_process` block into a probe of the service.
    fn add_probe(&mut self, definition: &Directive, file: &Directive) {
        let mut probe = EntryDraft::default();
        if let Some(process) = definition.last("process") {
            if process.words.len() > 2 {
                self.note(process, "not converted: the arguments; only the name is compared");
            }
            probe.text("process", process.word(1).rsplit('/').next().unwrap_or_default());
        } else if let Some(script) = definition.last("script") {
            let user = definition.last("user").map_or(&[][..], |line| &line.words[1..]);
            // Prefer a built-in probe. If there is none for this command, the probe runs the
            // command.
            probe = scripts::probe(script.word(1)).unwrap_or_else(|| {
                let mut probe = EntryDraft::default();
                probe.list("command", &scripts::command(script.word(1), &[]));
                probe.text("user", &self.script_user(script, user, file));
                probe.note("the script's background jobs are killed when it exits");
                self.note_shell(script);
                probe
            });
            if script.words.len() > 2 {
                self.note(script, "the arguments after the program are ignored, as by keepalived");
            }
            for note in std::mem::take(&mut probe.notes) {
                self.note(script, &note);
            }
        } else {
            return self.note(definition, "not converted: it names no script or process");
        }

        self.set_timing(&mut probe, definition);

        // Add the probe to one of two lists. Probes in `health` run on every node, and probes in
        // `check` only on the master. The units in `self.units` run only on the master, so a probe
        // of such a unit belongs in `check`.
        //
        // `target` is what the probe tests, such as `nginx` in `unit: nginx`.
        let target = probe.entries.first().map(|(_, target)| target.to_yaml()).unwrap_or_default();
        let list = if self.units.contains(&target) { &mut self.check } else { &mut self.health };
        add(list, table(&mut probe));
    }

    /// Copies the timing settings from `definition` to `probe`: the interval, the timeout, and how
    /// many consecutive failures (`fall`) or successes (`rise`) change the state.
    fn set_timing(&mut self, probe: &mut EntryDraft, definition: &Directive) {
        let every_s = self.number(definition, "interval", 1.0, [0.1, 3600.0]);
        let timeout_s = self.number(definition, "timeout", every_s, [0.01, 120.0]);
        let every = Duration::from_secs_f64(every_s);
        let mut timeout = Duration::from_secs_f64(timeout_s);

        // The command may have a shorter timeout of its own, such as that of `curl --max-time`.
        if let Some((_, value)) = probe.entries.iter().find(|(key, _)| key == "timeout")
            && let Ok(command_timeout) = quorate_settings::duration::parse(&value.to_yaml())
        {
            timeout = timeout.min(command_timeout);
        }
        probe.text("every", &quorate_settings::duration::show(every));
        probe.text("timeout", &quorate_settings::duration::show(timeout));

        for (ours, theirs) in [("fails", "fall"), ("rises", "rise")] {
            let count = self.number(definition, theirs, 1.0, [1.0, 100.0]);
            probe.number(ours, format!("{count:.0}").parse().ok());
        }
    }

    /// Returns the number after `keyword`, clamped to `range`, which is the `[minimum, maximum]`
    /// that a probe allows. Zero or an invalid value is replaced by `default`, as in keepalived.
    /// Adds a note if the result differs from the configured number.
    fn number(&mut self, block: &Directive, keyword: &str, default: f64, range: [f64; 2]) -> f64 {
        let [least, most] = range;
        let line = block.last(keyword);
        let wanted = line.map_or(Some(default), |line| line.word(1).parse().ok());
        let value = wanted.filter(|it| *it > 0.0).unwrap_or(default).clamp(least, most);

        if wanted != Some(value) {
            let note = format!("`{keyword}` becomes {value}: a probe allows {least} to {most}");
            self.note(line.unwrap_or(block), &note);
        }
        value
    }
}

/// Returns the command of a notify line, which has the form `KEYWORD COMMAND [USER [GROUP]]`.
fn notify_command(line: &Directive) -> &str {
    line.word(1)
}

/// Returns the user of a notify line, or an empty string if the line names none.
fn notify_user(line: &Directive) -> &str {
    line.word(2)
}

/// Returns the words after the command of a notify line, which are the optional user and group.
fn notify_user_and_group(line: &Directive) -> &[String] {
    line.words.get(2..).unwrap_or_default()
}

/// Returns a sentence for the user that explains what a `weight` in the `track_*` lists of `block`
/// did in keepalived (`vrrp_complete_instance` in its vrrp.c).
///
/// `blocks` are all blocks of the service, including `block`. They are either a single instance, or
/// a sync group followed by its instances.
fn weight_effect(block: &Directive, blocks: &[&Directive], file: &Directive) -> &'static str {
    let keywords = ["sync_group_tracking_weight", "global_tracking"];
    let allows_weights = keywords.iter().any(|keyword| blocks[0].last(keyword).is_some());
    let is_in_sync_group = !std::ptr::eq(block, blocks[0]);

    if election::is_owner(block) {
        "With priority 255, keepalived never moved it for a weight"
    } else if is_in_sync_group && !allows_weights {
        "In a sync group, keepalived never moved it for a weighted script, and ignored the weight \
         of an interface"
    } else if election::never_preempts(block, file) {
        "With `nopreempt` on the other node, keepalived never moved it for a weight"
    } else {
        "keepalived moved it only if the weight exceeded the difference of the priorities"
    }
}

/// Whether this machine has the user `keepalived_script`.
pub(super) fn has_default_user() -> bool {
    users::ids_of(&users::read("/etc/passwd"), DEFAULT_USER).is_some()
}

/// Moves the entries of `entry` into a YAML mapping.
fn table(entry: &mut EntryDraft) -> YamlValue {
    YamlValue::Table(std::mem::take(&mut entry.entries))
}

/// Appends `item` to `list`, unless the list already contains it.
fn add(list: &mut Vec<YamlValue>, item: YamlValue) {
    if !list.contains(&item) {
        list.push(item);
    }
}
