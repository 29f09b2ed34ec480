//! Converts keepalived.conf into service files and election settings.
//!
//! Every line is converted, or named in a note: as lost, or as not needed.

mod syntax;
mod instance;
mod election;
mod routes;
mod scripts;
mod script_review;
mod shell;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use quorate_config::settings;
use quorate_config::settings::service::{self, Step};

use self::instance::ServiceDraft;
use self::syntax::{Directive, Parser, ReadFile};

/// Keywords of VRRP itself, and of keepalived's own process.
const NOT_NEEDED: &str = "state virtual_router_id advert_int authentication unicast_src_ip \
    unicast_peer mcast_src_ip version vrrp_version router_id preempt debug enable_script_security \
    script_user max_auto_priority vrrp_skip_check_adv_addr init_fail";

/// What takes the place of lines that are not converted, by the start of their keyword.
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

/// The result of an import.
pub(super) struct Imported {
    /// YAML documents: one for each service file, and one with lines for cluster.yaml.
    pub(super) text: String,
    /// The name and the file of each service.
    pub(super) services: Vec<(String, String)>,
    /// That of the node that had this file.
    pub(super) priority: Option<u32>,
    pub(super) failback: String,
    pub(super) notes: Vec<String>,
}

/// Whether a line of `text` begins with a keyword of keepalived.conf.
pub(super) fn is_recognized(text: &str) -> bool {
    let keywords = ["global_defs", "vrrp_instance", "vrrp_script", "virtual_server", "include"];
    let mut firsts = text.lines().filter_map(|line| line.split([' ', '\t', '{']).next());
    firsts.any(|first| keywords.contains(&first))
        || text.lines().any(|line| line.trim_start().starts_with("vrrp_instance "))
}

/// `host` is this machine's name, for conditional lines.
pub(super) fn convert(
    text: &str,
    path: &Path,
    host: &str,
    read: ReadFile<'_>,
) -> Result<Imported, String> {
    let (file, mut notes) = Parser::new(host, &mut |path| read(path)).parse(text, path)?;
    let instances = instances(&file, &mut notes);
    if instances.is_empty() {
        notes.push(format!("{}: it has no vrrp_instance, so nothing moves", path.display()));
        notes.extend(unused(&file));
        return Err(notes.join("\n"));
    }
    let mut text = String::new();
    let mut names = BTreeSet::new();
    let mut owned = BTreeSet::new();
    let mut files = Vec::new();
    for blocks in services(&file, &instances) {
        let mut draft = ServiceDraft::of(&blocks, &file)?;
        notes.append(&mut draft.notes);
        let name = name(blocks[0].word(1), &mut names);
        let lines = draft.text();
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
        let units = parsed.run.iter().filter_map(Step::unit).map(str::to_owned);
        let addresses = parsed.addresses.iter().map(|it| {
            it.link().map_or_else(|| it.ip.to_string(), |name| format!("{} dev {name}", it.ip))
        });
        let routes = parsed.routes.iter().map(|it| {
            format!("a route to {} with metric {} in table {}", it.target(), it.metric, it.table)
        });
        for word in addresses.chain(routes).chain(units) {
            if !owned.insert(word.clone()) {
                notes.push(format!(
                    "{}: an earlier service has {word} too, and only one may: remove it from \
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
    notes.extend(unused(&file));
    if files.len() > 1 {
        notes.push("All services move together, also if only one of them fails.".to_owned());
    }
    notes.extend(script_security(&file));
    notes.push(alerting(&file));
    notes.extend(script_review::warnings(&file));
    let mut seen = BTreeSet::new();
    notes.retain(|note| seen.insert(note.clone()));
    notes.push(
        "Two machines need a witness as their third vote: without a majority, no node has the \
         address."
            .to_owned(),
    );
    Ok(Imported { text, services: files, priority, failback, notes })
}

/// keepalived ignores an instance with the name of an earlier one.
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

fn mark_used(line: &Directive) {
    line.used().block.iter().for_each(mark_used);
}

/// The blocks of each service: a sync group with its instances, or a single instance.
fn services<'a>(file: &'a Directive, instances: &[&'a Directive]) -> Vec<Vec<&'a Directive>> {
    let mut single = instances.to_vec();
    let mut services = Vec::new();
    for group in file.all("vrrp_sync_group") {
        let members: BTreeSet<&str> = group.items("group").map(Directive::keyword).collect();
        let joined = single.extract_if(.., |instance| members.contains(instance.word(1)));
        let blocks: Vec<_> = [group].into_iter().chain(joined).collect();
        services.extend(Some(blocks).filter(|blocks| blocks.len() > 1));
    }
    services.extend(single.into_iter().map(|instance| vec![instance]));
    services
}

/// A valid name of a service that is close to `wanted` and not `taken`.
fn name(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let valid = |c: char| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' };
    let base: String = wanted.to_ascii_lowercase().chars().map(valid).take(32).collect();
    let base = Some(base.trim_matches(['-', '_'])).filter(|it| !it.is_empty()).unwrap_or("vip");
    let mut name = base.to_owned();
    let mut number = 1;
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{base}-{number}");
    }
    name
}

/// With `enable_script_security`, keepalived 2.2.7 removes the scripts for which it finds no user.
fn script_security(file: &Directive) -> Option<String> {
    let lines = file.descendants();
    let find = |keyword| lines.iter().find(|line| line.keyword() == keyword);
    let place = &find("enable_script_security")?.place;
    (find("script_user").is_none() && !instance::has_default_user()).then(|| {
        format!(
            "{place}: this machine has no user keepalived_script. If a script names no other user, \
             keepalived never ran it; here it takes effect"
        )
    })
}

/// Who got mail from keepalived, and who is alerted now.
fn alerting(file: &Directive) -> String {
    let lines = file.descendants();
    let is_on = |line: &&Directive| {
        ["smtp_alert", "smtp_alert_vrrp"].contains(&line.keyword()) && line.is_on()
    };
    let lists = lines.iter().filter(|line| line.keyword() == "notification_email");
    let recipients: Vec<_> = lists.flat_map(|list| &list.block).map(Directive::keyword).collect();
    let now = "A service that fails alerts the default contacts of the cluster";
    if recipients.is_empty() || !lines.iter().any(is_on) {
        return format!("{now}, although keepalived sent no mail.");
    }
    let recipients = recipients.join(", ");
    format!("{now}. keepalived mailed every change of state to {recipients}; that ends.")
}

fn unused(file: &Directive) -> Vec<String> {
    // Its lines are reported one by one.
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
        // A stray line may hold a password, so only the names of blocks are shown.
        let shown = if line.block.is_empty() { keyword.to_owned() } else { line.words.join(" ") };
        notes.push(format!("{}: not converted: `{shown}`{remedy}", line.place));
    }
    if !not_needed.is_empty() {
        notes.push(format!("Not needed: {}.", Vec::from_iter(not_needed).join(", ")));
    }
    notes
}

/// Seconds with a fraction, in the usual spelling; none for zero and for other text.
fn duration(seconds: &str) -> Option<String> {
    let span = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
    let millis = u64::try_from((span + Duration::from_micros(500)).as_millis()).ok()?;
    (millis > 0).then(|| settings::duration::show(Duration::from_millis(millis)))
}
