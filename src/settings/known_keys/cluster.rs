//! The keys of cluster.yaml.

use super::{File, Mapping, Secrecy, checks, contacts, key};

pub(super) static FILE: File = File {
    name: "cluster.yaml",
    about: "The document that all nodes share. `quorate init --cluster NAME` prints the first \
            version. The cluster then stores it, `quorate show` prints it, and `quorate edit` and \
            `quorate apply` change it on all nodes at once. The version that a majority has \
            committed is in force.",
    example: "cluster: shop\n\
              id: \"6f1e8c0d2b3a49587766554433221100\"\n\
              timing: {preset: default, dead_after: 6s}\n\
              election: {policy: priority, failback: 10m}\n\
              nodes:\n  \
                - {id: alpha, address: \"10.0.0.1:9901\", priority: 200,\n     \
                   key: \"SHA256:00112233445566778899aabbccddeeff\
                                00112233445566778899aabbccddeeff\",\n     \
                   storage: \"00112233445566778899aabbccddeeff\"}\n",
    mappings: &[
        &CLUSTER,
        &TIMING,
        &ELECTION,
        &MEMBERS,
        &INVITES,
        &OPERATORS,
        &OVERRIDE,
        &checks::CHECKS,
        &checks::EXPECT,
        &checks::DNS,
        &contacts::CONTACT,
        &contacts::EMAIL,
        &contacts::WEBHOOK,
        &contacts::NTFY,
        &contacts::TELEGRAM,
        &contacts::MATRIX,
        &contacts::GOTIFY,
        &contacts::PUSHOVER,
        &contacts::PAGERDUTY,
        &contacts::ALERTMANAGER,
        &contacts::HEARTBEAT,
        &checks::SILENCES,
        &checks::WATCH,
        &checks::PUBLIC,
    ],
};

const SWITCH: &str = "`true` or `false`";
const OVERRIDDEN: &str = "`true`, `false`, or a mapping";
const NAME: &str = "a name of at most 64 of the characters A-Z a-z 0-9 . _ -";
const DIGITS: &str = "32 digits of 0-9 a-f";
const FINGERPRINT: &str = "SHA256: and 64 digits of 0-9 a-f";
const TIME: &str = "a time";
const NOTHING: &str = "nothing";
const PASSED_OVER: &str = "For information only; it has no effect.";

/// cluster.yaml itself.
pub static CLUSTER: Mapping = Mapping {
    place: "",
    about: "",
    keys: &[
        key("cluster", NAME, "needed", "The cluster's name."),
        key(
            "id",
            DIGITS,
            "needed",
            "Distinguishes this cluster from all others; it never changes.",
        ),
        key(
            "generation",
            "a whole number from 1",
            "`1`",
            "How often `quorate recover` has restarted the cluster by force.",
        ),
        key(
            "forced",
            "text",
            NOTHING,
            "A note from `quorate recover`; remove it when everybody concerned has read it.",
        ),
        key(
            "timing",
            "`lan`, `default`, `wan`, `auto`, or a mapping",
            "`default`",
            "How fast a failed master is replaced, and how long stopping may take.",
        ),
        key(
            "election",
            "a mapping",
            "see its keys",
            "Which of the eligible nodes should be master.",
        ),
        key(
            "maintenance",
            OVERRIDDEN,
            "`false`",
            "Mastership moves only on request, or nothing runs as master at all. `quorate \
             maintenance` sets it.",
        ),
        key("nodes", "a list of mappings", "needed", "All nodes, one entry each."),
        key(
            "invites",
            "a list of mappings, at most 32",
            "`[]`",
            "Open invitations. `quorate invite` adds them, and joining removes them.",
        ),
        key("checks", "a list of mappings, at most 1000", "`[]`", "What the nodes monitor."),
        key("contacts", "a list of mappings, at most 32", "`[]`", "The recipients of alerts."),
        key(
            "heartbeat",
            "a URL, or a mapping",
            NOTHING,
            "An external service that the master reports to, and that alerts when it stops.",
        )
        .secret(Secrecy::UnguessableUrlPath),
        key(
            "notify",
            "a list of contacts",
            "`[]`",
            "The default contacts of all checks and nodes.",
        ),
        key("silences", "a list of mappings, at most 200", "`[]`", "Maintenance windows."),
        key(
            "watch",
            "`true`, `false`, or a mapping",
            "`true`",
            "Alerts about silent voters, a lost quorum, and checks that no node can probe.",
        ),
        key("public", "a mapping", "see its keys", "The public status page."),
        key(
            "operators",
            "a list of mappings, at most 64",
            "`[]`",
            "Who may use `--host`. `quorate operator add` adds them.",
        ),
        key("version", "anything", NOTHING, PASSED_OVER),
        key(
            "term",
            "a whole number",
            NOTHING,
            "A term that was used elsewhere, for example by a recovery: later masters get a higher \
             one.",
        ),
        key("updated_at", "anything", NOTHING, PASSED_OVER),
        key("updated_by", "anything", NOTHING, PASSED_OVER),
    ],
};

/// `timing` of cluster.yaml.
pub static TIMING: Mapping = Mapping {
    place: "timing",
    about: concat!(
        "Times that do not fit together are rejected. `quorate config timing` shows what they \
         result in; ",
        doc_page!("timing.md"),
        " explains how to choose them."
    ),
    keys: &[
        key(
            "preset",
            "`lan`, `default` or `wan`",
            "`default`",
            "Times that fit together; the other keys override single ones.",
        ),
        key(
            "heartbeat",
            "a duration of at least 10ms, between a two-hundredth and a quarter of dead_after",
            "`500ms`, or the preset's",
            "How often the master renews its lease.",
        ),
        key(
            "dead_after",
            "a duration, 200ms to 300s",
            "`4s`, or the preset's",
            "How long a node may be silent before it counts as down, and how long a voter keeps \
             its promise to the master. A lost machine is replaced after this long.",
        ),
        key(
            "stop",
            "a duration that leaves three heartbeats of a lease to act",
            "`500ms`, or the preset's",
            "How long hooks and programs may take to stop when the lease runs out, and programs \
             without --grace at any time.",
        ),
        key(
            "drift",
            "a percentage above 0%, at most 5%, such as `0.5%`",
            "`1%`",
            "How much the clock of a node may run too fast or too slow.",
        ),
        key(
            "stagger",
            "a duration of at least 20ms, and at most dead_after",
            "a tenth of the heartbeat, at least 20ms",
            "How long a node waits in an election for each node that is preferred to it.",
        ),
        key(
            "adapt",
            "a duration of at least dead_after, such as `1h`",
            "none",
            "Makes promises as short as the delays of this period allow, and at most dead_after. \
             `timing: auto` stands for `{heartbeat: 100ms, adapt: 1h}`.",
        ),
    ],
};

/// `election` of cluster.yaml.
pub static ELECTION: Mapping = Mapping {
    place: "election",
    about: concat!("See ", doc_page!("policies.md"), "."),
    keys: &[
        key(
            "policy",
            "`lowest-id`, `priority`, `seniority`, `freshest` or `sticky`",
            "`lowest-id`",
            "Which of the eligible nodes is preferred.",
        ),
        key(
            "failback",
            "a duration, `never`, or `0`",
            "`2m` under `lowest-id`, else `never`",
            "How long a better node must have been up, and how long ago an operator must have \
             moved mastership, before the master hands over to it.",
        ),
        key(
            "auto_failover",
            SWITCH,
            "`true`",
            "With `false` mastership stays where it is until an operator moves it.",
        ),
        key(
            "require_freshest",
            SWITCH,
            "`false`",
            "With `true` only nodes whose entry has `in_sync: true` can be master.",
        ),
        key(
            "max_lag",
            "a whole number",
            "data does not matter",
            "How much older than a voter's the data of a candidate may be, as `position` counts: \
             voters refuse it otherwise.",
        ),
        key(
            "max_lag_on_failover",
            "a whole number",
            "no limit",
            "How far the data of a candidate may be behind the last known position of the lost \
             master. If all are further behind, there is no master until that one returns, or \
             until `quorate transfer NODE --force`.",
        ),
    ],
};

/// One entry of `nodes` of cluster.yaml.
pub static MEMBERS: Mapping = Mapping {
    place: "nodes",
    about: "`quorate init` prints the entry of the node it is run on; `quorate node` changes \
            entries. At most nine nodes vote.",
    keys: &[
        key("id", NAME, "needed", "The node's name."),
        key(
            "address",
            "an address, but neither 0.0.0.0 nor [::]",
            "needed",
            "The address that the other nodes connect to.",
        ),
        key(
            "role",
            "`voter`, `witness` or `observer`",
            "`voter`",
            "A voter votes and can be master, a witness votes but is never master, and an observer \
             does neither.",
        ),
        key(
            "becomes",
            "`voter` or `witness`",
            "it keeps its role",
            "The role that an invited observer gets once it is up to date.",
        ),
        key(
            "approval",
            "`manual`",
            "none is needed",
            "With `becomes`: the node is promoted only after `quorate approve` of its key.",
        ),
        key(
            "priority",
            "0 to 4294967295",
            "`100`",
            "The highest is preferred, under the policies that use it.",
        ),
        key("key", FINGERPRINT, "needed", "The fingerprint of the node's key."),
        key(
            "next_key",
            FINGERPRINT,
            NOTHING,
            "The next key, during a key rotation. `quorate key rotate` sets it.",
        ),
        key("storage", DIGITS, "needed", "The id of its disk."),
        key(
            "in_sync",
            SWITCH,
            "`false`",
            "With `require_freshest`: whether the node's data is complete.",
        ),
        key(
            "standby",
            OVERRIDDEN,
            "`false`",
            "The node is master only if no other node can be. `quorate standby` and `quorate \
             online` set it.",
        ),
    ],
};

/// One entry of `invites` of cluster.yaml.
pub static INVITES: Mapping = Mapping {
    place: "invites",
    about: "",
    keys: &[
        key("id", "8 digits of 0-9 a-f", "needed", "The public id of the invitation."),
        key(
            "role",
            "`voter`, `witness` or `observer`",
            "`voter`",
            "The role of the node that joins with it.",
        ),
        key("until", TIME, "needed", "When it expires."),
        key("secret", FINGERPRINT, "needed", "The hash of the token's secret."),
        key("name", NAME, "any name", "The name that the node must use."),
        key(
            "approval",
            "`manual`",
            "none is needed",
            "A person must approve the node's key before it becomes more than an observer.",
        ),
    ],
};

/// One entry of `operators` of cluster.yaml.
pub static OPERATORS: Mapping = Mapping {
    place: "operators",
    about: concat!("See ", doc_page!("remote.md"), "."),
    keys: &[
        key("name", NAME, "needed", "The operator's name in the log and in the history."),
        key(
            "permission",
            "`read`, `operate` or `admin`",
            "`read`",
            "Whether the operator may only query, also move mastership, or change everything.",
        ),
        key("key", FINGERPRINT, "needed", "The fingerprint of the operator's key."),
    ],
};

/// The keys of `maintenance`, and of a node's `standby`.
pub static OVERRIDE: Mapping = Mapping {
    place: "maintenance and standby",
    about: "",
    keys: &[
        key("by", "text", NOTHING, "Who set it."),
        key("since", TIME, NOTHING, "Since when."),
        key("until", TIME, "until it is removed", "When it expires."),
        key(
            "stop",
            SWITCH,
            "`false`",
            "For `maintenance`: nothing runs as master on any node meanwhile. `quorate \
             maintenance on --stop` sets it.",
        ),
    ],
};
