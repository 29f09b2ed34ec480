//! Units of systemd, by `systemctl`. The properties are those of org.freedesktop.systemd1(5).
//!
//! systemd reports each unit alone. Debian's postgresql.service is `/bin/true`, and is inactive
//! long before the server, which is `PartOf=` it. A socket or timer starts a stopped service again.
//! With `KillMode=process`, an inactive unit still has processes (systemd.kill(5)). So every
//! question is asked of the unit's whole family, and of its control groups.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_system::cgroup;
use quorate_system::clock::pause;
use quorate_system::init::Init;
use quorate_system::procfs::Snapshot;
use rustix::process::Signal;

use super::{
    JobOrder, OWN_UNITS, UnitState, UnitStop, capture, depends_on_quorate, failure_text,
    has_no_parts, missing, outlives, processes_in, signal_all, stamp, starts_at_boot, stdout,
    succeeds,
};
use crate::runner::examination::may_be_on_volume;

/// The units that stop with a unit, those that it activates, and those that activate it.
const TIED: [&str; 4] = ["ConsistsOf", "PropagatesStopTo", "Triggers", "TriggeredBy"];
/// The units that start with a unit, and the reverse.
const STARTS: [&str; 4] = ["Wants", "Requires", "BindsTo", "Upholds"];
const STARTED_BY: [&str; 4] = ["WantedBy", "RequiredBy", "BoundBy", "UpheldBy"];
/// The units whose restart restarts a unit (systemd.unit(5)).
const RESTARTS_WITH: [&str; 4] = ["Requires", "Requisite", "BindsTo", "PartOf"];
const OTHER_PROPERTIES: &str = "Id,LoadState,ActiveState,UnitFileState,FragmentPath,Job,After,\
    CanStop,Type,RemainAfterExit,ExecStart,ExecStop,ControlPID,ControlGroup,Slice,\
    ConditionResult,ConditionTimestampMonotonic";
/// With any of these, a unit sees other files than the machine (systemd.exec(5)).
const OWN_FILES: [&str; 6] = [
    "RootDirectory",
    "RootImage",
    "BindPaths",
    "BindReadOnlyPaths",
    "MountImages",
    "ExtensionImages",
];
/// systemd's own hierarchy on a machine without control groups of version 2.
const LEGACY_HIERARCHY: &str = "/sys/fs/cgroup/systemd";
const START_POLL: Duration = Duration::from_millis(50);

pub(super) fn start(name: &str) -> Result<bool, String> {
    let family = Family::of(name)?;
    // They may have failed too often in an earlier mastership.
    systemctl(&["reset-failed"], &family.members)?;
    // The last stop has stopped the enabled triggers too, and a service may need its socket.
    let triggers = family.parts().iter().filter(|it| it.is_trigger() && it.is_enabled());
    let triggers: Vec<_> = triggers.map(|it| it.name.as_str()).collect();
    if !triggers.is_empty() && !succeeds(&[&["systemctl", "start"], &triggers[..]].concat())? {
        return Ok(false);
    }
    if !succeeds(&["systemctl", "start", name])? {
        return Ok(false);
    }
    // systemctl has waited only for the parts that are ordered before the unit.
    while !family.parts().is_empty() && Family::of(name)?.lasting_parts().any(Member::has_job) {
        pause(START_POLL);
    }
    Ok(true)
}

/// The state of the unit, and of each part that has to run with it.
pub(super) fn states(name: &str) -> Result<Vec<(String, UnitState)>, String> {
    let family = Family::of(name)?;
    let parts = family.lasting_parts().map(|it| (it.name.clone(), it.state()));
    Ok([(name.to_owned(), family.unit().state())].into_iter().chain(parts).collect())
}

pub(super) fn is_stopped(name: &str) -> Result<bool, String> {
    Ok(Family::of(name)?.remainder()?.is_none())
}

/// The full names of the unit and its parts.
pub(super) fn family(name: &str) -> Result<Vec<String>, String> {
    Ok(Family::of(name)?.members.into_iter().map(|member| member.name).collect())
}

/// What changes when the inactive service `name` starts; none for other units.
///
/// systemd keeps a link in /run/systemd/units from a service's first process to its end
/// (`unit_export_state_files` in src/core/unit.c), and each reload replaces the directory of
/// generated units. No file shows that an active service is stopping, or that a socket listens.
pub(super) fn traces(name: &str) -> Option<String> {
    let units = Path::new("/run/systemd/units");
    let changes = stamp(units)?;
    let is_active = units.join(format!("invocation:{name}")).is_symlink();
    let reloads = stamp("/run/systemd/generator");
    (name.ends_with(".service") && !is_active).then(|| format!("{changes:?} {reloads:?}"))
}

pub(super) fn parts(name: &str) -> Result<Vec<String>, String> {
    Ok(Family::of(name)?.parts().iter().map(|it| it.name.clone()).collect())
}

pub(super) fn programs(name: &str) -> Result<Vec<String>, String> {
    let family = Family::of(name)?;
    let unit = family.unit();
    // systemd keeps a unit whose file was deleted, until its next reload.
    let file = Some(unit.get("FragmentPath")).filter(|it| !it.is_empty());
    if unit.get("LoadState") == "masked" {
        return Err(format!("the unit {name} is masked: run `systemctl unmask {name}`"));
    } else if !unit.is_loaded() || file.is_some_and(|it| !Path::new(it).exists()) {
        return Err(missing(Init::Systemd, name));
    }
    Ok([unit].into_iter().chain(family.lasting_parts()).flat_map(Member::programs).collect())
}

pub(super) fn examine(name: &str) -> Result<Vec<String>, String> {
    let family = Family::of(name)?;
    if let Some(why) = family.refusal(name) {
        return Err(why);
    }
    let mut warnings = Vec::new();
    for member in &family.members {
        let is_unit = member.name == family.unit().name;
        let shown = if is_unit { name } else { &member.name };
        let starters = show(member.list(&STARTED_BY).filter(|it| !family.has(it)))?;
        let is_for_boot = |it: &Member| it.is_a("target") && it.state() == UnitState::Running;
        if member.is_enabled() && (is_unit || starters.iter().any(is_for_boot)) {
            warnings.push(starts_at_boot(shown, &format!("systemctl disable {shown}")));
        } else if let Some(starter) = starters.iter().find(|it| it.is_enabled()) {
            warnings.push(starts_at_boot(shown, &format!("systemctl disable {}", starter.name)));
        }
    }
    warnings.extend(family.shared_services().map(|other| outlives(name, other)));
    Ok(warnings)
}

pub(super) struct SystemdStop<'a> {
    name: &'a str,
    order: JobOrder,
    /// The members whose remaining processes have got SIGTERM.
    terminated: BTreeSet<String>,
    /// The family at the last look.
    last: Option<Family>,
}

impl<'a> SystemdStop<'a> {
    pub(super) fn new(name: &'a str, order: JobOrder) -> Self {
        Self { name, order, terminated: BTreeSet::new(), last: None }
    }
}

impl UnitStop for SystemdStop<'_> {
    /// Stops the triggers first, and the other members in the reverse of their order. systemd
    /// would keep to that order only within one transaction, and only with `JobOrder::Kept`.
    fn ask(&mut self) -> Result<(), String> {
        let family = Family::of(self.name)?;
        let Some(remainder) = family.remainder()? else { return Ok(()) };
        let (idle, busy): (Vec<_>, Vec<_>) = family.members.iter().partition(|it| it.is_idle());
        let is_due = |member: &&Member| {
            let is_later = |it: &&Member| it.list(&["After"]).any(|it| it == member.name);
            member.get("ActiveState") != "deactivating"
                && (member.is_trigger() || !busy.iter().any(is_later))
        };
        stop(busy.iter().copied().filter(is_due), self.order)?;
        for member in idle {
            if self.terminated.insert(member.name.clone()) {
                signal_all(&member.processes()?, Signal::TERM);
            }
        }
        self.last = Some(family);
        Err(remainder)
    }

    fn kill(&mut self) -> Result<(), String> {
        // After a lost lease, there may be no time for another call of systemctl.
        for member in self.last.take().iter().flat_map(Family::killable) {
            signal_all(&member.processes()?, Signal::KILL);
        }
        let family = Family::of(self.name)?;
        let Some(remainder) = family.remainder()? else { return Ok(()) };
        // Without a stop job, `Restart=` would undo the kill.
        stop(family.members.iter().filter(|it| !it.is_idle()), JobOrder::Ignored)?;
        // This also works for a hook that may control units, but not signal their processes.
        systemctl(&["kill", "--signal=KILL"], family.killable())?;
        let cleaning = family.members.iter().filter(|it| it.needs_its_stop());
        for member in cleaning.filter(|it| it.get("ActiveState") == "deactivating") {
            signal_all(&member.processes_beside_its_stop()?, Signal::KILL);
        }
        self.last = Some(family);
        Err(remainder)
    }
}

fn stop<'a>(members: impl Iterator<Item = &'a Member>, order: JobOrder) -> Result<(), String> {
    let mode = match order {
        JobOrder::Kept => "--job-mode=replace",
        JobOrder::Ignored => "--job-mode=ignore-dependencies",
    };
    systemctl(&["--no-block", mode, "stop"], members)
}

/// A refusal is no error here: the next look at the units decides.
fn systemctl<'a>(
    argv: &[&'a str],
    members: impl IntoIterator<Item = &'a Member>,
) -> Result<(), String> {
    let names: Vec<_> = members.into_iter().map(|it| it.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    capture(&[&["systemctl"], argv, &["--"], &names].concat()).map(drop)
}

/// A unit and its parts.
struct Family {
    /// The unit comes first.
    members: Vec<Member>,
    /// What an umbrella among them starts, and other units need too.
    shared: Vec<Member>,
}

impl Family {
    fn of(name: &str) -> Result<Self, String> {
        let mut members = show([name.to_owned()])?;
        // Other units refer to it by its full name, and never by an alias.
        if let Some(id) = members[0].properties.get("Id").cloned() {
            members[0].name = id;
        }
        let mut family = Self { members, shared: Vec::new() };
        while family.grow()? {}
        Ok(family)
    }

    /// Returns whether it has found another member.
    fn grow(&mut self) -> Result<bool, String> {
        let is_new = |name: &String| !self.has(name) && !is_own(name);
        let tied = show(self.members.iter().flat_map(|it| it.list(&TIED)).filter(is_new))?;
        if !tied.is_empty() {
            self.shared.retain(|it| tied.iter().all(|new| new.name != it.name));
            self.members.extend(tied);
            return Ok(true);
        }
        let umbrellas = self.members.iter().filter(|it| it.is_umbrella());
        let started = umbrellas.flat_map(|it| it.list(&STARTS)).filter(is_new);
        let started = show(started.filter(|name| self.shared.iter().all(|it| it.name != *name)))?;
        self.shared.extend(started);
        let is_exclusive =
            |it: &Member| it.can_be_a_part() && it.list(&STARTED_BY).all(|name| self.has(&name));
        let Some(at) = self.shared.iter().position(is_exclusive) else { return Ok(false) };
        self.members.push(self.shared.remove(at));
        Ok(true)
    }

    fn unit(&self) -> &Member {
        &self.members[0]
    }

    fn parts(&self) -> &[Member] {
        &self.members[1..]
    }

    fn has(&self, name: &str) -> bool {
        self.members.iter().any(|it| it.name == name)
    }

    /// The parts that start with the unit, directly or through other parts.
    fn started_parts(&self) -> Vec<&Member> {
        let mut found = vec![self.unit()];
        let mut next = 0;
        while let Some(&starter) = found.get(next) {
            for name in starter.list(&STARTS) {
                let is_new = found.iter().all(|it| it.name != name);
                found.extend(self.parts().iter().find(|it| is_new && it.name == name));
            }
            next += 1;
        }
        found.split_off(1)
    }

    fn lasting_parts(&self) -> impl Iterator<Item = &Member> {
        self.started_parts().into_iter().filter(|it| !it.may_be_inactive())
    }

    fn killable(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|it| !it.needs_its_stop() || it.is_idle())
    }

    fn shared_services(&self) -> impl Iterator<Item = &str> {
        let services = self.shared.iter().filter(|it| it.is_a("service") && it.is_loaded());
        services.map(|it| it.name.as_str())
    }

    /// The units outside the family that restart a member whenever it stops (`Upholds=`).
    fn upholders(&self) -> impl Iterator<Item = String> {
        self.members.iter().flat_map(|it| it.list(&["UpheldBy"])).filter(|it| !self.has(it))
    }

    /// What keeps the family from counting as stopped.
    fn remainder(&self) -> Result<Option<String>, String> {
        for member in &self.members {
            let name = &member.name;
            if !member.is_idle() {
                return Ok(Some(format!("{name} has not stopped")));
            }
            if let Some(pid) = member.processes()?.first() {
                return Ok(Some(format!("{name} has left the process {pid}")));
            }
            if member.has_failed_to_stop() {
                return Ok(Some(format!(
                    "ExecStop of {name} has failed: clean up what the unit has set up, then run \
                     `systemctl reset-failed {name}`"
                )));
            }
        }
        let upholder = show(self.upholders())?.into_iter().find(|it| !it.is_idle());
        Ok(upholder.map(|it| format!("{} starts it again (Upholds=): stop that unit", it.name)))
    }

    fn refusal(&self, name: &str) -> Option<String> {
        let unit = self.unit();
        let is_dependent = |it: &&Member| it.list(&RESTARTS_WITH).any(|it| is_own(&it));
        if !unit.is_loaded() {
            Some(missing(Init::Systemd, name))
        } else if let Some(upholder) = self.upholders().next() {
            Some(format!(
                "{upholder} starts {name} again whenever it stops: use run.unit={upholder}, or \
                 remove its Upholds="
            ))
        } else if unit.get("CanStop") == "no" {
            let whole = unit.list(&["PartOf", "BindsTo"]).next();
            let remedy = whole.map_or("another unit".into(), |it| format!("run.unit={it}"));
            Some(format!("systemd refuses to stop {name} on request: use {remedy}"))
        } else if unit.is_transient() {
            let trigger = unit.list(&["TriggeredBy"]).next();
            let remedy = trigger
                .map_or("give it RemainAfterExit=yes, or use its timer".into(), |it| {
                    format!("use run.unit={it}")
                });
            Some(format!("{name} ends right after its start (Type=oneshot): {remedy}"))
        } else if unit.is_umbrella() && self.started_parts().is_empty() {
            Some(has_no_parts(name, &self.shared_services().collect::<Vec<_>>()))
        } else {
            self.members.iter().find(is_dependent).map(|it| depends_on_quorate(&it.name))
        }
    }
}

fn is_own(name: &str) -> bool {
    name.strip_suffix(".service").is_some_and(|it| OWN_UNITS.contains(&it))
}

/// Asks for all these units at once. systemctl prints an empty line between two units.
fn show(names: impl IntoIterator<Item = String>) -> Result<Vec<Member>, String> {
    let names: BTreeSet<_> = names.into_iter().collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let lists = [TIED, STARTS, STARTED_BY, RESTARTS_WITH].concat().join(",");
    let wanted = format!("--property={OTHER_PROPERTIES},{lists},{}", OWN_FILES.join(","));
    let mut argv = vec!["systemctl", "show", &wanted, "--"];
    argv.extend(names.iter().map(String::as_str));
    let output = capture(&argv)?;
    let text = stdout(&output);
    let blocks: Vec<_> = text.split("\n\n").filter(|it| it.contains("ActiveState=")).collect();
    if !output.status.success() || blocks.len() != names.len() {
        return Err(failure_text("systemctl show", &output));
    }
    Ok(names.into_iter().zip(blocks).map(|(name, block)| Member::parse(name, block)).collect())
}

/// One unit, as `systemctl show` has described it.
struct Member {
    name: String,
    /// A property that is printed several times has one line for each.
    properties: BTreeMap<String, String>,
}

impl Member {
    fn parse(name: String, block: &str) -> Self {
        let mut properties = BTreeMap::<String, String>::new();
        for (key, value) in block.lines().filter_map(|line| line.split_once('=')) {
            properties
                .entry(key.to_owned())
                .and_modify(|known| *known = format!("{known}\n{value}"))
                .or_insert_with(|| value.to_owned());
        }
        Self { name, properties }
    }

    /// Empty for a property that this type of unit, or this release of systemd, does not have.
    fn get(&self, key: &str) -> &str {
        self.properties.get(key).map_or("", String::as_str)
    }

    /// The units in these properties. A name with a backslash is quoted as for a shell.
    fn list<'a>(&'a self, keys: &'a [&str]) -> impl Iterator<Item = String> {
        let words = keys.iter().flat_map(|key| self.get(key).split_whitespace());
        words.map(|word| word.trim_matches('"').replace(r"\\", r"\"))
    }

    fn state(&self) -> UnitState {
        match self.get("ActiveState") {
            "active" | "reloading" | "refreshing" => UnitState::Running,
            "inactive" | "failed" => UnitState::Stopped,
            _ => UnitState::Changing,
        }
    }

    fn has_job(&self) -> bool {
        !matches!(self.get("Job"), "" | "0")
    }

    /// A unit whose start waits for another unit is inactive too.
    fn is_idle(&self) -> bool {
        self.state() == UnitState::Stopped && !self.has_job()
    }

    fn is_a(&self, kind: &str) -> bool {
        self.name.rsplit_once('.').is_some_and(|(_, suffix)| suffix == kind)
    }

    fn is_loaded(&self) -> bool {
        self.get("LoadState") == "loaded"
    }

    fn is_enabled(&self) -> bool {
        self.get("UnitFileState") == "enabled"
    }

    fn is_trigger(&self) -> bool {
        ["socket", "timer", "path", "automount"].iter().any(|kind| self.is_a(kind))
    }

    /// Whether it does nothing but start other units.
    fn is_umbrella(&self) -> bool {
        let does_nothing = |command: &str| command.contains("bin/true ; argv[]=");
        self.is_a("target")
            || self.get("Type") == "oneshot"
                && self.get("ExecStop").is_empty()
                && self.get("ExecStart").lines().all(does_nothing)
    }

    /// The files that its start cannot do without. A command is shown as `{ path=/bin/x ; … }`.
    fn programs(&self) -> impl Iterator<Item = String> {
        let sees_machine = OWN_FILES.iter().all(|key| self.get(key).is_empty());
        let mounts = self.list(&STARTS).any(|it| it.ends_with(".mount") && it != "-.mount");
        let needed = self.get("ExecStart").lines().filter(|it| it.contains("ignore_errors=no"));
        let paths = needed.filter_map(|it| Some(it.strip_prefix("{ path=")?.split_once(" ; ")?.0));
        let is_known = move |it: &&str| {
            sees_machine && it.starts_with('/') && !(mounts && may_be_on_volume(it))
        };
        paths.filter(is_known).map(str::to_owned)
    }

    /// Slices, devices and the targets of the distribution belong to the machine.
    fn can_be_a_part(&self) -> bool {
        let is_local_target = self.is_a("target") && self.get("FragmentPath").starts_with("/etc/");
        let runs = self.is_a("service") || self.is_a("mount") || self.is_trigger();
        self.is_loaded() && self.get("CanStop") == "yes" && (runs || is_local_target)
    }

    fn is_transient(&self) -> bool {
        self.get("Type") == "oneshot" && self.get("RemainAfterExit") == "no"
    }

    /// Whether the unit works without this part running.
    fn may_be_inactive(&self) -> bool {
        let is_skipped =
            self.get("ConditionResult") == "no" && self.get("ConditionTimestampMonotonic") != "0";
        let is_on_demand =
            !self.get("TriggeredBy").is_empty() && self.get("ActiveState") != "failed";
        !self.is_loaded() || self.is_transient() || is_skipped || is_on_demand
    }

    /// Whether only `ExecStop=` undoes what it has set up, such as containers. A kill does not.
    fn needs_its_stop(&self) -> bool {
        self.get("Type") == "oneshot" && !self.is_transient() && !self.get("ExecStop").is_empty()
    }

    /// Each command is shown with its last result, which is `code=(null)` if it has not run.
    fn has_failed_to_stop(&self) -> bool {
        let has_failed = |command: &str| {
            command.contains("ignore_errors=no")
                && !command.contains("code=(null)")
                && !command.contains("code=exited ; status=0")
        };
        self.needs_its_stop()
            && self.get("ActiveState") == "failed"
            && self.get("ExecStop").lines().any(has_failed)
    }

    fn processes(&self) -> Result<Vec<i32>, String> {
        let group = match (self.get("ControlGroup"), self.get("Slice")) {
            ("", "") => return Ok(Vec::new()),
            // systemd may forget the group of an inactive unit although it has processes.
            ("", slice) => format!("{}/{}", group_of_slice(slice), self.name),
            (group, _) => group.to_owned(),
        };
        processes_in(&directory_of(&group)?)
    }

    fn processes_beside_its_stop(&self) -> Result<Vec<i32>, String> {
        let mut pids = self.processes()?;
        let stop = self.get("ControlPID").parse().unwrap_or(0);
        let all = Snapshot::take().map_err(|it| format!("cannot list the processes: {it}"))?;
        let spared = all.below(&[stop], |_| false);
        let is_spared = |pid: i32| pid == stop || spared.iter().any(|it| it.pid == pid);
        pids.retain(|pid| stop != 0 && all.find(*pid).is_some() && !is_spared(*pid));
        Ok(pids)
    }
}

/// `a-b.slice` is in `a.slice`, and `-.slice` is the root (systemd.slice(5)).
fn group_of_slice(slice: &str) -> String {
    if slice == "-.slice" {
        return String::new();
    }
    let parents = slice.match_indices('-').map(|(at, _)| format!("/{}.slice", &slice[..at]));
    parents.chain([format!("/{slice}")]).collect()
}

fn directory_of(group: &str) -> Result<PathBuf, String> {
    let mounts = fs::read("/proc/self/mountinfo")
        .map_err(|error| format!("cannot read /proc/self/mountinfo: {error}"))?;
    let legacy =
        || Path::new(LEGACY_HIERARCHY).is_dir().then(|| [LEGACY_HIERARCHY, group].concat());
    cgroup::place_in(format!("0::{group}"), mounts)
        .or_else(|| legacy().map(PathBuf::from))
        .ok_or_else(|| format!("the control group {group} is not mounted"))
}
