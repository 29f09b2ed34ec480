//! The web interface as an extension of the node, and what nodes ask each other about it.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

use quorate_config::settings::http::HttpSettings;
use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::operators::Permission;
use quorate_config::wire::codes::Code;
use quorate_config::wire::control::{Request, Response, SCHEMA, StatusReport};
use quorate_config::wire::findings::Effect;
use quorate_config::wire::monitoring::ObstacleReport;
use quorate_config::wire::peer_link::PeerAnswer;
use quorate_config::wire::web::{NodeWebReport, SIGN_OUT_RECORD, SessionName, SignOuts, WebReport};
use quorate_monitor::daemon::Monitor;
use quorate_monitor::settings::FullSections;
use quorate_node::control::Control;
use quorate_node::core::driver::Driver;
use quorate_node::extension::{
    Extension, ExtensionCall, ExtensionContext, ExtensionSpec, HttpRoutes,
};
use quorate_node::peer_requests::{ANSWER_LIMIT, PeerRequests};
use quorate_protocol::text::Name;
use quorate_protocol::types::Position;
use quorate_system::thread::lock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::password::upgrade::FormerHashes;
use super::public::PublicSite;
use super::{listener, url_check};

/// Starts the web interface. Monitoring has to be started before it.
pub(crate) const EXTENSION: ExtensionSpec =
    ExtensionSpec { start: |context| WebInterface::start(context), inspect: |_, _| Vec::new() };

/// How long `quorate web status` waits for other nodes.
const REPORTS_WITHIN: Duration = Duration::from_secs(2);
/// Most nodes that it asks, each on a thread.
const REPORTS_MAX: usize = 64;

/// This node's web listener.
pub(super) struct WebReporter {
    /// Whether cluster.yaml and node.yaml ask for it.
    pub(super) is_wanted: bool,
    /// Returns its present state.
    pub(super) report: Box<dyn Fn() -> NodeWebReport + Send>,
}

/// The web interface on this node.
pub(super) struct WebInterface {
    pub(super) driver: Arc<Driver>,
    pub(super) monitor: Arc<Monitor>,
    pub(super) settings: NodeSettings,
    pub(super) state_dir: PathBuf,
    pub(super) peers: Arc<PeerRequests>,
    /// The state of the listener, for other nodes.
    reporter: Mutex<Option<WebReporter>>,
}

/// A request of another node.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum WebRequest {
    /// Send the state of the web listener.
    Web,
    /// For the master: record that this session has ended.
    SignOut(SessionName),
    /// For the master: answer `Noted` if every member verifies Argon2id hashes.
    AllReadArgon2,
    /// For the master: record these hashes, and delete those that have expired.
    FormerHashes(FormerHashes),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum WebAnswer {
    Web(NodeWebReport),
    /// The document at this position has the record.
    Recorded(Position),
    Noted,
    Refused(String),
    Unavailable(String),
}

impl fmt::Debug for WebInterface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WebInterface({})", self.driver.name())
    }
}

impl Extension for WebInterface {
    fn listen(self: Arc<Self>, control: &Arc<Control>) -> io::Result<()> {
        listener::start(self, control)
    }

    fn decode(self: Arc<Self>, request: &Request) -> Option<serde_json::Result<ExtensionCall>> {
        matches!(request, Request::Web {}).then(|| {
            Ok(ExtensionCall {
                permission: Permission::Read,
                summary: "the state of the web listeners".to_owned(),
                run: Box::new(move |_| vec![self.status()]),
            })
        })
    }

    fn routes(self: Arc<Self>, _: &HttpSettings) -> Option<Box<dyn HttpRoutes>> {
        Some(Box::new(PublicSite::new(Arc::clone(&self.monitor))))
    }

    fn doctor_obstacles(&self, status: &StatusReport) -> Vec<ObstacleReport> {
        self.obstacle().or_else(|| url_check::obstacle(self, status)).into_iter().collect()
    }
}

impl WebInterface {
    fn start(context: &ExtensionContext<'_>) -> Arc<Self> {
        let web = Arc::new(Self {
            driver: Arc::clone(context.driver),
            monitor: context.find().expect("monitoring is started before the web interface"),
            settings: context.settings.clone(),
            state_dir: context.state_dir.to_owned(),
            peers: Arc::clone(context.peers),
            reporter: Mutex::default(),
        });
        let theirs = Arc::clone(&web);
        context.peers.register(move |_, request, _| {
            let answer = match request {
                WebRequest::Web => theirs.answer_web(),
                WebRequest::SignOut(session) => theirs.answer_sign_out(&session),
                WebRequest::AllReadArgon2 => theirs.answer_all_read_argon2(),
                WebRequest::FormerHashes(added) => theirs.answer_former_hashes(&added),
            };
            Some((answer, Vec::new()))
        });
        web
    }

    /// The answer to `quorate web status`.
    fn status(&self) -> Response {
        let web = FullSections::of_revision(&self.driver.committed()).web.clone();
        Response::Web(WebReport {
            schema: SCHEMA,
            enabled: web.is_some(),
            nodes: web.iter().flat_map(|_| self.reports()).collect(),
            url: web.and_then(|it| Some(it.url?.origin())),
        })
    }

    /// Sets what this node reports about its web listener.
    pub(super) fn set_reporter(&self, reporter: WebReporter) {
        *lock(&self.reporter) = Some(reporter);
    }

    fn answer_web(&self) -> WebAnswer {
        WebAnswer::Web(lock(&self.reporter).as_ref().map(|it| (it.report)()).unwrap_or_default())
    }

    /// Why this node does not serve the web interface although it should.
    fn obstacle(&self) -> Option<ObstacleReport> {
        let why = lock(&self.reporter)
            .as_ref()
            .filter(|it| it.is_wanted)
            .map(|it| (it.report)())?
            .reason?;
        let message = format!("{} does not serve the web interface: {why}", self.driver.name());
        Some(ObstacleReport::new(Code::WebDown, Effect::None, message))
    }

    /// The reports of the members: this node, the other voters, then observers.
    fn reports(&self) -> Vec<NodeWebReport> {
        let config = self.driver.committed().config;
        let peers = config.members.voters().chain(config.members.all().filter(|it| !it.votes()));
        let peers = peers.filter(|it| it.id != *self.driver.name()).take(REPORTS_MAX - 1);
        let names = [self.driver.name().as_str()].into_iter().chain(peers.map(|it| it.id.as_str()));
        let names: Vec<Name> = names.map(Name::from).collect();
        let mut answers = self.peers.ask_each(&names, WebRequest::Web, REPORTS_WITHIN);
        let report = |name: &Name| {
            let node = name.to_string();
            let reason = match answers.remove(name) {
                Some(Ok(WebAnswer::Web(own))) => return NodeWebReport { node, ..own },
                Some(Ok(_)) => "its release or build has no web interface".to_owned(),
                Some(Err(why)) => why,
                None => "it is not responding".to_owned(),
            };
            NodeWebReport { node, reason: Some(reason), ..NodeWebReport::default() }
        };
        names.iter().map(report).collect()
    }

    /// Has the master change a record, and waits until this node knows of that.
    pub(super) fn record(&self, request: &WebRequest) -> Result<(), String> {
        match self.peers.ask_master(request)? {
            PeerAnswer::Recorded(position) => {
                self.peers.await_position(position, ANSWER_LIMIT);
                let is_known = self.driver.committed().position >= position;
                is_known.then_some(()).ok_or_else(|| "this node is behind the master".to_owned())
            }
            other @ (PeerAnswer::Noted
            | PeerAnswer::TimeZone(_)
            | PeerAnswer::Time(_)
            | PeerAnswer::ServiceFiles(_)
            | PeerAnswer::Refused(_)
            | PeerAnswer::Unavailable(_)) => Err(other.into_failure()),
        }
    }

    fn answer_sign_out(&self, session: &SessionName) -> WebAnswer {
        let now_ms = self.monitor.now().wall.0;
        self.update_record(SIGN_OUT_RECORD, |record: &mut SignOuts| record.add(session, now_ms))
    }

    /// On the master: commits what `change` makes of the record of that name.
    pub(super) fn update_record<T: Default + Serialize + DeserializeOwned>(
        &self,
        name: &str,
        change: impl Fn(&mut T),
    ) -> WebAnswer {
        let outcome = self.driver.update_record(name, |record: Option<T>| {
            let mut record = record.unwrap_or_default();
            change(&mut record);
            Some(record)
        });
        match outcome {
            Ok(()) => WebAnswer::Recorded(self.driver.committed().position),
            Err(error) => WebAnswer::Unavailable(error.to_string()),
        }
    }
}
