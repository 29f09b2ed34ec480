//! Commands that add, change and remove an entry of `checks`, `contacts` or `pages` in
//! cluster.yaml. They turn `KEY=VALUE` arguments into edits. The parser of cluster.yaml then
//! decides whether the entry is valid.
//!
//! All of these commands share `parse`. In a command such as `check add`, the first word selects
//! the `List`, and the second word the `Verb`. The verbs differ as follows:
//!
//! | verb | letter case of the entry's name | if the entry is missing |
//! |---|---|---|
//! | `add` | must match exactly | creates it |
//! | `set`, `pause`, `resume` | is ignored | fails |
//! | `remove` | must match exactly | submits the edit anyway |
//!
//! `add` and `set` also probe the changed check (see `first_probe`), or print the details of the
//! changed page.

use quorate_cli::args::{Args, UsageError};
use quorate_cli::command::CommandGroup::Monitor;
use quorate_cli::command::{
    CommandSpec, DENIED, DRY_RUN, Flag, INVALID_EDIT, JSON, Operand, Parsed, REJECTED, UNDECIDED,
    UNREACHABLE, WAIT, action, spec, switch,
};
use quorate_cli::edit::change::{self, Change, ChangeFlags};
use quorate_cli::edit::current::CurrentDocument;
use quorate_cli::edit::review::FORCE;
use quorate_cli::terminal::console::Console;
use quorate_settings::keys::Mapping;
use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::{YamlEdit, YamlValue};
use quorate_settings::{assignment, spelling};
use quorate_system::failure::{Exit, Failure};

use super::first_probe;
use crate::contact::phrases::shell_operand;
use crate::settings::{self, CHECK, CONTACT, Monitoring, local_zone, review};

/// Describes one of the lists in cluster.yaml that these commands edit.
struct List {
    /// The top-level key of the list.
    key: &'static str,
    /// The word for one entry, as used in command names and messages.
    noun: &'static str,
    /// The name of the operand in usage errors.
    placeholder: &'static str,
    /// A sample `KEY=VALUE` argument for usage errors.
    example: &'static str,
    /// The keys that an entry may have.
    mapping: &'static Mapping,
    /// Returns the names of the entries in the list.
    names: review::NameList,
    /// Returns the kind of the named entry, such as `http`.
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

/// The second word of a command's name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Add,
    Set,
    Pause,
    Resume,
    Remove,
}

impl Verb {
    fn of(word: &str) -> Self {
        match word {
            "set" => Self::Set,
            "pause" => Self::Pause,
            "resume" => Self::Resume,
            "remove" => Self::Remove,
            // The only other verb of the commands in this file is `add`.
            _ => Self::Add,
        }
    }
}

const NO_PROBE: Flag = switch("no-probe", "do not probe the check");
const DEFAULT: Flag = switch("default", "alert it about nodes, and checks without `notify`");
const NO_DEFAULT: Flag = switch("no-default", "alert it only about checks that name it");
const REPLACE: Flag = switch("replace", "replace an entry of this name that has another kind");

const EXITS: &[(u8, &str)] = &[REJECTED, INVALID_EDIT, UNREACHABLE, UNDECIDED, DENIED];
const CONSENT_EXITS: &[(u8, &str)] = &[
    REJECTED,
    INVALID_EDIT,
    UNREACHABLE,
    UNDECIDED,
    DENIED,
    (107, "it would remove a window, or change a public page; see --force"),
];

pub(crate) const CHECK_ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CHECK", "KEY=VALUE"),
    flags: &[REPLACE, NO_PROBE, FORCE, DRY_RUN, WAIT, JSON],
    about: "Writes the check into cluster.yaml, in place of one of the same name and kind.\n\
         One KEY is its kind: http=URL, tcp=HOST:PORT, ping=HOST, tls=HOST, dns=NAME,\n\
         udp=HOST:PORT, domain=NAME, command='PROGRAM ARGUMENT', process=NAME,\n\
         unit=NAME, or beat=TIME or beat='CRON SCHEDULE [ZONE]'. Write nested\n\
         keys with a dot (expect.status=200), lists of names with commas\n\
         (notify=ops,phone), and anything else as YAML in brackets. every=TIME is the\n\
         interval, group=NAME the heading above it on the pages, and public=true shows\n\
         it on the public page. All keys are in configuration.md. Without --json, it\n\
         probes the check from all nodes and shows the results. It refuses a URL that\n\
         redirects to another host, unless the check has expect= or redirects=. Other\n\
         results do not change the exit code.",
    exits: CONSENT_EXITS,
    examples: "quorate check add shop https://shop.example.net/health expect=ok\n\
               quorate check add db tcp=10.0.0.5:5432 every=10s group=Storage public=true\n\
               quorate check add backup beat=26h notify=ops,phone",
    ..spec("check add", Monitor, "add a check, or replace it", parse)
};

pub(crate) const CHECK_SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CHECK", "KEY=VALUE"),
    flags: &[NO_PROBE, FORCE, DRY_RUN, WAIT, JSON],
    about: "Changes these keys, written as for `quorate check add`, and keeps the others.\n\
            KEY= removes a key. name=NEW renames the check, which keeps its history.\n\
            Then it probes the check, as `quorate check add` does.",
    exits: CONSENT_EXITS,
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
    flags: &[FORCE, DRY_RUN, WAIT, JSON],
    about: "An open incident of the check ends. The check is also removed from `needs`,\n\
            `uplink` and maintenance windows. A window that covers nothing else is\n\
            removed, in a terminal after a question. If the check returns within 30 days,\n\
            with its name, group and target, it has its history again.",
    exits: EXITS,
    examples: "quorate check remove shop",
    ..spec("check remove", Monitor, "remove a check", parse)
};

pub(crate) const CONTACT_ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CONTACT", "KEY=VALUE"),
    flags: &[DEFAULT, NO_DEFAULT, REPLACE, DRY_RUN, WAIT, JSON],
    about: "Writes the contact into cluster.yaml, in place of one of the same name and kind.\n\
         One KEY is its kind: email, ntfy, slack, discord, teams, telegram, matrix,\n\
         gotify, pushover, pagerduty, alertmanager, webhook or command. While there is no\n\
         default contact, a new contact becomes one. Other users can read command lines,\n\
         so give a secret as a file that each node has:\n\
         email.password.file=/etc/quorate/secrets/smtp. Each kind has a recipe in\n\
         contacts.md.",
    exits: EXITS,
    examples: "quorate contact add phone ntfy=https://ntfy.sh/YOUR-TOPIC\n\
               quorate contact add ops email.to=ops@example.net \\\n  \
         email.server=smtp.example.net:587 --default",
    ..spec("contact add", Monitor, "add a recipient of alerts, or replace it", parse)
};

pub(crate) const CONTACT_SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CONTACT", "KEY=VALUE"),
    flags: &[DEFAULT, NO_DEFAULT, DRY_RUN, WAIT, JSON],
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
    flags: &[FORCE, DRY_RUN, WAIT, JSON],
    about: "Publishes all checks of a group at /public/PAGE/, and takes them off the main\n\
            public page. group=NAME names the group, or several with commas. The other\n\
            keys are title, text, link and logo. See web.md.",
    exits: CONSENT_EXITS,
    examples: "quorate page add acme group=Acme title='Acme status'",
    ..spec("page add", Monitor, "add a public page for a group, or replace it", parse)
};

pub(crate) const PAGE_SET: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("PAGE", "KEY=VALUE"),
    flags: &[FORCE, DRY_RUN, WAIT, JSON],
    about: "Changes these keys, written as for `quorate page add`, and keeps the others.\n\
            KEY= removes a key. name=NEW moves the page to another address.",
    exits: CONSENT_EXITS,
    examples: "quorate page set acme link=https://acme.example.net/",
    ..spec("page set", Monitor, "change keys of the public page of a group", parse)
};

pub(crate) const PAGE_REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("PAGE"),
    flags: &[FORCE, DRY_RUN, WAIT, JSON],
    about: "The checks of the page are kept. If any of them has `public: true`, and would\n\
            therefore appear on the main public page, the command asks first.",
    exits: CONSENT_EXITS,
    examples: "quorate page remove acme",
    ..spec("page remove", Monitor, "remove the public page of a group", parse)
};

/// Parses the arguments of any command in this file, and returns an action that makes the edit.
/// After the edit, the action also prints the details of a changed page, or probes a changed check.
fn parse(args: &mut Args) -> Parsed {
    let shows_page = matches!(args.command, Some("page add" | "page set")) && !args.has("dry-run");
    let is_probed = matches!(args.command, Some("check add" | "check set"))
        && !["dry-run", "no-probe", "json"].iter().any(|flag| args.has(flag));
    let mut command = EntryCommand::parse(args)?;
    let flags = ChangeFlags::parse(args)?;

    action(move |paths, console| {
        let current = CurrentDocument::of(&paths.socket)?;
        let tree = current.document.source.tree();
        let settings = settings::of(&current.document);
        command.check_existence(settings, console)?;

        let usage = |why| Failure::new(Exit::Usage, why);
        let is_first_contact = command.is_first_contact(settings, tree);
        if is_first_contact {
            command.is_default = Some(true);
        }
        let name = command.name_in(settings);
        let mut edits = command.edits(settings).map_err(usage)?;
        let final_name = new_name(&edits).unwrap_or(name).to_owned();
        edits.extend(command.edit_of_zone(settings, tree, &final_name).map_err(usage)?);

        let mut results = None;
        if is_probed && command.typed_kind() == Some("http") {
            let names = [name, &final_name];
            results = first_probe::try_unsaved(&paths.socket, &current.document, &edits, names)?;
        }

        let edited = change::edit(&paths.socket, current, &Change::Entries(edits), flags, console)?;
        let Some(settings) = settings::of(&edited) else { return Ok(Exit::Done) };

        if is_first_contact && !flags.dry_run {
            console.note(&format!(
                "{final_name} is the default contact, because there was none: it gets the alerts \
                 about nodes, and about all checks without `notify`. To decline that, run:"
            ));
            let operand = shell_operand(&final_name);
            console.note(&format!("  quorate contact set --no-default {operand}"));
        }
        if shows_page && let Some(text) = settings.describe_page(&final_name) {
            console.note(&text);
        }

        // The check is already saved at this point. So if probing it fails, only print a note, and
        // still exit with success.
        if is_probed
            && let Err(Failure { message, .. }) =
                first_probe::show(&paths.socket, settings, &final_name, results, console)
        {
            let again = format!("quorate check test {final_name}");
            console
                .note(&format!("the check is saved, but was not probed: {message}; try {again}"));
        }
        Ok(Exit::Done)
    })
}

/// The parsed arguments of a command that edits an entry, such as `check add`.
pub(crate) struct EntryCommand {
    list: &'static List,
    verb: Verb,
    /// The name of the entry, as the user typed it.
    name: String,
    /// The `KEY=VALUE` arguments.
    assignments: Vec<String>,
    /// `Some(true)` for `--default`, which makes the entry a default contact, and `Some(false)` for
    /// `--no-default`.
    is_default: Option<bool>,
    /// Whether `add` may replace an entry of another kind.
    may_replace: bool,
}

impl EntryCommand {
    pub(crate) fn parse(args: &mut Args) -> Result<Self, UsageError> {
        // The name of a command consists of a noun and a verb, as in `check add`.
        let (noun, verb_word) =
            args.command.and_then(|name| name.split_once(' ')).unwrap_or_default();
        let list = [&CONTACTS, &PAGES].into_iter().find(|it| it.noun == noun).unwrap_or(&CHECKS);
        let verb = Verb::of(verb_word);
        let is_default = match (args.has("default"), args.has("no-default")) {
            (true, true) => return Err(args.error("use either --default or --no-default")),
            (false, false) => None,
            (is_default, _) => Some(is_default),
        };

        let name = args.name(list.placeholder)?;
        let mut assignments = Vec::new();
        while let Some(word) = args.operand()? {
            assignments.push(word);
        }

        // If the name itself looks like `KEY=VALUE`, the user has left out the name.
        let is_pair = name.split_once('=').is_some_and(|(key, _)| list.mapping.has(key));
        let lacks_name = is_pair && verb == Verb::Add;
        // `contact set NAME --default` is complete without any assignment.
        let needs_assignments = verb == Verb::Add || (verb == Verb::Set && is_default.is_none());
        if lacks_name || (needs_assignments && assignments.is_empty()) {
            let List { placeholder, example, .. } = list;
            return Err(args.error(format!(
                "{placeholder} or KEY=VALUE is missing: write quorate {noun} {verb_word} NAME \
                 {example}, for example"
            )));
        }

        let may_replace = args.has("replace");
        let command = Self { list, verb, name, assignments, is_default, may_replace };
        // Validate the arguments before contacting the daemon, unless one of them removes a key
        // (`KEY=`). Whether a removal is valid depends on the kind of the existing entry, which
        // only the daemon knows.
        let is_removal = |word: &String| word.ends_with('=');
        if !command.assignments.iter().any(is_removal) {
            command.edits(None).map_err(|why| args.error(why))?;
        }
        Ok(command)
    }

    /// Returns the edits that this command makes to cluster.yaml. `settings` are the current
    /// monitoring settings in that file, if known.
    pub(crate) fn edits(&self, settings: Option<&Monitoring>) -> Result<Vec<YamlEdit>, String> {
        let list = self.list;
        let name = self.name_in(settings);
        let paused = |value| YamlEdit::at(&[list.key, name, "paused"], value);
        let mut edits = match self.verb {
            Verb::Remove => vec![YamlEdit::RemoveEntry(list.key, name.to_owned())],
            Verb::Pause => vec![paused(Some(YamlValue::Switch(true)))],
            Verb::Resume => vec![paused(None)],
            Verb::Set => self.edits_for_set(name, settings.and_then(|it| (list.kind)(it, name)))?,
            Verb::Add => vec![self.edit_for_add()?],
        };

        // The default contacts are the entries of the top-level list `notify`.
        let final_name = new_name(&edits).unwrap_or(name).to_owned();
        match self.is_default {
            Some(true) => edits.push(YamlEdit::PutEntry("notify", YamlValue::Word(final_name))),
            Some(false) => edits.push(YamlEdit::RemoveEntry("notify", final_name)),
            None => {}
        }
        Ok(edits)
    }

    /// Returns the name of the entry to edit, with its case corrected to match `settings`. `add`
    /// and `remove` use the name as typed, so that they replace or remove only an exact match.
    fn name_in<'a>(&'a self, settings: Option<&'a Monitoring>) -> &'a str {
        match self.verb {
            Verb::Add | Verb::Remove => &self.name,
            Verb::Set | Verb::Pause | Verb::Resume => {
                review::meant(&self.name, &(self.list.names)(settings))
            }
        }
    }

    /// Returns whether the command adds a contact while there is no default contact, and does not
    /// say whether it is to be one. `tree` is the parsed cluster.yaml. Adding a contact again does
    /// not make it a default contact, because that may have been declined.
    fn is_first_contact(&self, settings: Option<&Monitoring>, tree: &YamlNode) -> bool {
        self.list.key == CONTACTS.key
            && self.verb == Verb::Add
            && self.is_default.is_none()
            && self.present_kind(settings).is_none()
            && review::default_contacts(tree).is_empty()
    }

    /// Returns the kind that the entry has in `settings`, or `None` if there is no such entry.
    fn present_kind(&self, settings: Option<&Monitoring>) -> Option<&'static str> {
        (self.list.kind)(settings?, self.name_in(settings))
    }

    /// Returns the kind that the arguments give, if any.
    fn typed_kind(&self) -> Option<&'static str> {
        let Ok(YamlEdit::PutEntry(_, YamlValue::Table(typed))) = self.edit_for_add() else {
            return None;
        };
        let mut kinds = self.list.mapping.kinds.iter().map(|kind| kind.key.name);
        kinds.find(|kind| typed.iter().any(|(key, _)| key == kind))
    }

    /// Returns the edit that adds a time zone to a typed schedule without one. `tree` is the parsed
    /// cluster.yaml, and `final_name` is the name of the check after the other edits.
    fn edit_of_zone(
        &self,
        settings: Option<&Monitoring>,
        tree: &YamlNode,
        final_name: &str,
    ) -> Result<Option<YamlEdit>, String> {
        let kind = if self.verb == Verb::Set { self.present_kind(settings) } else { None };
        let pairs = assignment::usual_pairs(self.list.mapping, &self.assignments, kind)?;
        let Some((_, beat)) = pairs.iter().find(|(key, _)| key == "beat") else { return Ok(None) };
        local_zone::edit_of_beat(tree, [self.name_in(settings), final_name], beat, None)
    }

    /// Checks whether `settings` have the entry. A missing entry is an error for `set`, `pause` and
    /// `resume`. For `remove` it is no error, but a hint is printed if the name exists in another
    /// letter case. For `add`, an entry of another kind is an error.
    fn check_existence(
        &self,
        settings: Option<&Monitoring>,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let noun = self.list.noun;
        let name = self.name_in(settings);
        let existing_names = (self.list.names)(settings);

        match self.verb {
            Verb::Add => {
                if let Some(present) = self.present_kind(settings)
                    && let Some(new) = self.typed_kind()
                    && new != present
                    && !self.may_replace
                {
                    let message = format!(
                        "nothing was changed: the {noun} `{name}` exists, and has the kind \
                         {present}. To have both, give the {new} {noun} another name. To replace \
                         it, add --replace"
                    );
                    return Err(Failure::new(Exit::BadData, message));
                }
            }
            Verb::Remove => {
                let case_corrected = review::meant(name, &existing_names);
                if case_corrected != name {
                    console.note(&format!(
                        "note: there is a {noun} `{case_corrected}`, in other case"
                    ));
                }
            }
            Verb::Set | Verb::Pause | Verb::Resume => {
                if !existing_names.contains(&name) {
                    let message = review::unknown_name(noun, name, &existing_names);
                    return Err(Failure::new(Exit::No, message));
                }
            }
        }
        Ok(())
    }

    /// Returns the edit for `add`, which writes a whole entry and replaces any entry of the same
    /// name.
    fn edit_for_add(&self) -> Result<YamlEdit, String> {
        let mapping = self.list.mapping;
        let mut keys = vec![("name".to_owned(), YamlValue::Word(self.name.clone()))];
        for (key, text) in assignment::pairs(mapping, &self.assignments, None)? {
            assignment::set(mapping, &mut keys, &key, &text)
                .map_err(|why| format!("{key} {why}"))?;
        }
        Ok(YamlEdit::PutEntry(self.list.key, spelling::of_entry(mapping, YamlValue::Table(keys))))
    }

    /// Returns the edits for `set`. They touch only the given keys, so a concurrent edit of other
    /// keys is preserved.
    fn edits_for_set(&self, name: &str, kind: Option<&str>) -> Result<Vec<YamlEdit>, String> {
        let List { key: list, noun, mapping, .. } = *self.list;
        let edit_at = |keys: &[&str], value| YamlEdit::at(&[&[list, name], keys].concat(), value);
        let pairs = assignment::pairs(mapping, &self.assignments, kind)?;

        // Validate each assignment, and pick out a change of the name.
        let mut renaming = None;
        for (index, (key, text)) in pairs.iter().enumerate() {
            let key_error = |why: &str| format!("{key} {why}");
            if pairs[..index].iter().any(|(earlier, _)| earlier == key) {
                return Err(key_error("is given twice"));
            }
            let (path, value) = assignment::parse(mapping, key, text).map_err(key_error)?;
            // `KEY=` removes the key.
            let value = if text.is_empty() { None } else { Some(value) };
            if value.is_none() && !mapping.has(path[0]) {
                return Err(key_error(&format!("is not a key of a {noun}")));
            }
            if key == "name" {
                renaming = Some(edit_at(&path, value));
            }
        }

        // Combine all assignments except `name=…` into one edit.
        let mut others = assignment::usual_pairs(mapping, &self.assignments, kind)?;
        others.retain(|(key, _)| key != "name");
        let mut edits = Vec::new();
        if !others.is_empty() {
            edits.push(YamlEdit::Merge(vec![list.to_owned(), name.to_owned()], others));
        }

        // A renamed entry must keep its history (M16), so the daemon has to recognize it. If only
        // the name changes, the entry's other keys identify it. If other keys change too, record
        // the old name in the key `was`.
        let lacks_was = mapping.has("was") && pairs.iter().all(|(key, _)| key != "was");
        if renaming.is_some() && !edits.is_empty() && lacks_was {
            edits.push(edit_at(&["was"], Some(YamlValue::Word(name.to_owned()))));
        }
        // The rename comes last, because the other edits address the entry by its old name.
        edits.extend(renaming);
        Ok(edits)
    }
}

/// Returns the new name of the entry if `edits` rename it. A rename is always the last edit, and
/// has the path `[LIST, OLD_NAME, "name"]`.
fn new_name(edits: &[YamlEdit]) -> Option<&str> {
    let YamlEdit::At(path, Some(YamlValue::Word(name))) = edits.last()? else { return None };
    let [_list, _old_name, key] = &path[..] else { return None };
    (*key == "name").then_some(name)
}
