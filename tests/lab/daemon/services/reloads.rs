//! Reloads real servers with `quorate service signal`, while a client keeps sending requests.

use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread;

use super::ServiceCluster;
use crate::lab::support::network::require;
use crate::support::command::run;
use crate::support::polling::eventually;
use crate::support::time_scale::PATIENCE;

/// In both texts, `PLACE` is the cluster's directory, and `RELEASE` the body of each response.
const NGINX: &str = "daemon off; pid PLACE/server.pid; events {}\n\
    http { access_log off; server { listen unix:PLACE/http; return 200 RELEASE; } }\n";
const APPLICATION: &str = r#"
def application(environ, start_response):
    start_response("200 OK", [])
    return [b"RELEASE"]
"#;

fn fetch(socket: &Path) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// Waits until several responses in a row have the body `release`.
fn await_release(socket: &Path, release: &str) {
    eventually(&format!("the server answers with {release}"), || {
        (0..20).all(|_| fetch(socket).unwrap().ends_with(release)).then_some(())
    });
}

/// Sends requests without a pause while `action` runs. Each of them must succeed.
fn under_load(socket: &Path, action: impl FnOnce() + Send) {
    thread::scope(|threads| {
        let action = threads.spawn(action);
        while !action.is_finished() {
            let response = fetch(socket).unwrap();
            assert!(response.contains(" 200 OK"), "{response:?}");
        }
    });
}

/// Runs `command` as a service, and deploys three releases of its `file` through a follower.
fn reload_under_load(command: &str, file: &str, text: &str) {
    let mut scene = ServiceCluster::new();
    let place = scene.cluster.place().display().to_string();
    let path = scene.file(file);
    let install = |release: &str| {
        fs::write(&path, text.replace("PLACE", &place).replace("RELEASE", release)).unwrap();
    };
    install("first");
    let master = scene.start(&format!(
        "run: {{command: [{}], dir: {place}, env: {{PYTHONDONTWRITEBYTECODE: '1'}}}}",
        command.replace("PLACE", &place)
    ));
    let socket = scene.file("http");
    eventually("the server answers", || fetch(&socket).ok());
    let pid = fs::read_to_string(scene.file("server.pid")).unwrap();
    let follower = scene.node((master + 1) % 3);

    for release in ["second", "third", "fourth"] {
        install(release);
        let signal = follower.line(&["service", "signal", "web", "HUP"]);
        under_load(&socket, || {
            let printed = run(&[], signal).printed();
            assert!(printed.contains(&format!("process {} ", pid.trim())), "{printed}");
            await_release(&socket, release);
        });
    }

    let shown = follower.ask(&["service", "show", "web"]).printed();
    assert!(shown.contains(&format!("process {} ", pid.trim())), "{shown}");
}

/// R314
#[test]
fn the_clients_of_nginx_do_not_notice_its_reload() {
    let Some(()) = require(&["nginx"]) else { return };
    reload_under_load("/usr/sbin/nginx, -e, stderr, -c, PLACE/nginx.conf", "nginx.conf", NGINX);
}

/// R314
#[test]
fn the_clients_of_gunicorn_do_not_notice_its_reload() {
    let Some(()) = require(&["gunicorn"]) else { return };
    let command =
        "/usr/bin/gunicorn, --workers=2, '--bind=unix:PLACE/http', --pid=server.pid, shop";
    reload_under_load(command, "shop.py", APPLICATION);
}
