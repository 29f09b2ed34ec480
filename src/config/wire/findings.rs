//! Findings, and the report in which a node shares its own with its peers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::text::one_line;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::wire::codes::Code;
use crate::wire::frame::Class;
use crate::wire::service_failure::ServiceFailure;
use crate::wire::words::Word;

/// The longest text of a shared finding, in bytes.
const TEXT_BYTES_MAX: usize = 300;

/// Something that is not known to be as it should be.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Finding {
    /// Its severity.
    pub weight: Weight,
    /// Its code; see `quorate explain`.
    pub code: Word<Code>,
    /// The problem.
    pub message: String,
    /// The problem without its details, for a headline; missing if `message` serves as that.
    /// Releases up to 0.12 send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// What to do about it.
    pub advice: String,
    /// Identifies it for as long as it lasts: its code and its subject.
    pub id: String,
    /// What it means for the cluster.
    pub effect: Effect,
    /// The node that it is about; missing if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The service that it is about; missing if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The `id` of the finding that it follows from; missing if it is a cause itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The parts of `message`, if that is about the failure of a service; otherwise missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Box<ServiceFailure>>,
}

/// Severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Weight {
    /// For information; nothing has to be done.
    Notice,
    /// It works, but should be fixed.
    Warning,
    /// It does not work.
    Problem,
}

/// What a finding means for the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Effect {
    /// It is only advice: all may be well in spite of it.
    #[default]
    None,
    /// An operator has asked for it, or it is over soon.
    Expected,
    /// A failover or an alert could fail.
    Risk,
    /// Something that should be in place is not.
    Outage,
}

impl Effect {
    /// Its name in all output.
    pub fn word(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Expected => "expected",
            Self::Risk => "risk",
            Self::Outage => "outage",
        }
    }
}

impl Finding {
    /// A finding without an effect on the cluster.
    pub fn new(
        weight: Weight,
        code: Code,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self {
            weight,
            code: code.into(),
            message: message.into(),
            title: None,
            advice: advice.into(),
            id: code.to_string(),
            effect: Effect::None,
            node: None,
            service: None,
            cause: None,
            failure: None,
        }
    }

    /// Something that should be in place is not.
    pub fn outage(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Outage, ..Self::new(Weight::Problem, code, message, advice) }
    }

    /// Something is broken, but the master does not depend on it at the moment.
    pub fn fault(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Risk, ..Self::new(Weight::Problem, code, message, advice) }
    }

    /// A failover or an alert could fail.
    pub fn risk(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Risk, ..Self::new(Weight::Warning, code, message, advice) }
    }

    /// An operator has asked for it, or it is over soon.
    pub fn expected(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Expected, ..Self::new(Weight::Notice, code, message, advice) }
    }

    /// Appends `detail`, which begins with its punctuation, to the message. The message so far
    /// becomes the title, unless the finding already has one.
    pub fn with_detail(mut self, detail: &str) -> Self {
        self.title.get_or_insert_with(|| self.message.clone());
        self.message.push_str(detail);
        self
    }

    /// Sets the title of a finding whose message is not built with [`Self::with_detail`].
    pub fn with_title(self, title: impl Into<String>) -> Self {
        Self { title: Some(title.into()), ..self }
    }

    /// Distinguishes findings with the same code and subject. The subject is added afterwards.
    pub fn about(self, topic: &str) -> Self {
        Self { id: format!("{}/{topic}", self.id), ..self }
    }

    /// Sets its service. Its node is added afterwards.
    pub fn of(self, service: &str) -> Self {
        Self { id: format!("{} of {service}", self.id), service: Some(service.into()), ..self }
    }

    /// Sets its node.
    pub fn on(self, node: &str) -> Self {
        Self { id: format!("{} on {node}", self.id), node: Some(node.into()), ..self }
    }

    /// Sets the finding that it follows from.
    pub fn because(self, cause: Option<&Self>) -> Self {
        Self { cause: cause.map(|it| it.id.clone()), ..self }
    }

    /// Sets the failure that its message describes.
    pub fn with_failure(self, failure: Option<ServiceFailure>) -> Self {
        Self { failure: failure.map(Box::new), ..self }
    }

    pub fn is(&self, code: Code) -> bool {
        self.code == code
    }

    /// Whether it has that code, and that topic of [`Self::about`].
    pub(crate) fn is_about(&self, code: Code, topic: &str) -> bool {
        self.id.starts_with(&format!("{code}/{topic} "))
    }

    pub fn is_on(&self, node: &str) -> bool {
        self.node.as_deref() == Some(node)
    }

    /// The text for a headline or the subject of an alert: its title, or else its whole message.
    pub fn title(&self) -> &str {
        self.title.as_deref().unwrap_or(&self.message)
    }

    /// Whether somebody has to act.
    pub fn needs_action(&self) -> bool {
        self.effect >= Effect::Risk
    }
}

/// What only a node itself knows. It sends this at the start of each session, and after a change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SelfReport {
    /// Its findings about itself, each after its cause.
    pub findings: Vec<Finding>,
    /// The last term for which its `master` hook has succeeded; none if it has no such hook.
    pub hooks_term: Option<u64>,
    /// The voters that it dials at an address of its own machine.
    pub same_machine: BTreeSet<String>,
    /// The voters that it dials, each with the address if cluster.yaml lists another one.
    pub dials: BTreeMap<String, Option<String>>,
    /// An address of its machine, if that lacks the one in cluster.yaml.
    pub moved_to: Option<String>,
    /// The Ethernet addresses of its machine. A node of 0.10 sends none.
    pub hardware: BTreeSet<String>,
    /// The voters that it reaches through a gateway, each with the Ethernet address of that.
    pub next_hops: BTreeMap<String, String>,
    /// When the previous daemon last wrote to the disk, and when this one started (R272).
    pub downtime: Option<(WallTime, WallTime)>,
    /// Whether it runs the small build, which sends no alerts.
    pub is_small: bool,
}

impl SelfReport {
    /// The payload of a frame. The last findings are left out if there is no room for them.
    pub fn encode(&self) -> Vec<u8> {
        let mut report = self.clone().bounded();
        loop {
            let payload = serde_json::to_vec(&report).expect("reports always serialize");
            if payload.len() <= Class::Findings.limit() || report.findings.pop().is_none() {
                return payload;
            }
        }
    }

    /// Decodes the output of [`Self::encode`].
    pub fn decode(payload: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(payload).map(Self::bounded)
    }

    fn bounded(mut self) -> Self {
        // The receiver takes the parts from the record of services, which is bounded already.
        for finding in &mut self.findings {
            finding.failure = None;
        }
        let texts = self.findings.iter_mut().flat_map(|it| {
            let code = if let Word::Unknown(code) = &mut it.code { Some(code) } else { None };
            let subject = it.node.iter_mut().chain(&mut it.service).chain(&mut it.cause);
            let required = [&mut it.id, &mut it.message, &mut it.advice];
            subject.chain(code).chain(&mut it.title).chain(required)
        });
        for text in texts.chain(self.dials.values_mut().flatten()).chain(&mut self.moved_to) {
            *text = one_line(text, TEXT_BYTES_MAX);
        }
        self
    }
}
