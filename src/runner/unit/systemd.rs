//! Controls systemd units through `systemctl`. The child module `properties` reads the state of a
//! single unit.
//!
//! systemd reports the state of each unit in isolation, which can be misleading. For example,
//! Debian's postgresql.service only runs `/bin/true`. It becomes inactive long before the database
//! server, which is a separate unit with `PartOf=`. A socket or timer can restart a stopped
//! service. With `KillMode=process`, an inactive unit can still have processes (systemd.kill(5)).
//!
//! This module therefore always examines the unit's whole `Family`, including the control groups.
//! It uses these terms:
//!
//! - A *part* is another unit that starts or stops with the unit.
//! - The *family* is the unit together with its parts.
//! - An *umbrella* is a unit that does nothing but start other units, such as a target.
//! - A *trigger* is a unit that activates another unit, such as a socket or a timer.
//!
//! The code relies on these predicates of `Member`, which `properties` defines:
//!
//! | predicate | the unit … |
//! |---|---|
//! | `is_idle` | is inactive or failed, and has no pending job; it may still have processes |
//! | `is_transient` | is a oneshot service that becomes inactive right after its start |
//! | `may_be_inactive` | need not run: it is transient, not loaded, skipped or started on demand |
//! | `relies_on_exec_stop` | is a oneshot service that stays active and cleans up in `ExecStop=` |
//! | `can_be_a_part` | is a stoppable service, mount or trigger, or a target defined in /etc |

mod properties;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use quorate_system::clock::pause;
use quorate_system::init::Init;
use quorate_system::procfs;
use rustix::process::Signal;

use self::properties::{Member, RESTARTS_WITH, STARTED_BY, STARTS, TIED, show};
use super::watch::WatchedUnit;
use super::{
    JobOrder, MemberState, OWN_UNITS, UnitState, UnitStop, capture, depends_on_quorate,
    has_no_parts, missing, outlives, signal_all, stamp, starts_at_boot, succeeds,
};

/// The interval at which `start` checks whether the unit's parts have finished starting.
const START_POLL: Duration = Duration::from_millis(50);
const SYSTEMD_PID: i32 = 1;

/// Starts the unit and waits for its parts. Returns whether the start commands succeeded.
pub(super) fn start(name: &str) -> Result<bool, String> {
    let family = Family::of(name)?;

    // The units may have hit systemd's start limit when this node was last master.
    systemctl(&["reset-failed"], &family.members)?;

    // First start the enabled sockets, timers and similar units that belong to this unit. They were
    // stopped together with it, and the service may need its socket.
    let triggers = family.parts().iter().filter(|it| it.is_trigger() && it.is_enabled());
    let triggers: Vec<_> = triggers.map(|it| it.name.as_str()).collect();
    if !triggers.is_empty() && !succeeds(&[&["systemctl", "start"], &triggers[..]].concat())? {
        return Ok(false);
    }

    if !succeeds(&["systemctl", "start", name])? {
        return Ok(false);
    }

    // Other units may start together with this one. `systemctl start` waits only for those that are
    // ordered before it, so wait for the rest here.
    while !family.parts().is_empty() && Family::of(name)?.lasting_parts().any(Member::has_job) {
        pause(START_POLL);
    }
    Ok(true)
}

/// Returns the states of the unit and of each part that must run together with it.
pub(super) fn states(name: &str, planned_exit_after: Duration) -> Result<Vec<MemberState>, String> {
    let family = Family::of(name)?;
    // Some programs exit with an error when they are stopped. During a stop of the whole unit, that
    // must not cost the slower parts their time.
    let is_unit_stopping = (family.unit().has_job() || family.unit().is_idle())
        && family.members.iter().any(|it| it.is_deactivating() && it.has_job());
    let state_of = |name: &str, member: &Member| {
        let transition = member.transition(planned_exit_after);
        MemberState {
            name: name.to_owned(),
            state: member.state(),
            transition,
            stopping_for: member.stopping_for().unwrap_or_default(),
            has_crashed: member.has_crashed() && transition.is_none() && !is_unit_stopping,
            start_time: member.requested_start_time(),
            respawns: member.respawns(),
            program_start: None,
        }
    };

    let parts = family.lasting_parts().map(|it| state_of(&it.name, it));
    Ok([state_of(name, family.unit())].into_iter().chain(parts).collect())
}

pub(super) fn is_stopped(name: &str) -> Result<bool, String> {
    Ok(Family::of(name)?.why_not_stopped()?.is_none())
}

/// Returns the unit and its parts, with their full names.
pub(super) fn family(name: &str) -> Result<Vec<WatchedUnit>, String> {
    let watched =
        |it: Member| WatchedUnit { can_notify: it.get("NotifyAccess") != "none", name: it.name };
    Ok(Family::of(name)?.members.into_iter().map(watched).collect())
}

/// Returns a fingerprint that changes when the service `unit` starts or ends. It consists of:
///
/// - the stamp of /run/systemd/units, in which systemd creates a symlink as soon as a service starts
///   its first process (`unit_export_state_files` in src/core/unit.c);
/// - the stamp of /run/systemd/generator, which `systemctl daemon-reload` replaces;
/// - for an active service, the children of systemd. The main process and an `ExecStop=` command are
///   among them, and systemd updates the unit before it reaps one (`manager_dispatch_sigchld` in
///   src/core/manager.c).
///
/// Nothing shows that systemd has signalled a main process that is still running, so `UnitCheck`
/// asks about that from time to time.
///
/// Returns `None` for units that are not services, because no file shows, for example, that a socket
/// is listening. Also returns `None` for an active service that can send `STOPPING=1` or miss its
/// watchdog (sd_notify(3)). Unlike a requested stop, that is a failure at once.
pub(super) fn traces(unit: &WatchedUnit) -> Option<String> {
    let units = Path::new("/run/systemd/units");
    let changes = stamp(units)?;
    let reloads = stamp("/run/systemd/generator");
    let is_active = units.join(format!("invocation:{}", unit.name)).is_symlink();
    if !unit.name.ends_with(".service") || (is_active && unit.can_notify) {
        return None;
    }

    let children = if is_active { procfs::children_of(SYSTEMD_PID).ok()? } else { Vec::new() };
    Some(format!("{changes:?} {reloads:?} {children:?}"))
}

pub(super) fn parts(name: &str) -> Result<Vec<String>, String> {
    Ok(Family::of(name)?.parts().iter().map(|it| it.name.clone()).collect())
}

/// Returns the programs that the unit and its long-running parts need in order to start. Returns an
/// error if the unit is masked or not installed.
pub(super) fn programs(name: &str) -> Result<Vec<String>, String> {
    let family = Family::of(name)?;
    let unit = family.unit();

    if unit.get("LoadState") == "masked" {
        return Err(format!("the unit {name} is masked: run `systemctl unmask {name}`"));
    }

    // systemd keeps a unit loaded until the next daemon reload, even if its file was deleted.
    let file = unit.get("FragmentPath");
    if !unit.is_loaded() || (!file.is_empty() && !Path::new(file).exists()) {
        return Err(missing(Init::Systemd, name));
    }

    Ok([unit].into_iter().chain(family.lasting_parts()).flat_map(Member::programs).collect())
}

/// Returns warnings about using the unit as a step, or an error if it is unsuitable as a step.
pub(super) fn examine(name: &str) -> Result<Vec<String>, String> {
    let family = Family::of(name)?;
    if let Some(why) = family.refusal(name) {
        return Err(why);
    }

    // Warn about each unit of the family that would be started at boot.
    let mut warnings = Vec::new();
    for member in &family.members {
        let is_unit = member.name == family.unit().name;
        let display_name = if is_unit { name } else { &member.name };
        let starters = show(member.list(&STARTED_BY).filter(|it| !family.has(it)))?;

        // Decide whether `member` starts at boot. For the main unit, the one that the service file
        // names, being enabled is enough. Any other member must be enabled and also be wanted by an
        // active target outside the family.
        let is_active_target = |it: &Member| it.is_a("target") && it.state() == UnitState::Running;
        if member.is_enabled() && (is_unit || starters.iter().any(is_active_target)) {
            let remedy = format!("systemctl disable {display_name}");
            warnings.push(starts_at_boot(display_name, &remedy));
        } else if let Some(starter) = starters.iter().find(|it| it.is_enabled()) {
            let remedy = format!("systemctl disable {}", starter.name);
            warnings.push(starts_at_boot(display_name, &remedy));
        }
    }

    warnings.extend(family.shared_services().map(|other| outlives(name, other)));
    Ok(warnings)
}

/// An ongoing attempt to stop a systemd unit and its parts.
pub(super) struct SystemdStop<'a> {
    name: &'a str,
    order: JobOrder,
    /// The units whose leftover processes have already been sent SIGTERM.
    terminated: BTreeSet<String>,
    /// The unit and its parts, as an earlier call of `ask` or `kill` found them. Both store the
    /// family when they return because it has not stopped yet, and `kill` takes it out again.
    last: Option<Family>,
}

impl<'a> SystemdStop<'a> {
    pub(super) fn new(name: &'a str, order: JobOrder) -> Self {
        Self { name, order, terminated: BTreeSet::new(), last: None }
    }
}

impl UnitStop for SystemdStop<'_> {
    /// Stops the units that can start others (sockets, timers and so on) first, and then the
    /// remaining units in the reverse of their start order.
    ///
    /// The order cannot be left to systemd. It orders stop jobs only within one `systemctl stop`
    /// command, and not at all with `JobOrder::Ignored`.
    fn ask(&mut self) -> Result<(), String> {
        let family = Family::of(self.name)?;
        let Some(why_not_stopped) = family.why_not_stopped()? else { return Ok(()) };

        // Stop the units in reverse start order: a unit is stopped only after all units that start
        // after it (`After=`). Units that can start others, such as sockets and timers, are stopped
        // at once.
        let (idle, busy): (Vec<_>, Vec<_>) = family.members.iter().partition(|it| it.is_idle());
        let is_due = |member: &&Member| {
            let must_wait = !member.is_trigger() && busy.iter().any(|it| it.starts_after(member));
            // A unit that was deactivating before the first request may be restarting. The stop job
            // then replaces the restart job (systemctl(1), --job-mode).
            let has_stop_job = member.is_deactivating() && self.last.is_some();
            !has_stop_job && !must_wait
        };
        stop(busy.iter().copied().filter(is_due), self.order)?;

        // A unit that systemd considers stopped may still have processes. Send them SIGTERM once.
        for member in idle {
            if self.terminated.insert(member.name.clone()) {
                signal_all(&member.processes()?, Signal::TERM);
            }
        }

        self.last = Some(family);
        Err(why_not_stopped)
    }

    fn kill(&mut self) -> Result<(), String> {
        // First kill the processes of the units that the previous attempt has found (`self.last`).
        // Listing the units afresh means running systemctl, which is slow, and after a lost lease
        // the kill is urgent.
        for member in self.last.take().iter().flat_map(Family::killable) {
            signal_all(&member.processes()?, Signal::KILL);
        }

        let family = Family::of(self.name)?;
        let Some(why_not_stopped) = family.why_not_stopped()? else { return Ok(()) };

        // Queue a stop job. Without one, `Restart=` would start a killed unit again.
        stop(family.members.iter().filter(|it| !it.is_idle()), JobOrder::Ignored)?;

        // Also kill through `systemctl`. This code may run in a hook that has permission to control
        // units, but not to send signals to their processes.
        systemctl(&["kill", "--signal=KILL"], family.killable())?;

        // A unit that cleans up in `ExecStop=` must finish that command, so only its other
        // processes are killed.
        let cleaning = family.members.iter().filter(|it| it.relies_on_exec_stop());
        for member in cleaning.filter(|it| it.is_deactivating()) {
            signal_all(&member.processes_except_stop_command()?, Signal::KILL);
        }

        self.last = Some(family);
        Err(why_not_stopped)
    }
}

/// Queues stop jobs for `members`, without waiting for the jobs to finish.
fn stop<'a>(members: impl Iterator<Item = &'a Member>, order: JobOrder) -> Result<(), String> {
    let mode = match order {
        JobOrder::Kept => "--job-mode=replace",
        JobOrder::Ignored => "--job-mode=ignore-dependencies",
    };
    systemctl(&["--no-block", mode, "stop"], members)
}

/// Runs `systemctl` with `argv` on `members`. The exit status is ignored, because the next query of
/// the units' states shows whether the command worked.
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

/// A unit and its parts, which are the other units that start or stop with it.
struct Family {
    /// The unit itself, followed by its parts.
    members: Vec<Member>,
    /// The units that are started together with this one, for example by a target, but that keep
    /// running when it stops. Typically other units need them too.
    shared: Vec<Member>,
}

impl Family {
    /// Queries systemd for the unit `name` and all of its parts.
    fn of(name: &str) -> Result<Self, String> {
        let mut members = show([name.to_owned()])?;
        // Use the unit's canonical name, because the properties of other units never refer to it by
        // an alias.
        if let Some(id) = members[0].properties.get("Id").cloned() {
            members[0].name = id;
        }

        // Collect the parts (the units that start or stop with this one). A part may have parts of
        // its own, so repeat until no more are found.
        let mut family = Self { members, shared: Vec::new() };
        while family.grow()? {}
        Ok(family)
    }

    /// Runs one round of the search for parts (units that start or stop with a member), and adds
    /// them to `members`. Returns whether any were added.
    fn grow(&mut self) -> Result<bool, String> {
        let is_new = |name: &String| !self.has(name) && !is_own(name);

        // Add the units that are tied to one of the `members`: they stop with it, activate it, or
        // are activated by it. Such units always become members too.
        let tied = show(self.members.iter().flat_map(|it| it.list(&TIED)).filter(is_new))?;
        if !tied.is_empty() {
            self.shared.retain(|it| tied.iter().all(|new| new.name != it.name));
            self.members.extend(tied);
            return Ok(true);
        }

        // Some `members` may do nothing but start other units, as targets do. Collect the units
        // that they start. Those go into `shared` rather than `members` for the moment, because
        // unrelated units may need them too.
        let umbrellas = self.members.iter().filter(|it| it.is_umbrella());
        let started = umbrellas.flat_map(|it| it.list(&STARTS)).filter(is_new);
        let started = show(started.filter(|name| self.shared.iter().all(|it| it.name != *name)))?;
        self.shared.extend(started);

        // Move a unit from `shared` to `members` if only members start it. No unrelated unit needs
        // it then, so it can be stopped together with them.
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

    /// Returns the parts that the unit starts, directly or through other parts.
    fn started_parts(&self) -> Vec<&Member> {
        // This is a breadth-first search, in which `found[next..]` have not been visited yet.
        let mut found = vec![self.unit()];
        let mut next = 0;
        while let Some(&starter) = found.get(next) {
            for name in starter.list(&STARTS) {
                if found.iter().all(|it| it.name != name)
                    && let Some(part) = self.parts().iter().find(|it| it.name == name)
                {
                    found.push(part);
                }
            }
            next += 1;
        }

        // The first entry is the unit itself.
        found.split_off(1)
    }

    /// Returns the units that start together with this one, and that must keep running for it to
    /// count as running.
    fn lasting_parts(&self) -> impl Iterator<Item = &Member> {
        self.started_parts().into_iter().filter(|it| !it.may_be_inactive())
    }

    /// Returns the units that may be killed outright. This excludes units that still have to run
    /// their `ExecStop=` command.
    fn killable(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|it| !it.relies_on_exec_stop() || it.is_idle())
    }

    /// Returns the names of the services that are started by this unit or one of its parts, but
    /// that keep running when it stops. A target can have such services, for example.
    fn shared_services(&self) -> impl Iterator<Item = &str> {
        let services = self.shared.iter().filter(|it| it.is_a("service") && it.is_loaded());
        services.map(|it| it.name.as_str())
    }

    /// Returns the units outside the family that restart a member whenever it stops (`Upholds=`).
    fn upholders(&self) -> impl Iterator<Item = String> {
        self.members.iter().flat_map(|it| it.list(&["UpheldBy"])).filter(|it| !self.has(it))
    }

    /// Describes why the family does not count as stopped yet, or returns `None` if it is stopped.
    ///
    /// This is stricter than `is_idle` for every member. In addition, no process may be left, no
    /// cleanup in `ExecStop=` may have failed, and every upholder must be idle.
    fn why_not_stopped(&self) -> Result<Option<String>, String> {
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

    /// Returns the reason why the unit cannot be used as a step of a service, if there is one.
    fn refusal(&self, name: &str) -> Option<String> {
        let unit = self.unit();
        if !unit.is_loaded() {
            return Some(missing(Init::Systemd, name));
        }

        if let Some(upholder) = self.upholders().next() {
            return Some(format!(
                "{upholder} starts {name} again whenever it stops: use run.unit={upholder}, or \
                 remove its Upholds="
            ));
        }

        // systemd refuses to stop this unit. If it belongs to a larger unit (`PartOf=`,
        // `BindsTo=`), suggest that one instead, which may be stoppable.
        if unit.get("CanStop") == "no" {
            let whole = unit.list(&["PartOf", "BindsTo"]).next();
            let remedy = whole.map_or("another unit".into(), |it| format!("run.unit={it}"));
            return Some(format!("systemd refuses to stop {name} on request: use {remedy}"));
        }

        if unit.is_transient() {
            let remedy = match unit.list(&["TriggeredBy"]).next() {
                Some(trigger) => format!("use run.unit={trigger}"),
                None => "give it RemainAfterExit=yes, or use its timer".to_owned(),
            };
            return Some(format!("{name} ends right after its start (Type=oneshot): {remedy}"));
        }

        if unit.is_umbrella() && self.started_parts().is_empty() {
            return Some(has_no_parts(name, &self.shared_services().collect::<Vec<_>>()));
        }

        let restarts_with_quorate = |it: &&Member| it.list(&RESTARTS_WITH).any(|it| is_own(&it));
        self.members.iter().find(restarts_with_quorate).map(|it| depends_on_quorate(&it.name))
    }
}

/// Returns whether `name` is one of quorate's own units.
fn is_own(name: &str) -> bool {
    name.strip_suffix(".service").is_some_and(|it| OWN_UNITS.contains(&it))
}
