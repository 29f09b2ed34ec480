//! The steps that give this machine's server its role, and the probes that watch it.
//!
//! `health` fails if the server does not answer. `check-primary`, `check-limits` and `audit` leave
//! that fault to it, because their own failures have other consequences.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs, io};

use quorate_protocol::outlook::PrintedPosition;
use quorate_settings::host_port::HostPort;
use quorate_system::{atomic_file, clock};
use quorate_wire::environment;

use super::client::{RedisClient, RedisError};
use super::dataset::{Dataset, EpochMark, FIRST_EPOCH, ServerInfo};
use super::floor::SeenWrites;
use super::kept_dump::KeptDump;
use super::promotion::{self, Verdict};
use super::server_config::NOWHERE;
use super::settings::RedisSettings;

/// The key whose value is the `EpochMark` of the last promotion.
const KEY: &str = "quorate:epoch";
/// The server admits this like any write, but then changes and replicates nothing
/// (`setrangeCommand` in `t_string.c`).
const EMPTY_WRITE: &[&str] = &["SETRANGE", KEY, "0", ""];
/// By default, a primary frees its backlog after an hour without replicas, and its offset then stops
/// counting bytes (`replicationCron` and `replicationFeedSlaves` in replication.c). Those replicas
/// would never become outdated.
const KEEP_BACKLOG: &[&str] = &["CONFIG", "SET", "repl-backlog-ttl", "0"];

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The other servers get this time first, so that a machine that is off does not delay a handover to
/// one that answers.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_millis(250);
/// How long a probe waits for a busy server. Two probes take 30 s, which is the default of
/// Sentinel's `down-after-milliseconds` (sentinel.conf).
const BUSY_TIMEOUT: Duration = Duration::from_secs(15);
const PROMOTE_INTERVAL: Duration = Duration::from_millis(500);
/// How long `demote` waits for the replicas. Writes are paused for longer.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(2500);
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);
const PAUSE_MS: &str = "10000";
/// How often `follow` tries again while the server neither has a link nor copies or loads data.
const FOLLOW_RETRIES_MAX: u32 = 30;
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// Receives the remarks of a step for the operator, while the step runs.
pub type Note<'a> = &'a mut dyn FnMut(&str);

pub struct Recipe<'a> {
    settings: &'a RedisSettings,
    /// The client of this machine's server.
    server: RedisClient<'a>,
    /// The name of this node. It is empty if an operator has typed the command.
    node: String,
    /// The file that has the mark, from the promotion to the demotion.
    mark_file: PathBuf,
    /// The file that has the `SeenWrites`.
    writes_file: PathBuf,
}

impl<'a> Recipe<'a> {
    pub fn new(settings: &'a RedisSettings) -> Self {
        Self {
            settings,
            server: client_of("127.0.0.1", settings, ANSWER_TIMEOUT),
            node: env::var(environment::NODE).unwrap_or_default(),
            mark_file: format!("/run/quorate-redis.{}", settings.config.port).into(),
            writes_file: format!("/run/quorate-redis.{}.writes", settings.config.port).into(),
        }
    }

    /// Makes the server the primary. If that is not safe, the step waits instead of failing:
    /// `health` fails for the same reasons, and moves mastership if that helps.
    pub fn promote(&mut self, note: Note<'_>) -> Result<(), String> {
        let term = env::var(environment::TERM).map_or(Ok(0), |term| term.parse());
        let term = term.map_err(|error| format!("${} is invalid: {error}", environment::TERM))?;

        if let Err(why) = self.check_promotable() {
            note(&why);
            while self.check_promotable().is_err() {
                self.pause(PROMOTE_INTERVAL);
            }
        }

        self.server.patience = BUSY_TIMEOUT;
        let previous = self.own_mark()?;
        let mark = previous.next(term, &self.node).to_string();
        self.server
            .ask(&["REPLICAOF", "NO", "ONE"])
            .map_err(|error| self.settings.explain(&error))?;
        atomic_file::replace(&self.mark_file, format!("{mark}\n").as_bytes(), 0o644)
            .map_err(|error| file_error("write", &self.mark_file, &error))?;

        if let Err(why) = self.store_mark(&mark) {
            note(&format!("the epoch will be stored when the server accepts writes: {why}"));
        }
        if let Err(why) = self.server.ask(KEEP_BACKLOG) {
            let config = &self.settings.config_path;
            note(&format!("make sure that {config} has `repl-backlog-ttl 0`: {why}"));
        }
        self.guard_dump(|_| None, note);

        let file = self.promoted_once_file();
        if previous == EpochMark::default()
            && self.settings.config.dump().exists()
            && let Err(error) = atomic_file::replace(&file, b"", 0o644)
        {
            note(&file_error("write", &file, &error));
        }
        Ok(())
    }

    /// This file shows that a dump without an epoch is not the data of a new installation, but older
    /// than the server's first promotion.
    fn promoted_once_file(&self) -> PathBuf {
        self.settings.config.dump().with_file_name("quorate.promoted")
    }

    /// Succeeds even if the server is down or hangs: it loses the address, and `follow` makes it a
    /// replica. Fails if a primary rejects this client, because its other clients could go on
    /// writing.
    pub fn demote(&mut self, note: Note<'_>) -> Result<(), String> {
        let is_lease_lost = env::var(environment::STOP).is_ok_and(|stop| stop == "lost");
        if !is_lease_lost && let Err(why) = self.drain() {
            note(&format!("the replicas may lack the last writes: {why}"));
        }

        let [host, port] = NOWHERE;
        let demoted = self.server.ask(&["REPLICAOF", host, port]);
        if let Err(error) = demoted.and_then(|_| self.server.ask(&["CLIENT", "UNPAUSE"])) {
            if self.is_rejected_by_primary(&error)? {
                return Err(self.settings.explain(&error));
            }
            note(&format!("cannot demote the server: {error}"));
        }
        remove_file(&self.mark_file)
    }

    /// Pauses writes, and waits until the connected replicas have all earlier ones.
    fn drain(&mut self) -> Result<(), String> {
        let paused = self.server.ask_once(&["CLIENT", "PAUSE", PAUSE_MS, "WRITE"]);
        paused.map_err(|error| self.settings.explain(&error))?;

        let has_lag = || self.own_info().map(|info| info.has_lagging_replica);
        if clock::retry(DRAIN_TIMEOUT, DRAIN_INTERVAL, has_lag, |lag| *lag == Ok(true))? {
            return Err("a replica has not caught up in time".to_owned());
        }
        Ok(())
    }

    /// Makes the server a replica of the master's server, and waits for the copy.
    pub fn follow(&mut self, note: Note<'_>) -> Result<(), String> {
        let host = master_host()?;
        let port = self.settings.config.port.to_string();
        // The file remains if an operator has waived a failed `demote`.
        remove_file(&self.mark_file)?;

        let mut retries = 0;
        let node = self.node.clone();
        loop {
            let master = read_dataset(&mut client_of(&host, self.settings, FIRST_ANSWER_TIMEOUT));
            self.guard_dump(|own| own.reason_to_keep(&node, master.as_ref().ok()), note);

            // This changes nothing if the server follows that primary already (`replicaofCommand`
            // in replication.c).
            let order = self.server.ask_once(&["REPLICAOF", &host, &port]);
            if order.is_ok() && self.check_replica().is_ok() {
                self.guard_dump(|_| None, note);
                return Ok(());
            }

            if self.own_info().is_ok_and(|info| info.is_copying || info.is_loading) {
                retries = 0;
            }
            retries += 1;
            if retries > FOLLOW_RETRIES_MAX {
                return self.check_replica().map_err(|why| match order {
                    Ok(_) => why,
                    Err(error) => self.settings.explain(&error),
                });
            }
            self.pause(FOLLOW_INTERVAL);
        }
    }

    /// Keeps a dump that has been replaced, and prepares to keep the present one if there is a
    /// `reason`. A failure is only noted, because the server is needed in its role.
    fn guard_dump(&mut self, reason: impl FnOnce(&Dataset) -> Option<KeptDump>, note: Note<'_>) {
        // A server that does not answer has no history to compare, and during a copy it is changing.
        let Ok(own) = self.own_dataset() else { return };
        if own.info.is_copying || own.info.is_loading {
            return;
        }

        // A primary forgets where its history has forked when its first replica connects (`syncCommand`
        // in replication.c), so only the first comparison may find the dump newer.
        let dump = self.settings.config.dump();
        let was_newer = KeptDump::Newer.second_name(&dump, &own.info).exists();
        let reason = reason(&own).map(|it| if was_newer { KeptDump::Newer } else { it });

        match KeptDump::settle(&dump, &own.info) {
            Ok(None) => {}
            Ok(Some(kept)) => note(&format!("the replaced dump is kept as {}", kept.display())),
            Err(error) => note(&file_error("keep", &dump, &error)),
        }
        if let Some(reason) = reason
            && let Err(error) = reason.prepare(&dump, &own.info)
        {
            note(&file_error("keep", &dump, &error));
        }
    }

    pub fn check_replica(&mut self) -> Result<(), String> {
        let host = master_host()?;
        let master = env::var(environment::MASTER).unwrap_or_else(|_| host.clone());

        let info = self.own_info()?;
        if info.primary != Some(host) {
            return Err(format!("the server is not a replica of {master}"));
        }
        if !info.has_link && self.settings.config.replicates_over_tls {
            let config = &self.settings.config_path;
            return Err(format!(
                "the replica uses TLS, but quorate gives it the plain `port` of {master}: set \
                 `tls-replication no` in {config}, and restart the server"
            ));
        }
        if !info.has_link {
            return Err(format!("the replica has no link to {master}: read the log of the server"));
        }
        Ok(())
    }

    pub fn check_primary(&mut self) -> Result<(), String> {
        self.server.patience = BUSY_TIMEOUT;
        match self.server.ask(&["ROLE"]) {
            Ok(role) if role == "master" => self.check_writable(),
            Err(error) if self.is_rejected_by_primary(&error)? => Ok(()),
            // A failure restarts the steps, which helps only if `promote` can succeed. Until then
            // `health` fails, and moves mastership without leaving a failed start on this node.
            Ok(_) | Err(_) => {
                self.server.patience = ANSWER_TIMEOUT;
                if self.check_promotable().is_ok() {
                    return Err("the server is not the primary".to_owned());
                }
                Ok(())
            }
        }
    }

    /// Also restores the key after a FLUSHALL or an eviction.
    fn check_writable(&mut self) -> Result<(), String> {
        // The file is absent if this recipe has not promoted the running server.
        let stored = read_file(&self.mark_file)?.map_or(Ok(()), |mark| self.store_mark(&mark));

        match stored.and_then(|()| self.server.ask(EMPTY_WRITE)) {
            Ok(_) | Err(RedisError::AtLimit(_)) => Ok(()),
            Err(error) if self.is_rejected_by_primary(&error)? => Ok(()),
            Err(error) => Err(format!("the primary refuses writes: {error}")),
        }
    }

    /// Reports the limits that `check_primary` tolerates, because no restart or move would help.
    pub fn check_limits(&mut self) -> Result<(), String> {
        self.server.patience = BUSY_TIMEOUT;
        if let Err(RedisError::AtLimit(reply)) = self.server.ask(EMPTY_WRITE) {
            return Err(format!("the primary refuses writes: {reply}"));
        }
        Ok(())
    }

    pub fn health(&mut self) -> Result<(), String> {
        let config = &self.settings.config_path;
        if !self.settings.config.starts_detached {
            let line = format!("replicaof {}", NOWHERE.join(" "));
            return Err(format!(
                "a restart could empty the replicas: add `{line}` to the end of {config}"
            ));
        }
        if self.settings.config.refuses_stale_reads {
            let remedy = format!("end {config} with `replica-serve-stale-data yes`");
            return Err(format!("the epoch cannot be read: {remedy}"));
        }

        // Read this before the role, because `promote` may be running.
        let was_promoted = self.is_promoted()?;
        self.server.patience = BUSY_TIMEOUT;
        let info = match read_info(&mut self.server) {
            Ok(info) => info,
            Err(error) if self.is_rejected_by_primary(&error)? => return Ok(()),
            Err(error) => return Err(self.settings.explain(&error)),
        };

        // After a disk error, PING fails as a write would, also on a replica (`processCommand` in
        // server.c).
        if info.has_disk_error
            && let Err(error) = self.server.ask(&["PING"])
            && !self.is_rejected_by_primary(&error)?
        {
            return Err(format!("the server refuses writes: {error}"));
        }

        let has_lost_role = was_promoted && !info.is_primary;
        let has_twin = self.check_data(info)?;
        // A handover is faster than the restart of the steps that `check_primary` would cause.
        if has_lost_role && has_twin && self.is_promoted()? {
            return Err("the primary has restarted, or was demoted by hand".to_owned());
        }
        Ok(())
    }

    /// Reports the faults that the other probes tolerate, because no restart or move would help.
    pub fn audit(&mut self) -> Result<(), String> {
        if self.is_promoted()?
            && let Err(error @ RedisError::Rejected(_)) = read_info(&mut self.server)
        {
            return Err(self.settings.explain(&error));
        }
        self.update_writes(|_| ())?;

        let newer = KeptDump::Newer.path(&self.settings.config.dump());
        if newer.exists() {
            let newer = newer.display();
            return Err(format!(
                "{newer} may have writes that the primary lacks: move or delete it"
            ));
        }
        self.settings.config.flaw.clone().map_or(Ok(()), Err)
    }

    pub fn position(&mut self) -> Result<PrintedPosition, String> {
        let mut own = self.own_dataset()?;
        // After a FLUSHALL the key is missing, and the lower position would be reported as a loss.
        if own.info.is_primary
            && own.mark == EpochMark::default()
            && let Some(mark) = read_file(&self.mark_file)?
            && self.store_mark(&mark).is_ok()
        {
            own = self.own_dataset()?;
        }

        if own.info.may_have_restarted
            && let Verdict { obstacle, withholds_position: true, .. } =
                self.compare_with_others(&own, |it| it.is_final() || it.has_twin)?
        {
            let alone = "the server has forgotten its offset, and no other server answers";
            return Err(obstacle.map_or(alone.to_owned(), |it| it.to_string()));
        }

        let value = own.position(&self.node);
        let now = Duration::from_nanos(clock::now().boot_ns).as_secs();
        let printed = self.update_writes(|writes| {
            let floor = writes.observe(value, now);
            if !own.info.may_have_restarted {
                writes.note_no_restart();
            }
            PrintedPosition { value, floor: Some(floor), last_write: Some(writes.latest()) }
        });
        // An error must not cost the position, and `audit` reports it. All data then counts as old.
        Ok(printed.unwrap_or(PrintedPosition { value, floor: Some(value), last_write: None }))
    }

    fn update_writes<T>(&self, change: impl FnOnce(&mut SeenWrites) -> T) -> Result<T, String> {
        SeenWrites::update(&self.writes_file, change)
            .map_err(|error| file_error("update", &self.writes_file, &error))
    }

    fn check_promotable(&mut self) -> Result<(), String> {
        let info = self.own_info()?;
        self.check_data(info).map(|_has_twin| ())
    }

    /// Fails if a promotion of the server, which has reported `info`, could overwrite newer data.
    /// Otherwise returns whether another server was found to have the same data.
    fn check_data(&mut self, info: ServerInfo) -> Result<bool, String> {
        if info.is_loading {
            return Err("the server is loading its data".to_owned());
        }
        if !info.awaits_first_link {
            return Ok(false);
        }

        let own = Dataset { info, mark: self.own_mark()? };
        let verdict = self.compare_with_others(&own, Verdict::is_final)?;
        verdict.obstacle.map_or(Ok(verdict.has_twin), |obstacle| Err(obstacle.to_string()))
    }

    /// Waits for slow servers unless the verdict without them `suffices`.
    fn compare_with_others(
        &mut self,
        own: &Dataset,
        suffices: fn(&Verdict) -> bool,
    ) -> Result<Verdict, String> {
        let first = self.compare_within(own, FIRST_ANSWER_TIMEOUT)?;
        if suffices(&first) { Ok(first) } else { self.compare_within(own, ANSWER_TIMEOUT) }
    }

    fn compare_within(&mut self, own: &Dataset, patience: Duration) -> Result<Verdict, String> {
        self.server.patience = ANSWER_TIMEOUT;
        // The other servers may take longer than this server's `timeout` for idle clients.
        self.server.disconnect();
        let settings = self.settings;
        let mut others: Vec<_> = settings
            .servers
            .iter()
            .map(|host| (host.as_str(), read_dataset(&mut client_of(host, settings, patience))))
            .collect();
        others.retain(|(_, answer)| {
            !answer.as_ref().is_ok_and(|it| it.info.run_id == own.info.run_id)
        });

        // `promote` continues on this connection, so it promotes the process that was compared.
        let info = self.own_info()?;
        if info.run_id != own.info.run_id {
            return Err("the server has just restarted".to_owned());
        }
        // This server may have been promoted meanwhile, and be the source of their data.
        if info.is_primary {
            others.clear();
        }
        let since_boot = Duration::from_nanos(clock::now().boot_ns);
        // Without that record, the server waits for the others. `audit` reports the error.
        let mut last_write = self.update_writes(|writes| writes.before_restart).unwrap_or_default();
        if own.mark == EpochMark::default() && self.promoted_once_file().exists() {
            last_write = Some(FIRST_EPOCH);
        }
        Ok(promotion::decide(own, &self.node, since_boot, last_write, &others))
    }

    /// Returns whether `error` only means that the promoted server rejects this client. The probes
    /// then pass: that server could not be demoted, and `audit` reports it.
    fn is_rejected_by_primary(&self, error: &RedisError) -> Result<bool, String> {
        Ok(matches!(error, RedisError::Rejected(_)) && self.is_promoted()?)
    }

    fn pause(&mut self, span: Duration) {
        self.server.disconnect();
        clock::pause(span);
    }

    fn own_dataset(&mut self) -> Result<Dataset, String> {
        read_dataset(&mut self.server).map_err(|error| self.settings.explain(&error))
    }

    fn own_info(&mut self) -> Result<ServerInfo, String> {
        read_info(&mut self.server).map_err(|error| self.settings.explain(&error))
    }

    fn own_mark(&mut self) -> Result<EpochMark, String> {
        read_mark(&mut self.server).map_err(|error| self.settings.explain(&error))
    }

    fn store_mark(&mut self, mark: &str) -> Result<(), RedisError> {
        if self.server.ask(&["MGET", KEY])? != mark {
            self.server.ask(&["SET", KEY, mark])?;
        }
        Ok(())
    }

    fn is_promoted(&self) -> Result<bool, String> {
        Ok(read_file(&self.mark_file)?.is_some())
    }
}

/// Returns the only line of the file at `path`, or `None` if there is no such file.
fn read_file(path: &Path) -> Result<Option<String>, String> {
    match fs::read_to_string(path) {
        Ok(line) => Ok(Some(line.trim_end().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(file_error("read", path, &error)),
    }
}

fn remove_file(path: &Path) -> Result<(), String> {
    match fs::remove_file(path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(file_error("remove", path, &error)),
    }
}

fn file_error(verb: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {verb} {}: {error}", path.display())
}

fn client_of<'a>(host: &str, settings: &'a RedisSettings, patience: Duration) -> RedisClient<'a> {
    let server = HostPort { host: host.to_owned(), port: settings.config.port };
    RedisClient::new(server, &settings.password, patience)
}

fn read_dataset(server: &mut RedisClient<'_>) -> Result<Dataset, RedisError> {
    Ok(Dataset { info: read_info(server)?, mark: read_mark(server)? })
}

fn read_info(server: &mut RedisClient<'_>) -> Result<ServerInfo, RedisError> {
    ServerInfo::parse(&server.ask(&["INFO"])?)
        .ok_or_else(|| RedisError::Unanswered("the reply to INFO is incomplete".to_owned()))
}

/// Unlike GET, MGET does not fail if the key has another type (`mgetCommand` in `t_string.c`).
fn read_mark(server: &mut RedisClient<'_>) -> Result<EpochMark, RedisError> {
    Ok(EpochMark::parse(&server.ask(&["MGET", KEY])?).unwrap_or_default())
}

/// Returns the master's address without its port and brackets.
fn master_host() -> Result<String, String> {
    let name = environment::MASTER_ADDRESS;
    let address = env::var(name).unwrap_or_default();
    let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _port)| host);
    if host.is_empty() {
        return Err(format!("${name} is not set: run this task as a `backup` step"));
    }
    Ok(host.replace(['[', ']'], ""))
}
