//! The interface for the optional parts of the daemon: monitoring and the web interface.
//!
//! The daemon calls these parts only through [`Extension`]. They exist only in the full build; the
//! small build starts no extensions.

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_assessment::SelfReports;
use quorate_protocol::durable::Byline;
use quorate_protocol::membership::ClusterConfig;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::http::HttpSettings;
use quorate_settings::node::NodeSettings;
use quorate_settings::operators::Permission;
use quorate_settings::yaml_edit::YamlEdit;
use quorate_supervisor::child_limits::ChildLimits;
use quorate_system::trusted_path::Owners;
use quorate_wire::control::{Request, Response, StatusReport};
use quorate_wire::findings::Finding;
use quorate_wire::http::{HttpRequest, HttpResponse};
use quorate_wire::monitoring::ObstacleReport;
use quorate_wire::programs::ClusterPrograms;
use quorate_wire::prometheus::PrometheusText;
use quorate_wire::services::ServiceReport;

use crate::control::Control;
use crate::core::driver::Driver;
use crate::peer_requests::PeerRequests;

/// The entry points of an extension that has not been started yet.
#[derive(Clone, Copy, Debug)]
pub struct ExtensionSpec {
    /// Starts the extension, and registers its handlers for requests from other nodes.
    pub start: fn(&ExtensionContext<'_>) -> Arc<dyn Extension>,
    /// Takes a node's settings, the text of a valid cluster.yaml and the accounts that the daemon
    /// trusts, and lists what this machine lacks to run that configuration. It works without a
    /// running daemon.
    pub inspect: fn(&NodeSettings, &str, Owners) -> Vec<String>,
}

/// The parts of the daemon that an extension can use when it starts.
#[derive(Clone, Copy)]
pub struct ExtensionContext<'a> {
    pub driver: &'a Arc<Driver>,
    pub peers: &'a Arc<PeerRequests>,
    pub settings: &'a NodeSettings,
    pub limits: ChildLimits,
    pub state_dir: &'a Path,
    /// The extensions that were started before this one.
    pub earlier: &'a [Arc<dyn Extension>],
}

impl ExtensionContext<'_> {
    /// Returns the extension of type `T`, if it has been started already.
    pub fn find<T: Extension>(&self) -> Option<Arc<T>> {
        self.earlier.iter().find_map(|extension| {
            let extension: Arc<dyn Any + Send + Sync> = Arc::<dyn Extension>::clone(extension);
            extension.downcast().ok()
        })
    }
}

/// A running extension. Every method does nothing by default.
pub trait Extension: Any + Debug + Send + Sync {
    /// Opens the extension's own listeners. This is called once the daemon can answer clients.
    fn listen(self: Arc<Self>, _: &Arc<Control>) -> io::Result<()> {
        Ok(())
    }

    /// Decodes a control request. Returns `None` if the request is not meant for this extension,
    /// and an error if it is meant for this extension but is malformed.
    fn decode(self: Arc<Self>, _: &Request) -> Option<serde_json::Result<ExtensionCall>> {
        None
    }

    /// Returns the edits that remove this extension's *overrides* from cluster.yaml. An override is
    /// a setting for which the `operate` permission is enough, such as whether a check is paused.
    ///
    /// When a user with only that permission changes cluster.yaml, the daemon removes all overrides
    /// from both the old and the new file. If the results are equal, the user has changed nothing
    /// else, and the change is permitted.
    fn override_removals(&self, _old: &ClusterDocument, _new: &ClusterDocument) -> Vec<YamlEdit> {
        Vec::new()
    }

    /// Adds the extension's section to a status report, and returns the cluster-wide problems that
    /// the extension knows of.
    fn extend_status(&self, _: &mut StatusReport) -> Vec<ObstacleReport> {
        Vec::new()
    }

    /// Returns additional problems that only `quorate doctor` reports. The argument is a status
    /// report that already lists the problems found on this node.
    fn doctor_obstacles(&self, _: &StatusReport) -> Vec<ObstacleReport> {
        Vec::new()
    }

    /// Checks the extension's files on this machine, and returns any problems. This may block on
    /// disk I/O.
    fn examine_files(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Returns the secrets in the extension's files on this machine, or an error if they cannot be
    /// determined. This may block on disk I/O.
    fn secrets_in_files(&self) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    /// Returns the problems on this node that the extension knows of without reading files. This
    /// must not block.
    fn findings(&self) -> Vec<Finding> {
        Vec::new()
    }

    /// Returns whether the extension currently wants calls to [`Self::observe_cluster`].
    fn watches_cluster(&self) -> bool {
        false
    }

    /// Lets the extension see the cluster's status, including the problems that the daemon has
    /// found. The second argument holds what each node has reported about itself. This is called
    /// only on voters.
    fn observe_cluster(&self, _: &StatusReport, _: &SelfReports) {}

    /// Receives the states of all services and programs whenever they change.
    fn observe_services(&self, _: &[ServiceReport], _: &ClusterPrograms, _: &ClusterConfig) {}

    /// Returns the routes that the extension serves on the HTTP listener with the given settings.
    fn routes(self: Arc<Self>, _: &HttpSettings) -> Option<Box<dyn HttpRoutes>> {
        None
    }

    /// Called just before the daemon hands over mastership in order to shut down.
    fn drain(&self) {}

    /// Called just before the daemon closes its connections.
    fn announce_stop(&self) {}

    /// Called just before the daemon exits. The extension must save its persistent state within
    /// `_limit`.
    fn stop(self: Arc<Self>, _limit: Duration) {}
}

/// A function that carries out a request on behalf of the given author, and returns all responses.
type CallBody = Box<dyn FnOnce(Option<Byline>) -> Vec<Response>>;

/// A control request that an extension has decoded.
pub struct ExtensionCall {
    /// The minimum permission that a remote operator needs for this request.
    pub permission: Permission,
    /// A description of the request for the log. It contains no secrets.
    pub summary: String,
    /// Carries out the request.
    pub run: CallBody,
}

/// The HTTP routes that an extension serves.
pub trait HttpRoutes: Debug + Send + Sync {
    /// Returns whether `request` is for an *exposed* path, which is safe to make reachable from the
    /// internet.
    ///
    /// A request for such a path may use any method and host name. Its response has no headers that
    /// describe this node.
    fn is_exposed(&self, request: &HttpRequest<'_>) -> bool;

    /// Returns the response to a request for a path that may be exposed to the internet (see
    /// `is_exposed`). Returns `None` if the response cannot be produced without blocking.
    fn exposed_at_once(&self, _: &HttpRequest<'_>) -> Option<HttpResponse> {
        None
    }

    /// Returns the response to a request for a path that may be exposed to the internet (see
    /// `is_exposed`). `source` is the client's address. It is `None` if the host name in the
    /// request is not one of this node's.
    fn exposed(
        &self,
        request: &HttpRequest<'_>,
        source: Option<IpAddr>,
        body: &[u8],
    ) -> HttpResponse;

    /// Returns the response for an ordinary path, one for which `is_exposed` is false. Returns
    /// `None` if this extension does not serve the path.
    fn page(&self, request: &HttpRequest<'_>, client: HttpClient) -> Option<HttpResponse>;

    /// Appends the extension's Prometheus metrics.
    fn measure(&self, _: &mut PrometheusText) {}

    /// Returns a reason why `/readiness` must fail even if the node itself is ready. This must not
    /// block.
    fn why_not_ready(&self) -> Option<&'static str> {
        None
    }
}

/// The client that requests a page.
#[derive(Clone, Copy, Debug)]
pub struct HttpClient {
    pub address: IpAddr,
    /// Whether the client may read the responses of targets and the output of programs. They can
    /// contain secrets that quorate does not know, and therefore cannot mask.
    pub may_read_output: bool,
}

impl HttpClient {
    /// Describes a client of the port without a login. It may read output only if it runs on this
    /// machine. A reverse proxy does so too, but passes the page on.
    pub fn anonymous(request: &HttpRequest<'_>, address: IpAddr) -> Self {
        let is_loopback = address.to_canonical().is_loopback();
        Self { address, may_read_output: is_loopback && !request.is_forwarded() }
    }

    /// Describes an operator who has logged in to the web interface.
    pub fn logged_in(address: IpAddr) -> Self {
        Self { address, may_read_output: true }
    }
}
