//! The recipe of checks.md for containers: its nginx configuration and its check, against a mock of
//! `GET /containers/json` (Docker Engine API, `ContainerList` and `ContainerSummary`).

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::net::{UnixListener, UnixStream};
use std::thread;

use quorate_config::wire::http::percent_decoded;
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

/// `filters` is a JSON map of lists, and a name in it is a regular expression, which may match with
/// or without the leading slash (daemon/list.go of Moby). Without `all`, stopped ones are left out.
fn engine(mut stream: UnixStream) -> std::io::Result<()> {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let query = head[0].strip_prefix("GET /containers/json?").expect("nothing else is passed on");
    let query: Vec<_> = query.split(' ').next().unwrap().split('&').collect();
    let filters = query.iter().find_map(|it| it.strip_prefix("filters=")).unwrap();
    let filters: Value = percent_decoded(filters).parse().unwrap();
    let wanted = regex_lite::Regex::new(filters["name"][0].as_str().unwrap()).unwrap();
    let listed = CONTAINERS.iter().filter(|[name, state, _]| {
        (wanted.is_match(name) || wanted.is_match(&format!("/{name}")))
            && (*state != "exited" || query.contains(&"all=true"))
    });
    let summary = |[name, state, status]: &[&str; 3]| json!({"Id": "8dfafdbc3a40", "Names": [format!("/{name}")], "State": state, "Status": status});
    let body = Value::Array(listed.map(summary).collect());
    write!(stream, "HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n{body}")
}

#[test]
fn a_container_is_up_while_it_runs_and_is_healthy_and_the_proxy_allows_nothing_else() {
    if !is_installed("/usr/sbin/nginx") || !is_isolated() {
        return;
    }
    let page = include_str!("../../../../contrib/doc/checks.md").split_once("## Docker").unwrap().1;
    let block = |kind| page.split_once(kind).unwrap().1.split_once("```").unwrap().0;
    let home = tempfile::tempdir().unwrap();
    let (path, socket) = (home.path().to_str().unwrap(), home.path().join("docker.sock"));
    let listener = UnixListener::bind(&socket).unwrap();
    let serve = move || listener.incoming().try_for_each(|stream| engine(stream?));
    thread::Builder::new().spawn(serve).unwrap();
    let own = "http { access_log off; client_body_temp_path t; proxy_temp_path t; \
        fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;";
    let config = block("```nginx\n").replace("/var/run/docker.sock", socket.to_str().unwrap());
    fs::write(home.path().join("config"), config.replace("http {", own)).unwrap();
    let globals = "daemon off; master_process off; pid pid;";
    let line = ["/usr/sbin/nginx", "-p", path, "-c", "config", "-e", "stderr", "-g", globals];
    let _nginx = Running::start(&[], line, File::create(home.path().join("log")).unwrap());
    eventually("nginx listens", || TcpStream::connect("127.0.0.1:8375").ok());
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
    container("we").down("has no /0/State");
    container("containers/web/json").down("status 404");
    probe("http: http://127.0.0.1:8375/web, method: DELETE").down("status 403");
}
