//! Commands that add, change and remove an entry of `checks`, `contacts` or `pages`, from
//! `KEY=VALUE` words. The parser of cluster.yaml decides whether the entry is valid.

use quorate_alerting::config::CheckMode;
use quorate_cli::args::{Args, UsageError};
use quorate_cli::client::committed;
use quorate_cli::command::CommandGroup::Monitor;
use quorate_cli::command::{
    CommandSpec, DENIED, DRY_RUN, Flag, INVALID_EDIT, JSON, Operand, Parsed, REJECTED, UNDECIDED,
    UNREACHABLE, WAIT, action, spec, switch,
};
use quorate_cli::edit::change::{self, Change, ChangeFlags};
use quorate_cli::input::invalid;
use quorate_cli::query::watch::Printable;
use quorate_cli::terminal::console::{Console, Format};
use quorate_config::settings::keys::Mapping;
use quorate_config::settings::paths::ResolvedPath;
use quorate_config::settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_config::settings::{assignment, cluster, spelling};
use quorate_protocol::membership::MemberRole;
use quorate_system::failure::{Exit, Failure};
use quorate_system::{clock, time_zone};

use super::report;
use crate::contact::phrases::shell_operand;
use crate::daemon::control::MonitorRequest;
use crate::formats::{ProbesReport, ReportedOutcome};
use crate::settings::{self, CHECK, CONTACT, Monitoring, review};

/// One of the lists, and how messages name its entries.
struct List {
    key: &'static str,
    noun: &'static str,
    placeholder: &'static str,
    example: &'static str,
    mapping: &'static Mapping,
    names: review::NameList,
    /// The kind of the entry with that name.
    kind: fn(&Monitoring, &str) -> Option<&'static str>,
}

const CHECKS: List = List {
    key: "checks",
    noun: "check",
    placeholder: "CHECK",
    example: "http=URL",
    mapping: &CHECK,
    names: review::check_names,
    kind: |all, name| all.check(name).map(|it| it.kind()),
};
const CONTACTS: List = List {
    key: "contacts",
    noun: "contact",
    placeholder: "CONTACT",
    example: "ntfy=URL",
    mapping: &CONTACT,
    names: review::contact_names,
    kind: |all, name| all.contact(name).map(|it| it.kind()),
};
const PAGES: List = List {
    key: "pages",
    noun: "page",
    placeholder: "PAGE",
    example: "group=GROUP",
    mapping: &settings::pages::PAGE,
    names: settings::pages::names,
    kind: |_, _| None,
};

const NO_PROBE: Flag = switch("no-probe", "do not probe the check afterwards");
const DEFAULT: Flag = switch("default", "alert it about nodes, and checks without `notify`");

const EXITS: &[(u8, &str)] = &[REJECTED, INVALID_EDIT, UNREACHABLE, UNDECIDED, DENIED];

pub(crate) const CHECK_ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CHECK", "KEY=VALUE"),
    flags: &[NO_PROBE, DRY_RUN, WAIT, JSON],
    about: "Writes the check into cluster.yaml, in place of one with the same name. One\n\
         KEY is its kind: http=URL, tcp=HOST:PORT, ping=HOST, tls=HOST, dns=NAME,\n\
         udp=HOST:PORT, domain=NAME, command='PROGRAM ARGUMENT', process=NAME,\n\
         unit=NAME, or beat=TIME or beat='CRON SCHEDULE ZONE'. Write nested\n\
         keys with a dot (expect.status=200), lists of names with commas\n\
         (notify=ops,phone), and anything else as YAML in brackets. every=TIME is the\n\
         interval, group=NAME the heading above it on the pages, and public=true shows\n\
         it on the public page. With alert_partly=true, you are also alerted if only one\n\
         node fails, such as a witness outside. All keys are in configuration.md.\n\
         Without --json, it then probes the check from all nodes and shows the results,\n\
         which do not change the exit code.",
    exits: EXITS,
    examples: "quorate check add shop https://shop.example.net/health expect=200\n\
               quorate check add db tcp=10.0.0.5:5432 every=10s group=Storage public=true\n\
               quorate check add backup beat=26h notify=ops,phone",
    ..spec("check add", Monitor, "add a check, or replace it", parse)
};

pub(crate) const CHECK_SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CHECK", "KEY=VALUE"),
    flags: &[NO_PROBE, DRY_RUN, WAIT, JSON],
    about: "Changes these keys, written as for `quorate check add`, and keeps the others.\n\
            KEY= removes a key. name=NEW renames the check, which keeps its history.\n\
            Then it probes the check, as `quorate check add` does.",
    exits: EXITS,
    examples: "quorate check set shop every=1m\n\
               quorate check set shop name=store",
    ..spec("check set", Monitor, "change keys of a check", parse)
};

pub(crate) const CHECK_PAUSE: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "An open incident of the check ends. The paused time is neither uptime nor\n\
            downtime. To keep probing without alerts, use `quorate silence`.",
    exits: EXITS,
    examples: "quorate check pause shop",
    ..spec("check pause", Monitor, "stop probing a check", parse)
};

pub(crate) const CHECK_RESUME: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK"),
    flags: &[DRY_RUN, WAIT, JSON],
    exits: EXITS,
    examples: "quorate check resume shop",
    ..spec("check resume", Monitor, "probe a paused check again", parse)
};

pub(crate) const CHECK_REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "An open incident of the check ends. The check is also removed from `needs`,\n\
            `uplink` and maintenance windows. A window that covers nothing else is\n\
            removed.",
    exits: EXITS,
    examples: "quorate check remove shop",
    ..spec("check remove", Monitor, "remove a check", parse)
};

pub(crate) const CONTACT_ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CONTACT", "KEY=VALUE"),
    flags: &[DEFAULT, DRY_RUN, WAIT, JSON],
    about: "Writes the contact into cluster.yaml, in place of one with the same name. One\n\
         KEY is its kind: email, ntfy, slack, discord, teams, telegram, matrix, gotify,\n\
         pushover, pagerduty, alertmanager, webhook or command. Other users can read\n\
         command lines, so give a secret as a file that each node has:\n\
         email.password.file=/etc/quorate/secrets/smtp. Each kind has a recipe in\n\
         contacts.md.",
    exits: EXITS,
    examples: "quorate contact add phone ntfy=https://ntfy.sh/YOUR-TOPIC --default\n\
               quorate contact add ops email.to=ops@example.net \\\n  \
         email.server=smtp.example.net:587",
    ..spec("contact add", Monitor, "add a recipient of alerts, or replace it", parse)
};

pub(crate) const CONTACT_SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CONTACT", "KEY=VALUE"),
    flags: &[
        DEFAULT,
        switch("no-default", "alert it only about checks that name it"),
        DRY_RUN,
        WAIT,
        JSON,
    ],
    about: "Changes these keys, written as for `quorate contact add`, and keeps the others.\n\
            KEY= removes a key. With --default or --no-default, no KEY is needed.",
    exits: EXITS,
    examples: "quorate contact set phone repeat=1h\n\
               quorate contact set phone --no-default",
    ..spec("contact set", Monitor, "change keys of a contact", parse)
};

pub(crate) const CONTACT_REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("CONTACT"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "Also removes the contact from every `notify` and `otherwise`. You cannot\n\
            remove the only contact of a check or of `watch`.",
    exits: EXITS,
    examples: "quorate contact remove phone",
    ..spec("contact remove", Monitor, "remove a recipient of alerts", parse)
};

pub(crate) const PAGE_ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("PAGE", "KEY=VALUE"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "Publishes all checks of a group at /public/PAGE/, and takes them off the main\n\
            public page. group=NAME names the group, or several with commas. The other\n\
            keys are title, text, link and logo. See web.md.",
    exits: EXITS,
    examples: "quorate page add acme group=Acme title='Acme status'",
    ..spec("page add", Monitor, "add a public page for a group, or replace it", parse)
};

pub(crate) const PAGE_SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("PAGE", "KEY=VALUE"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "Changes these keys, written as for `quorate page add`, and keeps the others.\n\
            KEY= removes a key. name=NEW moves the page to another address.",
    exits: EXITS,
    examples: "quorate page set acme link=https://acme.example.net/",
    ..spec("page set", Monitor, "change keys of the public page of a group", parse)
};

pub(crate) const PAGE_REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("PAGE"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "The checks of the page are kept. If any of them has `public: true`, and would\n\
            therefore appear on the main public page, the command refuses.",
    exits: EXITS,
    examples: "quorate page remove acme",
    ..spec("page remove", Monitor, "remove the public page of a group", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let shows_page = matches!(args.command, Some("page add" | "page set")) && !args.has("dry-run");
    let is_probed = matches!(args.command, Some("check add" | "check set"))
        && !["no-probe", "dry-run", "json"].iter().any(|flag| args.has(flag));
    let command = EntryCommand::parse(args)?;
    let flags = ChangeFlags::parse(args)?;
    action(move |paths, console| {
        let settings = settings::parse(&committed(&paths.socket)?.body).map_err(invalid)?;
        let list = command.list;
        let name = command.name_in(settings.as_ref());
        let known = (list.names)(settings.as_ref());
        let is_known = known.contains(&name);
        let similar = review::meant(name, &known);
        if command.verb == "remove" && similar != name {
            console.note(&format!("note: there is a {} `{similar}`, in other case", list.noun));
        } else if !is_known && !matches!(command.verb, "add" | "remove") {
            return Err(Failure::new(Exit::No, review::unknown_name(list.noun, name, &known)));
        }
        let edits =
            command.edits(settings.as_ref()).map_err(|why| Failure::new(Exit::Usage, why))?;
        let final_name = new_name(&edits).unwrap_or(name).to_owned();
        let exit = change::edit(&paths.socket, &Change::Entries(edits), flags, console)?;
        if shows_page && exit == Exit::Done {
            let settings = settings::parse(&committed(&paths.socket)?.body).map_err(invalid)?;
            if let Some(text) = settings.and_then(|it| it.describe_page(&final_name)) {
                console.note(&text);
            }
        }
        // The check is committed, so a probe that fails must not look like a failed edit.
        if is_probed
            && exit == Exit::Done
            && let Err(Failure { message, .. }) = probe(&paths.socket, &final_name, console)
        {
            let again = format!("quorate check test {final_name}");
            console
                .note(&format!("the check is saved, but was not probed: {message}; try {again}"));
        }
        Ok(exit)
    })
}

/// The command line of one of these commands.
pub(crate) struct EntryCommand {
    list: &'static List,
    /// The second word of its name.
    verb: &'static str,
    name: String,
    /// Its `KEY=VALUE` words.
    words: Vec<String>,
    /// Whether the entry joins or leaves the default contacts.
    is_default: Option<bool>,
}

impl EntryCommand {
    pub(crate) fn parse(args: &mut Args) -> Result<Self, UsageError> {
        let (noun, verb) = args.command.and_then(|name| name.split_once(' ')).unwrap_or_default();
        let list = [&CONTACTS, &PAGES].into_iter().find(|it| it.noun == noun).unwrap_or(&CHECKS);
        let is_default = match (args.has("default"), args.has("no-default")) {
            (true, true) => return Err(args.error("use either --default or --no-default")),
            (false, false) => None,
            (is_default, _) => Some(is_default),
        };
        let name = args.name(list.placeholder)?;
        let mut words = Vec::new();
        while let Some(word) = args.operand()? {
            words.push(word);
        }
        let is_pair = name.split_once('=').is_some_and(|(key, _)| list.mapping.has(key));
        let needs_words = verb == "add" || verb == "set" && is_default.is_none();
        if words.is_empty() && needs_words || is_pair && verb == "add" {
            let List { placeholder, example, .. } = list;
            return Err(args.error(format!(
                "{placeholder} or KEY=VALUE is missing: write quorate {noun} {verb} NAME \
                 {example}, for example"
            )));
        }
        let command = Self { list, verb, name, words, is_default };
        // Without the entry, it is not known which keys its kind adds.
        let is_removal = |word: &String| word.ends_with('=');
        if !command.words.iter().any(is_removal) {
            command.edits(None).map_err(|why| args.error(why))?;
        }
        Ok(command)
    }

    /// Its edits of a document with these `settings`.
    pub(crate) fn edits(&self, settings: Option<&Monitoring>) -> Result<Vec<YamlEdit>, String> {
        let list = self.list;
        let name = self.name_in(settings);
        let paused = |value| YamlEdit::at(&[list.key, name, "paused"], value);
        let mut edits = match self.verb {
            "remove" => vec![YamlEdit::RemoveEntry(list.key, name.to_owned())],
            "pause" => vec![paused(Some(YamlValue::Switch(true)))],
            "resume" => vec![paused(None)],
            "set" => self.changed(name, settings.and_then(|it| (list.kind)(it, name)))?,
            _ => vec![self.added()?],
        };
        let final_name = new_name(&edits).unwrap_or(name).to_owned();
        edits.extend(self.is_default.map(|is_default| match is_default {
            true => YamlEdit::PutEntry("notify", YamlValue::Word(final_name)),
            false => YamlEdit::RemoveEntry("notify", final_name),
        }));
        Ok(edits)
    }

    /// An entry is replaced or removed only by its exact name.
    fn name_in<'a>(&'a self, settings: Option<&'a Monitoring>) -> &'a str {
        match self.verb {
            "add" | "remove" => &self.name,
            _ => review::meant(&self.name, &(self.list.names)(settings)),
        }
    }

    fn added(&self) -> Result<YamlEdit, String> {
        let mapping = self.list.mapping;
        let mut keys = vec![("name".to_owned(), YamlValue::Word(self.name.clone()))];
        for (key, text) in assignment::pairs(mapping, &self.words, None)? {
            assignment::set(mapping, &mut keys, &key, &text)
                .map_err(|why| format!("{key} {why}"))?;
        }
        Ok(YamlEdit::PutEntry(self.list.key, spelling::of_entry(mapping, YamlValue::Table(keys))))
    }

    /// The edits name only the given keys, so the other keys stay even if they are edited meanwhile.
    fn changed(&self, name: &str, kind: Option<&str>) -> Result<Vec<YamlEdit>, String> {
        let List { key: list, noun, mapping, .. } = *self.list;
        let at = |keys: &[&str], value| YamlEdit::at(&[&[list, name], keys].concat(), value);
        let pairs = assignment::pairs(mapping, &self.words, kind)?;
        let mut renaming = None;
        for (index, (key, text)) in pairs.iter().enumerate() {
            let wrong = |why: &str| format!("{key} {why}");
            if pairs[..index].iter().any(|(earlier, _)| earlier == key) {
                return Err(wrong("is given twice"));
            }
            let (path, value) = assignment::parse(mapping, key, text).map_err(wrong)?;
            let value = if text.is_empty() { None } else { Some(value) };
            if value.is_none() && !mapping.has(path[0]) {
                return Err(wrong(&format!("is not a key of a {noun}")));
            }
            if key == "name" {
                renaming = Some(at(&path, value));
            }
        }
        let mut others = assignment::usual_pairs(mapping, &self.words, kind)?;
        others.retain(|(key, _)| key != "name");
        let mut edits = Vec::new();
        if !others.is_empty() {
            edits.push(YamlEdit::Merge(vec![list.to_owned(), name.to_owned()], others));
        }
        // A rename is recognized by the other keys, unless they change too (M16).
        let lacks_was = mapping.has("was") && pairs.iter().all(|(key, _)| key != "was");
        if renaming.is_some() && !edits.is_empty() && lacks_was {
            edits.push(at(&["was"], Some(YamlValue::Word(name.to_owned()))));
        }
        edits.extend(renaming);
        Ok(edits)
    }
}

/// The name that `edits` give their entry, if they rename it.
fn new_name(edits: &[YamlEdit]) -> Option<&str> {
    let YamlEdit::At(path, Some(YamlValue::Word(name))) = edits.last()? else { return None };
    (path.len() == 3 && path[2] == "name").then_some(name)
}

/// Shows what each node makes of a check that was just saved, unless it is paused or takes beats.
fn probe(socket: &ResolvedPath, name: &str, console: &mut Console<'_>) -> Result<(), Failure> {
    let document = committed(socket)?.body;
    let settings = settings::parse(&document).map_err(invalid)?;
    let policy = settings.as_ref().and_then(|all| all.config.checks.get(name));
    if let Some(schedule) = policy.and_then(|it| it.beat.schedule.as_ref())
        && schedule.zone == "UTC"
        && !is_in_utc()
    {
        console.note(
            "note: the schedule is in UTC, unlike this machine. If the job follows local \
             time, append its zone, such as Europe/Berlin",
        );
    }
    let probed = settings.filter(|all| {
        all.check(name).is_some_and(|it| it.probe.is_some())
            && all.config.checks.get(name).is_some_and(|it| !it.is_paused)
    });
    if let Some(settings) = probed {
        let results: ProbesReport = report(socket, MonitorRequest::Probe(name.to_owned(), None))?;
        results.print(Format::Text, console)?;
        if let Some(command) = super::probe::proposal_of_nodes(&settings, &results) {
            console.note("only some nodes reach the target. If the others are not meant to, run:");
            console.note(&format!("  {command}"));
        } else if let Some(witness) = outvoted_witness(&document, &settings, &results)? {
            console.note(&format!(
                "note: a failure that only {witness} sees causes no alert. If that is your view from \
                 outside, run:"
            ));
            console.note(&format!("  quorate check set {} alert_partly=true", shell_operand(name)));
        }
    }
    Ok(())
}

/// A witness that reaches the target of `results`, and whose failure alone would be no incident.
fn outvoted_witness(
    document: &str,
    settings: &Monitoring,
    results: &ProbesReport,
) -> Result<Option<String>, Failure> {
    let Some(policy) = settings.config.checks.get(results.check.as_str()) else { return Ok(None) };
    let is_shared = policy.mode == CheckMode::Majority && policy.target.is_some();
    if !is_shared || policy.nodes.len() < 2 || policy.alerts_if_partly {
        return Ok(None);
    }

    let members = cluster::parse_agreed(document, "cluster.yaml").map_err(invalid)?.members;
    let is_witness = |node: &str| {
        members.all().any(|member| member.id.as_str() == node && member.role == MemberRole::Witness)
    };
    let mut reached = results.probes.iter().filter(|probe| probe.outcome == ReportedOutcome::Up);
    Ok(reached.find(|probe| is_witness(&probe.node)).map(|probe| probe.node.clone()))
}

/// Whether the local time is UTC in both halves of the year.
fn is_in_utc() -> bool {
    const HALF_YEAR_S: u64 = 183 * 86_400;
    let zone = time_zone::of_process();
    let now_s = clock::wall_ms() / 1000;
    [now_s, now_s + HALF_YEAR_S].iter().all(|at| time_zone::offset_at(zone.as_ref(), *at).0 == 0)
}
