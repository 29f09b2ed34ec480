//! Tests that the HTTP server keeps answering well-behaved clients while hostile clients attack it
//! (H48-H57).

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rustix::process::Signal;

use super::{connect, founded, get, http_address, read_to_end, send_raw};
use crate::support::cluster::{Cluster, acting};
use crate::support::node::Node;
use crate::support::polling::eventually;

/// Starts a single-node cluster and waits until the node acts as master. Returns the cluster and
/// the node's HTTP address.
fn single_master() -> (Cluster, String) {
    let mut cluster = founded(1);
    cluster.start();
    cluster.until("alpha acts", |view| acting(view, "alpha").map(|_| ()));
    let address = http_address(&cluster, "alpha");
    (cluster, address)
}

/// Asserts that alpha is still master in term 1 and still answers HTTP requests.
fn assert_undisturbed(cluster: &Cluster, address: &str) {
    assert_eq!(get(address, "/master").json()["term"], 1);
    assert_eq!(get(address, "/status").status, 200);
    cluster.until("alpha acts in its first term", |view| {
        (acting(view, "alpha")?.term == 1).then_some(())
    });
}

/// Sends `request` and asserts that the server replies with `status` and `Connection: close`.
fn assert_rejected(address: &str, request: &[u8], status: u16) {
    let excerpt = String::from_utf8_lossy(&request[..request.len().min(80)]).into_owned();
    let reply = send_raw(address, request)
        .unwrap_or_else(|| panic!("closed without a reply to {excerpt:?}"));
    assert_eq!(reply.status, status, "{excerpt:?}: {reply:?}");
    assert_eq!(reply.line("Connection"), Some("close"));
    // These statuses reject a request that is malformed, incomplete, or for a foreign host. Such a
    // reply must not reveal anything about the cluster.
    if [400, 403, 408, 431, 505].contains(&status) {
        assert!(!reply.head.contains("X-Quorate"), "the reply leaks cluster details: {reply:?}");
    }
}

/// Returns the number of file descriptors that the node's daemon has open.
fn open_files(node: &Node) -> usize {
    let path = format!("/proc/{}/fd", node.pid().as_raw_pid());
    std::fs::read_dir(path).unwrap().count()
}

/// H48
#[test]
fn slow_or_unfinished_requests_are_closed_and_do_not_block_other_clients() {
    let (cluster, address) = single_master();
    let before = open_files(&cluster.nodes[0]);

    // Clients with an even index send an incomplete request. The others send nothing.
    let slow: Vec<TcpStream> = (0..30)
        .map(|index| {
            let mut stream = connect(&address);
            let partial_request: &[u8] =
                if index % 2 == 0 { b"GET /master HTTP/1.1\r\nHost: a" } else { b"" };
            stream.write_all(partial_request).unwrap();
            stream
        })
        .collect();
    let mut trickle = connect(&address);
    assert_undisturbed(&cluster, &address);

    let head = b"GET /master HTTP/1.1\r\nHost: localhost\r\n".iter();
    let mut bytes = head.chain(b"X-Slow: ".iter()).chain(std::iter::repeat(&b'a'));
    // Each byte arrives quickly enough, but the request as a whole exceeds the timeout.
    eventually("the server closes the trickling connection", || {
        let is_closed = trickle.write_all(&[*bytes.next().unwrap()]).is_err();
        is_closed.then_some(())
    });

    // An incomplete request gets a 408 reply. A silent connection is closed without a reply.
    for (index, stream) in slow.into_iter().enumerate() {
        let text = read_to_end(stream);
        if index % 2 == 0 {
            assert!(text.starts_with("HTTP/1.1 408 "), "{text}");
        } else {
            assert!(text.is_empty(), "{text}");
        }
    }

    eventually("the daemon has closed the connections", || {
        (open_files(&cluster.nodes[0]) <= before + 1).then_some(())
    });
    assert_undisturbed(&cluster, &address);
}

/// H48: the clients send a request and never read the reply.
#[test]
fn clients_that_never_read_the_reply_do_not_block_other_clients() {
    let (cluster, address) = single_master();
    let non_readers: Vec<TcpStream> = (0..20)
        .map(|_| {
            let mut stream = connect(&address);
            stream.write_all(b"GET /history HTTP/1.0\r\n\r\n").unwrap();
            stream
        })
        .collect();

    assert_undisturbed(&cluster, &address);
    drop(non_readers);
    assert_undisturbed(&cluster, &address);
}

/// H49
#[test]
fn oversized_or_malformed_request_headers_are_rejected() {
    let (cluster, address) = single_master();

    // Status 431 rejects headers that are too large or too many.
    let long = |count: usize| [b"GET / HTTP/1.1\r\nX: ".to_vec(), vec![b'a'; count]].concat();
    assert_rejected(&address, &long(1 << 20), 431);
    assert_rejected(&address, &long(32 << 10), 431);
    let many: String = (0..10_000).map(|index| format!("X-{index}: 1\r\n")).collect();
    assert_rejected(&address, format!("GET / HTTP/1.1\r\n{many}\r\n").as_bytes(), 431);
    let many = "X: 1\r\n".repeat(65);
    assert_rejected(&address, format!("GET / HTTP/1.1\r\n{many}\r\n").as_bytes(), 431);

    for malformed in [
        "GET / HTTP/1.1\nHost: localhost\n\n",
        "GET / HTTP/1.1\r\nHost: localhost\n\r\n",
        "GET / HTTP/1.1\r\nHost: localhost\rX: 1\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: localhost\r\n folded: 1\r\n\r\n",
        "GET / HTTP/1.1\r\nHost : localhost\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: local\0host\r\n\r\n",
        "GET  / HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "GET / HTTP/1.1\r\n\r\n",
        "get / HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "\r\n\r\nGET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "GET /\r\n\r\n",
    ] {
        assert_rejected(&address, malformed.as_bytes(), 400);
    }

    assert_undisturbed(&cluster, &address);
}

/// H50
#[test]
fn a_body_or_ambiguous_length_is_rejected_and_a_smuggled_request_is_ignored() {
    let (cluster, address) = single_master();
    let lines = [
        "Content-Length: 5",
        "Content-Length: 0\r\nContent-Length: 0",
        "Content-Length: 0\r\nContent-Length: 44",
        "Content-Length: +0",
        "Content-Length: 0, 0",
        "Content-Length: 4\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked",
        "Transfer-Encoding: xchunked",
        "Transfer-Encoding:\tchunked, identity",
        "transfer-encoding: ",
    ];

    for line in lines {
        let smuggled = "0\r\n\r\nGET /status HTTP/1.1\r\nHost: localhost\r\n\r\n";
        let request =
            format!("GET /master HTTP/1.1\r\nHost: localhost\r\n{line}\r\n\r\n{smuggled}");
        assert_rejected(&address, request.as_bytes(), 400);

        // Only the first request gets a reply.
        let mut stream = connect(&address);
        stream.write_all(request.as_bytes()).unwrap();
        assert_eq!(read_to_end(stream).matches("HTTP/1.1 ").count(), 1, "{line}");
    }

    let valid = b"GET /master HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n";
    assert_eq!(send_raw(&address, valid).unwrap().status, 200);
    assert_undisturbed(&cluster, &address);
}

/// H51
#[test]
fn path_traversal_and_disguised_paths_return_404() {
    let (cluster, address) = single_master();
    for path in [
        "/../../etc/passwd",
        "/%2e%2e%2f%2e%2e%2fetc/passwd",
        "/master%00",
        "/%256daster",
        "//master",
        "/master/",
        "/./master",
        "/status/../master",
        "/MASTER",
        "https://localhost/master",
        "*",
        "master",
    ] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        let reply = send_raw(&address, request.as_bytes()).unwrap();
        assert_eq!(reply.status, 404, "{path}: {reply:?}");
        assert!(!reply.body.contains("root:"), "{reply:?}");
    }

    assert_undisturbed(&cluster, &address);
}

/// H52
#[test]
fn unsupported_methods_are_rejected_with_the_list_of_allowed_methods() {
    let (cluster, address) = single_master();
    for method in ["POST", "PUT", "DELETE", "PATCH", "TRACE", "QUERY", "GETT"] {
        let request = format!("{method} /master HTTP/1.1\r\nHost: localhost\r\n\r\n");
        let reply = send_raw(&address, request.as_bytes()).unwrap();
        assert_eq!(reply.status, 405, "{reply:?}");
        assert_eq!(reply.line("Allow"), Some("GET, HEAD, OPTIONS"));
    }

    let connect = b"CONNECT localhost:22 HTTP/1.1\r\nHost: localhost:22\r\n\r\n";
    assert_rejected(&address, connect, 405);
    let long = format!("{} / HTTP/1.1\r\nHost: localhost\r\n\r\n", "A".repeat(1 << 10));
    assert_rejected(&address, long.as_bytes(), 405);

    assert_undisturbed(&cluster, &address);
}

/// H53
#[test]
fn other_protocols_and_pipelined_requests_get_at_most_one_reply() {
    let (cluster, address) = single_master();
    // The starts of an HTTP/2 connection, a TLS handshake and an SSH session, and plain zeros.
    assert_rejected(&address, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 505);
    assert_rejected(&address, b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 400);
    assert_rejected(&address, b"SSH-2.0-OpenSSH_9.9\r\n\r\n", 400);
    assert_rejected(&address, &[0; 64], 400);

    let many = "GET /master HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(10_000);
    let mut stream = connect(&address);
    // The server may close the connection before all requests have been sent.
    stream.write_all(many.as_bytes()).ok();
    let mut bytes = Vec::new();
    // The read may fail: the server closes the socket with unread data, which resets the
    // connection.
    stream.read_to_end(&mut bytes).ok();
    let text = String::from_utf8_lossy(&bytes).into_owned();
    assert!(text.matches("HTTP/1.1 ").count() <= 1, "{text}");

    let two = "GET /master HTTP/1.1\r\nHost: localhost\r\n\r\n".repeat(2);
    let mut stream = connect(&address);
    stream.write_all(two.as_bytes()).unwrap();
    let text = read_to_end(stream);
    assert!(text.starts_with("HTTP/1.1 200 ") && text.matches("HTTP/1.1 ").count() == 1, "{text}");

    assert_undisturbed(&cluster, &address);
}

/// H54
#[test]
fn the_names_of_the_variable_are_accepted_beside_those_of_an_existing_node_yaml() {
    let mut cluster = super::founded_with(1, |_| "http_hosts: [shop.example.net]\n".to_owned());
    let alpha = cluster.node("alpha");
    alpha.prefix.extend(["env", "QUORATE_HTTP_HOSTS=quorate, Quorate.shop.svc,"].map(String::from));
    cluster.start();
    cluster.until("alpha acts", |view| acting(view, "alpha").map(|_| ()));
    let address = http_address(&cluster, "alpha");

    let alpha = cluster.node("alpha");
    alpha.signal(Signal::HUP);
    eventually("node.yaml is reloaded", || alpha.log().contains("reloaded").then_some(()));
    assert!(!alpha.log().contains("needs a restart"), "{}", alpha.log());

    for (host, status) in [
        ("quorate:9902", 200),
        ("quorate.shop.svc", 200),
        ("shop.example.net", 200),
        ("quorate.shop", 403),
        ("quorate.evil.example", 403),
    ] {
        let request = format!("GET /leader HTTP/1.1\r\nHost: {host}\r\n\r\n");
        assert_eq!(send_raw(&address, request.as_bytes()).unwrap().status, status, "{host}");
    }
}

/// H54
#[test]
fn requests_for_a_foreign_host_name_are_rejected_to_prevent_dns_rebinding() {
    let mut cluster = super::founded_with(1, |_| "http_hosts: [Shop.example.NET]\n".to_owned());
    cluster.start();
    let address = http_address(&cluster, "alpha");
    cluster.until("alpha acts", |view| acting(view, "alpha").map(|_| ()));

    let get_with_host = |host: &str| {
        let request = format!(
            "GET /status HTTP/1.1\r\nHost: {host}\r\nOrigin: http://evil.example\r\n\
             Cookie: a=b\r\nAccess-Control-Request-Method: GET\r\n\r\n"
        );
        send_raw(&address, request.as_bytes()).unwrap()
    };

    for host in
        ["evil.example", "evil.example:9902", "localhost.evil.example", "alpha.evil.example"]
    {
        let reply = get_with_host(host);
        assert_eq!(reply.status, 403, "{host}: {reply:?}");
        assert!(!reply.head.contains("X-Quorate") && !reply.body.contains("alpha"), "{reply:?}");
        assert!(reply.body.contains("`http_hosts` in node.yaml"), "{reply:?}");
    }

    // The node's own names are accepted, but the replies grant no cross-origin access.
    for host in [
        "localhost",
        "LOCALHOST:1",
        "alpha",
        "alpha.",
        "127.0.0.1:80",
        "[::1]:9902",
        "shop.example.net",
    ] {
        let reply = get_with_host(host);
        assert_eq!(reply.status, 200, "{host}: {reply:?}");
        assert!(!reply.head.contains("Access-Control") && !reply.head.contains("Set-Cookie"));
        assert_eq!(reply.line("Cross-Origin-Resource-Policy"), Some("same-origin"));
    }

    // These host names are malformed.
    for host in ["", "a b", "a@b", "a:b", "a:123456", "[::1", "a/b"] {
        let request = format!("GET /status HTTP/1.1\r\nHost: {host}\r\n\r\n");
        assert_rejected(&address, request.as_bytes(), 400);
    }

    // A host name in the request target takes precedence over the Host header.
    let get_with_target = |host: &str| {
        let request = format!("GET http://{host}/status HTTP/1.1\r\nHost: localhost\r\n\r\n");
        send_raw(&address, request.as_bytes()).unwrap()
    };
    assert_eq!(get_with_target("evil.example").status, 403);
    assert_eq!(get_with_target("alpha:9902").status, 200);

    let two_hosts = b"GET / HTTP/1.1\r\nHost: localhost\r\nHost: alpha\r\n\r\n";
    assert_rejected(&address, two_hosts, 400);
}

/// H55
#[test]
fn http_defaults_to_loopback_and_a_busy_port_does_not_prevent_an_election() {
    let mut cluster = founded(1);
    let node = cluster.node("alpha");
    let path = node.home.join("node.yaml");
    let text = std::fs::read_to_string(&path).unwrap();
    let line = text.lines().find(|line| line.starts_with("http:")).unwrap().to_owned();
    std::fs::write(&path, text.replace(&line, "")).unwrap();

    node.start();
    // Another process on this machine may use the default port, so either message is accepted.
    eventually("the daemon logs the default HTTP address", || {
        let log = node.log();
        let answers = log.contains("answering over HTTP at 127.0.0.1:9902");
        (answers || log.contains("no HTTP: cannot answer at 127.0.0.1:9902")).then_some(())
    });
    node.end(rustix::process::Signal::KILL);

    // The daemon must still take part in elections if its HTTP port is in use, even if `http` is
    // set explicitly.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken_at = taken.local_addr().unwrap();
    std::fs::write(&path, text.replace(&line, &format!("http: {taken_at}"))).unwrap();
    node.start();

    let await_log = |node: &Node, message: &str| {
        eventually(message, || node.log().contains(message).then_some(()));
    };
    await_log(node, &format!("cannot answer at {taken_at}"));
    eventually("alpha becomes master without its HTTP port", || {
        node.ask(&["status", "--json"]).stdout.contains("\"role\":\"master\"").then_some(())
    });

    drop(taken);
    await_log(node, &format!("answering over HTTP at {taken_at}"));
}

/// H56: each idle client reconnects as soon as the server disconnects it.
#[test]
fn load_balancer_checks_succeed_while_many_idle_clients_keep_reconnecting() {
    let (cluster, address) = single_master();

    let stop = Arc::new(AtomicBool::new(false));
    let crowd_address = address.clone();
    let should_stop = Arc::clone(&stop);
    let crowd = move || {
        let mut idle: Vec<TcpStream> = (0..96).map(|_| connect(&crowd_address)).collect();
        while !should_stop.load(Relaxed) {
            for stream in &mut idle {
                stream.set_nonblocking(true).unwrap();
                // The connection is still open only if the read would block.
                let would_block = |error: std::io::Error| error.kind() == ErrorKind::WouldBlock;
                let is_open = stream.read(&mut [0; 512]).is_err_and(would_block);
                if !is_open {
                    *stream = connect(&crowd_address);
                }
            }
        }
    };
    let crowd = std::thread::Builder::new().name("crowd".to_owned()).spawn(crowd).unwrap();

    for _ in 0..300 {
        let reply = send_raw(&address, b"OPTIONS /master HTTP/1.0\r\n\r\n");
        assert_eq!(reply.map(|reply| reply.status), Some(200));
    }

    stop.store(true, Relaxed);
    crowd.join().unwrap();
    assert_undisturbed(&cluster, &address);
}

/// H56
#[test]
fn a_flood_of_requests_and_idle_connections_does_not_move_mastership() {
    let mut cluster = founded(3);
    cluster.start();
    let (master, term) = cluster.await_settled();
    let address = http_address(&cluster, &master);
    let before = open_files(cluster.node(&master));

    // Eight clients send 400 requests each, and count the successful replies.
    let mut clients = Vec::new();
    for client in 0..8 {
        let address = address.clone();
        let path = ["/master", "/status", "/history", "/cluster"][client % 4];
        let ask = move || {
            let request = format!("GET {path} HTTP/1.0\r\n\r\n");
            let replies = (0..400).filter_map(|_| send_raw(&address, request.as_bytes()));
            replies.filter(|reply| reply.status == 200).count()
        };
        clients.push(std::thread::Builder::new().name("asks".to_owned()).spawn(ask).unwrap());
    }
    let answered: Vec<usize> = clients.into_iter().map(|client| client.join().unwrap()).collect();
    assert!(answered.iter().all(|count| *count == 400), "{answered:?}");

    // When there are more idle connections than slots, the server drops the oldest ones. A client
    // that sends a request is still served.
    let idle: Vec<TcpStream> = (0..200).map(|_| connect(&address)).collect();
    eventually("a request succeeds", || {
        let reply = send_raw(&address, b"GET /master HTTP/1.0\r\n\r\n")?;
        (reply.status == 200).then_some(())
    });

    drop(idle);
    eventually("the daemon has closed the connections", || {
        (open_files(cluster.node(&master)) <= before + 1).then_some(())
    });
    assert_eq!(cluster.await_settled(), (master, term), "master and term are unchanged");
}
