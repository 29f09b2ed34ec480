//! Parser for cluster.yaml, the document that all nodes share.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::durable::{ATTACHMENT_MARK, Document};
use quorate_protocol::membership::{
    ClusterConfig, Election, Failback, Member, MemberRole, Membership, MembershipError,
    OpaqueDocument, Override, Policy, VOTERS_MAX,
};
use quorate_protocol::timing::Timing;
use quorate_protocol::types::{ClusterId, Hash, NodeId, Pin, Position, StorageId, Term};

use super::decode::unix_line_ends;
use super::error::ConfigError;
use super::extension::{self, SectionContext, Sections};
use super::keys::{
    DURATION, File, Key, Mapping, SWITCH, TEXT, Type, ValueType, choice, count, entries, keys,
    mapping, text, whole,
};
use super::masks::refuse_masks;
use super::names::{of_policy, of_role};
use super::operators::{self, Operator};
use super::pending_members::{self, Invite, PendingMember, PendingMembers};
use super::reader::{Field, Requirement, Source, Strictness, Table};
use super::suggest::is_same;
use super::zones::NamedZones;
use super::{names, overrides, service, spelling, timing, yaml, yaml_edit};

pub use super::template::{node_line, template};

/// JSON parsers represent integers up to twice this maximum exactly.
const TERM: Type<u64> = whole(0, 1 << 52);

/// Priority of a node whose entry has none.
pub const PRIORITY_DEFAULT: u32 = 100;
/// How long a better node must be up under `lowest-id` before it gets mastership back.
const FAILBACK_DEFAULT: Duration = Duration::from_secs(120);

const NAME_RULE: &str = "a name has 1 to 64 characters of A-Z a-z 0-9 . _ -";
const ID_HINT: &str = "add a line `id: \"...\"` with 32 hexadecimal digits, for example from \
                       `openssl rand -hex 16`; it must be unique, and never changes";
const KEY_HINT: &str = "`quorate init` on that machine prints the whole line, with key and storage";

const FILE_NAME: &str = "cluster.yaml";

/// cluster.yaml with the keys of this build.
pub fn file() -> &'static File {
    extension::installed().map_or(&SMALL_FILE, |extension| extension.cluster_file)
}

/// The top-level keys that every build reads.
pub const CORE_KEYS: [&[Key]; 3] = [TopKeys::KEYS, &[NODES], AccessKeys::KEYS];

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
        forced: Option<Option<String>> = TEXT.parsed_by(note),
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
        max_lag: Option<u64> = whole(0, u64::MAX).without("no limit"),
        /// How far a candidate's data may lag behind the last known position of the lost master. If
        /// all candidates are further behind, there is no master until that node returns, or until
        /// `quorate transfer NODE --force`.
        max_lag_on_failover: Option<u64> = whole(0, u64::MAX).without("no limit"),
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

pub(super) const PEER_ADDRESS: Type<String> =
    text("an address other than 0.0.0.0 and [::]", |field| {
        field.specific_address().and_then(|_| TEXT.parse(field))
    });

/// All sections of a cluster.yaml.
#[derive(Debug)]
pub struct ClusterDocument {
    /// What the protocol depends on.
    pub config: ClusterConfig,
    pub pending: PendingMembers,
    pub operators: Vec<Operator>,
    /// Monitoring and the web interface.
    pub sections: Box<dyn Sections>,
    /// The note that a forced recovery left, until it is removed. It warns that edits may be missing.
    pub forced: Option<String>,
    pub stopped_services: BTreeSet<String>,
    /// Its newest key or value, unless all releases understand it.
    pub requirement: Option<Requirement>,
    pub zones: NamedZones,
}

impl ClusterDocument {
    /// Parses a text that a person may have written. `file` is its name in error messages.
    pub fn parse(text: &str, file: &str) -> Result<Self, ConfigError> {
        read(text, file, Strictness::Strict).map(|(document, _)| document)
    }

    /// Parses a document that the cluster committed. What only a later release knows is ignored,
    /// and `config.is_understood` is then false: this node stores such a document and votes for it,
    /// but does not become master with it (R44).
    pub fn committed(text: &str) -> Result<Self, ConfigError> {
        read(text, FILE_NAME, Strictness::Lenient).map(|(document, _)| document)
    }

    /// What the body of `document` was parsed into when this process got it.
    pub fn of(document: &Document) -> &Self {
        let whole = document.config.whole.0.as_ref().and_then(|whole| whole.downcast_ref());
        whole.expect("only the base of a patch lacks its sections")
    }

    /// The protocol's part, which carries all the rest for [`Self::of`].
    fn into_config(self) -> ClusterConfig {
        let config = self.config.clone();
        ClusterConfig { whole: OpaqueDocument(Some(Arc::new(self))), ..config }
    }
}

/// The `config` of [`ClusterDocument::parse`].
pub fn parse(text: &str, file: &str) -> Result<ClusterConfig, ConfigError> {
    ClusterDocument::parse(text, file).map(ClusterDocument::into_config)
}

/// The `config` of [`ClusterDocument::committed`].
pub fn parse_agreed(text: &str, file: &str) -> Result<ClusterConfig, ConfigError> {
    read(text, file, Strictness::Lenient).map(|(document, _)| document.into_config())
}

/// The document, and its source with what earlier releases reject as it is written.
fn read<'a>(
    text: &'a str,
    file: &'a str,
    strictness: Strictness,
) -> Result<(ClusterDocument, Source<'a>), ConfigError> {
    let source = Source::read(text, file, strictness)?.respelled(spelling::of_document);
    let table = source.table(self::file().top)?;
    let top = TopKeys::read(&table)?;
    let (members, newcomers) = membership(&table, top.election.require_freshest)?;
    let AccessKeys { invites, operators } = AccessKeys::read(&table)?;
    let context =
        SectionContext { cluster: top.cluster.as_str(), members: &members, bytes: text.len() };
    let sections = extension::read_sections(&table, &context)?;
    let is_supported = extension::is_full() || !sections.needs_full_build();
    let ElectionKeys { policy, failback, auto_failover, max_lag, max_lag_on_failover, .. } =
        top.election;
    let failback = failback.unwrap_or(failback_of(policy));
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
        config,
        pending,
        operators,
        sections,
        forced,
        stopped_services: top.stopped_services,
        requirement: source.requirement(),
        zones: source.zones.take(),
    };
    Ok((document, source))
}

/// The valid `text` with the usual [`spelling`] of its checks, contacts and windows.
pub(super) fn with_usual_entries(text: &str, file: &str) -> Result<String, ConfigError> {
    read(text, file, Strictness::Strict)?.1.usual_text().unwrap_or_else(|| Ok(text.to_owned()))
}

/// `text` as all releases read it: with the line ends of Unix, and with each value in its usual
/// spelling. So the hash of a document does not depend on the host that a person typed it on, and
/// members of an earlier release understand it. Everything else stays as it is.
pub fn usual_spelling(text: &str, file: &str) -> Result<String, ConfigError> {
    spelled(text, file).map(|(text, _)| text)
}

fn spelled(text: &str, file: &str) -> Result<(String, ClusterDocument), ConfigError> {
    let text = yaml::restore_on(unix_line_ends(text.to_owned()));
    // A text that an earlier release has shown contains the attachment of that time (R78).
    let is_text = |line: &&str| !line.starts_with(ATTACHMENT_MARK);
    let text: String = text.split_inclusive('\n').filter(is_text).collect();
    let (parsed, source) = read(&text, file, Strictness::Strict)?;
    refuse_masks(&text, file)?;
    let (text, unusual) = match source.usual_text().transpose()? {
        Some(usual) => {
            let unusual = read(&usual, file, Strictness::Strict)?.1.into_respellings();
            (usual, unusual)
        }
        None => (text.clone(), source.into_respellings()),
    };
    let Some(first) = unusual.first() else { return Ok((text, parsed)) };
    let usual = yaml_edit::respell(&text, &unusual).filter(|usual| {
        // Earlier releases read a text in which no value needs another spelling.
        let again = read(usual, file, Strictness::Strict);
        again.is_ok_and(|(same, rest)| {
            same.config == parsed.config && rest.into_respellings().is_empty()
        })
    });
    match usual {
        Some(usual) => Ok((usual, parsed)),
        None => Err(first.problem(&text, file)),
    }
}

/// Parses a cluster.yaml, which a person may have written, as the document at `position`. Its body
/// is the text in its [`usual_spelling`].
pub fn document(
    text: &str,
    file: &str,
    position: Position,
    revision: u64,
) -> Result<Document, ConfigError> {
    document_and_zones(text, file, position, revision).map(|(document, _)| document)
}

/// The same, and the time zones that it names.
pub fn document_and_zones(
    text: &str,
    file: &str,
    position: Position,
    revision: u64,
) -> Result<(Document, NamedZones), ConfigError> {
    let (text, ClusterDocument { zones, .. }) = spelled(text, file)?;
    // The stored text is read as every other node reads it, not as it was typed.
    let config = parse_agreed(&text, file)?;
    let hash = hash(&text);
    let body = text.into();
    let config = Arc::new(config);
    Ok((Document { position, revision, hash, body, config, byline: None, attachment: None }, zones))
}

fn note(field: &Field<'_>) -> Result<Option<String>, ConfigError> {
    field.scalar().map(|()| field.as_text().map(str::to_owned))
}

fn known_term(field: &Field<'_>) -> Result<u64, ConfigError> {
    // Earlier releases accepted anything here.
    TERM.parse(field).or_else(|error| if field.is_committed() { Ok(0) } else { Err(error) })
}

/// SHA-256 of a document's body.
pub fn hash(body: &str) -> Hash {
    let digest = ring::digest::digest(&ring::digest::SHA256, body.as_bytes());
    Hash(digest.as_ref().try_into().expect("a SHA-256 has 32 bytes"))
}

/// The name of a cluster or node.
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

fn policy(field: &Field<'_>) -> Result<Policy, ConfigError> {
    let is_known = field.as_text().is_some_and(|word| names::policy(word).is_some());
    if !is_known && field.ignores_unknown() {
        return Ok(Policy::LowestId);
    }
    POLICY.parse(field)
}

/// Failback of a document that does not set it.
fn failback_of(policy: Policy) -> Failback {
    match policy {
        Policy::LowestId => Failback::After(FAILBACK_DEFAULT),
        Policy::Priority | Policy::Seniority | Policy::Freshest | Policy::Sticky => Failback::Never,
    }
}

/// Value of `failback` if the master stays.
const NEVER: &str = "never";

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

fn membership(
    table: &Table<'_>,
    needs_freshest: bool,
) -> Result<(Membership, Vec<PendingMember>), ConfigError> {
    let nodes = table.required(&NODES)?;
    let items = nodes.items().map_err(|problem| {
        problem.hint("below `nodes:`, write one line `  - {id: ..., address: ...}` for each node")
    })?;
    let lines = items.iter().map(|item| item.table(&MEMBER)).collect::<Result<Vec<_>, _>>()?;
    let mut members = Vec::new();
    let mut newcomers = Vec::new();
    for line in &lines {
        let keys = MemberKeys::read(line)?;
        newcomers.extend(keys.newcomer(line)?);
        members.push(keys.member(needs_freshest));
    }
    refuse_shared_addresses(&lines, &members)?;
    let membership = Membership::new(members.clone()).map_err(|error| match error {
        MembershipError::SameName(index) => {
            repeated(&lines, &members, index, "id", |a, b| a.id == b.id)
                .hint("ids must be unique: rename or remove one")
        }
        MembershipError::SameKey(index) => repeated_key(&lines, &members, index)
            .hint("keys must be unique: was a machine cloned, or a line copied?"),
        MembershipError::SameStorage(index) => {
            repeated(&lines, &members, index, "storage", |a, b| a.storage == b.storage)
                .hint("storage ids must be unique: was a machine cloned, or a line copied?")
        }
        MembershipError::NobodyMayLead if needs_freshest => nodes
            .problem("no voter here has complete data (`require_freshest: true`)")
            .hint("add `in_sync: true` to the line of each node whose data is complete"),
        MembershipError::NobodyMayLead => nodes
            .problem("no node here can be master")
            .hint("list at least one voter; three tolerate the failure of one"),
        MembershipError::TooManyVoters => {
            let votes = members.iter().filter(|member| member.votes()).count();
            let tenth = members.iter().enumerate().filter(|(_, m)| m.votes()).nth(VOTERS_MAX);
            let message = format!("{votes} nodes vote, but at most {VOTERS_MAX} may");
            tenth
                .map_or_else(
                    || nodes.problem(&*message),
                    |(index, _)| items[index].problem(&*message),
                )
                .hint("remove some: five voters already tolerate the failure of any two")
        }
    })?;
    Ok((membership, newcomers))
}

impl MemberKeys {
    fn member(self, needs_freshest: bool) -> Member {
        Member {
            id: self.id,
            address: self.address.into(),
            role: self.role,
            priority: self.priority,
            pin: self.key,
            next_pin: self.next_key,
            storage: self.storage,
            is_in_sync: self.in_sync || !needs_freshest,
            standby: self.standby,
        }
    }

    /// The promotion that the entry asks for, if it does.
    fn newcomer(&self, line: &Table<'_>) -> Result<Option<PendingMember>, ConfigError> {
        match self.becomes {
            None if self.approval => {
                Err(line.problem_with("approval", "`approval` is valid only with `becomes`"))
            }
            Some(_) if self.role != MemberRole::Observer => Err(line
                .problem_with("becomes", "only an observer can have `becomes`")
                .hint("remove `becomes`, or write `role: observer`")),
            becomes => Ok(becomes.map(|becomes| PendingMember {
                id: self.id.clone(),
                becomes,
                is_approved: !self.approval,
            })),
        }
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

/// Two nodes at the same address could not both be reached (H67).
fn refuse_shared_addresses(lines: &[Table<'_>], members: &[Member]) -> Result<(), ConfigError> {
    let same = |a: &Member, b: &Member| a.address.eq_ignore_ascii_case(&b.address);
    let is_later = |index: &usize| members[..*index].iter().any(|m| same(m, &members[*index]));
    (0..members.len()).find(is_later).map_or(Ok(()), |index| {
        Err(repeated(lines, members, index, "address", same).hint("addresses must be unique"))
    })
}

/// The error for the member at `index` that has a key of an earlier one, or the same key twice.
fn repeated_key(lines: &[Table<'_>], members: &[Member], index: usize) -> ConfigError {
    let is_next = |pin: Pin| members[index].next_pin == Some(pin);
    if is_next(members[index].pin) {
        return lines[index].problem(format!("node {} has the same key twice", index + 1));
    }
    let is_of_next = members[..index].iter().any(|earlier| earlier.pins().any(is_next));
    let key = if is_of_next { "next_key" } else { "key" };
    repeated(lines, members, index, key, |a, b| a.pins().any(|pin| b.pins().any(|p| p == pin)))
}

/// The error for the member at `index` that has the same `key` as an earlier one.
fn repeated(
    lines: &[Table<'_>],
    members: &[Member],
    index: usize,
    key: &str,
    same: impl Fn(&Member, &Member) -> bool,
) -> ConfigError {
    let earlier = members[..index].iter().position(|member| same(member, &members[index]));
    let whose = earlier.map_or_else(String::new, |first| {
        format!(" as node {} (`{}`)", first + 1, members[first].id)
    });
    lines[index].problem_with(key, format!("node {} has the same `{key}`{whose}", index + 1))
}

/// Parses the documents of the state file and of peers.
pub fn parse_config(body: &str) -> Result<ClusterConfig, String> {
    parse_agreed(body, "cluster.yaml").map_err(|problem| problem.to_string())
}
