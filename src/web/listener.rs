//! Opens and closes the web listener as cluster.yaml and node.yaml require, and reports its state.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_monitor::settings::FullSections;
use quorate_network::listen_sockets::ListenSockets;
use quorate_node::control::Control;
use quorate_node::core::driver::Notice;
use quorate_node::http::HttpRouter;
use quorate_node::http::event_loop::{EventLoop, Service};
use quorate_probe::settings::url::Url;
use quorate_protocol::durable::Document;
use quorate_settings::address::Address;
use quorate_settings::node::NodeSettings;
use quorate_settings::web::WebListener;
use quorate_supervisor::child_limits;
use quorate_system::clock::pause;
use quorate_system::logger::repeated;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};
use quorate_system::thread::spawn;
use quorate_wire::web::NodeWebReport;

use super::certificate::{CertificateSource, WebCertificate};
use super::extension::{WebInterface, WebReporter};
use super::{SignIn, WebRouter};

/// While the listener is closed, its thread waits for a new cluster.yaml. This is the timeout of
/// that wait, after which the thread simply waits again.
const IDLE_FOR: Duration = Duration::from_hours(1);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The file in the state directory that holds the generated certificate and its key.
const CERTIFICATE_FILE: &str = "web.pem";

/// All settings that the listener depends on. The listener is reopened when any of them changes.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ListenerPlan {
    pub(super) listener: WebListener,
    /// The address to listen on.
    address: String,
    /// This node's address in cluster.yaml.
    member_address: String,
    /// The shared URL of the web interface, from `web.url` in cluster.yaml.
    pub(super) url: Option<Url>,
}

/// The thread that opens, runs and closes the listener.
struct WebThread {
    web: Arc<WebInterface>,
    control: Arc<Control>,
    /// Wakes this thread whenever cluster.yaml gets a new revision.
    waker: Arc<Waker>,
    /// The login throttle and pending sign-outs. They are kept here so that reopening the listener
    /// does not reset the rate limits.
    sign_in: Arc<SignIn>,
}

/// Starts the `web` thread, which runs the listener.
pub(super) fn start(web: Arc<WebInterface>, control: &Arc<Control>) -> io::Result<()> {
    let waker = Arc::new(Waker::new()?);
    let thread = WebThread {
        web,
        control: Arc::clone(control),
        waker: Arc::clone(&waker),
        sign_in: Arc::default(),
    };

    thread.web.driver.subscribe(move |notice| {
        if let Notice::Revised(_) = notice {
            waker.wake();
        }
    });

    spawn("web", move || thread.run()).map(drop)
}

impl WebThread {
    fn run(&self) {
        // Drop the daemon's raised CPU priority, so that web requests do not compete with the
        // election. The threads that handle requests inherit the normal priority.
        child_limits::restore_priority();

        loop {
            let (revision, plan) = self.plan();
            let is_wanted = plan.is_ok();

            let why = match plan {
                Ok(plan) => match self.serve(&plan) {
                    // The settings have changed, so start over with a new plan.
                    Ok(()) => continue,
                    Err(error) => {
                        log::error!("not serving the web interface: {error}");
                        error.to_string()
                    }
                },
                Err(why) => why,
            };

            // This node is not serving. Report why, and try again with the next revision.
            let report = reporter(revision, Err(why));
            self.web.set_reporter(WebReporter { is_wanted, report });
            self.await_revision();
        }
    }

    /// Blocks until cluster.yaml changes. If waiting fails, pauses briefly and returns.
    fn await_revision(&self) {
        loop {
            match wait_for_waker(&self.waker, Deadline::after(IDLE_FOR)) {
                Ok(true) => return self.waker.clear_wakeups(),
                // The wait has timed out.
                Ok(false) => {}
                Err(error) => {
                    repeated(Level::Warn, format!("web: cannot wait for edits: {error}"));
                    return pause(RETRY_PAUSE);
                }
            }
        }
    }

    /// Returns the committed revision of cluster.yaml, and the listener's settings that follow from
    /// it. If this node should not listen, the second value is an error with the reason.
    fn plan(&self) -> (u64, Result<ListenerPlan, String>) {
        let document = self.web.driver.committed();
        (document.revision, plan(&document, &self.web.settings))
    }

    /// Opens the listener, and serves clients until a change of cluster.yaml makes `plan` obsolete.
    fn serve(&self, plan: &ListenerPlan) -> io::Result<()> {
        let certificate = plan.listener.has_tls().then(|| WebCertificate::new(self.source(plan)));
        let driver = Arc::clone(&self.web.driver);
        let control = Arc::clone(&self.control);
        let pages =
            HttpRouter::new(driver, control, self.web.state_dir.clone(), &self.web.settings);
        let router = WebRouter::new(&self.web, pages, plan.clone(), Arc::clone(&self.sign_in));

        let sockets = ListenSockets::open(&plan.address);
        let service = Service::Answer(Arc::new(router));
        let event_loop = EventLoop::new(sockets, "web-call", "serving the web interface", service)?;
        let event_loop =
            event_loop.with_tls(certificate.as_ref().map(WebCertificate::server_config));

        // The closure runs at the start, and whenever cluster.yaml or the sockets change. It
        // updates the reported state, and returns whether to keep listening.
        event_loop.run_while(&self.waker, &|sockets| {
            let (revision, wanted) = self.plan();
            if wanted.as_ref() != Ok(plan) {
                log::info!("no longer serving the web interface at {sockets}");
                return false;
            }

            let state = match sockets.failure() {
                Some(failure) if !sockets.is_open() => {
                    let why = format!("cannot listen on {}: {failure}", plan.address);
                    repeated(Level::Warn, format!("web: {why}; trying again"));
                    Err(why)
                }
                Some(_) | None => Ok(Listening {
                    url: plan.listener.url(&plan.address, &plan.member_address),
                    certificate: certificate.clone(),
                }),
            };

            let report = reporter(revision, state);
            self.web.set_reporter(WebReporter { is_wanted: true, report });
            true
        })
    }

    /// Returns the certificate files from node.yaml if they are configured. Otherwise selects a
    /// generated certificate for all names under which this node may be reached.
    fn source(&self, plan: &ListenerPlan) -> CertificateSource {
        if let WebListener { certificate: Some(certificate), key: Some(key), .. } = &plan.listener {
            return CertificateSource::Files { certificate: certificate.clone(), key: key.clone() };
        }

        let addresses = [&plan.member_address, &plan.address].map(|it| Address::parse(it).ok());
        let hosts =
            addresses.into_iter().flatten().filter(Address::is_for_others).map(|it| it.host);
        let hosts = hosts.chain(plan.url.iter().map(|url| url.host.as_str()));
        let hosts = hosts.chain(self.web.settings.http.hosts.iter().map(String::as_str));

        // The node's own name comes first, because it becomes the certificate's common name.
        let mut names = vec![self.web.settings.id.to_string()];
        for host in hosts.chain(["localhost"]) {
            if names.iter().all(|name| name != host) {
                names.push(host.to_owned());
            }
        }

        CertificateSource::Generated { file: self.web.state_dir.join(CERTIFICATE_FILE), names }
    }
}

/// The state of a listener that is open.
struct Listening {
    url: String,
    /// `None` if the listener serves plain HTTP.
    certificate: Option<Arc<WebCertificate>>,
}

/// Returns a function that reports the listener's state. `revision` is the revision of cluster.yaml
/// that this node has applied. If this node is not listening, `state` is an error with the reason.
fn reporter(
    revision: u64,
    state: Result<Listening, String>,
) -> Box<dyn Fn() -> NodeWebReport + Send> {
    let report = move || {
        let report = NodeWebReport { revision: Some(revision), ..NodeWebReport::default() };
        let Listening { url, certificate } = match &state {
            Ok(listening) => listening,
            Err(why) => return NodeWebReport { reason: Some(why.clone()), ..report },
        };

        // Get the fingerprint for each report, because the certificate may have been replaced.
        match certificate.as_ref().map(|it| it.fingerprint()).transpose() {
            Ok(certificate) => NodeWebReport { url: Some(url.clone()), certificate, ..report },
            Err(why) => NodeWebReport { reason: Some(why), ..report },
        }
    };

    // Call `report` once now, for its side effect: it loads or creates the certificate, or logs why
    // that fails, before the first client connects.
    report();
    Box::new(report)
}

/// Derives the listener's settings from cluster.yaml and node.yaml, or returns the reason why this
/// node should not listen.
fn plan(document: &Document, settings: &NodeSettings) -> Result<ListenerPlan, String> {
    let member = document.config.members.find(&settings.id).ok_or("it is not a member")?;
    let listener = settings.http.web.listener(member.role)?;
    let web = FullSections::of_revision(document).web.clone();
    let web = web.ok_or("its cluster.yaml does not enable the web interface")?;
    // By default, listen on the same host as the cluster's own port, but on the web port.
    let address = listener.listen.clone().unwrap_or_else(|| web.beside(&settings.listen));
    Ok(ListenerPlan { listener, address, member_address: member.address.to_string(), url: web.url })
}
