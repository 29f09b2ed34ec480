//! Collects the findings (problems) of this node about itself, such as a full disk, a failing hook
//! or an unplugged cable.
//!
//! The node sends its findings to each peer when they connect, and again after every change. So as
//! long as two nodes are connected, each has the current findings of the other.
//!
//! Two kinds of status are used here. `status` is always a `StatusReport`, from which the output of
//! `quorate status` is made. `protocol_status` is the `Status` of the election protocol, which
//! comes from `View::status`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use log::Level;
use quorate_protocol::durable::Document;
use quorate_protocol::outlook::NextStep;
use quorate_protocol::status::{CurrentRole, Status};
use quorate_settings::hooks::HookName;
use quorate_settings::http::HTTP_DEFAULT;
use quorate_settings::{config_files, extension, names, node};
use quorate_system::interfaces::{Interface, Interfaces, NetworkView, is_link_local};
use quorate_system::logger::repeated;
use quorate_system::neighbours::hardware_text;
use quorate_system::poll::Deadline;
use quorate_system::thread::lock;
use quorate_system::{clock, routes, trusted_path};
use quorate_wire::codes::Code;
use quorate_wire::control::StatusReport;
use quorate_wire::findings::{Finding, SelfReport, Weight};

use super::Control;
use crate::core::driver::View;
use crate::core::hook_results::HookFailure;
use crate::core::objections::ObjectionSource;
use crate::membership::joining_members;
use crate::workload::usual_programs;

/// The normal interval between examinations of the machine's files and network.
const EXAMINE_EVERY: Duration = Duration::from_secs(10);
/// The interval between examinations of this machine's files and network while this node has
/// problems or cannot reach a voter. It is shorter than usual, because the cause may be on this
/// machine.
const EXAMINE_SOONER: Duration = Duration::from_secs(1);
/// The maximum number of Ethernet addresses that a node reports. A container host may have one for
/// every container.
const HARDWARE_MAX: usize = 32;

/// Cached facts about this machine, such as its network interfaces. Obtaining them needs system
/// calls, so they are refreshed only from time to time, in an *examination*.
///
/// Only `examine` writes the cache, and it replaces all fields at once. It runs when
/// `examine_if_due` calls for it, and for each `quorate doctor`.
#[derive(Clone, Debug, Default)]
pub(super) struct Examination {
    /// When the examination took place, or `None` before the first one. Despite its type, this is a
    /// time in the past.
    at: Option<Deadline>,
    /// The revision of cluster.yaml at the time of the examination.
    revision: u64,
    /// The network interfaces and addresses, or `None` if they cannot be read.
    network: Option<NetworkView>,
    /// The findings about node.yaml, the hook programs and the secret files.
    files: Vec<Finding>,
    /// The Ethernet addresses of this machine.
    hardware: BTreeSet<String>,
    /// For each voter that is reached through a gateway, the Ethernet address of that gateway.
    next_hops: BTreeMap<String, String>,
}

impl Control {
    /// Refreshes the cached facts about this machine's files and network, if they are too old or
    /// cluster.yaml has changed since. Status requests use the cache, because collecting the facts
    /// may block on disk I/O.
    ///
    /// `had_findings` says whether this node's previous report about itself had any findings.
    pub(super) fn examine_if_due(&self, status: &StatusReport, had_findings: bool) {
        let Examination { at, revision, .. } = *lock(&self.examination);
        let is_suspect = had_findings || status.peers.iter().any(|it| it.votes() && !it.heard);
        let interval = if is_suspect { EXAMINE_SOONER } else { EXAMINE_EVERY };
        let has_expired = at.is_none_or(|at| Deadline::now().since(at) >= interval);
        if revision != status.revision || has_expired {
            self.examine();
        }
    }

    /// Examines the files and the network of this machine, and caches the result.
    pub(super) fn examine(&self) {
        let node = self.driver.name();
        let revision = self.driver.committed().revision;
        let network = Interfaces::open().and_then(|mut it| it.view()).inspect_err(|error| {
            repeated(Level::Info, format!("cannot read the network interfaces: {error}"));
        });

        // Find the hook programs that would be refused because their paths are not trusted.
        let programs = self.driver.hook_results().read().programs;
        let refused = programs.into_iter().filter_map(|(hook, program)| {
            let why = trusted_path::check(Path::new(&program)).err()?;
            let message = format!("hook {} would not be run on {node}", hook.word());
            let finding = hook_finding(hook, message, &format!("repair {program} on {node}"));
            Some(finding.with_detail(&format!(": {why}")))
        });
        let extension_findings = self.extensions.iter().flat_map(|it| it.examine_files());
        let files = refused
            .chain(self.broken_settings())
            .chain(self.taken_http_port())
            .chain(extension_findings)
            .collect();

        let network = network.ok();
        let next_hops = self.next_hops();
        let hardware = network.as_ref().map(ethernet_addresses).unwrap_or_default();
        let at = Some(Deadline::now());
        *lock(&self.examination) =
            Examination { at, revision, network, files, hardware, next_hops };
    }

    /// Returns a finding if node.yaml on disk has an error, which would prevent the next start. The
    /// finding omits the parser's message, because that may quote a secret.
    fn broken_settings(&self) -> Option<Finding> {
        // If node.yaml cannot be read, report nothing. This daemon may have dropped the privileges
        // that are needed to read it. The file matters for the next start, when the daemon has
        // these privileges again.
        let Ok(Some(text)) = config_files::read_if_there(self.config.as_ref()?) else {
            return None;
        };
        if node::parse(&text, "node.yaml").is_ok() {
            return None;
        }

        let node = self.driver.name();
        let message = format!("quorate would not start on {node} after its next reboot");
        let advice = format!("correct that file; quorate doctor on {node} shows the line");
        let finding = Finding::risk(Code::NotReloaded, message, advice);
        Some(finding.with_detail(": node.yaml has a mistake").about("node"))
    }

    /// Returns a notice if this node did not get the default HTTP address. A client that asks
    /// `/leader` there may get the answer of another node.
    fn taken_http_port(&self) -> Option<Finding> {
        if !self.doctor_facts.is_http_taken {
            return None;
        }

        let node = self.driver.name();
        let message = format!("{node} serves no HTTP: another node or program has {HTTP_DEFAULT}");
        let advice = format!("write another address, or off, as `http` in node.yaml of {node}");
        Some(Finding::new(Weight::Notice, Code::HttpPortTaken, message, advice))
    }

    /// For each other voter that is not on the local network, returns the Ethernet address of the
    /// gateway through which that voter is reached.
    fn next_hops(&self) -> BTreeMap<String, String> {
        let document = self.driver.committed();
        let connections = self.driver.connections();

        // Determine the IP address of each other voter: the address at which it was reached, or
        // else its address in cluster.yaml. Skip a voter that has only a host name or a loopback
        // address.
        let others = document.config.members.voters().filter(|it| it.id != *self.driver.name());
        let targets = others.filter_map(|voter| {
            let listed = || voter.address.parse().ok().map(|it: SocketAddr| it.ip());
            let ip = connections.get(&voter.id).and_then(|it| it.reached_ip).or_else(listed)?;
            (!ip.is_loopback()).then(|| (voter.id.to_string(), ip))
        });
        let (voters, targets): (Vec<_>, Vec<_>) = targets.unzip();

        // Look up the routes. The result has one entry for each target, in the same order.
        let hops = routes::next_hops(&targets).inspect_err(|error| {
            repeated(Level::Warn, format!("cannot look up the routes to the voters: {error}"));
        });
        let hops = voters.into_iter().zip(hops.unwrap_or_default());
        hops.filter_map(|(voter, hop)| Some((voter, hardware_text(hop?)))).collect()
    }

    /// Returns the report about this node that is shared with its peers. `status` must be the plain
    /// status, before `quorate_assessment::assess` has added findings to it.
    pub(super) fn self_report(&self, view: &View, status: &StatusReport) -> SelfReport {
        let Examination { network, files, hardware, next_hops, .. } =
            lock(&self.examination).clone();
        let document = &view.committed;

        // Parse this node's address in cluster.yaml. `listed` is `None` if that address is a host
        // name.
        let member = document.config.members.find(self.driver.name());
        let listed = member.and_then(|it| it.address.parse::<SocketAddr>().ok());

        let carrier = network.as_ref().and_then(|it| no_carrier(status, it, listed));
        let findings = self.collect_findings(view, status, carrier, files);

        let mut report = SelfReport {
            findings,
            hooks_term: self.driver.hook_results().read().applied_term,
            moved_to: network.as_ref().zip(listed).and_then(|(network, it)| moved_to(network, it)),
            hardware,
            next_hops,
            downtime: self.doctor_facts.downtime,
            is_small: !extension::is_full(),
            has_run: self.fitness.survivors().runs().settled(),
            ..SelfReport::default()
        };

        // Determine this machine's IP addresses. If the interfaces cannot be read, only the address
        // in cluster.yaml is known.
        let own_ips: BTreeSet<IpAddr> = match &network {
            Some(it) => it.addresses.iter().map(|it| it.ip).collect(),
            None => listed.iter().map(SocketAddr::ip).collect(),
        };

        // Record at which address each voter was reached, and which voters share this machine.
        for voter in document.config.members.voters() {
            let Some(seen) = view.connections.get(&voter.id) else { continue };
            let (Some(address), Some(ip)) = (seen.reached.clone(), seen.reached_ip) else {
                continue;
            };
            let id = voter.id.to_string();

            // The voter shares this machine if it was reached at one of this machine's own IP
            // addresses. Loopback addresses do not count, because they are only used to try out a
            // cluster on a single machine.
            if status.votes() && own_ips.contains(&ip) && !ip.is_loopback() {
                report.same_machine.insert(id.clone());
            }

            // Report the address at which the voter was reached. `None` stands for its address in
            // cluster.yaml.
            let is_listed_address = *address == *voter.address;
            report.dials.insert(id, if is_listed_address { None } else { Some(address) });
        }

        report
    }

    /// Returns all findings about this node. `carrier` and `files` are the cached findings about a
    /// network interface that is down, and about this machine's files.
    ///
    /// A finding refers to its cause by a string: `Finding::because` copies the id that the cause
    /// has at that moment. Every id must end in " on NODE" when it is returned, so a link stays
    /// valid only if the copy has that suffix too. There are two kinds of cause:
    ///
    /// | cause | of findings about | suffix of the id and its copies |
    /// |---|---|---|
    /// | a disk finding | the service runner, or disk space | present from the start |
    /// | a hook finding | objections and past terms | appended by the loop below |
    fn collect_findings(
        &self,
        view: &View,
        status: &StatusReport,
        carrier: Option<Finding>,
        files: Vec<Finding>,
    ) -> Vec<Finding> {
        let node = &status.node;

        // Start with the disk, because a full or failed disk may be the cause of other findings.
        let writing_ms = self.doctor_facts.writing_ms(clock::now());
        let mut findings = quorate_assessment::disk(status, writing_ms);
        let disk = findings.iter().find(|it| it.is(Code::SpaceLow) || it.is(Code::DiskBad));

        let services = self.services.iter().flat_map(|it| it.findings(disk)).collect();
        let hooks = self.hook_findings(status, &view.status);
        let objections = self.objection_findings(&hooks);
        let past = findings_of_past_terms(&view.status, &hooks);
        let watchdog = if status.may_lead() { self.fitness.watchdog() } else { None };
        let others = [
            Vec::from_iter(self.refused_kill()),
            Vec::from_iter(carrier),
            files,
            Vec::from_iter(self.clock_finding()),
            Vec::from_iter(
                watchdog.and_then(|it| it.lateness(node, view.status.timing.reset_reach())),
            ),
            hooks,
            objections,
            past,
            services,
            self.services.iter().flat_map(|it| it.examination_findings(status)).collect(),
            self.election_findings(status, &view.committed),
            Vec::from_iter(joining_members::wait_for_lease(&view.committed, &view.status)),
            self.extensions.iter().flat_map(|it| it.findings()).collect(),
        ];

        // Add the other findings. `Finding::on` appends " on NODE" to each id, but not to `cause`.
        // All ids in `findings` have the suffix, so a `cause` that equals one of them is complete.
        // Any other `cause` still needs the suffix.
        for finding in others.into_iter().flatten() {
            let cause = match &finding.cause {
                Some(id) if findings.iter().any(|own| own.id == *id) => Some(id.clone()),
                Some(id) => Some(format!("{id} on {node}")),
                None => None,
            };
            findings.push(Finding { cause, ..finding.on(node) });
        }

        findings
    }

    /// Returns a finding if processes of an earlier term keep running, because this daemon may not
    /// kill them.
    fn refused_kill(&self) -> Option<Finding> {
        let why = self.fitness.survivors().refused_kills()?;
        let node = self.driver.name();
        let message = format!("a second copy may be running on {node}");
        let advice = format!("kill these processes as root on {node}, or reboot {node}");
        Some(Finding::outage(Code::KillRefused, message, advice).with_detail(&format!(": {why}")))
    }

    /// Returns a finding for each hook whose last run failed.
    fn hook_findings(&self, status: &StatusReport, protocol_status: &Status) -> Vec<Finding> {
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
                // The `check` hook tests what runs on the master. This node is not master, so a
                // failure of that hook does not matter.
                HookName::Check => None,
                HookName::Backup => {
                    let advice = format!(
                        "{repair}; or clean up by hand, then run quorate fence-confirm {node} on \
                         the master"
                    );
                    Some(Finding::fault(Code::CleanupFailed, message, advice))
                }
                HookName::Master if protocol_status.has_given_up => {
                    let advice =
                        format!("repair that hook, then try it with quorate transfer {node}");
                    Some(hook_finding(hook, message, &advice))
                }
                HookName::Master | HookName::Fence | HookName::NoQuorum | HookName::Event => {
                    Some(hook_finding(hook, message, &repair))
                }
            };
            finding.map(|it| it.with_title(format!("on {node}, {}", failure.title)))
        };

        self.driver.hook_results().read().failures.into_iter().filter_map(finding).collect()
    }

    /// Returns a finding for each reason why this node is not eligible to be master.
    fn objection_findings(&self, hook_findings: &[Finding]) -> Vec<Finding> {
        let node = self.driver.name();
        let finding = |(source, why): (ObjectionSource, String)| {
            // Choose the advice for the operator, according to the reason why this node must not be
            // master. If that reason is a failed hook, also link to the finding about the hook, as
            // the cause.
            let (advice, cause) = match source {
                ObjectionSource::Health => ("repair what its health command tests", None),
                ObjectionSource::Hooks => {
                    ("read its log", hook_findings.iter().find(|it| it.needs_action()))
                }
                ObjectionSource::Watchdog => {
                    ("load its driver, also at every boot; see timing.md", None)
                }
                ObjectionSource::Processes => ("end these processes, or reboot it", None),
                // In these cases, the services keep this node from being master. They report their
                // own findings, so do not add a second one here.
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

    /// Returns a notice if monitoring is configured but this node runs the small build, which has
    /// no monitoring. Such a node cannot tell whether the checks and contacts are healthy.
    pub(super) fn unseen_checks(&self) -> Option<Finding> {
        if extension::is_full() || !self.driver.committed().config.is_monitoring {
            return None;
        }

        let node = self.driver.name();
        let message = format!("{node} runs the small build, and cannot see checks or alerts");
        let advice = "quorate status on a node with the full build shows them";
        Some(Finding::expected(Code::CannotMonitor, message, advice).on(node.as_str()))
    }

    /// Returns the problems that would matter if this node were to become master: a cluster.yaml
    /// that it cannot fully parse, or programs that it would not run.
    fn election_findings(&self, status: &StatusReport, document: &Document) -> Vec<Finding> {
        let node = &status.node;
        let mut found = Vec::new();
        let consequence = format!(": {node} votes, but does not become master");

        // `is_understood` is false if cluster.yaml uses a feature that this program lacks. The
        // advice depends on whether this is the full build (`is_full`) or the small one.
        if !document.config.is_understood && !extension::is_full() {
            // Do not report this on a witness or an observer, which never becomes master anyway.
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

        // After a failover, this node should run the same `quorate run` programs as the current
        // master. For that, their `quorate run` must already be waiting here. Report the programs
        // for which it is not.
        let may_take_over = status.may_lead() && !status.is_master(node);
        let programs = self.fitness.survivors().programs();
        let absent =
            if may_take_over { usual_programs::absent(document, programs) } else { Vec::new() };
        if !absent.is_empty() {
            let absent = names::listed(&Vec::from_iter(absent.iter().map(String::as_str)));
            let message = format!("{node} would not run {absent} as master");
            let advice = format!("start its quorate run on {node}");
            found.push(Finding::risk(Code::ProgramNotRunning, message, advice));
        }

        found
    }
}

/// Returns findings about past failures of this node that still delay or prevent an automatic
/// handover, such as a failed cleanup. Reloading the configuration does not clear these findings
/// (R41, R200).
fn findings_of_past_terms(protocol_status: &Status, hook_findings: &[Finding]) -> Vec<Finding> {
    let Status { node, has_given_up, has_failed_to_undo, current_role, .. } = protocol_status;
    // `needs_action` skips the hooks `event` and `no_quorum`, whose findings are only notices.
    let cause = hook_findings.iter().find(|it| it.needs_action());

    let gave_up = (*has_given_up && *current_role == CurrentRole::Follower).then(|| {
        let message =
            format!("{node} gave up mastership, because a hook or a program kept failing");
        let advice = format!("repair that, then try it with quorate transfer {node}");
        Finding::risk(Code::HeldBack, message, advice).about(quorate_assessment::GAVE_UP)
    });

    let called_off = has_failed_to_undo.then(|| {
        let message = format!("a handover was called off, because {node} could not clean up");
        let advice = "repair its hook backup, then try it with quorate transfer";
        Finding::risk(Code::CleanupFailed, message, advice).about("called-off")
    });

    // Report if this node is the active master and plans to hand over to the node `next` later.
    let delayed = match &protocol_status.next_step {
        Some(NextStep::Try { node: next, .. }) if protocol_status.acting_until.is_some() => {
            let message = format!("{node} stays master for a while, and then tries {next}");
            let advice = format!("quorate transfer {next} tries that node at once");
            Some(Finding::new(Weight::Notice, Code::HandoverTooSoon, message, advice))
        }
        Some(_) | None => None,
    };

    // `cause` is the finding about a broken hook, if there is one. Such a hook can explain
    // `gave_up` and `called_off`, so link them to it. It does not explain `delayed`.
    gave_up.into_iter().chain(called_off).map(|it| it.because(cause)).chain(delayed).collect()
}

/// Returns the finding about a broken `hook`. For the hooks `event` and `no_quorum` it is only a
/// notice, because no failover depends on them.
fn hook_finding(hook: HookName, message: String, advice: &str) -> Finding {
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

/// Returns up to `HARDWARE_MAX` Ethernet addresses of this machine. Interfaces that have an
/// external IP address take precedence.
fn ethernet_addresses(view: &NetworkView) -> BTreeSet<String> {
    let all = external_addresses(view).map(|(_, interface)| interface).chain(&view.interfaces);
    let mut found = BTreeSet::new();
    for hardware in all.filter(|it| it.is_up()).filter_map(Interface::ethernet_address) {
        if found.len() < HARDWARE_MAX {
            found.insert(hardware_text(hardware));
        }
    }
    found
}

/// Returns the IP addresses at which other machines could reach this one, each with its interface.
fn external_addresses(view: &NetworkView) -> impl Iterator<Item = (IpAddr, &Interface)> {
    let usable = view.addresses.iter().filter(|it| !it.ip.is_loopback() && !is_link_local(it.ip));
    usable.filter_map(|it| Some((it.ip, view.numbered(it.index)?)))
}

/// Returns a finding if the network interface that the cluster uses is down or has no carrier. That
/// is the interface with `listed`, this node's address in cluster.yaml.
///
/// There may be no such interface, because cluster.yaml has a host name, or DHCP has withdrawn the
/// address. A finding is then returned only if the quorum is lost and none of the machine's
/// interfaces works.
fn no_carrier(
    status: &StatusReport,
    view: &NetworkView,
    listed: Option<SocketAddr>,
) -> Option<Finding> {
    let listed_ip = listed.map(|it| it.ip());
    let listed_interface = external_addresses(view).find(|(ip, _)| Some(*ip) == listed_ip);
    let is_loopback = listed_ip.is_some_and(|ip| ip.is_loopback());

    let faults: Vec<_> = match listed_interface {
        Some((_, interface)) => interface.fault().into_iter().collect(),
        // This node's address was not found on any external interface. That is harmless in two
        // cases: the address is a loopback address, which needs no network, or this node can reach
        // a majority anyway.
        None if is_loopback || status.quorum.ok => Vec::new(),
        // It is unknown which interface the cluster uses. If at least one interface works, the
        // cluster may be using that one, so report no fault.
        None if external_addresses(view).any(|(_, it)| it.fault().is_none()) => Vec::new(),
        None => {
            view.interfaces.iter().filter(|it| it.is_up()).filter_map(Interface::fault).collect()
        }
    };

    let node = &status.node;
    let advice = format!("check the cable and the switch of {node}, and that the interface is up");
    let message = format!("on {node}, {}", faults.join(", "));
    (!faults.is_empty()).then(|| Finding::outage(Code::NoCarrier, message, advice))
}

/// Detects that this machine has lost `listed`, its address in cluster.yaml, and returns the
/// address that it has instead. Returns `None` if it still has `listed`.
///
/// The new address must be on a working interface, and have the same IP version as `listed`. Unless
/// exactly one address qualifies, the result is the placeholder `HOST:PORT`.
fn moved_to(view: &NetworkView, listed: SocketAddr) -> Option<String> {
    if listed.ip().is_loopback() || view.addresses.iter().any(|it| it.ip == listed.ip()) {
        return None;
    }

    let mut working = external_addresses(view)
        .filter(|(ip, it)| ip.is_ipv4() == listed.is_ipv4() && it.fault().is_none());
    Some(match (working.next(), working.next()) {
        (Some((ip, _)), None) => SocketAddr::new(ip, listed.port()).to_string(),
        _ => "HOST:PORT".to_owned(),
    })
}
