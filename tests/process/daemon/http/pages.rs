//! Tests of the HTTP endpoints that return data or fixed texts, and of what they may reveal.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{founded, get, http_address, send_raw, send_request};
use crate::support::cluster::Cluster;
use crate::support::cluster_timing::DEAD_AFTER_MS;
use crate::support::polling::eventually;

/// Returns the `id` of each entry in the JSON array `list`.
fn ids(list: &Value) -> BTreeSet<&str> {
    list.as_array().unwrap().iter().map(|entry| entry["id"].as_str().unwrap()).collect()
}

/// Starts `count` nodes with alpha as master. Returns the cluster and bravo's HTTP address.
fn with_master(count: usize) -> (Cluster, String) {
    let mut cluster = founded(count);
    cluster.start();
    cluster.make_master("alpha");
    let address = http_address(&cluster, "bravo");
    (cluster, address)
}

#[test]
fn status_over_http_has_the_fields_of_status_on_the_command_line() {
    let (mut cluster, bravo) = with_master(3);
    let reply = get(&bravo, "/status");
    assert_eq!(reply.status, 200);
    assert_eq!(reply.line("Content-Type"), Some("application/json"));
    let page = reply.json();

    let cli = cluster.node("bravo").ask(&["status", "--json"]).printed();
    let cli: Value = serde_json::from_str(&cli).unwrap();

    let keys = |value: &Value| value.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!(keys(&page), keys(&cli));
    for key in ["schema", "node", "cluster", "cluster_id", "role", "term", "revision", "pid"] {
        assert_eq!(page[key], cli[key], "{key}");
    }
    assert_eq!(page["master"]["id"], "alpha");
    assert_ne!(page["storage"], cli["storage"], "the storage id is hidden from HTTP clients");
}

#[test]
fn the_cluster_endpoint_shows_the_view_of_the_queried_node() {
    let (_cluster, bravo) = with_master(3);
    let page = get(&bravo, "/cluster").json();
    assert_eq!((&page["schema"], &page["node"]), (&1.into(), &"bravo".into()));
    assert_eq!(page["master"]["id"], "alpha");
    assert_eq!(page["quorum"]["need"], 2);
    assert_eq!(ids(&page["members"]), BTreeSet::from(["alpha", "bravo", "charlie"]));

    let members = page["members"].as_array().unwrap();
    assert_eq!(members.iter().filter(|member| member["is_master"] == true).count(), 1);
    assert!(
        members.iter().all(|member| member["heard"] == true && member["healthy"] == true),
        "{page}"
    );
    assert_eq!(members[1]["follows"], "alpha");
}

#[test]
fn the_history_endpoint_lists_a_change_of_master() {
    let (mut cluster, bravo) = with_master(3);
    cluster.node("alpha").ask(&["transfer", "charlie"]).printed();
    cluster.await_settled_on("charlie", &["alpha", "bravo"]);

    eventually("the history lists the transfer to charlie", || {
        let page = get(&bravo, "/history").json();
        assert_eq!((&page["error"], &page["unreadable"]), (&Value::Null, &0.into()));
        let events = page["events"].as_array().unwrap().clone();
        let to_charlie = |event: &Value| event["change"]["to"] == "charlie";
        events.iter().any(to_charlie).then_some(())
    });
}

/// H55
#[test]
fn no_endpoint_reveals_keys_storage_ids_invitations_or_comments() {
    let (mut cluster, bravo) = with_master(3);
    let body = cluster.node("alpha").ask(&["show"]).printed();
    // Add a comment to cluster.yaml, which no page may reveal. Its text is a word, because a number
    // could occur by chance in the random ids and durations on the pages.
    let comment = "confidential";
    let with_comment = body.replace("nodes:\n", &format!("# {comment}\nnodes:\n"));
    let file = cluster.place().join("next.yaml");
    std::fs::write(&file, with_comment).unwrap();
    cluster.node("alpha").ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();

    let token = cluster.node("alpha").ask(&["invite"]).printed();
    let body = cluster.node("alpha").ask(&["show"]).printed();
    assert!(body.contains(comment) && body.contains("invites"), "{body}");

    let page = eventually("bravo has revision 3", || {
        let page = get(&bravo, "/config");
        (page.json()["revision"].as_u64()? == 3).then_some(page)
    });
    assert_eq!(ids(&page.json()["nodes"]), BTreeSet::from(["alpha", "bravo", "charlie"]));
    assert_eq!(page.json()["election"]["policy"], "lowest-id");
    assert_eq!(page.json()["timing"]["dead_after_ms"], DEAD_AFTER_MS);

    // Collect the texts that no page may reveal. In cluster.yaml, every word of more than 30
    // characters is a key fingerprint, a storage id or the like. Treat all of them as secret,
    // except the cluster id.
    let secrets: Vec<&str> = body
        .split(['"', '{', '}', ',', ' '])
        .filter(|word| word.len() > 30 && !page.json()["id"].as_str().unwrap().contains(word))
        .chain([comment, token.trim()])
        .collect();
    assert!(secrets.len() > 7, "keys, disks and an invitation: {secrets:?}");

    for path in ["/", "/config", "/status", "/cluster", "/history", "/master"] {
        let page = get(&bravo, path);
        for secret in &secrets {
            assert!(!page.body.contains(secret), "{path} reveals `{secret}`: {}", page.body);
        }
    }
}

#[test]
fn unusual_but_valid_http_1_1_requests_are_answered_correctly() {
    let (_cluster, bravo) = with_master(3);
    let status = |request: &str| send_raw(&bravo, request.as_bytes()).unwrap().status;

    // Each of these requests is for `/backup`: with an absolute URL, after a leading empty line,
    // and with a percent-encoded letter.
    assert_eq!(status("GET http://localhost:9902/backup HTTP/1.1\r\nHost: localhost\r\n\r\n"), 200);
    assert_eq!(status("\r\nGET /backup HTTP/1.1\r\nHost: localhost\r\n\r\n"), 200);
    assert_eq!(status("GET /%62ackup HTTP/1.1\r\nHost: localhost\r\n\r\n"), 200);

    let post = "POST /backup HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\nhi";
    assert_eq!(status(post), 405);

    let options = send_request(&bravo, "OPTIONS", "*");
    assert_eq!((options.status, options.line("Allow")), (200, Some("GET, HEAD, OPTIONS")));
}

#[test]
fn every_reply_forbids_caching_and_content_sniffing() {
    let (_cluster, bravo) = with_master(3);
    for path in ["/", "/master", "/status", "/nothing"] {
        for method in ["GET", "HEAD", "OPTIONS"] {
            let reply = send_request(&bravo, method, path);
            assert_eq!(reply.line("Cache-Control"), Some("no-store"), "{reply:?}");
            assert!(reply.line("Date").is_some_and(|date| date.ends_with(" GMT")), "{reply:?}");
            assert_eq!(reply.line("Connection"), Some("close"));
            assert_eq!(reply.line("X-Content-Type-Options"), Some("nosniff"));
            assert_eq!(reply.line("Referrer-Policy"), Some("no-referrer"));
            assert_eq!(reply.line("X-Quorate-Node"), Some("bravo"));
            let length: usize = reply.line("Content-Length").unwrap().parse().unwrap();
            assert!(method == "HEAD" || length == reply.body.len(), "{reply:?}");
            assert_eq!(reply.line("Allow").is_some(), method == "OPTIONS");
        }
    }

    let front = get(&bravo, "/");
    assert!(front.line("Content-Security-Policy").unwrap().starts_with("default-src 'self'"));
    assert!(front.body.contains("/read-write"));

    assert_eq!(get(&bravo, "/nothing").status, 404);
    assert_eq!(get(&bravo, "/master?from=balancer").status, 503, "a query changes nothing");
    let legacy = send_raw(&bravo, b"OPTIONS /backup HTTP/1.0\r\n\r\n").unwrap();
    assert_eq!(legacy.status, 200, "HAProxy's legacy check succeeds");
}
