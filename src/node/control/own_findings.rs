//! The findings of this node about itself, which it shares with its peers. They are sent at the start
//! of a session and after each change, so a peer that is reachable has reported its present state.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use log::Level;
use quorate_config::assessment;
use quorate_config::settings::extension;
use quorate_config::settings::hooks::HookName;
use quorate_config::settings::{names, node};
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::StatusReport;
use quorate_config::wire::findings::{Finding, SelfReport, Weight};
use quorate_protocol::durable::Document;
use quorate_protocol::outlook::NextStep;
use quorate_protocol::status::{CurrentRole, Status};
use quorate_system::interfaces::{Interface, Interfaces, NetworkView, is_link_local};
use quorate_system::neighbours::hardware_text;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_system::{clock, routes, trusted_path};

use super::Control;
use crate::core::driver::View;
use crate::core::hook_results::HookFailure;
use crate::core::objections::ObjectionSource;
use crate::events::logger::repeated;
use crate::storage::config_files;
use crate::workload::usual_programs;

/// For how long an examination of the machine counts as current.
const EXAMINE_EVERY: Duration = Duration::from_secs(10);
/// The same while the machine may be the cause of a problem.
const EXAMINE_SOONER: Duration = Duration::from_secs(1);
/// How many Ethernet addresses a node reports. A host of containers has one for each.
const HARDWARE_MAX: usize = 32;

/// What takes system calls to find out.
#[derive(Clone, Debug, Default)]
pub(super) struct Examination {
    at: Option<Deadline>,
    revision: u64,
    /// None if the interfaces cannot be read.
    network: Option<NetworkView>,
    /// About node.yaml, the programs of hooks and the secret files.
    files: Vec<Finding>,
    hardware: BTreeSet<String>,
    next_hops: BTreeMap<String, String>,
}

impl Control {
    /// Examines the machine again, if that is due. It may block on a disk, so a status never does.
    pub(super) fn examine_if_due(&self, status: &StatusReport, had_findings: bool) {
        let Examination { at, revision, .. } = *lock(&self.examination);
        let is_suspect = had_findings || status.peers.iter().any(|it| it.votes() && !it.heard);
        let pause = if is_suspect { EXAMINE_SOONER } else { EXAMINE_EVERY };
        if revision != status.revision || at.is_none_or(|at| Deadline::now().since(at) >= pause) {
            self.examine();
        }
    }

    pub(super) fn examine(&self) {
        let node = self.driver.name();
        let revision = self.driver.committed().revision;
        let network = Interfaces::open().and_then(|mut it| it.view()).inspect_err(|error| {
            repeated(Level::Info, format!("cannot read the network interfaces: {error}"));
        });
        let refused = self.driver.hook_results().read().programs.into_iter().filter_map(|it| {
            let why = trusted_path::check(Path::new(&it.1)).err()?;
            let message = format!("hook {} would not be run on {node}", it.0.word());
            let finding = of_hook(it.0, message, &format!("repair {} on {node}", it.1));
            Some(finding.with_detail(&format!(": {why}")))
        });
        let of_extensions = self.extensions.iter().flat_map(|it| it.examine_files());
        let files = refused.chain(self.broken_settings()).chain(of_extensions).collect();
        let network = network.ok();
        let next_hops = self.next_hops();
        let hardware = network.as_ref().map(hardware).unwrap_or_default();
        let at = Some(Deadline::now());
        *lock(&self.examination) =
            Examination { at, revision, network, files, hardware, next_hops };
    }

    /// The message omits the mistake, which may quote a secret.
    fn broken_settings(&self) -> Option<Finding> {
        // A daemon that has changed its user may be unable to read what the next one can.
        let text = config_files::read_if_there(self.config.as_ref()?).ok()??;
        node::parse(&text, "node.yaml").err()?;
        let node = self.driver.name();
        let message = format!("quorate would not start on {node} after its next reboot");
        let advice = format!("correct that file; quorate doctor on {node} shows the line");
        let finding = Finding::risk(Code::NotReloaded, message, advice);
        Some(finding.with_detail(": node.yaml has a mistake").about("node"))
    }

    /// The gateways through which this node reaches the other voters.
    fn next_hops(&self) -> BTreeMap<String, String> {
        let document = self.driver.committed();
        let connections = self.driver.connections();
        let others = document.config.members.voters().filter(|it| it.id != *self.driver.name());
        let targets = others.filter_map(|voter| {
            let listed = || voter.address.parse().ok().map(|it: SocketAddr| it.ip());
            let ip = connections.get(&voter.id).and_then(|it| it.reached_ip).or_else(listed)?;
            (!ip.is_loopback()).then(|| (voter.id.to_string(), ip))
        });
        let (voters, targets): (Vec<_>, Vec<_>) = targets.unzip();
        let hops = routes::next_hops(&targets).inspect_err(|error| {
            repeated(Level::Warn, format!("cannot look up the routes to the voters: {error}"));
        });
        let hops = voters.into_iter().zip(hops.unwrap_or_default());
        hops.filter_map(|(voter, hop)| Some((voter, hardware_text(hop?)))).collect()
    }

    /// `status` has no findings yet.
    pub(super) fn self_report(&self, view: &View, status: &StatusReport) -> SelfReport {
        let node = &status.node;
        let document = &view.committed;
        let Examination { network, files, hardware, next_hops, .. } =
            lock(&self.examination).clone();
        let listed = document.config.members.find(self.driver.name());
        let listed = listed.and_then(|it| it.address.parse::<SocketAddr>().ok());
        let writing_ms = self.doctor_facts.writing_ms(clock::now());
        let mut findings = assessment::disk(status, writing_ms);
        let disk = findings.iter().find(|it| it.is(Code::SpaceLow) || it.is(Code::DiskBad));
        let services = self.services.iter().flat_map(|it| it.findings(disk)).collect();
        let hooks = self.hook_findings(status, &view.status);
        let objections = self.objection_findings(&hooks);
        let past = findings_of_past_terms(&view.status, &hooks);
        let carrier = network.as_ref().and_then(|it| no_carrier(status, it, listed));
        let others = [
            Vec::from_iter(carrier),
            files,
            Vec::from_iter(self.clock_finding()),
            hooks,
            objections,
            past,
            services,
            self.services.iter().flat_map(|it| it.examination_findings(status)).collect(),
            self.election_findings(status, document),
            self.extensions.iter().flat_map(|it| it.findings()).collect(),
        ];
        for finding in others.into_iter().flatten() {
            let cause =
                finding.cause.as_ref().filter(|it| !findings.iter().any(|own| own.id == **it));
            let cause = cause.map(|id| format!("{id} on {node}")).or(finding.cause.clone());
            findings.push(Finding { cause, ..finding.on(node) });
        }
        let mut report = SelfReport {
            findings,
            hooks_term: self.driver.hook_results().read().applied_term,
            moved_to: network.as_ref().zip(listed).and_then(|(network, it)| moved_to(network, it)),
            hardware,
            next_hops,
            downtime: self.doctor_facts.downtime,
            is_small: !extension::is_full(),
            ..SelfReport::default()
        };
        // Without the interfaces, only the listed address is known to be this machine's.
        let own: BTreeSet<IpAddr> = match &network {
            Some(it) => it.addresses.iter().map(|it| it.ip).collect(),
            None => listed.iter().map(SocketAddr::ip).collect(),
        };
        for voter in document.config.members.voters() {
            let Some(seen) = view.connections.get(&voter.id) else { continue };
            let Some((address, ip)) = seen.reached.clone().zip(seen.reached_ip) else { continue };
            let id = voter.id.to_string();
            // Loopback addresses are for trying a cluster out on one machine.
            if status.votes() && own.contains(&ip) && !ip.is_loopback() {
                report.same_machine.insert(id.clone());
            }
            report.dials.insert(id, Some(address).filter(|it| **it != *voter.address));
        }
        report
    }

    fn hook_findings(&self, status: &StatusReport, election: &Status) -> Vec<Finding> {
        let node = &status.node;
        let finding = |(hook, failure): (HookName, HookFailure)| {
            let message = format!("on {node}, {}", failure.message);
            let repair = format!("repair that hook, then reload quorate on {node}");
            let finding = match hook {
                HookName::Check if status.is_master(node) => {
                    let finding =
                        Finding::outage(Code::HookBroken, message, "repair what it tests");
                    Some(finding.about(hook.word()))
                }
                HookName::Check => None,
                HookName::Backup => {
                    let advice = format!(
                        "{repair}; or clean up by hand, then run quorate fence-confirm {node} on \
                         the master"
                    );
                    Some(Finding::fault(Code::CleanupFailed, message, advice))
                }
                HookName::Master if election.has_given_up => {
                    let advice =
                        format!("repair that hook, then try it with quorate transfer {node}");
                    Some(of_hook(hook, message, &advice))
                }
                HookName::Master | HookName::Fence | HookName::NoQuorum | HookName::Event => {
                    Some(of_hook(hook, message, &repair))
                }
            };
            finding.map(|it| it.with_title(format!("on {node}, {}", failure.title)))
        };
        self.driver.hook_results().read().failures.into_iter().filter_map(finding).collect()
    }

    fn objection_findings(&self, of_hooks: &[Finding]) -> Vec<Finding> {
        let node = self.driver.name();
        let finding = |(source, why): (ObjectionSource, String)| {
            let (advice, cause) = match source {
                ObjectionSource::Health => ("repair what its health command tests", None),
                ObjectionSource::Hooks => {
                    ("read its log", of_hooks.iter().find(|it| it.needs_action()))
                }
                ObjectionSource::Watchdog => {
                    ("load its driver, also at every boot; see timing.md", None)
                }
                ObjectionSource::Processes => ("end these processes, or reboot it", None),
                // The services have findings of their own.
                ObjectionSource::ServiceRunner
                | ObjectionSource::Services
                | ObjectionSource::MissingServices => return None,
            };
            let message = format!("{node} is not eligible to be master");
            let detail = format!(": {}: {why}", source.word());
            let finding = Finding::risk(Code::HeldBack, message, advice).with_detail(&detail);
            Some(finding.about(source.word()).because(cause))
        };
        self.fitness.objections().by_source().into_iter().filter_map(finding).collect()
    }

    /// The small build has no evidence that all is well with the checks and contacts.
    pub(super) fn unseen_checks(&self) -> Option<Finding> {
        if extension::is_full() || !self.driver.committed().config.is_monitoring {
            return None;
        }
        let node = self.driver.name();
        let message = format!("{node} runs the small build, and cannot see checks or alerts");
        let advice = "quorate status on a node with the full build shows them";
        Some(Finding::expected(Code::CannotMonitor, message, advice).on(node.as_str()))
    }

    /// What would keep this node from taking over, apart from its objections.
    fn election_findings(&self, status: &StatusReport, document: &Document) -> Vec<Finding> {
        let node = &status.node;
        let mut found = Vec::new();
        let consequence = format!(": {node} votes, but does not become master");
        if !document.config.is_understood && !extension::is_full() {
            // A witness or an observer would not become master anyway.
            if status.may_lead() {
                let message =
                    format!("cluster.yaml uses a feature that the small build on {node} lacks");
                let advice = format!(
                    "install the full build of quorate on {node}, or run quorate node set {node} \
                     role=witness"
                );
                let finding = Finding::risk(Code::NewerWords, message, advice);
                found.push(finding.with_detail(&consequence));
            }
        } else if !document.config.is_understood {
            let message = "cluster.yaml uses a feature of a later release";
            let finding = Finding::risk(Code::NewerWords, message, format!("upgrade {node}"));
            found.push(finding.with_detail(&consequence));
        }
        let is_heir = status.may_lead() && !status.is_master(node);
        let programs = self.fitness.survivors().programs();
        let absent = if is_heir { usual_programs::absent(document, programs) } else { Vec::new() };
        if !absent.is_empty() {
            let absent = names::listed(&Vec::from_iter(absent.iter().map(String::as_str)));
            let message = format!("{node} would not run {absent} as master");
            let advice = format!("start its quorate run on {node}");
            found.push(Finding::risk(Code::ProgramNotRunning, message, advice));
        }
        found
    }
}

/// What delays or prevents automatic moves. A reload does not end these (R41, R200).
fn findings_of_past_terms(status: &Status, of_hooks: &[Finding]) -> Vec<Finding> {
    let Status { node, has_given_up, has_failed_to_undo, current_role, .. } = status;
    let cause = of_hooks.iter().find(|it| it.needs_action());
    let gave_up = (*has_given_up && *current_role == CurrentRole::Follower).then(|| {
        let message =
            format!("{node} gave up mastership, because a hook or a program kept failing");
        let advice = format!("repair that, then try it with quorate transfer {node}");
        Finding::risk(Code::HeldBack, message, advice).about("gave-up")
    });
    let not_undone = has_failed_to_undo.then(|| {
        let message = format!("a handover was called off, because {node} could not clean up");
        let advice = "repair its hook backup, then try it with quorate transfer";
        Finding::risk(Code::CleanupFailed, message, advice).about("called-off")
    });
    let waits = match &status.next_step {
        Some(NextStep::Try { node: next, .. }) if status.acting_until.is_some() => {
            let message = format!("{node} stays master for a while, and then tries {next}");
            let advice = format!("quorate transfer {next} tries that node at once");
            Some(Finding::new(Weight::Notice, Code::HandoverTooSoon, message, advice))
        }
        Some(_) | None => None,
    };
    gave_up.into_iter().chain(not_undone).map(|it| it.because(cause)).chain(waits).collect()
}

/// No failover depends on the hooks `event` and `no_quorum`.
fn of_hook(hook: HookName, message: String, advice: &str) -> Finding {
    let finding = match hook {
        HookName::Event | HookName::NoQuorum => {
            Finding::new(Weight::Notice, Code::HookBroken, message, advice)
        }
        HookName::Master | HookName::Backup | HookName::Fence | HookName::Check => {
            Finding::risk(Code::HookBroken, message, advice)
        }
    };
    finding.about(hook.word())
}

/// The Ethernet addresses of the machine, first those of interfaces with an address.
fn hardware(view: &NetworkView) -> BTreeSet<String> {
    let all = outward(view).map(|(_, interface)| interface).chain(&view.interfaces);
    let mut found = BTreeSet::new();
    for hardware in all.filter(|it| it.is_up()).filter_map(Interface::ethernet_address) {
        if found.len() < HARDWARE_MAX {
            found.insert(hardware_text(hardware));
        }
    }
    found
}

/// The addresses at which other machines could reach this one, with their interfaces.
fn outward(view: &NetworkView) -> impl Iterator<Item = (IpAddr, &Interface)> {
    let usable = view.addresses.iter().filter(|it| !it.ip.is_loopback() && !is_link_local(it.ip));
    usable.filter_map(|it| Some((it.ip, view.numbered(it.index)?)))
}

/// The fault of the interface that has the `listed` address. If that is unknown, as with a name or
/// after DHCP has withdrawn the address, the faults of a machine that has no working interface.
fn no_carrier(
    status: &StatusReport,
    view: &NetworkView,
    listed: Option<SocketAddr>,
) -> Option<Finding> {
    let is_local = listed.is_some_and(|it| it.ip().is_loopback());
    let faults: Vec<_> = match outward(view).find(|(ip, _)| listed.map(|it| it.ip()) == Some(*ip)) {
        Some((_, interface)) => interface.fault().into_iter().collect(),
        None if is_local || status.quorum.ok => Vec::new(),
        None if outward(view).any(|(_, it)| it.fault().is_none()) => Vec::new(),
        None => {
            view.interfaces.iter().filter(|it| it.is_up()).filter_map(Interface::fault).collect()
        }
    };
    let node = &status.node;
    let advice = format!("check the cable and the switch of {node}, and that the interface is up");
    let message = format!("on {node}, {}", faults.join(", "));
    (!faults.is_empty()).then(|| Finding::outage(Code::NoCarrier, message, advice))
}

fn moved_to(view: &NetworkView, listed: SocketAddr) -> Option<String> {
    if listed.ip().is_loopback() || view.addresses.iter().any(|it| it.ip == listed.ip()) {
        return None;
    }
    let mut working =
        outward(view).filter(|(ip, it)| ip.is_ipv4() == listed.is_ipv4() && it.fault().is_none());
    Some(match (working.next(), working.next()) {
        (Some((ip, _)), None) => SocketAddr::new(ip, listed.port()).to_string(),
        _ => "HOST:PORT".to_owned(),
    })
}
