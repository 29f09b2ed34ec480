//! The state of a server's data, from INFO and from the key of the epoch, and how copies rank.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The number of low bits of a position that hold the replication offset.
const OFFSET_BITS: u32 = 44;
/// The epoch grows as the term does, so that two promotions of the same data differ. But a recovery
/// raises the term by more than a position can hold.
const EPOCH_STEP_MAX: u64 = 100;
const EPOCH_DIGITS_MAX: usize = 6;
const TERM_DIGITS_MAX: usize = 18;
/// How much later than a former replica the last primary may start without losing what it has saved.
const LATE_START_MAX: Duration = Duration::from_secs(120);

/// One server's copy of the data.
pub(crate) struct Dataset {
    pub(crate) info: ServerInfo,
    pub(crate) mark: EpochMark,
}

impl Dataset {
    /// Returns a number that is higher for newer data, and 0 for an empty server. Keys count too: a
    /// server that has loaded an AOF, or never had a replica, has the offset 0.
    pub(crate) fn progress(&self) -> u64 {
        let base = (self.mark.epoch << OFFSET_BITS) + u64::from(self.info.has_keys);
        base.saturating_add(self.info.offset)
    }

    /// Returns the position of `node`, which has this copy.
    pub(crate) fn position(&self, node: &str) -> u64 {
        // A replica takes its offset from its RDB file, but not from an AOF (`loadDataFromDisk` in
        // server.c). It may then lack any number of writes, so it ranks half an epoch below the
        // last primary, beyond any `max_lag`.
        let has_forgotten_offset = self.info.offset == 0 && self.info.awaits_first_link;
        if has_forgotten_offset && self.was_replica(node) {
            return self.progress() - (1 << (OFFSET_BITS - 1));
        }
        self.progress()
    }

    /// Returns whether the server of `node` was a replica, and has only just started.
    ///
    /// Its uptime is a difference of times of day, and a machine without a battery sets its clock
    /// after the boot. The uptime of the machine, `since_boot`, does not jump.
    pub(crate) fn awaits_last_primary(&self, node: &str, since_boot: Duration) -> bool {
        let uptime = u64::try_from(self.info.uptime_s).map_or(since_boot, Duration::from_secs);
        self.was_replica(node) && uptime.min(since_boot) < LATE_START_MAX
    }

    fn was_replica(&self, node: &str) -> bool {
        self.mark.epoch != 0 && self.mark.node != node
    }
}

/// The record of the last promotion, written as `EPOCH TERM NODE`. Epoch 0 means that there is none.
#[derive(Default, PartialEq, Eq, Debug)]
pub(crate) struct EpochMark {
    epoch: u64,
    term: u64,
    pub(super) node: String,
}

impl EpochMark {
    /// Parses the value of the key. Any client can write that key, so its form is checked.
    pub(crate) fn parse(value: &str) -> Option<Self> {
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
pub(crate) struct ServerInfo {
    pub(super) is_primary: bool,
    pub(super) is_loading: bool,
    /// Whether a replica is receiving a full copy.
    pub(super) is_copying: bool,
    /// The host that a replica follows, as it was given to REPLICAOF.
    pub(super) primary: Option<String>,
    pub(super) has_link: bool,
    /// Whether a replica has had no link since its start or its last promotion.
    pub(super) awaits_first_link: bool,
    /// Whether the last attempt to write an RDB file or an AOF has failed.
    pub(super) has_disk_error: bool,
    /// Whether a connected replica has not confirmed all writes.
    pub(crate) has_lagging_replica: bool,
    has_keys: bool,
    offset: u64,
    /// Negative if the clock has been set back.
    uptime_s: i64,
}

impl ServerInfo {
    /// Returns `None` if a field that every server reports is missing or malformed.
    pub(crate) fn parse(reply: &str) -> Option<Self> {
        let fields = Fields(reply.lines().filter_map(|line| line.split_once(':')).collect());
        let offset = fields.number("master_repl_offset")?;
        let caught_up = format!(",offset={offset},");

        Some(Self {
            is_primary: fields.text("role")? == "master",
            is_loading: fields.text("loading")? != "0",
            is_copying: fields.text("master_sync_in_progress") == Some("1"),
            primary: fields.text("master_host").map(str::to_owned),
            has_link: fields.text("master_link_status") == Some("up"),
            awaits_first_link: fields.text("master_link_down_since_seconds") == Some("-1"),
            has_disk_error: fields.any(|name, value| name.ends_with("_status") && value == "err"),
            has_lagging_replica: fields.any(|name, value| {
                let is_online = name.starts_with("slave") && value.contains("state=online");
                is_online && !value.contains(&caught_up)
            }),
            has_keys: fields
                .any(|name, value| name.starts_with("db") && value.starts_with("keys=")),
            offset,
            uptime_s: fields.number("uptime_in_seconds")?,
        })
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
