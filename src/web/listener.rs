//! Opens and closes the web listener as cluster.yaml and node.yaml require, and reports its state.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use log::Level;
use quorate_config::settings::address::Address;
use quorate_config::settings::node::NodeSettings;
use quorate_config::settings::web::WebListener;
use quorate_config::wire::web::NodeWebReport;
use quorate_monitor::settings::FullSections;
use quorate_node::control::Control;
use quorate_node::core::driver::Notice;
use quorate_node::events::logger::repeated;
use quorate_node::http::HttpRouter;
use quorate_node::http::event_loop::{EventLoop, Service};
use quorate_node::network::listen_sockets::ListenSockets;
use quorate_probe::settings::url::Url;
use quorate_protocol::durable::Document;
use quorate_supervisor::child_limits;
use quorate_system::clock::pause;
use quorate_system::poll::{Deadline, Waker, wait_for_waker};
use quorate_system::thread::spawn;

use super::certificate::{CertificateSource, WebCertificate};
use super::extension::{WebInterface, WebReporter};
use super::{SignIn, WebRouter};

/// How long the thread waits at a time while it does not listen.
const IDLE_FOR: Duration = Duration::from_secs(3600);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The generated certificate with its key, in the state directory.
const CERTIFICATE_FILE: &str = "web.pem";

/// Everything that the listener depends on. It is opened again when any of that changes.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct ListenerPlan {
    pub(super) listener: WebListener,
    /// Where it listens.
    address: String,
    /// This node's address in cluster.yaml.
    member_address: String,
    /// The `url` in cluster.yaml.
    pub(super) url: Option<Url>,
}

struct WebThread {
    web: Arc<WebInterface>,
    control: Arc<Control>,
    /// Is set by every revision of cluster.yaml.
    waker: Arc<Waker>,
    /// Outlives a listener, so that opening it again resets no limit.
    sign_in: Arc<SignIn>,
}

/// Starts the thread `web`.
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
        // The election goes first. The threads of requests inherit this.
        child_limits::restore_priority();
        loop {
            let (revision, plan) = self.plan();
            let is_wanted = plan.is_ok();
            let served = plan.and_then(|plan| {
                self.serve(&plan).map_err(|error| {
                    log::error!("not serving the web interface: {error}");
                    error.to_string()
                })
            });
            if let Err(why) = served {
                let report = reporter(revision, Err(why));
                self.web.set_reporter(WebReporter { is_wanted, report });
                self.await_revision();
            }
        }
    }

    fn await_revision(&self) {
        loop {
            match wait_for_waker(&self.waker, Deadline::after(IDLE_FOR)) {
                Ok(true) => return self.waker.clear_wakeups(),
                Ok(false) => {}
                Err(error) => {
                    repeated(Level::Warn, format!("web: cannot wait for edits: {error}"));
                    return pause(RETRY_PAUSE);
                }
            }
        }
    }

    /// The committed revision, and how this node listens under it, or why it does not.
    fn plan(&self) -> (u64, Result<ListenerPlan, String>) {
        let document = self.web.driver.committed();
        (document.revision, plan(&document, &self.web.settings))
    }

    /// Serves clients until the plan changes.
    fn serve(&self, plan: &ListenerPlan) -> io::Result<()> {
        let certificate = plan.listener.has_tls().then(|| WebCertificate::new(self.source(plan)));
        let driver = Arc::clone(&self.web.driver);
        let control = Arc::clone(&self.control);
        let pages =
            HttpRouter::new(driver, control, self.web.state_dir.clone(), &self.web.settings);
        let router = WebRouter::new(&self.web, pages, plan.clone(), Arc::clone(&self.sign_in));
        let sockets = ListenSockets::open(&plan.address);
        let service = Service::Answer(Arc::new(router));
        let callers = EventLoop::new(sockets, "web-call", "serving the web interface", service)?;
        let callers = callers.with_tls(certificate.as_ref().map(WebCertificate::server_config));
        callers.run_while(&self.waker, &|sockets| {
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
                Some(_) | None => Ok((
                    plan.listener.url(&plan.address, &plan.member_address),
                    certificate.clone(),
                )),
            };
            let report = reporter(revision, state);
            self.web.set_reporter(WebReporter { is_wanted: true, report });
            true
        })
    }

    fn source(&self, plan: &ListenerPlan) -> CertificateSource {
        if let WebListener { certificate: Some(certificate), key: Some(key), .. } = &plan.listener {
            return CertificateSource::Files { certificate: certificate.clone(), key: key.clone() };
        }
        let addresses = [&plan.member_address, &plan.address].map(|it| Address::parse(it).ok());
        let hosts =
            addresses.into_iter().flatten().filter(Address::is_for_others).map(|it| it.host);
        let hosts = hosts.chain(plan.url.iter().map(|url| url.host.as_str()));
        let hosts = hosts.chain(self.web.settings.http.hosts.iter().map(String::as_str));
        let mut names = vec![self.web.settings.id.to_string()];
        for host in hosts.chain(["localhost"]) {
            if names.iter().all(|known| known != host) {
                names.push(host.to_owned());
            }
        }
        CertificateSource::Generated { file: self.web.state_dir.join(CERTIFICATE_FILE), names }
    }
}

/// `state` is the listener's URL and certificate, or why there is none.
fn reporter(
    revision: u64,
    state: Result<(String, Option<Arc<WebCertificate>>), String>,
) -> Box<dyn Fn() -> NodeWebReport + Send> {
    let report = move || {
        let report = NodeWebReport { revision: Some(revision), ..NodeWebReport::default() };
        let served = state.clone().and_then(|(url, certificate)| {
            Ok((url, certificate.map(|it| it.fingerprint()).transpose()?))
        });
        match served {
            Ok((url, certificate)) => NodeWebReport { url: Some(url), certificate, ..report },
            Err(why) => NodeWebReport { reason: Some(why), ..report },
        }
    };
    // This creates the certificate, or logs why it is unusable, before a client needs it.
    report();
    Box::new(report)
}

fn plan(document: &Document, settings: &NodeSettings) -> Result<ListenerPlan, String> {
    let member = document.config.members.find(&settings.id).ok_or("it is not a member")?;
    let listener = settings.http.web.listener(member.role)?;
    let web = FullSections::of_revision(document).web.clone();
    let web = web.ok_or("its cluster.yaml does not enable the web interface")?;
    let address = listener.listen.clone().unwrap_or_else(|| web.beside(&settings.listen));
    Ok(ListenerPlan { listener, address, member_address: member.address.to_string(), url: web.url })
}
