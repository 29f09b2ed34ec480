//! Parser for cluster.yaml, the configuration that all nodes share.
//!
//! There are two ways to parse the file. Text that a user wrote is parsed strictly, so unknown keys
//! are errors. Text that the cluster has committed is parsed leniently, because it may come from a
//! later release.
//!
//! Before a user's text is stored, its values are rewritten in their canonical spelling, such as
//! `lan` for `LAN`. The code calls this the "usual" spelling.
//!
//! | function | mode | result |
//! |---|---|---|
//! | `ClusterDocument::parse` | strict | all sections |
//! | `ClusterDocument::committed` | lenient | all sections |
//! | `parse` | strict | the protocol's `ClusterConfig` |
//! | `parse_agreed`, `parse_config` | lenient | the protocol's `ClusterConfig` |
//! | `usual_spelling` | strict | the text to store |
//! | `first_document` | strict | all sections, in canonical spelling |
//! | `document` | strict | the `Document` to replicate |
//!
//! An edit of an existing file takes another way in: see [`super::edited`].
//!
//! All of them go through `read`. This file has the declarations of the keys first, then these
//! functions, and then the parsers of single values. The module `members` validates `nodes`.

mod members;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::durable::{ATTACHMENT_MARK, Document};
use quorate_protocol::membership::{
    ClusterConfig, Election, Failback, MemberRole, OpaqueDocument, Override, Policy,
};
use quorate_protocol::timing::Timing;
use quorate_protocol::types::{ClusterId, Hash, NodeId, Pin, Position, StorageId, Term};
use quorate_system::time_zone;

use self::members::membership;
use super::decode::unix_line_ends;
use super::error::ConfigError;
use super::extension::{self, SectionContext, Sections};
use super::keys::{
    DURATION, File, Key, Mapping, SWITCH, TEXT, Type, ValueType, choice, count, entries, keys,
    mapping, text, whole,
};
use super::masks::{self, refuse_masks};
use super::names::{of_policy, of_role};
use super::operators::{self, Operator};
use super::pending_members::{self, Invite, PendingMembers};
use super::reader::{Field, Respelling, Source, Strictness};
use super::suggest::is_same;
use super::zones::NamedZones;
use super::{YamlText, names, overrides, service, spelling, timing, yaml, yaml_edit};

pub use super::template::{node_line, template};

/// The type of the `term` key, which holds the number of an election round. JSON parsers lose
/// precision above 2^53, so terms must stay below that. The key's limit is only 2^52, which leaves
/// room for later elections to increase the term.
const TERM: Type<u64> = whole(0, 1 << 52);

/// The priority of a node that has no `priority` key.
pub const PRIORITY_DEFAULT: u32 = 100;
/// The default of `failback` under the `lowest-id` policy: how long a preferred node must be up
/// before it gets mastership back.
const FAILBACK_DEFAULT: Duration = Duration::from_mins(2);

const NAME_RULE: &str = "a name has 1 to 64 characters of A-Z a-z 0-9 . _ -";
const ID_HINT: &str = "add a line `id: \"...\"` with 32 hexadecimal digits, for example from \
                       `openssl rand -hex 16`; it must be unique, and never changes";
const KEY_HINT: &str = "`quorate init` on that machine prints the whole line, with key and storage";

const FILE_NAME: &str = "cluster.yaml";

/// Returns the declaration of cluster.yaml, with the keys that this build (full or small) supports.
pub fn file() -> &'static File {
    extension::installed().map_or(&SMALL_FILE, |extension| extension.cluster_file)
}

/// The groups of top-level keys that both the full and the small build read.
pub const CORE_KEYS: [&[Key]; 3] = [TopKeys::KEYS, &[NODES], AccessKeys::KEYS];

/// The declaration of cluster.yaml in the small build, which has no monitoring or web interface.
pub static SMALL_FILE: File = File {
    name: FILE_NAME,
    about: "The cluster configuration, which all nodes share. `quorate init --cluster NAME` \
            prints the first version. The cluster then stores it, `quorate show` prints it, and \
            `quorate set`, `quorate edit` and `quorate apply` change it on all nodes at once. The version that a \
            majority has committed is in force.",
    example: "cluster: shop\n\
              id: \"6f1e8c0d2b3a49587766554433221100\"\n\
              timing: {preset: default, dead_after: 6s}\n\
              election: {policy: priority, failback: 10m}\n\
              nodes:\n  \
                - {id: alpha, address: \"10.0.0.1:9901\", priority: 200,\n     \
                   key: \"SHA256:00112233445566778899aabbccddeeff\
                                00112233445566778899aabbccddeeff\",\n     \
                   storage: \"00112233445566778899aabbccddeeff\"}\n",
    top: &Mapping::new("", &[CORE_KEYS[0], CORE_KEYS[1], CORE_KEYS[2], extension::UNREAD_KEYS]),
};

pub(super) const NAME: Type<NodeId> =
    text("a name of at most 64 of the characters A-Z a-z 0-9 . _ -", named);
pub(super) const FINGERPRINT: Type<Pin> = text("SHA256: and 64 digits of 0-9 a-f", pin);
pub(super) const ROLE: Type<MemberRole> =
    choice![of_role; MemberRole::Voter, MemberRole::Witness, MemberRole::Observer];
const DIGITS: &str = "32 digits of 0-9 a-f";
/// The type of a key that accepts any single value and has no effect.
const IGNORED: Type<()> = Type::new(ValueType::Scalar, |field| field.scalar());

keys! {
    struct TopKeys {
        /// The cluster's name.
        cluster: NodeId = NAME.required("add a line such as `cluster: shop`"),
        /// Distinguishes this cluster from all others; it never changes.
        id: ClusterId = text(DIGITS, cluster_id).required(ID_HINT),
        /// Starts at 1, and increases with each forced recovery by `quorate recover`.
        generation: u64 = whole(1, u64::MAX).or("1"),
        /// A note from `quorate recover`; remove it once all operators have read it.
        forced: Option<Option<String>> = TEXT.parsed_by(forced_note),
        /// A term that was used elsewhere, for example by a recovery: later masters get a higher
        /// term.
        term: u64 = TERM.format("an integer").parsed_by(known_term).or_empty(),
        /// For information only; it has no effect.
        _version as "version": Option<()> = IGNORED,
        /// For information only; it has no effect.
        _updated_at as "updated_at": Option<()> = IGNORED,
        /// For information only; it has no effect.
        _updated_by as "updated_by": Option<()> = IGNORED,
        /// How fast a failed master is replaced, and how long stopping may take.
        timing: Timing = timing::TYPE.or("default"),
        /// Which of the eligible nodes should be master.
        election: ElectionKeys =
            mapping(&ELECTION, |field| ElectionKeys::read(&field.table(&ELECTION)?)).or("{}"),
        /// Mastership moves only on request, or nothing runs as master at all.
        /// `quorate maintenance` sets it.
        maintenance: Option<Override> = overrides::MAINTENANCE.or("false"),
        /// The services that run on no node. `quorate service stop` and `quorate service start`
        /// change it.
        stopped_services: BTreeSet<String> = service::STOPPED.or("[]"),
    }
}

const NODES: Key = entries(&MEMBER, usize::MAX)
    .required("add `nodes:`, followed by one line for each node")
    .key("nodes", "All nodes, one entry each.");

keys! {
    struct AccessKeys {
        /// Open invitations. `quorate invite` adds them, and joining removes them.
        invites: Vec<Invite> = pending_members::INVITES.or("[]"),
        /// The operators who may use `--host` or the web interface. `quorate operator add` and
        /// `quorate operator password` add them.
        operators: Vec<Operator> = operators::LIST.or("[]"),
    }
}

const ELECTION: Mapping = Mapping::new("election", &[ElectionKeys::KEYS]).about("See policies.md.");
const POLICY: Type<Policy> = choice![
    of_policy; Policy::LowestId, Policy::Priority, Policy::Seniority, Policy::Freshest, Policy::Sticky
];

keys! {
    struct ElectionKeys {
        /// Which of the eligible nodes is preferred.
        policy: Policy = POLICY.parsed_by(policy).or("lowest-id"),
        /// The master hands over to a preferred node once that node has been up for this long.
        /// After an operator has moved mastership, the master also waits this long.
        failback: Option<Failback> = DURATION
            .words(&[NEVER, "0"])
            .parsed_by(failback)
            .without("`2m` under `lowest-id`, else `never`"),
        /// With `false`, mastership stays where it is until an operator moves it.
        auto_failover: bool = SWITCH.or("true"),
        /// With `true`, only nodes whose entry has `in_sync: true` can be master.
        require_freshest: bool = SWITCH.or("false"),
        /// How far a candidate's data may lag behind a voter's, in the units of `position`. Beyond
        /// that, the voter rejects the candidate.
        max_lag: Option<u64> = whole(0, u64::MAX).without("the newest copy is preferred"),
        /// How far a candidate's data may lag behind the last known position of the lost master. If
        /// all candidates are further behind, there is no master until that node returns, or until
        /// `quorate transfer NODE --force`.
        max_lag_on_failover: Option<u64> = whole(0, u64::MAX).without("the floor of the position"),
    }
}

const MEMBER: Mapping = Mapping::new("nodes", &[MemberKeys::KEYS]).about(
    "`quorate init` prints the entry of the node it is run on; `quorate node` changes entries. At \
     most nine nodes vote.",
);

keys! {
    struct MemberKeys {
        /// The node's name.
        id: NodeId = NAME.required("give the node a name: `id: alpha`"),
        /// The address that the other nodes connect to.
        address: String = PEER_ADDRESS
            .required("set the address that it listens on: `address: \"10.0.0.1:9901\"`"),
        /// A voter votes and can be master, a witness votes but is never master, and an observer
        /// does neither.
        role: MemberRole = ROLE.or("voter"),
        /// The role that an invited observer gets once it is up to date.
        becomes: Option<MemberRole> =
            choice![of_role; MemberRole::Voter, MemberRole::Witness].without("it keeps its role"),
        /// With `becomes`: the node is promoted only after `quorate approve` of its key.
        approval: bool = pending_members::APPROVAL.or_empty(),
        /// If the election policy uses priorities, the node with the highest priority is preferred.
        priority: u32 = count(0, u32::MAX).or("100"),
        /// The fingerprint of the node's key.
        key: Pin = FINGERPRINT.required(KEY_HINT),
        /// The next key, during a key rotation. `quorate key rotate` sets it.
        next_key: Option<Pin> = FINGERPRINT,
        /// The id of its disk.
        storage: StorageId = text(DIGITS, storage).required(KEY_HINT),
        /// With `require_freshest`: whether the node's data is complete.
        in_sync: bool = SWITCH.or("false"),
        /// The node is master only if no other node can be. `quorate standby` and `quorate online`
        /// set it.
        standby: Option<Override> = overrides::STANDBY.or("false"),
    }
}

/// The type of an address that other nodes connect to. Wildcard addresses are rejected.
pub(super) const PEER_ADDRESS: Type<String> =
    text("an address other than 0.0.0.0 and [::]", |field| {
        field.specific_address().and_then(|_| TEXT.parse(field))
    });

/// A parsed cluster.yaml with all its sections.
#[derive(Debug)]
pub struct ClusterDocument {
    /// The text and the tree from which the other fields were read.
    pub source: YamlText,
    /// The settings that the election and replication protocol depends on.
    pub config: ClusterConfig,
    /// The open invitations, and the observers that wait for promotion.
    pub pending: PendingMembers,
    pub operators: Vec<Operator>,
    /// The sections that configure monitoring and the web interface.
    pub sections: Box<dyn Sections>,
    /// The note that `quorate recover` leaves after a forced recovery, to warn that edits may have
    /// been lost. The note stays until an operator removes it.
    pub forced: Option<String>,
    pub stopped_services: BTreeSet<String>,
    /// The time zones that the file refers to.
    pub zones: NamedZones,
}

impl ClusterDocument {
    /// Parses a cluster.yaml that a user may have written, so unknown keys are errors. `file` is
    /// the file name for error messages.
    pub fn parse(text: &str, file: &str) -> Result<Self, ConfigError> {
        Self::strictly(&YamlText::read(text, file)?, file)
    }

    pub(super) fn strictly(text: &YamlText, file: &str) -> Result<Self, ConfigError> {
        read(text, file, Strictness::Strict).map(|(document, _)| document)
    }

    /// Parses a cluster.yaml that the cluster has committed.
    ///
    /// Keys and values from a later release are ignored, and `config.is_understood` is then false.
    /// In that case this node still stores the file and votes, but does not become master (R44).
    pub fn committed(text: &str) -> Result<Self, ConfigError> {
        Self::leniently(&YamlText::read(text, FILE_NAME)?, FILE_NAME)
    }

    pub(super) fn leniently(text: &YamlText, file: &str) -> Result<Self, ConfigError> {
        read(text, file, Strictness::Lenient).map(|(document, _)| document)
    }

    /// Validates `text`, which has only sections for monitoring, as a part of this file.
    pub fn check_sections(&self, text: &YamlText) -> Result<(), ConfigError> {
        refuse_masks(&masks::restored(text, &self.source, "")?, "")?;
        let source =
            Source::of(text.clone(), "", Strictness::Strict).respelled(spelling::of_document);
        let ClusterConfig { name, members, .. } = &self.config;
        let bytes = self.text().len() + text.text().len();
        let context = SectionContext { cluster: name, members, bytes };
        extension::read_sections(&source.table(file().top)?, &context).map(drop)
    }

    pub fn text(&self) -> &str {
        self.source.text()
    }

    /// Returns the parsed form of `document` without parsing its body again. The result was cached
    /// when this process created or received the document.
    pub fn of(document: &Document) -> &Self {
        let OpaqueDocument(cached) = &document.config.whole;
        let parsed = cached.as_ref().and_then(|it| it.downcast_ref());
        parsed.expect("only the base of a patch lacks its sections")
    }

    /// Converts `self` into the `ClusterConfig` that the protocol uses. The result holds on to
    /// `self`, so that [`Self::of`] can retrieve the other sections later.
    fn into_config(self) -> ClusterConfig {
        let config = self.config.clone();
        ClusterConfig { whole: OpaqueDocument(Some(Arc::new(self))), ..config }
    }

    /// Converts `self`, which must be in canonical spelling, into the `Document` that the cluster
    /// replicates.
    pub fn into_revision(self, position: Position, revision: u64) -> Document {
        let body = Arc::clone(self.source.text());
        let hash = hash(&body);
        let config = Arc::new(self.into_config());
        Document { position, revision, hash, body, config, byline: None, attachment: None }
    }
}

/// Parses a user's text with [`ClusterDocument::parse`], and returns the protocol's configuration.
pub fn parse(text: &str, file: &str) -> Result<ClusterConfig, ConfigError> {
    ClusterDocument::parse(text, file).map(ClusterDocument::into_config)
}

/// Parses a committed cluster.yaml like [`ClusterDocument::committed`], ignoring unknown keys, and
/// returns the protocol's configuration.
pub fn parse_agreed(text: &str, file: &str) -> Result<ClusterConfig, ConfigError> {
    ClusterDocument::leniently(&YamlText::read(text, file)?, file).map(ClusterDocument::into_config)
}

/// Parses a cluster.yaml. The returned `Source` lists the values that must be rewritten because
/// their spelling is not canonical.
fn read<'a>(
    text: &YamlText,
    file: &'a str,
    strictness: Strictness,
) -> Result<(ClusterDocument, Source<'a>), ConfigError> {
    let source = Source::of(text.clone(), file, strictness).respelled(spelling::of_document);
    let table = source.table(self::file().top)?;

    let top = TopKeys::read(&table)?;
    let (members, newcomers) = membership(&table, top.election.require_freshest)?;
    let AccessKeys { invites, operators } = AccessKeys::read(&table)?;

    let bytes = text.text().len();
    let context = SectionContext { cluster: top.cluster.as_str(), members: &members, bytes };
    let sections = extension::read_sections(&table, &context)?;

    // If the file enables monitoring or the web interface, only a node with the full build may
    // become master.
    let is_supported = extension::is_full() || !sections.needs_full_build();

    let ElectionKeys { policy, failback, auto_failover, max_lag, max_lag_on_failover, .. } =
        top.election;
    let failback = failback.unwrap_or(default_failback(policy));
    let config = ClusterConfig {
        name: top.cluster.as_str().into(),
        cluster: top.id,
        generation: top.generation,
        term: Term(top.term),
        timing: top.timing,
        election: Election {
            policy,
            failback,
            is_automatic: auto_failover,
            max_lag,
            max_lag_on_failover,
        },
        members,
        maintenance: top.maintenance,
        is_monitoring: sections.is_monitoring(),
        is_understood: is_supported && source.is_understood(),
        whole: OpaqueDocument(None),
    };

    let pending = PendingMembers { invites, newcomers };
    let forced = top.forced.flatten();
    let document = ClusterDocument {
        source: text.clone(),
        config,
        pending,
        operators,
        sections,
        forced,
        stopped_services: top.stopped_services,
        zones: source.zones.take(),
    };
    Ok((document, source))
}

/// Validates `text`, and rewrites its checks, contacts and maintenance windows in their canonical
/// [`spelling`]. Also returns the values of the other sections that are not in that spelling.
pub(super) fn with_usual_entries(
    text: &YamlText,
    file: &str,
) -> Result<(ClusterDocument, Vec<Respelling>), ConfigError> {
    let (document, source) = read(text, file, Strictness::Strict)?;
    let Some(usual) = source.usual_text().transpose()? else {
        return Ok((document, source.into_respellings()));
    };

    // Other nodes read the text without normalizing it. If a second round would change it further,
    // read it as they do, so that all nodes get the same result.
    let (document, source) = read(&usual, file, Strictness::Strict)?;
    let document = match source.usual_text() {
        None => document,
        Some(_) => ClusterDocument::leniently(&usual, file)?,
    };
    Ok((document, source.into_respellings()))
}

/// Returns `text` with Unix line endings and with every value in its canonical spelling. The rest
/// of the text is unchanged.
///
/// With Unix line endings, the hash of cluster.yaml does not depend on the system on which it was
/// edited.
pub fn usual_spelling(text: &str, file: &str) -> Result<String, ConfigError> {
    normalized(&user_text(text, file)?, file).map(|document| document.text().to_owned())
}

/// Parses a user's cluster.yaml as YAML, after undoing what other programs may have done to it.
pub(super) fn user_text(text: &str, file: &str) -> Result<YamlText, ConfigError> {
    // Restore Unix line endings, and restore the key `on`, which a YAML 1.1 tool rewrites as `true`.
    let text = yaml::restore_on_key(unix_line_ends(text.to_owned()));

    // The cluster replicates some internal data in a YAML comment that starts with
    // `ATTACHMENT_MARK` (R78). The user may have copied that line into `text` from a stored file.
    // Remove it.
    let is_text = |line: &&str| !line.starts_with(ATTACHMENT_MARK);
    let text: String = text.split_inclusive('\n').filter(is_text).collect();
    YamlText::read(&text, file)
}

/// Reads `text` strictly, and returns the document to store, with every value in its canonical
/// spelling.
pub(super) fn normalized(text: &YamlText, file: &str) -> Result<ClusterDocument, ConfigError> {
    let (document, respellings) = with_usual_entries(text, file)?;
    refuse_masks(text, file)?;
    let Some(first) = respellings.first() else { return Ok(document) };

    // Rewrite the remaining values, such as `LAN` for `lan`. The result must have the same
    // configuration, and no value that is left to rewrite. Otherwise ask the user to correct the
    // first value.
    if let Some(usual) = yaml_edit::respell(&document.source, &respellings)
        && let Ok((respelled, remaining)) = with_usual_entries(&usual, file)
        && respelled.config == document.config
        && remaining.is_empty()
    {
        return Ok(respelled);
    }
    Err(first.problem(&document.source, file))
}

/// Parses a user's cluster.yaml, and builds the `Document` that the cluster replicates. The
/// document gets the given `position` and `revision`. Its body is `text`, normalized by
/// [`usual_spelling`].
pub fn document(
    text: &str,
    file: &str,
    position: Position,
    revision: u64,
) -> Result<Document, ConfigError> {
    Ok(normalized(&user_text(text, file)?, file)?.into_revision(position, revision))
}

/// Parses the file from which a user founds a cluster. No secret is stored yet, so it must not have
/// even a part of a mask.
pub fn first_document(text: &str, file: &str) -> Result<ClusterDocument, ConfigError> {
    let nothing = YamlText::read("", file)?;
    let document = normalized(&masks::restored(&user_text(text, file)?, &nothing, file)?, file)?;
    document.zones.check("", &document.source, file, time_zone::is_unknown)?;
    super::pasted::refuse_new(&document.source, None, file)?;
    Ok(document)
}

/// Parses a cluster.yaml that was read from the state file or received from a peer.
pub fn parse_config(body: &str) -> Result<ClusterConfig, String> {
    parse_agreed(body, "cluster.yaml").map_err(|problem| problem.to_string())
}

/// Returns the SHA-256 hash of `body`, which is usually the text of cluster.yaml.
pub fn hash(body: &str) -> Hash {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, body.as_bytes());
    Hash(digest.as_ref().try_into().expect("a SHA-256 has 32 bytes"))
}

/// Parses the key `forced`, which holds the note that `quorate recover` leaves in cluster.yaml.
/// Returns `None` if the value is a number, a boolean or null. A list or a mapping is an error.
fn forced_note(field: &Field<'_>) -> Result<Option<String>, ConfigError> {
    field.scalar().map(|()| field.as_text().map(str::to_owned))
}

fn known_term(field: &Field<'_>) -> Result<u64, ConfigError> {
    // A stored file may contain an invalid `term`, from a release that did not validate it. Treat
    // that value as 0. In a user's new text, it is an error.
    TERM.parse(field).or_else(|error| if field.is_committed() { Ok(0) } else { Err(error) })
}

/// Parses the name of a cluster or a node.
pub(super) fn named(field: &Field<'_>) -> Result<NodeId, ConfigError> {
    let text = field.text()?;
    NodeId::new(text).ok_or_else(|| {
        field.problem(format!("`{}` is not a valid name", text.escape_debug())).hint(NAME_RULE)
    })
}

fn cluster_id(field: &Field<'_>) -> Result<ClusterId, ConfigError> {
    let id = ClusterId::from_hex(field.hex()?);
    id.ok_or_else(|| field.problem(format!("`id` must be {DIGITS}")).hint(ID_HINT))
}

/// Parses `policy`. In a committed file, an unknown policy from a later release counts as
/// `lowest-id`.
fn policy(field: &Field<'_>) -> Result<Policy, ConfigError> {
    let is_known = field.as_text().is_some_and(|word| names::policy(word).is_some());
    if !is_known && field.ignores_unknown() {
        return Ok(Policy::LowestId);
    }
    POLICY.parse(field)
}

/// Returns the default of `failback` under `policy`.
fn default_failback(policy: Policy) -> Failback {
    match policy {
        Policy::LowestId => Failback::After(FAILBACK_DEFAULT),
        Policy::Priority | Policy::Seniority | Policy::Freshest | Policy::Sticky => Failback::Never,
    }
}

/// The value of `failback` that disables failback.
const NEVER: &str = "never";

/// Parses `failback`, which is a duration, `0` without a unit, or `never`.
fn failback(field: &Field<'_>) -> Result<Failback, ConfigError> {
    match field.as_text() {
        Some(word) if is_same(word, NEVER) => field.word(&[NEVER]).map(|_| Failback::Never),
        Some("0") => Ok(Failback::After(Duration::ZERO)),
        _ if field.is_zero() => Ok(Failback::After(Duration::ZERO)),
        _ if field.is_off() => {
            let problem = field.problem("`failback` is a duration, not a switch");
            Err(problem.hint("to turn failback off, write `never`"))
        }
        _ => field.duration().map(Failback::After).map_err(|problem| match problem.hint {
            Some(_) => problem,
            None => problem.hint("`never` and 0 are allowed too"),
        }),
    }
}

fn pin(field: &Field<'_>) -> Result<Pin, ConfigError> {
    let pin = field.text()?.strip_prefix("SHA256:").and_then(Pin::from_hex);
    let rule = || format!("{} must be `SHA256:` and 64 digits of 0-9 a-f", field.name());
    pin.ok_or_else(|| field.problem(rule()).hint(KEY_HINT))
}

fn storage(field: &Field<'_>) -> Result<StorageId, ConfigError> {
    let storage = StorageId::from_hex(field.hex()?);
    storage.ok_or_else(|| field.problem(format!("`storage` must be {DIGITS}")).hint(KEY_HINT))
}
