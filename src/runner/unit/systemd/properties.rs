//! Queries the properties of systemd units with `systemctl show`, and interprets them. The
//! properties are documented in org.freedesktop.systemd1(5).
//!
//! `Member::get` returns an empty value for a property that `show` has not requested. A property
//! must therefore be added to one of the lists below before it can be used.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_protocol::runner::effects::UnitTransition;
use quorate_system::procfs::Snapshot;
use quorate_system::{cgroup, clock};

use crate::examination::may_be_on_volume;
use crate::unit::{UnitState, capture, failure_text, processes_in, stdout};

/// The properties of a unit that name other units which belong with it: units that stop when it
/// stops, units that it activates, and units that activate it.
pub(super) const TIED: [&str; 4] = ["ConsistsOf", "PropagatesStopTo", "Triggers", "TriggeredBy"];
/// The properties that list the units that a unit starts.
pub(super) const STARTS: [&str; 4] = ["Wants", "Requires", "BindsTo", "Upholds"];
/// The reverse of `STARTS`: the properties that list the units that start a unit.
pub(super) const STARTED_BY: [&str; 4] = ["WantedBy", "RequiredBy", "BoundBy", "UpheldBy"];
/// The properties that list the units whose restart also restarts this unit (systemd.unit(5)).
pub(super) const RESTARTS_WITH: [&str; 4] = ["Requires", "Requisite", "BindsTo", "PartOf"];
/// The remaining properties that `show` queries, in addition to the lists of related units.
const OTHER_PROPERTIES: &str = "Id,LoadState,ActiveState,UnitFileState,FragmentPath,Job,After,\
    CanStop,Type,RemainAfterExit,ExecStart,ExecStop,ControlPID,ControlGroup,Slice,\
    ConditionResult,ConditionTimestampMonotonic,SubState,Result,NRestarts,NotifyAccess,\
    ActiveEnterTimestampMonotonic,ActiveExitTimestampMonotonic,StateChangeTimestampMonotonic";
/// The properties that give a unit a view of the file system that differs from the host's
/// (systemd.exec(5)).
const OWN_FILES: [&str; 6] = [
    "RootDirectory",
    "RootImage",
    "BindPaths",
    "BindReadOnlyPaths",
    "MountImages",
    "ExtensionImages",
];
/// The mount point of systemd's own control group hierarchy on a machine without cgroup v2.
const LEGACY_HIERARCHY: &str = "/sys/fs/cgroup/systemd";
// The ids of the journal entries with which systemd reports that a unit has ended
// (`unit_log_success` and `unit_log_failure` in src/core/unit.c).
const UNIT_SUCCESS: &str = "MESSAGE_ID=7ad2d189f7e94e70a38c781354912448";
const UNIT_FAILURE: &str = "MESSAGE_ID=d9b373ed55a64feb8242e02dbe79a49c";

/// Queries the properties of all units in `names` with a single `systemctl show`.
pub(super) fn show(names: impl IntoIterator<Item = String>) -> Result<Vec<Member>, String> {
    let names: BTreeSet<_> = names.into_iter().collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }

    let lists = [TIED, STARTS, STARTED_BY, RESTARTS_WITH].concat().join(",");
    let wanted = format!("--property={OTHER_PROPERTIES},{lists},{}", OWN_FILES.join(","));
    let mut argv = vec!["systemctl", "show", &wanted, "--"];
    argv.extend(names.iter().map(String::as_str));
    let output = capture(&argv)?;

    // systemctl prints an empty line between two units.
    let text = stdout(&output);
    let blocks: Vec<_> = text.split("\n\n").filter(|it| it.contains("ActiveState=")).collect();
    if !output.status.success() || blocks.len() != names.len() {
        return Err(failure_text("systemctl show", &output));
    }
    Ok(names.into_iter().zip(blocks).map(|(name, block)| Member::parse(name, block)).collect())
}

/// One unit with its properties, as reported by `systemctl show`.
pub(super) struct Member {
    pub(super) name: String,
    /// The property values by name. If a property is printed several times, its values are joined
    /// with newlines.
    pub(super) properties: BTreeMap<String, String>,
}

impl Member {
    fn parse(name: String, block: &str) -> Self {
        let mut properties = BTreeMap::<String, String>::new();
        for (key, value) in block.lines().filter_map(|line| line.split_once('=')) {
            properties
                .entry(key.to_owned())
                .and_modify(|earlier| *earlier = format!("{earlier}\n{value}"))
                .or_insert_with(|| value.to_owned());
        }
        Self { name, properties }
    }

    /// Returns the value of a property. The value is empty if this type of unit, or this release of
    /// systemd, does not have the property.
    pub(super) fn get(&self, key: &str) -> &str {
        self.properties.get(key).map_or("", String::as_str)
    }

    /// Returns the unit names listed in the properties `keys`. systemctl quotes a name that
    /// contains a backslash, so the quoting is removed.
    pub(super) fn list<'a>(&'a self, keys: &'a [&str]) -> impl Iterator<Item = String> {
        let words = keys.iter().flat_map(|key| self.get(key).split_whitespace());
        words.map(|word| word.trim_matches('"').replace(r"\\", r"\"))
    }

    pub(super) fn state(&self) -> UnitState {
        match self.get("ActiveState") {
            "active" | "reloading" | "refreshing" => UnitState::Running,
            "inactive" | "failed" => UnitState::Stopped,
            _ => UnitState::Changing,
        }
    }

    /// Returns the phase of an orderly stop or restart. A request creates a job, whereas a unit
    /// whose process has crashed deactivates without one.
    pub(super) fn transition(&self, planned_exit_after: Duration) -> Option<UnitTransition> {
        if self.get("SubState").starts_with("auto-restart") {
            return self.has_planned_exit(planned_exit_after).then_some(UnitTransition::Starting);
        }
        if !self.has_job() {
            return None;
        }

        match self.get("ActiveState") {
            "deactivating" => Some(UnitTransition::Stopping),
            // In a restart of several units, a unit is inactive until it is its turn to start.
            "inactive" => Some(UnitTransition::Starting),
            "activating" if self.is_start_requested() => Some(UnitTransition::Starting),
            "activating"
                if self.has_planned_exit(planned_exit_after) && self.is_success_logged() =>
            {
                Some(UnitTransition::Starting)
            }
            _ => None,
        }
    }

    /// Returns for how long the unit has been in its present phase of a stop.
    pub(super) fn stopping_for(&self) -> Option<Duration> {
        let since = self.number("StateChangeTimestampMonotonic")?;
        let elapsed = Duration::from_micros(clock::monotonic_us().saturating_sub(since));
        self.is_deactivating().then_some(elapsed)
    }

    /// Returns whether the unit has failed, or is being started by `Restart=`. A unit that has failed
    /// in the first half of a requested restart still has its job, and does not count.
    pub(super) fn has_crashed(&self) -> bool {
        let has_failed = !matches!(self.get("Result"), "" | "success") && !self.has_job();
        has_failed || self.get("ActiveState") == "activating" && !self.is_start_requested()
    }

    /// Returns when the unit became active, unless `Restart=` has caused that start.
    pub(super) fn requested_start_time(&self) -> Option<u64> {
        if self.is_start_requested() { self.number("ActiveEnterTimestampMonotonic") } else { None }
    }

    /// `NRestarts` counts the starts by `Restart=`, and a requested start resets it.
    pub(super) fn respawns(&self) -> u64 {
        self.number("NRestarts").unwrap_or(0)
    }

    fn is_start_requested(&self) -> bool {
        self.respawns() == 0
    }

    /// Returns whether the unit's program has just exited successfully, and not too early (R295).
    fn has_planned_exit(&self, planned_exit_after: Duration) -> bool {
        let entered = self.number("ActiveEnterTimestampMonotonic").unwrap_or(0);
        let exited = self.number("ActiveExitTimestampMonotonic").unwrap_or(0);
        let ran_for = Duration::from_micros(exited.saturating_sub(entered));
        self.get("Result") == "success" && ran_for >= planned_exit_after
    }

    /// Returns whether the journal shows that the unit's last run has succeeded. No property does once
    /// the next start has begun, because that resets `Result` (`service_start` in
    /// src/core/service.c). Without such an entry, the run counts as a crash.
    fn is_success_logged(&self) -> bool {
        // Two matches for the same field are alternatives (journalctl(1)).
        let matches = ["_PID=1", &format!("UNIT={}", self.name), UNIT_SUCCESS, UNIT_FAILURE];
        let command = ["journalctl", "--boot", "--lines=1", "--output=export"];
        let Ok(output) = capture(&[command, matches].concat()) else { return false };

        let entry = stdout(&output);
        let logged_at =
            entry.lines().find_map(|it| it.strip_prefix("__MONOTONIC_TIMESTAMP=")?.parse().ok());
        // The entry must be newer than the start of the run. It can be older than the end, because
        // `service_enter_dead` logs before it changes the state.
        entry.lines().any(|line| line == UNIT_SUCCESS)
            && logged_at > self.number("ActiveEnterTimestampMonotonic")
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.get(key).parse().ok()
    }

    /// Returns whether a start or stop job is queued or running for the unit.
    pub(super) fn has_job(&self) -> bool {
        !matches!(self.get("Job"), "" | "0")
    }

    pub(super) fn is_deactivating(&self) -> bool {
        self.get("ActiveState") == "deactivating"
    }

    /// Returns whether this unit's `After=` lists `other`.
    pub(super) fn starts_after(&self, other: &Self) -> bool {
        self.list(&["After"]).any(|name| name == other.name)
    }

    /// Returns whether the unit is stopped and has no pending job. The state alone is not enough,
    /// because a unit is also inactive while its start waits for another unit.
    pub(super) fn is_idle(&self) -> bool {
        self.state() == UnitState::Stopped && !self.has_job()
    }

    /// Returns whether the unit is of the type `kind`, such as `service` or `target`.
    pub(super) fn is_a(&self, kind: &str) -> bool {
        self.name.rsplit_once('.').is_some_and(|(_, suffix)| suffix == kind)
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.get("LoadState") == "loaded"
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.get("UnitFileState") == "enabled"
    }

    pub(super) fn is_trigger(&self) -> bool {
        ["socket", "timer", "path", "automount"].iter().any(|kind| self.is_a(kind))
    }

    /// Returns whether the unit does nothing but start other units. This is a target, or a oneshot
    /// service that runs only `/bin/true`.
    pub(super) fn is_umbrella(&self) -> bool {
        let does_nothing = |command: &str| command.contains("bin/true ; argv[]=");
        self.is_a("target")
            || (self.get("Type") == "oneshot"
                && self.get("ExecStop").is_empty()
                && self.get("ExecStart").lines().all(does_nothing))
    }

    /// Returns the paths of the programs that the unit needs in order to start. A program is left
    /// out if its existence cannot be checked before the start, for example because it is on a
    /// volume that the unit mounts.
    pub(super) fn programs(&self) -> impl Iterator<Item = String> {
        let sees_host_files = OWN_FILES.iter().all(|key| self.get(key).is_empty());
        // Check whether starting the unit also mounts a volume. A program on that volume does not
        // exist before the start, so its absence proves nothing. `-.mount` does not count: it is
        // the root file system, which is always mounted.
        let mounts_volume = self.list(&STARTS).any(|it| it.ends_with(".mount") && it != "-.mount");
        let is_on_host = move |path: &&str| {
            sees_host_files && path.starts_with('/') && !(mounts_volume && may_be_on_volume(path))
        };

        // A command whose errors are ignored (`ExecStart=-…`) cannot make the start fail, so its
        // program does not have to exist.
        let needed = self.get("ExecStart").lines().filter(|it| it.contains("ignore_errors=no"));
        needed.filter_map(program_path).filter(is_on_host).map(str::to_owned)
    }

    /// Returns whether this unit can be a *part* of another unit, which means that the two are
    /// stopped together. Slices, devices and the distribution's targets belong to the machine, and
    /// are never parts.
    pub(super) fn can_be_a_part(&self) -> bool {
        let is_local_target = self.is_a("target") && self.get("FragmentPath").starts_with("/etc/");
        let runs = self.is_a("service") || self.is_a("mount") || self.is_trigger();
        self.is_loaded() && self.get("CanStop") == "yes" && (runs || is_local_target)
    }

    /// Returns whether this is a oneshot unit that becomes inactive right after its start.
    pub(super) fn is_transient(&self) -> bool {
        self.get("Type") == "oneshot" && self.get("RemainAfterExit") == "no"
    }

    /// Returns whether it is normal for this unit to be inactive. A oneshot unit that has finished
    /// is an example: the target that has started it still counts as running.
    pub(super) fn may_be_inactive(&self) -> bool {
        // systemd skips a unit whose `Condition…=` is false. A timestamp of 0 means that the
        // condition has not been evaluated yet.
        let is_skipped =
            self.get("ConditionResult") == "no" && self.get("ConditionTimestampMonotonic") != "0";
        // A triggered unit is inactive until its socket or timer starts it.
        let is_on_demand =
            !self.get("TriggeredBy").is_empty() && self.get("ActiveState") != "failed";
        !self.is_loaded() || self.is_transient() || is_skipped || is_on_demand
    }

    /// Returns whether the unit relies on `ExecStop=` to remove what it has set up, such as
    /// containers. Killing such a unit would leave those things behind.
    pub(super) fn relies_on_exec_stop(&self) -> bool {
        self.get("Type") == "oneshot" && !self.is_transient() && !self.get("ExecStop").is_empty()
    }

    /// Returns whether a required `ExecStop=` command of the unit has failed. systemctl prints each
    /// command with its last result, which is `code=(null)` if the command has not run.
    pub(super) fn has_failed_to_stop(&self) -> bool {
        let has_failed = |command: &str| {
            command.contains("ignore_errors=no")
                && !command.contains("code=(null)")
                && !command.contains("code=exited ; status=0")
        };
        self.relies_on_exec_stop()
            && self.get("ActiveState") == "failed"
            && self.get("ExecStop").lines().any(has_failed)
    }

    /// Returns the processes in the unit's control group.
    pub(super) fn processes(&self) -> Result<Vec<i32>, String> {
        let group = match (self.get("ControlGroup"), self.get("Slice")) {
            ("", "") => return Ok(Vec::new()),
            // systemd may report no control group for an inactive unit, even if the group still has
            // processes. Derive the group's path from the unit's slice in that case.
            ("", slice) => format!("{}/{}", group_of_slice(slice), self.name),
            (group, _) => group.to_owned(),
        };
        processes_in(&directory_of(&group)?)
    }

    /// Returns the unit's processes, other than its running `ExecStop=` command and that command's
    /// descendants. Returns an empty list unless an `ExecStop=` command is running.
    pub(super) fn processes_except_stop_command(&self) -> Result<Vec<i32>, String> {
        let mut pids = self.processes()?;
        // `ControlPID` is the process of the running `ExecStop=` command, or 0 if there is none.
        let stop_pid = self.get("ControlPID").parse().unwrap_or(0);
        let all = Snapshot::take().map_err(|it| format!("cannot list the processes: {it}"))?;
        if stop_pid == 0 {
            return Ok(Vec::new());
        }

        // Keep the stop command and its descendants out of the result. A process that is missing
        // from the snapshot `all` might be such a descendant, so leave it out too.
        let descendants = all.below(&[stop_pid], |_| false);
        let is_spared = |pid: i32| pid == stop_pid || descendants.iter().any(|it| it.pid == pid);
        pids.retain(|pid| all.find(*pid).is_some() && !is_spared(*pid));
        Ok(pids)
    }
}

/// Returns the program's path from a command, which systemctl prints as `{ path=/bin/x ; … }`.
fn program_path(command: &str) -> Option<&str> {
    let (path, _) = command.strip_prefix("{ path=")?.split_once(" ; ")?;
    Some(path)
}

/// Returns the control group path of `slice`. The slice `a-b.slice` is nested in `a.slice`, and
/// `-.slice` is the root (systemd.slice(5)).
fn group_of_slice(slice: &str) -> String {
    if slice == "-.slice" {
        return String::new();
    }
    let parents = slice.match_indices('-').map(|(at, _)| format!("/{}.slice", &slice[..at]));
    parents.chain([format!("/{slice}")]).collect()
}

/// Returns the directory at which the control group `group` is mounted.
fn directory_of(group: &str) -> Result<PathBuf, String> {
    let mounts = fs::read("/proc/self/mountinfo")
        .map_err(|error| format!("cannot read /proc/self/mountinfo: {error}"))?;
    let legacy =
        || Path::new(LEGACY_HIERARCHY).is_dir().then(|| [LEGACY_HIERARCHY, group].concat());

    // `place_in` expects a line of /proc/PID/cgroup, in which `0::` denotes cgroup v2.
    cgroup::place_in(format!("0::{group}"), mounts)
        .or_else(|| legacy().map(PathBuf::from))
        .ok_or_else(|| format!("the control group {group} is not mounted"))
}
