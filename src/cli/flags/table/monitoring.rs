//! Table entries of the commands about checks, contacts and incidents.

use super::CommandGroup::Monitor;
use super::changes::DRY_RUN;
use super::{CommandSpec, Flag, JSON, Operand, QUERYING, WAIT, option, spec, switch};

const UNREACHABLE: (u8, &str) = (69, "the daemon cannot be reached");
const NO_ANSWER: (u8, &str) = (75, "the daemon did not answer: try again");
const DENIED: (u8, &str) = (77, "permission denied, or untrusted control socket");
const RECORDING: &[(u8, &str)] = &[
    (1, "refused; see the message"),
    UNREACHABLE,
    (75, "no master confirmed it in time: repeat the command"),
    DENIED,
];
const EDITING: &[(u8, &str)] = &[
    (1, "rejected; see the message and `quorate explain`"),
    (65, "the document would be invalid; see the message"),
    UNREACHABLE,
    (75, "no decision in time, or unknown outcome; see the message"),
    DENIED,
];

pub(super) const CHECKS: CommandSpec = CommandSpec {
    operand: Operand::Optional("CHECK"),
    flags: &[
        switch("watch", "refresh every second and after each event"),
        option("rehearse", "STATE", "send CHECK's contacts a simulated down or up"),
        JSON,
    ],
    about: "Shows each check, problems first: its state, uptime and latency, and which\n\
            nodes see it. With CHECK, shows each node's result, the last failure and\n\
            recent incidents. Without a master, all states are unknown. A rehearsal is\n\
            marked as such, is sent at once from this node, and opens no incident.",
    exits: &[(1, "no such check, or a message was not delivered"), UNREACHABLE, NO_ANSWER, DENIED],
    ..spec("checks", Monitor, "show what is up and what is down")
};

pub(super) const CHECK: CommandSpec = CommandSpec {
    operand: Operand::One("FILE|CHECK"),
    flags: &[Flag { required: true, ..switch("now", "probe once, and print the results") }, JSON],
    about: "Probes a check of the cluster, or every check in FILE (- stdin), from all of\n\
            its nodes. FILE is a whole cluster.yaml, or only checks. Nothing is changed\n\
            and no alert is sent. See also `quorate check add` and `quorate check remove`.",
    exits: &[
        (1, "a node found a target down, or could not probe it"),
        (65, "FILE is invalid; see the message"),
        (66, "there is no such check or file"),
        UNREACHABLE,
        NO_ANSWER,
        DENIED,
    ],
    ..spec("check", Monitor, "probe from all nodes now, without alerting")
};

pub(super) const CHECK_ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CHECK", "KEY=VALUE"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: concat!(
        "Writes the check into cluster.yaml, in place of one with the same name. One\n\
         KEY is its kind: http=URL, tcp=HOST:PORT, ping=HOST, tls=HOST, dns=NAME,\n\
         command='PROGRAM ARGUMENT' or beat=TIME. Write nested keys with a dot\n\
         (expect.status=200), lists of names with commas (notify=ops,phone), and\n\
         anything else as YAML in brackets. All keys are in\n",
        doc_page!("configuration.md"),
        "."
    ),
    exits: EDITING,
    ..spec("check add", Monitor, "add a check, or replace it")
};

pub(super) const CHECK_REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "Its open incident ends. A check that others need cannot be removed.",
    exits: EDITING,
    ..spec("check remove", Monitor, "remove a check")
};

pub(super) const CONTACT_ADD: CommandSpec = CommandSpec {
    operand: Operand::OneThenMany("CONTACT", "KEY=VALUE"),
    flags: &[
        switch("default", "alert it about checks without their own `notify`"),
        DRY_RUN,
        WAIT,
        JSON,
    ],
    about: concat!(
        "Writes the contact into cluster.yaml, in place of one with the same name:\n\
         ntfy=URL, webhook=URL, or email.to=ADDRESS email.server=HOST:PORT. Other users\n\
         can read command lines, so give a secret as a file that each node has:\n\
         email.password.file=/etc/quorate/secrets/smtp. All kinds and keys are in\n",
        doc_page!("configuration.md"),
        "."
    ),
    exits: EDITING,
    ..spec("contact add", Monitor, "add a recipient of alerts, or replace it")
};

pub(super) const CONTACT_REMOVE: CommandSpec = CommandSpec {
    operand: Operand::One("CONTACT"),
    flags: &[DRY_RUN, WAIT, JSON],
    about: "Removes it from the default contacts too. A contact that a check or another\n\
            contact names cannot be removed.",
    exits: EDITING,
    ..spec("contact remove", Monitor, "remove a recipient of alerts")
};

pub(super) const NOTIFY_TEST: CommandSpec = CommandSpec {
    operand: Operand::One("CONTACT"),
    flags: &[JSON],
    about: "Sends from this node, with its secret files. Any voter may be master when an\n\
            alert is due, so run it on each of them.",
    exits: &[(1, "no such contact, or not delivered"), UNREACHABLE, NO_ANSWER, DENIED],
    ..spec("notify test", Monitor, "send a contact a test message")
};

pub(super) const INCIDENTS: CommandSpec = CommandSpec {
    flags: &[
        Flag { short: Some('n'), ..option("newest", "N", "how many ended ones (default 20)") },
        JSON,
    ],
    about: "Shows all open incidents and the newest ended ones, with the last notice that\n\
            each contact got; then the silences and the notes.",
    exits: QUERYING,
    ..spec("incidents", Monitor, "list outages, silences and notes")
};

pub(super) const ACK: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK|CONTACT"),
    flags: &[JSON],
    about: "Applies to the open incidents of a check, of a failing contact, or of a voter.\n\
            Contacts that were alerted still get the recovery.",
    exits: RECORDING,
    ..spec("ack", Monitor, "stop reminders and escalation for an incident")
};

pub(super) const SILENCE: CommandSpec = CommandSpec {
    operand: Operand::Optional("CHECK"),
    flags: &[
        option("for", "TIME", "how long, from now"),
        switch("end", "end the silence; with --all, every silence"),
        switch("all", "all checks and nodes, in place of CHECK"),
        JSON,
    ],
    about: "Probes continue. What is still down at the end is reported then. For recurring\n\
            maintenance windows, use `silences` in cluster.yaml. CHECK may also be a voter.",
    exits: RECORDING,
    ..spec("silence", Monitor, "send no alerts about a check for a while")
};

pub(super) const BEAT: CommandSpec = CommandSpec {
    operand: Operand::One("CHECK"),
    flags: &[
        option("fail", "REASON", "report that the job failed"),
        option("exit-code", "N", "the job's exit code; any but 0 is a failure"),
        JSON,
    ],
    about: "For a check with `beat`, which is down if no beat arrives in time, and from a\n\
            failure until the next good beat. It prints nothing on success, as cron expects.",
    exits: RECORDING,
    ..spec("beat", Monitor, "report that a job has run, or has failed")
};

pub(super) const NOTE: CommandSpec = CommandSpec {
    operand: Operand::Optional("TEXT"),
    flags: &[
        option("check", "CHECK", "the check that it is about"),
        option("remove", "N", "remove the note with this number"),
        JSON,
    ],
    about: "TEXT is plain text of at most 1000 bytes. The last 30 notes are kept;\n\
            `quorate incidents` lists them with their numbers.",
    exits: RECORDING,
    ..spec("note", Monitor, "put a note on the public status page")
};

pub(super) const REPORT: CommandSpec = CommandSpec {
    operand: Operand::Optional("YYYY-MM|last"),
    flags: &[switch("month", "a calendar month in UTC, by default this one"), JSON],
    about: "Covers the last 30 days, or a month. Time in which a check was not monitored\n\
            counts as neither up nor down. History is kept for 90 days.",
    exits: QUERYING,
    ..spec("report", Monitor, "print the uptime of each check")
};
