//! Converts keepalived.conf into service files and election settings.
//!
//! No line is dropped silently. Each line is either converted, or listed in a note as not converted
//! or as not needed.

mod syntax;
mod instance;
mod election;
mod routes;
mod scripts;
mod script_review;
pub mod shell;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use quorate_settings::service::{self, Step};

use self::instance::ServiceDraft;
use self::syntax::{Directive, Parser, ReadFile};
use crate::sources::Lookup;

/// The keywords that need no conversion, because they configure only the VRRP protocol or the
/// keepalived process.
const NOT_NEEDED: &str = "state virtual_router_id advert_int authentication unicast_src_ip \
    unicast_peer mcast_src_ip version vrrp_version router_id preempt debug enable_script_security \
    script_user max_auto_priority vrrp_skip_check_adv_addr init_fail";

/// Advice for lines that are not converted. Each entry has keyword prefixes, and the advice for
/// lines that match one of them.
const REMEDIES: [(&[&str], &str); 8] = [
    (&["vrrp_strict", "strict_mode", "no_accept"], "the master accepts packets to its addresses"),
    (
        &["virtual_server", "lvs_"],
        "quorate is no load balancer. Keep keepalived running with these lines, without its VRRP \
         instances",
    ),
    (&["smtp_", "notification_email"], "add an email contact with `quorate contact add`"),
    (&["use_vmac", "vmac_"], "the address moves to the new master's own MAC address"),
    (&["garp_", "vrrp_garp_", "vrrp_gna_"], "addresses are announced at once, and repeatedly"),
    (
        &["virtual_rules"],
        "make the rule permanent, and put a `route` of the service into its table",
    ),
    (
        &["track_file", "vrrp_track_file"],
        "use `quorate standby` to keep a node from becoming master",
    ),
    (&["vrrp_script", "vrrp_track_process"], "no instance tracks it"),
];

/// The result of converting a keepalived.conf.
pub(super) struct Imported {
    /// The output for the user: one YAML document for each service file, and one with lines for
    /// cluster.yaml.
    pub(super) text: String,
    /// The name of each service, and the text of its file.
    pub(super) services: Vec<(String, String)>,
    /// The election priority of the node that this keepalived.conf belongs to.
    pub(super) priority: Option<u32>,
    /// The `failback` setting for cluster.yaml: `never`, or a delay.
    pub(super) failback: String,
    pub(super) notes: Vec<String>,
}

/// Whether `text` looks like a keepalived.conf. It does if an unindented line begins with a
/// top-level keyword, or any line begins with `vrrp_instance`.
pub(super) fn is_recognized(text: &str) -> bool {
    let keywords = ["global_defs", "vrrp_instance", "vrrp_script", "virtual_server", "include"];
    let mut first_words = text.lines().filter_map(|line| line.split([' ', '\t', '{']).next());
    first_words.any(|first| keywords.contains(&first))
        || text.lines().any(|line| line.trim_start().starts_with("vrrp_instance "))
}

/// Converts `text`, the content of the keepalived.conf at `path`. `host` is this machine's name,
/// which conditional `@NAME` lines are compared with. `read` reads included files.
pub(super) fn convert(
    text: &str,
    path: &Path,
    host: &str,
    lookup: Lookup,
    read: ReadFile<'_>,
) -> Result<Imported, String> {
    let (file, mut notes) = Parser::new(host, lookup, &mut |path| read(path)).parse(text, path)?;
    let instances = instances(&file, &mut notes);
    if instances.is_empty() {
        notes.push(format!("{}: it has no vrrp_instance, so nothing moves", path.display()));
        notes.extend(unconverted_lines(&file));
        return Err(notes.join("\n"));
    }

    let mut text = String::new();
    let mut names = BTreeSet::new();
    let mut claimed_resources = BTreeSet::new();
    let mut files = Vec::new();
    for blocks in services(&file, &instances) {
        let mut draft = ServiceDraft::of(&blocks, &file)?;
        notes.append(&mut draft.notes);
        let name = unique_name(blocks[0].word(1), &mut names);
        let lines = draft.text();

        // Validate the result with the parser of service files.
        let parsed = service::parse(&name, &lines, "").map_err(|problem| {
            let line = lines.lines().nth(problem.line.unwrap_or(0).saturating_sub(1));
            format!(
                "{}: {} cannot be converted: {}, in `{}`",
                blocks[0].place,
                blocks[0].word(1),
                problem.message,
                line.unwrap_or_default().trim()
            )
        })?;

        // Each address, route and unit may belong to only one service.
        let units = parsed.run.iter().filter_map(Step::unit).map(str::to_owned);
        let addresses = parsed.addresses.iter().map(|address| match address.link() {
            Some(name) => format!("{} dev {name}", address.ip),
            None => address.ip.to_string(),
        });
        let routes = parsed.routes.iter().map(|route| {
            format!(
                "a route to {} with metric {} in table {}",
                route.target(),
                route.metric,
                route.table
            )
        });
        for resource in addresses.chain(routes).chain(units) {
            if !claimed_resources.insert(resource.clone()) {
                notes.push(format!(
                    "{}: an earlier service has {resource} too, and only one may: remove it from \
                     services/{name}.yaml",
                    blocks[0].place
                ));
            }
        }

        text += &format!("# services/{name}.yaml, beside node.yaml on each node\n{lines}---\n");
        files.push((name, lines));
    }

    let (priority, failback) = election::convert(&instances, &file, &mut notes);
    text += &format!(
        "# cluster.yaml, by `quorate edit`\nelection: {{policy: priority, failback: {failback}}}\n\
         # For the node that had this file: quorate node set NODE priority={}\n",
        priority.map_or_else(|| "N".to_owned(), |it| it.to_string())
    );

    // Do this after all conversions. They mark each line that they read as used, and the lines that
    // remain unmarked are the unconverted ones.
    notes.extend(unconverted_lines(&file));
    if files.len() > 1 {
        notes.push("All services move together, also if only one of them fails.".to_owned());
    }
    notes.extend(script_security(&file));
    notes.push(alerting(&file));
    if lookup == Lookup::ThisMachine {
        notes.extend(script_review::warnings(&file));
    }

    // Remove duplicate notes, and keep the order.
    let mut seen = BTreeSet::new();
    notes.retain(|note| seen.insert(note.clone()));
    notes.push(
        "Two machines need a witness as their third vote: without a majority, no node has the \
         address."
            .to_owned(),
    );

    Ok(Imported { text, services: files, priority, failback, notes })
}

/// Returns the `vrrp_instance` blocks. Like keepalived, it skips an instance that has the same name
/// as an earlier one.
fn instances<'a>(file: &'a Directive, notes: &mut Vec<String>) -> Vec<&'a Directive> {
    let mut names = BTreeSet::new();
    let (first, repeated): (Vec<_>, Vec<_>) =
        file.all("vrrp_instance").partition(|instance| names.insert(instance.word(1)));
    for instance in repeated {
        mark_used(instance);
        let place = &instance.place;
        let name = instance.word(1);
        notes.push(format!("{place}: not converted: a second instance named {name}"));
    }
    first
}

/// Marks `line` and everything in its block as used.
fn mark_used(line: &Directive) {
    line.mark_as_used().block.iter().for_each(mark_used);
}

/// Groups the blocks by service. A service is either a sync group followed by its instances, or a
/// single instance.
fn services<'a>(file: &'a Directive, instances: &[&'a Directive]) -> Vec<Vec<&'a Directive>> {
    let mut ungrouped = instances.to_vec();
    let mut services = Vec::new();
    for group in file.all("vrrp_sync_group") {
        let members: BTreeSet<&str> = group.items("group").map(Directive::keyword).collect();
        let joined = ungrouped.extract_if(.., |instance| members.contains(instance.word(1)));
        let blocks: Vec<_> = [group].into_iter().chain(joined).collect();
        // `blocks[0]` is the sync group itself, and the rest are its instances. Skip a group that
        // has no instances.
        if blocks.len() > 1 {
            services.push(blocks);
        }
    }

    services.extend(ungrouped.into_iter().map(|instance| vec![instance]));
    services
}

/// Returns a valid service name that is derived from `wanted` and is not in `taken`, and adds it to
/// `taken`.
fn unique_name(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let valid = |c: char| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' };
    let base: String = wanted.to_ascii_lowercase().chars().map(valid).take(32).collect();
    let base = match base.trim_matches(['-', '_']) {
        "" => "vip",
        trimmed => trimmed,
    };

    let mut name = base.to_owned();
    let mut number = 1;
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{base}-{number}");
    }
    name
}

/// Returns a warning if keepalived may never have run some of the configured scripts. With
/// `enable_script_security`, a script without a configured user runs as the user
/// `keepalived_script`. If that user does not exist, keepalived 2.2.7 disables the script.
fn script_security(file: &Directive) -> Option<String> {
    let lines = file.descendants();
    let find = |keyword| lines.iter().find(|line| line.keyword() == keyword);
    let place = &find("enable_script_security")?.place;
    if find("script_user").is_some() || instance::has_default_user() {
        return None;
    }

    Some(format!(
        "{place}: this machine has no user keepalived_script. If a script names no other user, \
         keepalived never ran it; here it takes effect"
    ))
}

/// Returns a note that compares the email alerts of keepalived with the alerts of quorate.
fn alerting(file: &Directive) -> String {
    let lines = file.descendants();
    let enables_mail = |line: &&Directive| {
        ["smtp_alert", "smtp_alert_vrrp"].contains(&line.keyword()) && line.is_on()
    };
    let lists = lines.iter().filter(|line| line.keyword() == "notification_email");
    let recipients: Vec<_> = lists.flat_map(|list| &list.block).map(Directive::keyword).collect();

    let in_quorate = "A service that fails alerts the default contacts of the cluster";
    if recipients.is_empty() || !lines.iter().any(enables_mail) {
        return format!("{in_quorate}, although keepalived sent no mail.");
    }
    let recipients = recipients.join(", ");
    format!("{in_quorate}. keepalived mailed every change of state to {recipients}; that ends.")
}

/// Returns notes about all lines that were not converted.
fn unconverted_lines(file: &Directive) -> Vec<String> {
    // Mark the `global_defs` blocks as used, which `all` does as a side effect. The user is then
    // told about each unconverted line inside these blocks, and not just about the whole block.
    file.all("global_defs").for_each(drop);

    let mut notes = Vec::new();
    let mut not_needed = BTreeSet::new();
    for line in file.unused() {
        let keyword = line.keyword();
        if NOT_NEEDED.split(' ').any(|known| known == keyword) {
            not_needed.insert(keyword);
            continue;
        }

        let applies = |starts: &[&str]| starts.iter().any(|start| keyword.starts_with(start));
        let remedy = REMEDIES.iter().find(|(starts, _)| applies(starts));
        let remedy = remedy.map(|(_, remedy)| format!(": {remedy}")).unwrap_or_default();
        // An unconverted line may contain a password, so show only its keyword. The exception is a
        // line that opens a block, which is shown in full.
        let shown = if line.block.is_empty() { keyword.to_owned() } else { line.words.join(" ") };
        notes.push(format!("{}: not converted: `{shown}`{remedy}", line.place));
    }

    if !not_needed.is_empty() {
        notes.push(format!("Not needed: {}.", Vec::from_iter(not_needed).join(", ")));
    }
    notes
}

/// Converts a number of seconds, which may have a fraction, into quorate's notation for durations.
/// It is rounded to milliseconds, and limited to the longest duration that a setting may have.
/// Returns `None` for zero, and for text that is not a number.
fn duration(seconds: &str) -> Option<String> {
    let span = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
    let span = span.min(quorate_settings::duration::LONGEST);
    // `as_millis` truncates, so add half a millisecond to round.
    let millis = u64::try_from((span + Duration::from_micros(500)).as_millis()).ok()?;
    (millis > 0).then(|| quorate_settings::duration::show(Duration::from_millis(millis)))
}
