//! The state of a server's data, from INFO and from the key of the epoch, and how copies rank.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::kept_dump::KeptDump;

/// The number of low bits of a position that hold the replication offset.
const OFFSET_BITS: u32 = 44;
/// The least position of a server that has ever been promoted.
pub(super) const FIRST_EPOCH: u64 = 1 << OFFSET_BITS;
const HALF_EPOCH: u64 = 1 << (OFFSET_BITS - 1);
/// Stands for the offset that the last primary has forgotten. It is above those of its replicas, and
/// more than any `max_lag` below every copy of the next epoch.
const LAST_PRIMARY_OFFSET: u64 = HALF_EPOCH - (1 << 32);
/// The epoch grows as the term does, so that two promotions of the same data differ. But a recovery
/// raises the term by more than a position can hold.
const EPOCH_STEP_MAX: u64 = 100;
const EPOCH_DIGITS_MAX: usize = 6;
const TERM_DIGITS_MAX: usize = 18;
/// How much later than another server a server may start without losing what it has saved.
const LATE_START_MAX: Duration = Duration::from_mins(2);

/// One server's copy of the data.
pub struct Dataset {
    pub info: ServerInfo,
    pub mark: EpochMark,
}

impl Dataset {
    /// Returns the epoch and the offset as one number, which is 0 for an empty server. Keys count
    /// too, because a server that has never had a replica has the offset 0.
    pub(crate) fn progress(&self) -> u64 {
        let base = (self.mark.epoch << OFFSET_BITS) + u64::from(self.info.has_keys);
        base.saturating_add(self.info.offset)
    }

    /// Returns the position of `node`, which has this copy.
    pub fn position(&self, node: &str) -> u64 {
        if !self.info.has_forgotten_offset || self.mark.epoch == 0 {
            return self.progress();
        }
        // A replica may lack any number of writes, so it ranks beyond any `max_lag` below the other
        // copies of its epoch.
        let start = (self.mark.epoch << OFFSET_BITS) + u64::from(self.info.has_keys);
        if self.ranks_first(node) { start + LAST_PRIMARY_OFFSET } else { start - HALF_EPOCH }
    }

    /// Returns whether `node` was the last primary, and has forgotten its offset.
    pub(super) fn ranks_first(&self, node: &str) -> bool {
        self.info.has_forgotten_offset && self.mark.epoch != 0 && !self.was_replica(node)
    }

    /// Returns `Greater` if this copy is newer than `other`, and `None` if their order is unknown.
    pub(super) fn compare(&self, other: &Self) -> Option<Ordering> {
        if self.promotion() != other.promotion() {
            return Some(self.promotion().cmp(&other.promotion()));
        }

        let by_offset = self.progress().cmp(&other.progress());
        match (self.info.has_forgotten_offset, other.info.has_forgotten_offset) {
            (false, false) => Some(by_offset),
            // Before the first promotion, the operator chooses the copy by choosing the master.
            _ if self.mark.epoch == 0 => Some(by_offset),
            // Both have loaded the same dump, as after a restore.
            (true, true) if self.info.sizes == other.info.sizes => Some(Ordering::Equal),
            _ => None,
        }
    }

    /// Returns whether the server of `node` was the primary of its epoch, and has not gone back to a
    /// snapshot since.
    pub(super) fn has_whole_epoch(&self, node: &str) -> bool {
        self.mark.node == node && (self.info.has_aof || !self.info.may_have_restarted)
    }

    /// Returns whether the server of `node` has only just started, and another server may have saved
    /// more. `last_write` is the position of its latest write before the restart, if that is known.
    ///
    /// Its uptime is a difference of times of day, and a machine without a battery sets its clock
    /// after the boot. The uptime of the machine, `since_boot`, does not jump.
    pub(crate) fn awaits_silent_servers(
        &self,
        node: &str,
        since_boot: Duration,
        last_write: Option<u64>,
    ) -> bool {
        let may_lack_writes = match last_write {
            Some(write) if self.progress() < write => !self.has_whole_epoch(node),
            // Before the first promotion, the operator chooses the copy by choosing the master.
            _ if self.mark.epoch == 0 => false,
            Some(_) => self.was_replica(node),
            None => !self.has_whole_epoch(node),
        };
        let uptime = u64::try_from(self.info.uptime_s).map_or(since_boot, Duration::from_secs);
        may_lack_writes && uptime.min(since_boot) < LATE_START_MAX
    }

    /// Returns why the dump of `node` is kept if the copy of `master` replaces it. `None` means that
    /// the master has all its writes. `master` is `None` if that server does not answer.
    pub(crate) fn reason_to_keep(&self, node: &str, master: Option<&Self>) -> Option<KeptDump> {
        if !self.info.has_keys {
            return None;
        }
        let Some(master) = master else { return Some(KeptDump::Doubtful) };

        if self.info.replication_id == master.info.former_replication_id {
            if Some(self.info.offset) < master.info.fork_offset {
                return None;
            }
            // A server that has stayed up may have its last writes only in memory.
            let is_newer = self.was_replica(node) && self.info.may_have_restarted;
            return Some(if is_newer { KeptDump::Newer } else { KeptDump::Doubtful });
        }

        let is_contained = self.promotion() == master.promotion()
            && self.mark.epoch != 0
            && (master.info.is_primary || self.compare(master).is_some_and(Ordering::is_le));
        (!is_contained).then_some(KeptDump::Doubtful)
    }

    fn promotion(&self) -> (u64, u64) {
        (self.mark.epoch, self.mark.term)
    }

    fn was_replica(&self, node: &str) -> bool {
        self.mark.epoch != 0 && self.mark.node != node
    }
}

/// The record of the last promotion, written as `EPOCH TERM NODE`. Epoch 0 means that there is none.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct EpochMark {
    epoch: u64,
    term: u64,
    node: String,
}

impl EpochMark {
    /// Parses the value of the key. Any client can write that key, so its form is checked.
    pub fn parse(value: &str) -> Option<Self> {
        let words: Vec<&str> = value.lines().next()?.split_ascii_whitespace().collect();
        let [epoch, term, node] = words[..] else { return None };

        let epoch = decimal(epoch, EPOCH_DIGITS_MAX).filter(|epoch| *epoch != 0)?;
        Some(Self { epoch, term: decimal(term, TERM_DIGITS_MAX)?, node: node.to_owned() })
    }

    /// Returns the mark for the promotion of `node` in `term`.
    pub(crate) fn next(&self, term: u64, node: &str) -> Self {
        let step = term.saturating_sub(self.term).clamp(1, EPOCH_STEP_MAX);
        let node = if node.is_empty() { "-" } else { node };
        Self { epoch: self.epoch + step, term, node: node.to_owned() }
    }
}

impl fmt::Display for EpochMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.epoch, self.term, self.node)
    }
}

/// Parses a number without a sign or leading zeros.
fn decimal(text: &str, digits_max: usize) -> Option<u64> {
    let number: u64 = text.parse().ok()?;
    (text.len() <= digits_max && number.to_string() == text).then_some(number)
}

/// What the recipe needs of the reply to INFO (`genRedisInfoString` in server.c).
pub struct ServerInfo {
    /// Differs for each start of a server.
    pub(super) run_id: String,
    pub(super) is_primary: bool,
    pub(super) is_loading: bool,
    /// Whether a replica is receiving a full copy.
    pub(super) is_copying: bool,
    /// The host that a replica follows, as it was given to REPLICAOF.
    pub(super) primary: Option<String>,
    pub(super) has_link: bool,
    /// Whether a replica has had no link since its start or its last promotion.
    pub(super) awaits_first_link: bool,
    /// Like `awaits_first_link`, but not for a demoted primary, which keeps the backlog that it has
    /// had for its replicas.
    pub(super) may_have_restarted: bool,
    /// A replica takes its offset from an RDB file, but not from an AOF (`loadDataFromDisk` in
    /// server.c). `slave_repl_offset` is then 1. `offset` is 0, or with Redis 8 an estimate that
    /// omits pings and PUBLISH (`updateReplOffsetAndResetEndOffset` in aof.c).
    pub(super) has_forgotten_offset: bool,
    has_aof: bool,
    /// Whether the last attempt to write an RDB file or an AOF has failed.
    pub(super) has_disk_error: bool,
    /// Whether a connected replica has not confirmed all writes.
    pub(crate) has_lagging_replica: bool,
    /// Names the history of the data. A promotion begins a new one.
    pub(super) replication_id: String,
    /// The history that the present one continues, and the first offset that differs from it
    /// (`shiftReplicationId` in replication.c).
    pub(super) former_replication_id: String,
    fork_offset: Option<u64>,
    has_keys: bool,
    /// The size of the AOF, and the number of keys in each database.
    sizes: Vec<String>,
    offset: u64,
    /// Negative if the clock has been set back.
    uptime_s: i64,
}

impl ServerInfo {
    /// Returns `None` if a field that every server reports is missing or malformed.
    pub fn parse(reply: &str) -> Option<Self> {
        let fields = Fields(reply.lines().filter_map(|line| line.split_once(':')).collect());
        let offset = fields.number("master_repl_offset")?;
        let caught_up = format!(",offset={offset},");
        let awaits_first_link = fields.text("master_link_down_since_seconds") == Some("-1");
        let is_database =
            |name: &str, value: &str| name.starts_with("db") && value.starts_with("keys=");
        let sizes = fields
            .0
            .iter()
            .filter(|(name, value)| *name == "aof_current_size" || is_database(name, value));

        Some(Self {
            run_id: fields.text("run_id")?.to_owned(),
            is_primary: fields.text("role")? == "master",
            is_loading: fields.text("loading")? != "0",
            is_copying: fields.text("master_sync_in_progress") == Some("1"),
            primary: fields.text("master_host").map(str::to_owned),
            has_link: fields.text("master_link_status") == Some("up"),
            awaits_first_link,
            may_have_restarted: awaits_first_link
                && fields.text("repl_backlog_active") != Some("1"),
            has_forgotten_offset: awaits_first_link
                && fields.text("slave_repl_offset") == Some("1"),
            has_aof: fields.text("aof_enabled") == Some("1"),
            has_disk_error: fields.any(|name, value| name.ends_with("_status") && value == "err"),
            has_lagging_replica: fields.any(|name, value| {
                let is_online = name.starts_with("slave") && value.contains("state=online");
                is_online && !value.contains(&caught_up)
            }),
            replication_id: fields
                .text("master_replid")
                .filter(|id| Self::is_replication_id(id))?
                .to_owned(),
            former_replication_id: fields.text("master_replid2").unwrap_or_default().to_owned(),
            fork_offset: fields.number("second_repl_offset"),
            has_keys: fields.any(is_database),
            sizes: sizes
                .filter_map(|(_, value)| value.split(',').next())
                .map(str::to_owned)
                .collect(),
            offset,
            uptime_s: fields.number("uptime_in_seconds")?,
        })
    }

    /// Returns whether `text` has the form of a replication id, which is safe in the name of a file.
    pub(super) fn is_replication_id(text: &str) -> bool {
        text.len() == 40 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

/// The names and values of the reply to INFO.
struct Fields<'a>(Vec<(&'a str, &'a str)>);

impl Fields<'_> {
    fn text(&self, wanted: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| *name == wanted).map(|(_, value)| *value)
    }

    fn number<T: FromStr>(&self, wanted: &str) -> Option<T> {
        self.text(wanted)?.parse().ok()
    }

    fn any(&self, matches: impl Fn(&str, &str) -> bool) -> bool {
        self.0.iter().any(|(name, value)| matches(name, value))
    }
}
