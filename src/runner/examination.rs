//! Finds the problems that would prevent a service from running on this machine, without running
//! any of its programs.
//!
//! `quorate service add` and `quorate service test` print the results. On a reload, the runner
//! rejects a changed service file that introduces such a problem. The examiner thread periodically
//! repeats the checks whose result can change without any notification.
//!
//! A program may seem to be missing only because it is on a volume that the service has not mounted
//! yet. The *first mount* is the first `run` step for which `may_mount_volume` is true. The three
//! entry points allow for such a volume in different ways:
//!
//! - `examine` makes no allowance of its own for the programs that the service file names.
//! - `hold_back` calls `examine`. Unless the service may be running here, it first cuts off the
//!   steps after the first mount, and the checks (`up_to_first_mount`). Those are then not examined
//!   at all, wherever their programs are.
//! - `defect` examines every step, but excuses a program if `may_be_on_volume` is true for its path
//!   and it is used in one of these places:
//!   - in the first mount or a later `run` step, unless it is the first mount's `start` program;
//!   - in a check of a service that has a first mount;
//!   - in any `backup` step.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use quorate_protocol::runner::program::ProgramSetup;
use quorate_protocol::text::program_name;
use quorate_settings::config_files;
use quorate_settings::delegation::Delegation;
use quorate_settings::service::{Service, Step};
use quorate_settings::service_probe::{OnProbeFailure, ServiceTest};
use quorate_system::init::Init;
use quorate_system::trusted_path::Owners;
use quorate_system::{kill, users};
use rustix::fs::{Access, access};

use crate::addresses::Addresses;
use crate::container::survey::ContainerStep;
use crate::files::{self, Definitions};
use crate::trial::TrialResult;
use crate::unit::Unit;
use crate::{helper, program, reserved};

/// The result of one check, together with the word from the service file that was checked, such as
/// an address or a program path. The file is searched for that word in order to report a line
/// number.
type Examined = (String, TrialResult);

/// The runner's current state, against which reloaded service files are compared.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct InForce {
    pub(super) services: Vec<Arc<Service>>,
    /// The address of each node, keyed by node name.
    pub(super) members: BTreeMap<String, String>,
    pub(super) is_master: bool,
}

impl InForce {
    /// Returns the loaded definition of the service `name`.
    fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().map(|service| &**service).find(|service| service.name == name)
    }
}

/// Rejects each changed service file that introduces a new error, by replacing its entry in
/// `definitions` with an error message. If the previous version of the file had the same error, the
/// change is accepted.
///
/// Two errors are the same if their word and their message text are equal. Both versions are
/// examined now, so a change on the machine affects them alike. A message must therefore contain
/// nothing that varies between two examinations. The line number is added after the comparison.
pub(super) fn hold_back(definitions: &mut Definitions, in_force: &InForce, directory: &Path) {
    // The runner itself may have added the addresses of the loaded services.
    let addresses = in_force.services.iter().flat_map(|service| &service.addresses);
    let held: Vec<_> = addresses.map(|address| address.ip).collect();
    // A service with an invalid file keeps its previous definition.
    let all: Vec<&Service> = definitions
        .iter()
        .filter_map(|(name, file)| file.as_ref().ok().or(in_force.service(name)))
        .collect();
    let results_of = |service: &Service| examine(service, &all, &in_force.members, &held);

    let mut rejections = Vec::new();
    for &new in &all {
        let old = in_force.service(&new.name);
        if old == Some(new) {
            continue;
        }
        let old_results = old.map(results_of).unwrap_or_default();

        // A service's volumes are mounted only while it runs on this node. The programs of its
        // later steps may be on such a volume, and would then seem to be missing. So unless the
        // service may be running here, examine it only up to the first step that may mount a
        // volume.
        let may_be_running = in_force.is_master && old.is_some();
        let examinable = if may_be_running { new.clone() } else { up_to_first_mount(new) };
        let mut new_results = results_of(&examinable);
        new_results.retain(|result| !old_results.contains(result));

        // Reject the file at the first error that its previous version did not have.
        for (word, result) in new_results {
            if let TrialResult::Error(why) = result {
                let location = location_of(&word, &files::path_of(directory, &new.name));
                rejections.push((new.name.clone(), format!("{location}: {why}")));
                break;
            }
        }
    }

    for (name, message) in rejections {
        definitions.insert(name, Err(message));
    }
}

/// Returns a copy of `service` that ends with the first `run` step that may mount a volume. The
/// later steps and all checks are left out, because their programs may be on that volume. If no
/// step may mount a volume, nothing is left out.
fn up_to_first_mount(service: &Service) -> Service {
    let mut shortened = service.clone();
    if let Some(first_mount) = service.run.iter().position(may_mount_volume) {
        shortened.run.truncate(first_mount + 1);
        shortened.checks.clear();
    }
    shortened
}

/// Returns an error message for the first unit, program or user that `service` needs in order to
/// start, and that this machine lacks (R265).
///
/// A missing program is tolerated if it may be on an unmounted volume. The module documentation
/// lists the cases.
pub(super) fn defect(service: &Service) -> Option<String> {
    let first_mount = service.run.iter().position(may_mount_volume);

    for (index, step) in service.run.iter().enumerate() {
        let is_at_or_after_mount = first_mount.is_some_and(|at| at <= index);
        // The program that mounts the volume cannot itself be on the volume.
        let mount_command = if first_mount == Some(index)
            && let Step::Script(script) = step
        {
            script.start.as_ref()
        } else {
            None
        };

        let is_excused = |program: &str| {
            let mounts_volume = mount_command.is_some_and(|argv| argv[0] == program);
            is_at_or_after_mount && !mounts_volume && may_be_on_volume(program)
        };
        if let Some(defect) = defect_of_step(step, &is_excused) {
            return Some(defect);
        }
    }

    for step in &service.backup {
        if let Some(defect) = defect_of_step(step, &may_be_on_volume) {
            return Some(defect);
        }
    }

    // Examine the programs of the checks with `on_fail: count`, the only checks that can make the
    // service fail.
    //
    // A missing program is tolerated if it may be on a volume that a step mounts. Checks start
    // after all steps, so the volume will be mounted by then.
    for probe in service.checks.iter().filter(|probe| probe.on_fail == OnProbeFailure::Count) {
        let ServiceTest::Command { command, user, .. } = &probe.test else { continue };
        let Some(defect) = defect_of_program(command, user.as_deref()) else { continue };
        let is_excused = first_mount.is_some() && may_be_on_volume(&command[0]);
        if !is_excused {
            return Some(defect);
        }
    }

    None
}

/// Returns the first problem with the unit, programs, files or user of `step`. A problem with a
/// program or file is ignored if the callback `is_excused` returns true for its path.
fn defect_of_step(step: &Step, is_excused: &dyn Fn(&str) -> bool) -> Option<String> {
    match step {
        Step::Unit { name, .. } => defect_of_unit(name, is_excused),
        Step::Command { command, user, setup, .. } => {
            let program = Program { setup: Some(setup), ..Program::of(command, user.as_deref()) };
            if let Err(defect) = program.check() {
                return if is_excused(&command[0]) { None } else { Some(defect) };
            }

            let mut setup = setup.clone();
            for path in [&mut setup.dir, &mut setup.env_file, &mut setup.log] {
                path.take_if(|path| is_excused(path));
            }
            program::rehearse(user.as_deref(), &command[0], &setup).err()
        }
        Step::Script(script) => {
            let mut programs = [&script.start, &script.stop, &script.check].into_iter().flatten();
            programs.find_map(|argv| {
                let defect = defect_of_program(argv, script.user.as_deref())?;
                if is_excused(&argv[0]) { None } else { Some(defect) }
            })
        }
    }
}

fn defect_of_program(command: &[String], user: Option<&str>) -> Option<String> {
    check_program(&command[0], user).err()
}

fn defect_of_unit(name: &str, is_excused: &dyn Fn(&str) -> bool) -> Option<String> {
    let init = Init::running().ok_or_else(|| format!("unit {name}: {}", helper::NO_INIT));
    let programs = match init.and_then(|init| Unit { init, name }.programs()) {
        Ok(programs) => programs,
        Err(why) => return Some(why),
    };

    for program in programs.iter().filter(|program| !is_excused(program)) {
        if let Err(errno) = access(program, Access::EXEC_OK) {
            let error = io::Error::from(errno);
            return Some(format!("the unit {name} cannot run {program}: {error}"));
        }
    }
    None
}

/// Returns whether `program` is missing in a way that suggests an unmounted volume: its directory
/// is missing or empty, or the program is a dangling symbolic link.
pub(super) fn may_be_on_volume(program: &str) -> bool {
    let path = Path::new(program);
    let has_files =
        |directory: &Path| directory.read_dir().is_ok_and(|mut files| files.next().is_some());
    if path.exists() {
        return false;
    }

    // A symbolic link must be dangling here, because `exists` has followed it and found nothing.
    path.is_symlink() || !path.parent().is_some_and(has_files)
}

/// Returns whether `step` might mount a volume. This is assumed for every script with a `start`
/// command, and for every systemd mount unit.
pub(super) fn may_mount_volume(step: &Step) -> bool {
    match step {
        Step::Script(script) => script.start.is_some(),
        Step::Unit { name, .. } => name.rsplit('.').next() == Some("mount"),
        Step::Command { .. } => false,
    }
}

/// Returns `FILE:LINE` for the first line of `file` that contains `word` outside a comment. Returns
/// only the file name if no line does.
fn location_of(word: &str, file: &Path) -> String {
    let text = config_files::read_if_there(file).ok().flatten().unwrap_or_default();
    let contains_word = |line: &str| line.split('#').next().is_some_and(|code| code.contains(word));
    let line = text.lines().position(contains_word).map(|at| format!(":{}", at + 1));
    format!("{}{}", file.display(), line.unwrap_or_default())
}

/// Runs all checks of `service` that need no program to be run, and returns their results.
///
/// `all` lists all services of this node, and `members` the addresses of the nodes. `held` lists
/// the IP addresses that the runner itself may have added, so finding them on this machine is no
/// conflict.
pub(super) fn examine(
    service: &Service,
    all: &[&Service],
    members: &BTreeMap<String, String>,
    held: &[IpAddr],
) -> Vec<Examined> {
    let mut found = Vec::new();
    let mut held = held.to_vec();
    let units = units_of(service.run.iter().chain(&service.backup));

    // No two services may share an address, a route or a unit.
    for other in all.iter().filter(|other| other.name != service.name) {
        let mut note_shared = |word: String| {
            let why = format!("{word} belongs to the service {}: remove it from one", other.name);
            found.push((word, TrialResult::Error(why)));
        };

        for address in &service.addresses {
            if other.addresses.iter().any(|theirs| theirs.is_same(address)) {
                note_shared(address.ip.to_string());
                // The conflict with the other service has just been reported. That service may
                // already have put the address on this machine, which `examine_addresses` would
                // report as a second conflict. Listing the address in `held` prevents that.
                held.push(address.ip);
            }
        }
        for route in &service.routes {
            if other.routes.iter().any(|theirs| theirs.competes_with(route)) {
                note_shared(route.target());
            }
        }
        // If two services shared a unit, stopping one service would break the other.
        if !units.is_empty() {
            let others = units_of(other.run.iter().chain(&other.backup));
            units.intersection(&others).cloned().for_each(note_shared);
        }
    }

    found.extend(examine_backup_units(service));

    match examine_addresses(service, members, &held) {
        Ok(results) => found.extend(results),
        Err(error) => {
            let why = format!("cannot list the interfaces: {error}");
            found.push(("address".to_owned(), TrialResult::Error(why)));
        }
    }

    for step in service.run.iter().chain(&service.backup) {
        let Step::Unit { name, .. } = step else { continue };
        for result in examine_unit(name) {
            found.push((name.clone(), result));
        }
    }

    for step in service.run.iter().chain(&service.backup) {
        if let Step::Command { command, setup, .. } = step
            && let Err(why) = check_ownable(step, command, setup)
        {
            found.push((command[0].clone(), TrialResult::Error(why)));
        }
    }

    // Several steps may use the same program, so report each distinct result only once.
    for program in programs_of(service) {
        for result in examine_program(&program) {
            if found.iter().all(|(_, earlier)| *earlier != result) {
                found.push((program.path.to_owned(), result));
            }
        }
    }
    found
}

/// Fails if the program of `step` would hand its work to a daemon in a way that its `command` does not
/// show: in a script, or to the engine of another machine (R311).
fn check_ownable(step: &Step, command: &[String], setup: &ProgramSetup) -> Result<(), String> {
    let dir = Path::new(setup.dir.as_deref().unwrap_or("/"));
    if let Some(delegation) = Delegation::in_script(command, dir) {
        return Err(delegation.failure());
    }
    ContainerStep::apart(step).map_or(Ok(()), |step| step.check_local())
}

/// Checks a program and its user, and then the directory, variables and log of a `command` step.
fn examine_program(program: &Program<'_>) -> Vec<TrialResult> {
    if let Err(why) = program.check() {
        return vec![TrialResult::Error(why)];
    }

    let &Program { path, user, setup } = program;
    let mut results = vec![TrialResult::Fine(path.to_owned())];
    match setup.map(|setup| program::rehearse(user, path, setup)) {
        Some(Ok(warnings)) => results.extend(warnings.into_iter().map(TrialResult::Warning)),
        Some(Err(why)) => results.push(TrialResult::Error(why)),
        None => {}
    }
    results
}

/// Returns an error for each unit under `backup` that starts and stops together with a unit under
/// `run`. A follower must run the first but not the second, which is then impossible. Listing the
/// very same unit under both keys is allowed.
fn examine_backup_units(service: &Service) -> Vec<Examined> {
    if !service.backup.iter().any(|step| step.unit().is_some()) {
        return Vec::new();
    }

    let is_in_backup = |name: &str| service.backup.iter().any(|step| step.unit() == Some(name));
    let master_only_steps =
        service.run.iter().filter(|step| !step.unit().is_some_and(is_in_backup));

    let mut found = Vec::new();
    for name in units_of(master_only_steps).into_iter().filter(|unit| is_in_backup(unit)) {
        let why = format!(
            "{name} is in `backup`, and a part of a unit in `run`: name the parts in `run`"
        );
        found.push((name, TrialResult::Error(why)));
    }
    found
}

/// A program that a service file names, and the user as which the program runs.
struct Program<'a> {
    path: &'a str,
    user: Option<&'a str>,
    /// Only the program of a `command` step has a setup.
    setup: Option<&'a ProgramSetup>,
}

impl<'a> Program<'a> {
    fn of(argv: &'a [String], user: Option<&'a str>) -> Self {
        Self { path: &argv[0], user, setup: None }
    }

    /// Checks that the user exists, that this process can switch to that user, and that the program
    /// is safe to run as that user. Without a user, the program runs as this process's user.
    fn check(&self) -> Result<(), String> {
        let mut owners = Owners::of_this_process();
        if let Some(user) = self.user {
            let account = program::account(&users::read("/etc/passwd"), user)?;
            if !account.is_available() {
                let name = program_name(self.path);
                return Err(format!("only root can run {name} as another user"));
            }
            owners = program::owners_for(account.uid);
        }

        // The step's `user` does not matter, because its supervisor keeps the runner's privileges.
        if self.setup.is_some() {
            kill::check_killable(self.path)?;
        }

        let is_from_command_line = self.setup.is_some_and(|setup| setup.is_from_command_line);
        program::trusted(self.path, if is_from_command_line { Owners::Anyone } else { owners })
    }
}

/// Returns the programs of all steps and probes of `service`.
fn programs_of(service: &Service) -> Vec<Program<'_>> {
    let mut programs = Vec::new();

    for step in service.run.iter().chain(&service.backup) {
        match step {
            Step::Unit { .. } => {}
            Step::Command { command, user, setup, .. } => {
                programs
                    .push(Program { setup: Some(setup), ..Program::of(command, user.as_deref()) });
            }
            Step::Script(script) => {
                for command in [&script.start, &script.stop, &script.check].into_iter().flatten() {
                    programs.push(Program::of(command, script.user.as_deref()));
                }
            }
        }
    }

    for probe in service.health.iter().chain(&service.checks) {
        if let ServiceTest::Command { command, user, .. } = &probe.test {
            programs.push(Program::of(command, user.as_deref()));
        }
    }
    if let Some(position) = &service.position {
        programs.push(Program::of(&position.command, position.user.as_deref()));
    }

    programs
}

/// Checks the addresses, routes and interfaces of `service` against this machine's network
/// configuration. `Addresses::configure` only changes a model in memory, and not the machine.
///
/// All steps share that model, so their order matters:
///
/// 1. Each address is examined alone. This must precede `disregard`, which hides the `held`
///    addresses that this step looks for.
/// 2. The routes are examined with the whole service configured. The temporary services of step 1
///    must be removed by then, or they would count as the owners of the addresses.
///
/// The check of the interfaces depends on neither step.
fn examine_addresses(
    service: &Service,
    members: &BTreeMap<String, String>,
    held: &[IpAddr],
) -> io::Result<Vec<Examined>> {
    let mut addresses = Addresses::open()?;
    addresses.set_reserved(reserved(members, &files::gateways()));
    let mut found = Vec::new();

    // Configure each address as a temporary service of its own, so that each gets a separate
    // result.
    for address in &service.addresses {
        let is_on_machine = addresses.interfaces_with(address).next().is_some();
        let name = address.ip.to_string();
        let single = Service { addresses: vec![address.clone()], ..service.clone() };
        addresses.configure(&name, Some(&single));

        let result = if is_on_machine && held.contains(&address.ip) {
            // The address is already present because the runner has added it. Only check that the
            // interface named by `dev` exists.
            let interface = address.interface.as_ref();
            match interface.and_then(|interface| addresses.missing_interface_error(interface)) {
                Some(why) => TrialResult::Error(why),
                None => TrialResult::Fine(format!("{name} is on this node")),
            }
        } else {
            match (addresses.place_of(&name), addresses.address_obstacle(&name)) {
                (Err(why), _) => TrialResult::Error(why),
                (Ok(place), Some(why)) => TrialResult::Warning(format!("{place}: {why}")),
                (Ok(place), None) => TrialResult::Fine(place),
            }
        };

        addresses.configure(&name, None);
        found.push((name, result));
    }

    // Routes may depend on any address of the service, so examine them with the whole service
    // configured.
    addresses.configure(&service.name, Some(service));
    addresses.disregard(held);
    found.extend(examine_routes(&addresses, &service.name));

    // A missing interface is an error. An interface that is only down is a warning.
    for name in &service.interfaces {
        if let Some(why) = addresses.missing_interface_error(name) {
            found.push((name.clone(), TrialResult::Error(why)));
        } else if let Some(why) = addresses.interface_fault(name) {
            found.push((name.clone(), TrialResult::Warning(why)));
        }
    }

    Ok(found)
}

fn examine_routes(addresses: &Addresses, name: &str) -> impl Iterator<Item = Examined> {
    addresses.examine_routes(name).into_iter().map(|(route, outcome)| {
        let result = match outcome {
            Err(why) => TrialResult::Error(why),
            Ok(examined) => match &examined.fault {
                Some(why) => TrialResult::Warning(format!("route {route}: {why}")),
                None if examined.cannot_expire => TrialResult::Warning(format!(
                    "route {route} stays on a master whose processes are all killed, until quorate \
                     starts there again: see \"Routes\" in service-reference.md"
                )),
                None => TrialResult::Fine(format!("route {route}")),
            },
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

/// Returns the names of the units in `steps`, and of their *parts*: the other units that start and
/// stop with them. An error from the init system is ignored here, because `examine_unit` reports
/// it.
fn units_of<'a>(steps: impl IntoIterator<Item = &'a Step>) -> BTreeSet<String> {
    let mut units = BTreeSet::new();
    for name in steps.into_iter().filter_map(Step::unit) {
        let parts = Init::running().and_then(|init| Unit { init, name }.parts().ok());
        // Strip `.service`, as `Step::unit` does, so that the two spellings of a name are equal.
        let parts = parts.iter().flatten().map(|part| part.trim_suffix(".service"));
        units.extend(parts.chain([name]).map(str::to_owned));
    }
    units
}

/// Checks that `user` exists, and that this process can safely run `program` as that user.
pub(super) fn check_program(program: &str, user: Option<&str>) -> Result<(), String> {
    Program { path: program, user, setup: None }.check()
}
