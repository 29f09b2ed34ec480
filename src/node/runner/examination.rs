//! What would keep a service from running on this machine, found without running its programs.
//! `service add` and `service test` print it, and the runner holds back a change that has it. The
//! examiner repeats the part that can change without an event.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use quorate_config::settings::service::{Service, Step};
use quorate_config::settings::service_probe::{OnProbeFailure, ServiceTest};
use quorate_config::settings::users;
use quorate_protocol::text::program_name;
use quorate_system::init::Init;
use rustix::fs::{Access, access};

use crate::runner::addresses::Addresses;
use crate::runner::files::{self, Definitions};
use crate::runner::trial::TrialResult;
use crate::runner::unit::Unit;
use crate::runner::{helper, reserved};
use crate::storage::config_files;

/// A result, after the word of the file that it is about.
type Examined = (String, TrialResult);

/// What a reload replaces.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct InForce {
    pub(super) services: Vec<Arc<Service>>,
    /// The address of each node.
    pub(super) members: BTreeMap<String, String>,
    pub(super) is_master: bool,
}

/// Turns each changed file with an error that its predecessor does not have into a mistake.
pub(super) fn hold_back(definitions: &mut Definitions, in_force: &InForce, directory: &Path) {
    let old = |name: &str| in_force.services.iter().find(|it| it.name == name).map(|it| &**it);
    let held: Vec<_> =
        in_force.services.iter().flat_map(|it| &it.addresses).map(|it| it.ip).collect();
    let all: Vec<_> =
        definitions.iter().filter_map(|(name, it)| it.as_ref().ok().or(old(name))).collect();
    let results_of = |service: &Service| examine(service, &all, &in_force.members, &held);
    let mut mistakes = Vec::new();
    for &new in all.iter().filter(|it| old(&it.name) != Some(**it)) {
        let known = old(&new.name).map(results_of).unwrap_or_default();
        let mut visible = new.clone();
        if !in_force.is_master || old(&new.name).is_none() {
            // Later programs may be on a volume that this step has yet to attach.
            if let Some(at) = new.run.iter().position(may_attach) {
                visible.run.truncate(at + 1);
                visible.checks.clear();
            }
        }
        for (word, result) in results_of(&visible).into_iter().filter(|it| !known.contains(it)) {
            if let TrialResult::Error(why) = result {
                let place = place_of(&word, &super::files::path_of(directory, &new.name));
                mistakes.push((new.name.clone(), format!("{place}: {why}")));
                break;
            }
        }
    }
    for (name, mistake) in mistakes {
        definitions.insert(name, Err(mistake));
    }
}

/// The first unit, program or user that a start of `service` needs, and this machine lacks (R265).
pub(super) fn defect(service: &Service) -> Option<String> {
    let attached = service.run.iter().position(may_attach);
    let is_after_attachment = |index: usize| attached.is_some_and(|at| at <= index);
    let is_excused = |index: usize, it: &str| is_after_attachment(index) && may_be_on_volume(it);
    let of_program = |command: &[String], user: &Option<String>| {
        let TrialResult::Error(why) = examine_program(&command[0], user.as_deref()) else {
            return None;
        };
        Some(why)
    };
    let of_step = |step: &Step, is_excused: &dyn Fn(&str) -> bool| match step {
        Step::Unit { name, .. } => defect_of_unit(name, is_excused),
        Step::Command { command, user } => {
            let defect = of_program(command, user)?;
            if is_excused(&command[0]) { None } else { Some(defect) }
        }
        Step::Script(it) => {
            let mut programs = [&it.start, &it.stop, &it.check].into_iter().flatten();
            programs.find_map(|argv| {
                let defect = of_program(argv, &it.user)?;
                if is_excused(&argv[0]) { None } else { Some(defect) }
            })
        }
    };
    let of_run = service.run.iter().enumerate().filter_map(|(index, step)| {
        // The program that attaches the volume is not on it.
        let first = if attached == Some(index)
            && let Step::Script(it) = step
        {
            it.start.as_ref()
        } else {
            None
        };
        of_step(step, &|it| first.is_none_or(|argv| argv[0] != it) && is_excused(index, it))
    });
    let of_backup = service.backup.iter().filter_map(|step| of_step(step, &may_be_on_volume));
    let checks = service.checks.iter().filter(|it| it.on_fail == OnProbeFailure::Count);
    let of_checks = checks.filter_map(|probe| {
        let ServiceTest::Command { command, user, .. } = &probe.test else { return None };
        let defect = of_program(command, user)?;
        if is_excused(service.run.len(), &command[0]) { None } else { Some(defect) }
    });
    of_run.chain(of_backup).chain(of_checks).next()
}

fn defect_of_unit(name: &str, is_excused: &dyn Fn(&str) -> bool) -> Option<String> {
    let init = Init::running().ok_or_else(|| format!("unit {name}: {}", helper::NO_INIT));
    let programs = match init.and_then(|init| Unit { init, name }.programs()) {
        Ok(programs) => programs,
        Err(why) => return Some(why),
    };
    programs.iter().filter(|it| !is_excused(it)).find_map(|program| {
        let error = io::Error::from(access(program, Access::EXEC_OK).err()?);
        Some(format!("the unit {name} cannot run {program}: {error}"))
    })
}

/// Whether `program` is missing as it would be on a volume that is not mounted: its directory is
/// missing or empty, or it is a link to such a place.
pub(super) fn may_be_on_volume(program: &str) -> bool {
    let path = Path::new(program);
    let has_files = |it: &Path| it.read_dir().is_ok_and(|mut files| files.next().is_some());
    !path.exists() && (path.is_symlink() || !path.parent().is_some_and(has_files))
}

fn may_attach(step: &Step) -> bool {
    match step {
        Step::Script(script) => script.start.is_some(),
        Step::Unit { name, .. } => name.rsplit('.').next() == Some("mount"),
        Step::Command { .. } => false,
    }
}

/// `FILE:LINE`, or only the file if it spells `word` differently.
fn place_of(word: &str, file: &Path) -> String {
    let text = config_files::read_if_there(file).ok().flatten().unwrap_or_default();
    let has_it = |line: &str| line.split('#').next().is_some_and(|it| it.contains(word));
    let line = text.lines().position(has_it).map(|at| format!(":{}", at + 1));
    format!("{}{}", file.display(), line.unwrap_or_default())
}

/// `all` are the services of this node, and `held` addresses that the runner may have added.
pub(super) fn examine(
    service: &Service,
    all: &[&Service],
    members: &BTreeMap<String, String>,
    held: &[IpAddr],
) -> Vec<Examined> {
    let mut found = Vec::new();
    let mut held = held.to_vec();
    let units = units_of(service.run.iter().chain(&service.backup));
    for other in all.iter().filter(|it| it.name != service.name) {
        let mut note_shared = |word: String| {
            let why = format!("{word} belongs to the service {}: remove it from one", other.name);
            found.push((word, TrialResult::Error(why)));
        };
        for address in &service.addresses {
            if other.addresses.iter().any(|it| it.is_same(address)) {
                note_shared(address.ip.to_string());
                held.push(address.ip);
            }
        }
        for route in &service.routes {
            if other.routes.iter().any(|it| it.competes_with(route)) {
                note_shared(route.target());
            }
        }
        // Stopping one service would stop the unit of both.
        if !units.is_empty() {
            let others = units_of(other.run.iter().chain(&other.backup));
            units.intersection(&others).cloned().for_each(note_shared);
        }
    }
    // A follower stops the parts of `run`, unless both lists name the same unit.
    let is_in_backup = |name: &str| service.backup.iter().any(|it| it.unit() == Some(name));
    if service.backup.iter().any(|it| it.unit().is_some()) {
        let of_master =
            units_of(service.run.iter().filter(|it| !it.unit().is_some_and(is_in_backup)));
        for name in of_master.into_iter().filter(|it| is_in_backup(it)) {
            let why = format!(
                "{name} is in `backup`, and a part of a unit in `run`: name the parts in `run`"
            );
            found.push((name, TrialResult::Error(why)));
        }
    }
    match examine_addresses(service, members, &held) {
        Ok(results) => found.extend(results),
        Err(error) => {
            let why = format!("cannot list the interfaces: {error}");
            found.push(("address".to_owned(), TrialResult::Error(why)));
        }
    }
    let mut programs: Vec<(&[String], &Option<String>)> = Vec::new();
    for step in service.run.iter().chain(&service.backup) {
        match step {
            Step::Unit { name, .. } => {
                found.extend(examine_unit(name).into_iter().map(|it| (name.clone(), it)));
            }
            Step::Command { command, user } => programs.push((command, user)),
            Step::Script(it) => programs.extend(
                [&it.start, &it.stop, &it.check]
                    .into_iter()
                    .flatten()
                    .map(|argv| (&argv[..], &it.user)),
            ),
        }
    }
    for probe in service.health.iter().chain(&service.checks) {
        if let ServiceTest::Command { command, user, .. } = &probe.test {
            programs.push((command, user));
        }
    }
    programs.extend(service.position.iter().map(|it| (&it.command[..], &it.user)));
    for (command, user) in programs {
        let result = examine_program(&command[0], user.as_deref());
        if found.iter().all(|it| it.1 != result) {
            found.push((command[0].clone(), result));
        }
    }
    found
}

fn examine_addresses(
    service: &Service,
    members: &BTreeMap<String, String>,
    held: &[IpAddr],
) -> io::Result<Vec<Examined>> {
    let mut addresses = Addresses::open()?;
    addresses.set_reserved(reserved(members, &files::gateways()));
    let mut found = Vec::new();
    for address in &service.addresses {
        let is_there = addresses.interfaces_with(address).next().is_some();
        let name = address.ip.to_string();
        let single = Service { addresses: vec![address.clone()], ..service.clone() };
        addresses.configure(&name, Some(&single));
        let result = match (addresses.place_of(&name), addresses.address_obstacle(&name)) {
            _ if is_there && held.contains(&address.ip) => {
                let absence = address.interface.as_ref().and_then(|it| addresses.absence_of(it));
                absence.map_or(
                    TrialResult::Fine(format!("{name} is on this node")),
                    TrialResult::Error,
                )
            }
            (Err(why), _) => TrialResult::Error(why),
            (Ok(place), Some(why)) => TrialResult::Warning(format!("{place}: {why}")),
            (Ok(place), None) => TrialResult::Fine(place),
        };
        addresses.configure(&name, None);
        found.push((name, result));
    }
    addresses.configure(&service.name, Some(service));
    addresses.disregard(held);
    found.extend(examine_routes(&addresses, &service.name));
    for name in &service.interfaces {
        let fault = addresses.interface_fault(name).map(TrialResult::Warning);
        let result = addresses.absence_of(name).map(TrialResult::Error).or(fault);
        found.extend(result.map(|it| (name.clone(), it)));
    }
    Ok(found)
}

fn examine_routes(addresses: &Addresses, name: &str) -> impl Iterator<Item = Examined> {
    addresses.examine_routes(name).into_iter().map(|(route, outcome)| {
        let result = match outcome.map(|it| (it.fault, it.cannot_expire)) {
            Err(why) => TrialResult::Error(why),
            Ok((Some(why), _)) => TrialResult::Warning(format!("route {route}: {why}")),
            Ok((None, true)) => TrialResult::Warning(format!(
                "route {route} stays on a master whose processes are all killed, until quorate \
                 starts there again: see \"Routes\" in service-reference.md"
            )),
            Ok((None, false)) => TrialResult::Fine(format!("route {route}")),
        };
        (route.target(), result)
    })
}

fn examine_unit(name: &str) -> Vec<TrialResult> {
    let init = Init::running().ok_or_else(|| format!("unit {name}: {}", helper::NO_INIT));
    match init.and_then(|init| Unit { init, name }.examine()) {
        Ok(warnings) if warnings.is_empty() => vec![TrialResult::Fine(format!("unit {name}"))],
        Ok(warnings) => warnings.into_iter().map(TrialResult::Warning).collect(),
        Err(why) => vec![TrialResult::Error(why)],
    }
}

/// The units of these steps, and their parts. `examine_unit` reports an init that does not answer.
fn units_of<'a>(steps: impl IntoIterator<Item = &'a Step>) -> BTreeSet<String> {
    let mut units = BTreeSet::new();
    for name in steps.into_iter().filter_map(Step::unit) {
        let parts = Init::running().and_then(|init| Unit { init, name }.parts().ok());
        let parts = parts.iter().flatten().map(|it| it.strip_suffix(".service").unwrap_or(it));
        units.extend(parts.chain([name]).map(str::to_owned));
    }
    units
}

fn examine_program(program: &str, user: Option<&str>) -> TrialResult {
    let account = user.map(|user| helper::account(&users::read("/etc/passwd"), user)).transpose();
    let outcome = account.and_then(|account| match account {
        Some(account) if !account.is_available() => {
            Err(format!("only root can run {} as another user", program_name(program)))
        }
        Some(account) => helper::trusted(program, account.uid),
        None => helper::trusted(program, rustix::process::geteuid().as_raw()),
    });
    outcome.map_or_else(TrialResult::Error, |()| TrialResult::Fine(program.to_owned()))
}
