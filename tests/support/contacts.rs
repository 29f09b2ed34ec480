//! Sends notices to a contact without a daemon.

use std::cell::Cell;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_alerting::config::Severity;
use quorate_alerting::message::{ContactMessage, Notice, SendFailure, SendOutcome};
use quorate_alerting::record::{Incident, NoticeKind, ReportCounts, Subject};
use quorate_config::assessment::Impact;
use quorate_config::settings::{cluster, node};
use quorate_monitor::contact::{self, SendContext, SendPurpose};
use quorate_monitor::settings::{self, Monitoring};
use quorate_probe::client::ProbeContext;
use quorate_protocol::time::WallTime;
use quorate_supervisor::child_limits::ChildLimits;
use tempfile::TempDir;

/// 2026-01-01T00:00:00Z.
pub(crate) const BEGAN: u64 = 1_767_225_600_000;

/// The line that enables the web interface.
pub(crate) const WEB: &str = "web: {url: \"https://status.example.net\"}";

/// A whole cluster.yaml with these lines.
pub(crate) fn document(lines: &str) -> String {
    let id = "a".repeat(32);
    let node = format!("{{id: alpha, address: \"a:1\", key: \"SHA256:{id}{id}\", storage: {id}}}");
    format!("cluster: prod\nid: {id}\nnodes: [{node}]\n{lines}\n")
}

/// A node that sends to the first contact of a document.
pub(crate) struct Sender {
    pub(crate) settings: Monitoring,
    pub(crate) probes: ProbeContext,
    pub(crate) purpose: SendPurpose,
    /// How often the lease is still found to hold.
    pub(crate) lease: Cell<usize>,
    pub(crate) reach_within: Option<Duration>,
    pub(crate) impact: Option<Impact>,
    pub(crate) home: TempDir,
}

impl Sender {
    /// To the contact `ops` with these keys.
    pub(crate) fn to(keys: &str) -> Self {
        Self::of(&format!("contacts: [{{name: ops, {keys}}}]"), "")
    }

    /// With these lines in cluster.yaml and node.yaml. `HOME` is the directory of node.yaml.
    pub(crate) fn of(lines: &str, own: &str) -> Self {
        let home = TempDir::new().unwrap();
        fs::create_dir(home.path().join("secrets")).unwrap();
        let checks = "checks: [{name: shop, http: \"http://127.0.0.1:1/health\", group: web}, \
                      {name: \"ann's db/ü\", tcp: \"127.0.0.1:1\", description: Orders stop., \
                      runbook: \"https://wiki.example.net/@ops/db#a\"}]";
        let text = document(&format!("{checks}\n{lines}\ntime_zone: UTC"));
        let text = text.replace("HOME", home.path().to_str().unwrap());
        let text = cluster::usual_spelling(&text, "cluster.yaml").unwrap();
        let own = node::parse(&format!("id: alpha\n{own}"), "node.yaml").unwrap();
        let own = own.located_at(&home.path().join("node.yaml"));
        Self {
            settings: settings::parse(&text).unwrap().unwrap(),
            probes: ProbeContext::new(&own, ChildLimits::default()),
            purpose: SendPurpose::Alert,
            lease: Cell::new(usize::MAX),
            reach_within: None,
            impact: None,
            home,
        }
    }

    pub(crate) fn with_context<T>(&self, act: impl FnOnce(&SendContext<'_>) -> T) -> T {
        let Self { settings, probes, purpose, lease, .. } = self;
        let may_send = &|| lease.replace(lease.get().saturating_sub(1)) > 0;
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

    pub(crate) fn heartbeat(&self) -> Result<(), String> {
        self.with_context(|it| contact::heartbeat(self.settings.heartbeat.as_ref().unwrap(), it))
    }

    #[track_caller]
    pub(crate) fn delivers(&self, notices: &[Notice]) {
        let (outcome, kind) = (self.send(&message(notices)), self.settings.contacts[0].kind());
        assert_eq!(outcome.delivered(notices.len()), notices.len(), "{kind}: {outcome:?}");
    }

    #[track_caller]
    pub(crate) fn failure(&self) -> SendFailure {
        let outcome = self.send(&message(&[down(1)]));
        assert_eq!(outcome.delivered(1), 0);
        outcome.failure().unwrap().clone()
    }
}

pub(crate) fn message(notices: &[Notice]) -> ContactMessage {
    ContactMessage::new("ops".into(), notices.to_vec())
}

pub(crate) fn about(number: u64, check: &str, reason: &str) -> Notice {
    let incident = Incident {
        seen_by: vec!["alpha".into(), "bravo".into()],
        opening: ReportCounts { passing: 0, failing: 2 },
        ..Incident::new(number, Subject::Check(check.into(), None), reason.into(), WallTime(BEGAN))
    };
    Notice { kind: NoticeKind::Down, reminders: 0, incident }
}

pub(crate) fn down(number: u64) -> Notice {
    about(number, "shop", "status 503")
}

/// The end of an incident, after 5m 12s.
pub(crate) fn up(number: u64) -> Notice {
    let incident = Incident { ended: Some(WallTime(BEGAN + 312_000)), ..down(number).incident };
    Notice { kind: NoticeKind::Up, reminders: 0, incident }
}

pub(crate) fn warning(number: u64) -> Notice {
    let mut notice = about(number, "shop", "the certificate expires in 3d");
    (notice.incident.is_warning, notice.incident.severity) = (true, Severity::Warning);
    notice
}

/// By ann, after a minute.
pub(crate) fn acknowledged(number: u64) -> Notice {
    let mut notice = Notice { kind: NoticeKind::Acknowledged, ..down(number) };
    notice.incident.acknowledged = Some(("ann".into(), WallTime(BEGAN + 60_000)));
    notice
}

pub(crate) fn about_contact(number: u64) -> Notice {
    let incident = Incident { subject: Subject::Contact("chat".into()), ..down(number).incident };
    Notice { incident, ..down(number) }
}

pub(crate) fn many(count: u64) -> Vec<Notice> {
    (1..=count).map(|number| about(number, &format!("𝕏_<{number}>"), &"ü&".repeat(60))).collect()
}

#[track_caller]
pub(crate) fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in: {text}");
    }
}

/// Whether `scene` fails without `rule`. Only a debug build has the switch.
#[cfg(debug_assertions)]
pub(crate) fn misses(rule: quorate_alerting::mutant::MonitorRule, scene: fn()) -> bool {
    use quorate_alerting::mutant::DISABLED;
    DISABLED.set(Some(rule));
    let outcome = std::panic::catch_unwind(scene);
    DISABLED.set(None);
    outcome.is_err()
}

pub(crate) fn get(address: &str, path: &str) -> Option<String> {
    let (mut stream, mut answer) = (TcpStream::connect(address).ok()?, String::new());
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    stream.read_to_string(&mut answer).ok()?;
    Some(answer.split_once("\r\n\r\n")?.1.to_owned())
}
