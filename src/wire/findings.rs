//! Findings, the problems that `quorate status` and `quorate doctor` report. Also defines the
//! report in which a node sends its findings about itself to its peers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::text::one_line;
use quorate_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::codes::Code;
use crate::frame::Class;
use crate::service_failure::ServiceFailure;
use crate::words::Word;

/// The maximum length of each string in a finding that is sent to peers, in bytes.
const TEXT_BYTES_MAX: usize = 300;

/// A problem or notable condition that was found in the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Finding {
    /// The severity of the finding.
    pub weight: Weight,
    /// The stable code of the finding, which `quorate explain` describes.
    pub code: Word<Code>,
    /// A description of the problem.
    pub message: String,
    /// A short form of `message` for use as a headline. It is missing if `message` is short enough.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// What an operator should do about the problem.
    pub advice: String,
    /// An identifier that stays the same for as long as the problem lasts. It consists of the code
    /// and the subject, such as the affected service or node.
    pub id: String,
    /// The effect of the problem on the cluster.
    pub effect: Effect,
    /// The node that the finding is about, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The service that the finding is about, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The `id` of the finding that caused this one. It is missing for a root cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The structured form of `message`. It is present only if the finding is about the failure of
    /// a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Box<ServiceFailure>>,
}

/// Severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Weight {
    /// The finding is informational, and needs no action.
    Notice,
    /// The affected part works, but should be fixed.
    Warning,
    /// The affected part does not work.
    Problem,
}

/// What a finding means for the cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Effect {
    /// The finding is only advice, and the cluster may be fully healthy.
    #[default]
    None,
    /// The condition was requested by an operator, or will end soon.
    Expected,
    /// A failover or an alert could fail.
    Risk,
    /// Something that should be running or available is not.
    Outage,
}

impl Effect {
    /// Returns the name of the effect, as it appears in all output.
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
    /// Creates a finding with `Effect::None`, which means that the reported condition does not
    /// affect the cluster.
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

    /// Creates a finding for something that should be running or available, but is not.
    pub fn outage(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Outage, ..Self::new(Weight::Problem, code, message, advice) }
    }

    /// Creates a finding for something that is broken but has not caused an outage, because the
    /// current master works without it. Its effect is therefore only a risk.
    pub fn fault(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Risk, ..Self::new(Weight::Problem, code, message, advice) }
    }

    /// Creates a warning about a condition that could make a failover or an alert fail.
    pub fn risk(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Risk, ..Self::new(Weight::Warning, code, message, advice) }
    }

    /// Creates a notice for a condition that an operator has requested, or that will end soon.
    pub fn expected(code: Code, message: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { effect: Effect::Expected, ..Self::new(Weight::Notice, code, message, advice) }
    }

    /// Appends `detail` to the message. `detail` must start with its own separator, such as `": "`.
    /// The original message becomes the title, unless the finding already has one.
    pub fn with_detail(mut self, detail: &str) -> Self {
        self.title.get_or_insert_with(|| self.message.clone());
        self.message.push_str(detail);
        self
    }

    /// Sets the title, a short form of the message for use as a headline. This is not needed with
    /// [`Self::with_detail`], which sets the title itself.
    pub fn with_title(self, title: impl Into<String>) -> Self {
        Self { title: Some(title.into()), ..self }
    }

    /// Appends `topic` to the id, to distinguish findings that have the same code and subject. Call
    /// this method before `of` and `on`: a full id has the form `CODE/TOPIC of SERVICE on NODE`.
    pub fn about(self, topic: &str) -> Self {
        Self { id: format!("{}/{topic}", self.id), ..self }
    }

    /// Sets the service that the finding is about, and appends its name to the id. Call this method
    /// before `on`.
    pub fn of(self, service: &str) -> Self {
        Self { id: format!("{} of {service}", self.id), service: Some(service.into()), ..self }
    }

    /// Sets the node that the finding is about, and appends it to the id.
    pub fn on(self, node: &str) -> Self {
        Self { id: format!("{} on {node}", self.id), node: Some(node.into()), ..self }
    }

    /// Sets the finding that caused this one.
    pub fn because(self, cause: Option<&Self>) -> Self {
        Self { cause: cause.map(|it| it.id.clone()), ..self }
    }

    /// Attaches the service failure that the message describes.
    pub fn with_failure(self, failure: Option<ServiceFailure>) -> Self {
        Self { failure: failure.map(Box::new), ..self }
    }

    /// Returns whether the finding has the code `code`.
    pub fn is(&self, code: Code) -> bool {
        self.code == code
    }

    /// Returns whether the finding has this `code` and this `topic` (see [`Self::about`]). This
    /// works only for a finding about a service or a node, because the test expects a space after
    /// the topic, as in `CODE/TOPIC on NODE`.
    pub fn is_about(&self, code: Code, topic: &str) -> bool {
        self.id.starts_with(&format!("{code}/{topic} "))
    }

    /// Returns whether the finding is about `node`.
    pub fn is_on(&self, node: &str) -> bool {
        self.node.as_deref() == Some(node)
    }

    /// Returns the text for a headline or the subject of an alert: the title, or else the whole
    /// message.
    pub fn title(&self) -> &str {
        self.title.as_deref().unwrap_or(&self.message)
    }

    /// Returns whether an operator has to do something about the finding.
    pub fn needs_action(&self) -> bool {
        self.effect >= Effect::Risk
    }
}

/// Facts about a node that only the node itself can know. The node sends them to each peer when
/// they connect, and again whenever the facts change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SelfReport {
    /// The sender's findings about itself. A cause precedes the findings that result from it.
    pub findings: Vec<Finding>,
    /// The last term in which the sender's `master` hook succeeded, or `None` if it has no such
    /// hook.
    pub hooks_term: Option<u64>,
    /// The voters that run on the same machine as the sender, judging by the addresses at which the
    /// sender connects to them.
    pub same_machine: BTreeSet<String>,
    /// The voters that the sender connects to, each with the address that it uses. The address is
    /// `None` if it is the one in cluster.yaml.
    pub dials: BTreeMap<String, Option<String>>,
    /// An actual address of the sender's machine, if that machine does not have the address that
    /// cluster.yaml lists for it.
    pub moved_to: Option<String>,
    /// The Ethernet addresses of the sender's machine.
    pub hardware: BTreeSet<String>,
    /// The voters that the sender reaches through a gateway, each with the gateway's Ethernet
    /// address.
    pub next_hops: BTreeMap<String, String>,
    /// The start and end of the sender's last downtime: from the previous daemon's last disk write
    /// until the start of the current daemon (R272).
    pub downtime: Option<(WallTime, WallTime)>,
    /// Whether the sender runs the small build, which sends no alerts.
    pub is_small: bool,
    /// Whether the sender has a `quorate run` that is no job, or `None` if that has lately changed.
    pub has_run: Option<bool>,
}

impl SelfReport {
    /// Encodes the report as the payload of a frame. Findings are dropped from the end until it
    /// fits.
    pub fn encode(&self) -> Vec<u8> {
        let mut report = self.clone().bounded();
        loop {
            let payload = serde_json::to_vec(&report).expect("reports always serialize");
            if payload.len() <= Class::Findings.limit() {
                return payload;
            }

            // Drop findings from the end. Causes are listed before their effects, so the causes are
            // kept longest.
            if report.findings.pop().is_none() {
                return payload;
            }
        }
    }

    /// Decodes the output of [`Self::encode`].
    pub fn decode(payload: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(payload).map(Self::bounded)
    }

    /// Limits the size of the report, by reducing its strings to one short line each.
    fn bounded(mut self) -> Self {
        for finding in &mut self.findings {
            // To keep the report small, leave out the structured details of a service failure. The
            // receiver can look them up in the record of services that the cluster replicates,
            // which has its own size limit.
            finding.failure = None;
            shorten_texts(finding);
        }

        for address in self.dials.values_mut().flatten().chain(&mut self.moved_to) {
            shorten(address);
        }
        self
    }
}

/// Reduces each string of `finding` to one short line.
fn shorten_texts(finding: &mut Finding) {
    let Finding { code, id, message, advice, title, node, service, cause, .. } = finding;

    for text in [id, message, advice] {
        shorten(text);
    }
    for text in [title, node, service, cause].into_iter().flatten() {
        shorten(text);
    }

    // Also shorten the code if this release does not know it, because it is then an arbitrary
    // string from the peer.
    if let Word::Unknown(name) = code {
        shorten(name);
    }
}

fn shorten(text: &mut String) {
    *text = one_line(text, TEXT_BYTES_MAX);
}

/// Returns the first clause of `sentence`, or `None` if it has only one clause. It serves as the
/// title of a message that comes without one.
pub fn first_clause(sentence: &str) -> Option<String> {
    let ends = [": ", "; ", ", so "].into_iter().filter_map(|it| sentence.find(it));
    ends.min().map(|end| sentence[..end].to_owned())
}
