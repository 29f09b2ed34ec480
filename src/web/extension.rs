//! Plugs the web interface into the daemon as an extension, and defines the requests that nodes
//! send each other about it.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fmt, io};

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
use quorate_settings::http::HttpSettings;
use quorate_settings::node::NodeSettings;
use quorate_settings::operators::Permission;
use quorate_system::thread::lock;
use quorate_wire::codes::Code;
use quorate_wire::control::{Request, Response, SCHEMA, StatusReport};
use quorate_wire::findings::Effect;
use quorate_wire::monitoring::ObstacleReport;
use quorate_wire::peer_link::PeerAnswer;
use quorate_wire::web::{NodeWebReport, SIGN_OUT_RECORD, SessionName, SignOuts, WebReport};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::password::upgrade::FormerHashes;
use super::public::PublicSite;
use super::{listener, url_check};

/// The extension that starts the web interface. The monitoring extension must be started first.
pub(crate) const EXTENSION: ExtensionSpec =
    ExtensionSpec { start: |context| WebInterface::start(context), inspect: |_, _, _| Vec::new() };

/// How long `quorate web status` waits for other nodes.
const REPORTS_WITHIN: Duration = Duration::from_secs(2);
/// The maximum number of nodes that `quorate web status` queries. Each query takes a thread.
const REPORTS_MAX: usize = 64;

/// Reports the state of this node's web listener.
pub(super) struct WebReporter {
    /// Whether cluster.yaml and node.yaml require this node to serve the web interface.
    pub(super) is_wanted: bool,
    /// Returns the current state of the listener.
    pub(super) report: Box<dyn Fn() -> NodeWebReport + Send>,
}

/// The web interface on this node.
pub(super) struct WebInterface {
    pub(super) driver: Arc<Driver>,
    pub(super) monitor: Arc<Monitor>,
    pub(super) settings: NodeSettings,
    pub(super) state_dir: PathBuf,
    pub(super) peers: Arc<PeerRequests>,
    /// Provides the listener's state for status requests. It is `None` until the listener thread
    /// has started.
    reporter: Mutex<Option<WebReporter>>,
}

/// A request about the web interface that one node sends to another.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum WebRequest {
    /// Asks for the state of the receiver's web listener.
    Web,
    /// Asks the master to record that this session was signed out.
    SignOut(SessionName),
    /// Asks the master to record these replaced password hashes, and to delete the expired ones.
    FormerHashes(FormerHashes),
}

/// The response to a `WebRequest`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum WebAnswer {
    Web(NodeWebReport),
    /// The master has committed the change at this position in the replicated history. A node has
    /// the change once it has reached this position.
    Recorded(Position),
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

        let handler = Arc::clone(&web);
        context.peers.register(move |_, request, _| {
            let answer = match request {
                WebRequest::Web => handler.answer_web(),
                WebRequest::SignOut(session) => handler.answer_sign_out(&session),
                WebRequest::FormerHashes(added) => handler.answer_former_hashes(&added),
            };
            // The second element is the binary attachment, which these answers do not use.
            Some((answer, Vec::new()))
        });

        web
    }

    /// Builds the response to `quorate web status`.
    fn status(&self) -> Response {
        let web = FullSections::of_revision(&self.driver.committed()).web.clone();
        Response::Web(WebReport {
            schema: SCHEMA,
            enabled: web.is_some(),
            nodes: if web.is_some() { self.reports() } else { Vec::new() },
            url: web.and_then(|settings| settings.url).map(|url| url.origin()),
        })
    }

    /// Sets what this node reports about its web listener.
    pub(super) fn set_reporter(&self, reporter: WebReporter) {
        *lock(&self.reporter) = Some(reporter);
    }

    fn answer_web(&self) -> WebAnswer {
        WebAnswer::Web(lock(&self.reporter).as_ref().map(|it| (it.report)()).unwrap_or_default())
    }

    /// Returns a finding for `quorate doctor` if this node should serve the web interface but does
    /// not.
    fn obstacle(&self) -> Option<ObstacleReport> {
        let report = match lock(&self.reporter).as_ref() {
            Some(reporter) if reporter.is_wanted => (reporter.report)(),
            Some(_) | None => return None,
        };

        // A report has a reason only if the node is not serving.
        let why = report.reason?;
        let message = format!("{} does not serve the web interface: {why}", self.driver.name());
        Some(ObstacleReport::new(Code::WebDown, Effect::None, message))
    }

    /// Collects the listener state of each member: first this node, then the other voters, then the
    /// observers.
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

    /// Sends `request` to the master, which updates a replicated record. Then waits until that
    /// update has reached this node.
    pub(super) fn record(&self, request: &WebRequest) -> Result<(), String> {
        match self.peers.ask_master(request)? {
            PeerAnswer::Recorded(position) => {
                self.peers.await_position(position, ANSWER_LIMIT);
                let has_arrived = self.driver.committed().position >= position;
                if has_arrived { Ok(()) } else { Err("this node is behind the master".to_owned()) }
            }
            other @ (PeerAnswer::Noted
            | PeerAnswer::TimeZone(_)
            | PeerAnswer::Time(_)
            | PeerAnswer::ServiceFiles(_)
            | PeerAnswer::ServicePrograms(_)
            | PeerAnswer::Refused(_)
            | PeerAnswer::Unavailable(_)) => Err(other.into_failure()),
        }
    }

    /// Handles `WebRequest::SignOut` on the master.
    fn answer_sign_out(&self, session: &SessionName) -> WebAnswer {
        let now_ms = self.monitor.now().wall.0;
        self.update_record(SIGN_OUT_RECORD, |record: &mut SignOuts| record.add(session, now_ms))
    }

    /// Applies `change` to the replicated record called `name`, and commits the result. This
    /// succeeds only on the master.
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
