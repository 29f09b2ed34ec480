//! Tests the Docker recipe in checks.md, which consists of an nginx configuration and a check.
//!
//! Docker is replaced by a mock of `GET /containers/json` (Docker Engine API, `ContainerList` and
//! `ContainerSummary`).

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::net::{UnixListener, UnixStream};
use std::thread;

use quorate_settings::percent_encoding::percent_decoded;
use serde_json::{Value, json};

use super::{Probed, node, probe};
use crate::lab::support::host::{is_installed, is_isolated};
use crate::support::command::Running;
use crate::support::polling::eventually;

/// The name, `State` and `Status` of each container.
const CONTAINERS: [[&str; 3]; 8] = [
    ["web-2", "exited", "Exited (1) 2 hours ago"],
    ["web", "running", "Up 2 hours (healthy)"],
    ["plain", "running", "Up 5 minutes"],
    ["sick", "running", "Up 2 hours (unhealthy)"],
    ["new", "running", "Up 3 seconds (health: starting)"],
    ["frozen", "paused", "Up 2 hours (Paused)"],
    ["looping", "restarting", "Restarting (1) 4 seconds ago"],
    ["stopped", "exited", "Exited (0) 2 hours ago"],
];

/// Answers one request for the list of containers, as Docker does.
///
/// The parameter `filters` is a JSON map of lists. A name in it is a regular expression, which may
/// match a container's name with or without the leading slash (daemon/list.go of Moby). Stopped
/// containers are listed only with `all=true`.
fn answer_as_docker(mut stream: UnixStream) -> std::io::Result<()> {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let rest = head[0]
        .strip_prefix("GET /containers/json?")
        .expect("the proxy forwards only requests for the container list");
    let query = rest.split(' ').next().unwrap();
    let parameters: Vec<_> = query.split('&').collect();

    let filters = parameters.iter().find_map(|it| it.strip_prefix("filters=")).unwrap();
    let filters: Value = percent_decoded(filters).parse().unwrap();
    let wanted = regex_lite::Regex::new(filters["name"][0].as_str().unwrap()).unwrap();
    let lists_stopped = parameters.contains(&"all=true");

    let mut summaries = Vec::new();
    for [name, state, status] in CONTAINERS {
        let full_name = format!("/{name}");
        let is_wanted = wanted.is_match(name) || wanted.is_match(&full_name);
        if is_wanted && (state != "exited" || lists_stopped) {
            summaries.push(json!({
                "Id": "8dfafdbc3a40", "Names": [full_name], "State": state, "Status": status
            }));
        }
    }

    let body = Value::Array(summaries);
    write!(stream, "HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n{body}")
}

#[test]
fn a_running_healthy_container_is_up_and_the_proxy_rejects_other_requests() {
    if !is_installed("/usr/sbin/nginx") || !is_isolated() {
        return;
    }

    // Extract the example code blocks from the manual's section on Docker.
    let manual = include_str!("../../../../contrib/doc/checks.md");
    let (_, section) = manual.split_once("## Docker").unwrap();
    let block = |opening: &str| {
        let (_, rest) = section.split_once(opening).unwrap();
        let (code, _) = rest.split_once("```").unwrap();
        code
    };

    let home = tempfile::tempdir().unwrap();
    let path = home.path().to_str().unwrap();
    let socket = home.path().join("docker.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let serve = move || listener.incoming().try_for_each(|stream| answer_as_docker(stream?));
    thread::Builder::new().spawn(serve).unwrap();

    // Start nginx with the configuration from the manual, and keep its files in the temporary
    // directory.
    let local_paths = "http { access_log off; client_body_temp_path t; proxy_temp_path t; \
        fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;";
    let config = block("```nginx\n").replace("/var/run/docker.sock", socket.to_str().unwrap());
    fs::write(home.path().join("config"), config.replace("http {", local_paths)).unwrap();
    let globals = "daemon off; master_process off; pid pid;";
    let line = ["/usr/sbin/nginx", "-p", path, "-c", "config", "-e", "stderr", "-g", globals];
    let _nginx = Running::start(&[], line, File::create(home.path().join("log")).unwrap());
    eventually("nginx listens", || TcpStream::connect("127.0.0.1:8375").ok());

    // Runs the example check from the manual, with the container `name` in place of `web`.
    let container = |name: &str| {
        let lines = block("```yaml\n").replace("8375/web", &format!("8375/{name}"));
        let settings = crate::lab::support::probes::monitoring(&lines);
        Probed(quorate_monitor::daemon::check::run(&settings.checks[0], &node("")))
    };

    container("plain").up("");
    container("sick").down("(unhealthy)");
    container("new").down("starting");
    container("frozen").down("paused");
    container("looping").down("restarting");
    container("stopped").down("exited");

    // The name `we` must not match the container `web`, although it is a prefix of it. The proxy
    // must also reject other paths of the Docker API (404) and the method DELETE (403).
    container("we").down("has no /0/State");
    container("containers/web/json").down("status 404");
    probe("http: http://127.0.0.1:8375/web, method: DELETE").down("status 403");
}
