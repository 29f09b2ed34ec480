//! Helpers for testing alert delivery without a daemon: a sender, and sample notices.
//!
//! A contact is a recipient of alerts, such as a webhook. A notice is what a contact is told about
//! one incident.

use std::cell::Cell;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_alerting::config::Severity;
use quorate_alerting::message::{ContactMessage, Notice, SendFailure, SendOutcome};
use quorate_alerting::record::{Incident, NoticeKind, ReportCounts, Subject};
use quorate_assessment::Impact;
use quorate_monitor::contact::{self, SendContext, SendPurpose};
use quorate_monitor::settings::{self, Monitoring};
use quorate_probe::client::ProbeContext;
use quorate_protocol::time::WallTime;
use quorate_settings::{cluster, node};
use quorate_supervisor::child_limits::ChildLimits;
use tempfile::TempDir;

/// The start time of the sample incidents, 2026-01-01T00:00:00Z, in milliseconds since the epoch.
pub(crate) const BEGAN: u64 = 1_767_225_600_000;

/// The line of cluster.yaml that enables the web interface.
pub(crate) const WEB: &str = "web: {url: \"https://status.example.net\"}";

/// Returns a minimal cluster.yaml with one node, followed by `lines`.
pub(crate) fn document(lines: &str) -> String {
    let id = "a".repeat(32);
    let node = format!("{{id: alpha, address: \"a:1\", key: \"SHA256:{id}{id}\", storage: {id}}}");
    format!("cluster: prod\nid: {id}\nnodes: [{node}]\n{lines}\n")
}

/// Sends messages to the first contact in a cluster.yaml, as the node alpha would.
pub(crate) struct Sender {
    pub(crate) settings: Monitoring,
    pub(crate) probes: ProbeContext,
    pub(crate) purpose: SendPurpose,
    /// The number of lease checks that will still succeed. The sender checks the master's lease
    /// before each send, so a low number simulates losing the lease during a delivery.
    pub(crate) lease: Cell<usize>,
    /// An optional timeout for connecting to the contact's server. It applies in addition to the
    /// contact's own timeout.
    pub(crate) reach_within: Option<Duration>,
    /// The current state of the services, for notices about the cluster.
    pub(crate) impact: Option<Impact>,
    /// The directory of node.yaml. It contains the `secrets` directory.
    pub(crate) home: TempDir,
}

impl Sender {
    /// Creates a sender for a contact named `ops`. `keys` are the contact's other YAML keys.
    pub(crate) fn to(keys: &str) -> Self {
        Self::of(&format!("contacts: [{{name: ops, {keys}}}]"), "")
    }

    /// Creates a sender with `lines` added to cluster.yaml and `node_lines` added to node.yaml.
    /// `HOME` in `lines` is replaced by the directory of node.yaml.
    pub(crate) fn of(lines: &str, node_lines: &str) -> Self {
        let home = TempDir::new().unwrap();
        fs::create_dir(home.path().join("secrets")).unwrap();

        // The sample notices are about these two checks. The name of the second needs escaping.
        let checks = "checks: [{name: shop, http: \"http://127.0.0.1:1/health\", group: web}, \
                      {name: \"ann's db/ü\", tcp: \"127.0.0.1:1\", description: Orders stop., \
                      runbook: \"https://wiki.example.net/@ops/db#a\"}]";
        let text = document(&format!("{checks}\n{lines}\ntime_zone: UTC"));
        let text = text.replace("HOME", home.path().to_str().unwrap());
        let text = cluster::usual_spelling(&text, "cluster.yaml").unwrap();

        let node_settings = node::parse(&format!("id: alpha\n{node_lines}"), "node.yaml").unwrap();
        let node_settings = node_settings.located_at(&home.path().join("node.yaml"));

        Self {
            settings: settings::parse(&text).unwrap().unwrap(),
            probes: ProbeContext::new(&node_settings, ChildLimits::default()),
            purpose: SendPurpose::Alert,
            lease: Cell::new(usize::MAX),
            reach_within: None,
            impact: None,
            home,
        }
    }

    /// Calls `act` with the `SendContext` that a daemon would provide.
    pub(crate) fn with_context<T>(&self, act: impl FnOnce(&SendContext<'_>) -> T) -> T {
        let Self { settings, probes, purpose, lease, .. } = self;
        let may_send = &|| {
            let checks_left = lease.get();
            lease.set(checks_left.saturating_sub(1));
            checks_left > 0
        };

        act(&SendContext {
            settings,
            node: "alpha",
            probes,
            may_send,
            reach_within: self.reach_within,
            purpose: *purpose,
            impact: self.impact.as_ref(),
        })
    }

    pub(crate) fn send(&self, message: &ContactMessage) -> SendOutcome {
        self.with_context(|context| contact::send(&self.settings.contacts[0], message, context))
    }

    /// Sends one ping to the `heartbeat` URL of cluster.yaml.
    pub(crate) fn heartbeat(&self) -> Result<(), String> {
        self.with_context(|it| contact::heartbeat(self.settings.heartbeat.as_ref().unwrap(), it))
    }

    /// Sends `notices` in one message, and asserts that all of them were delivered.
    #[track_caller]
    pub(crate) fn assert_delivers(&self, notices: &[Notice]) {
        let outcome = self.send(&message(notices));
        let kind = self.settings.contacts[0].kind();
        assert_eq!(outcome.delivered(notices.len()), notices.len(), "{kind}: {outcome:?}");
    }

    /// Sends one notice, asserts that it was not delivered, and returns the failure.
    #[track_caller]
    pub(crate) fn failure(&self) -> SendFailure {
        let outcome = self.send(&message(&[down(1)]));
        assert_eq!(outcome.delivered(1), 0);
        outcome.failure().unwrap().clone()
    }
}

/// Returns a message with `notices` for the contact `ops`.
pub(crate) fn message(notices: &[Notice]) -> ContactMessage {
    ContactMessage::new("ops".into(), notices.to_vec())
}

/// Returns the notice that `check` is down for `reason`. `number` is the number of the incident.
pub(crate) fn about(number: u64, check: &str, reason: &str) -> Notice {
    let incident = Incident {
        seen_by: vec!["alpha".into(), "bravo".into()],
        opening: ReportCounts { passing: 0, failing: 2 },
        ..Incident::new(number, Subject::Check(check.into(), None), reason.into(), WallTime(BEGAN))
    };
    Notice { kind: NoticeKind::Down, reminders: 0, incident }
}

/// Returns the notice that the check `shop` is down. `number` is the number of the incident.
pub(crate) fn down(number: u64) -> Notice {
    about(number, "shop", "status 503")
}

/// Returns the notice that incident `number` has ended, 5m 12s after it began.
pub(crate) fn up(number: u64) -> Notice {
    let incident = Incident { ended: Some(WallTime(BEGAN + 312_000)), ..down(number).incident };
    Notice { kind: NoticeKind::Up, reminders: 0, incident }
}

/// Returns the notice that the check `shop` has a warning. `number` is the number of the incident.
pub(crate) fn warning(number: u64) -> Notice {
    let mut notice = about(number, "shop", "the certificate expires in 3d");
    notice.incident.is_warning = true;
    notice.incident.severity = Severity::Warning;
    notice
}

/// Returns the notice that the user ann acknowledged incident `number`, one minute after it began.
pub(crate) fn acknowledged(number: u64) -> Notice {
    let mut notice = Notice { kind: NoticeKind::Acknowledged, ..down(number) };
    notice.incident.acknowledged = Some(("ann".into(), WallTime(BEGAN + 60_000)));
    notice
}

/// Returns a notice about an incident whose subject is the contact `chat` instead of a check.
pub(crate) fn about_contact(number: u64) -> Notice {
    let incident = Incident { subject: Subject::Contact("chat".into()), ..down(number).incident };
    Notice { incident, ..down(number) }
}

/// Returns `count` long notices, with multi-byte characters and characters that need escaping.
pub(crate) fn many(count: u64) -> Vec<Notice> {
    (1..=count).map(|number| about(number, &format!("𝕏_<{number}>"), &"ü&".repeat(60))).collect()
}

/// Asserts that `text` contains each of `parts`.
#[track_caller]
pub(crate) fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in: {text}");
    }
}

/// Disables `rule`, runs the test function `scene`, and returns whether it panics. A panic proves
/// that the test depends on the rule. Rules can be disabled only in debug builds.
#[cfg(debug_assertions)]
pub(crate) fn fails_without_rule(rule: quorate_alerting::mutant::MonitorRule, scene: fn()) -> bool {
    use quorate_alerting::mutant::DISABLED;
    DISABLED.set(Some(rule));
    let outcome = std::panic::catch_unwind(scene);
    DISABLED.set(None);
    outcome.is_err()
}

/// Sends an HTTP GET request, and returns the body of the response. Returns `None` on any error.
pub(crate) fn get(address: &str, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    let mut answer = String::new();
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    stream.read_to_string(&mut answer).ok()?;
    Some(answer.split_once("\r\n\r\n")?.1.to_owned())
}
