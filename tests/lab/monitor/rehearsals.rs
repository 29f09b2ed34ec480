//! Compares the messages of a rehearsal with the messages of real incidents. A rehearsal (`quorate
//! checks NAME --rehearse STATE`) sends the alerts for a change of state that has not happened.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_monitor::settings::template_variable::VARIABLES;
use quorate_system::clock::pause;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::shop::edit;
use crate::support::stub_server::{Request, StubServer, response};

/// The fields, template variables and text lines whose values change from one incident to the next,
/// as a comma-separated list of names.
const VARYING: &str = "since,time,local_since,local_time,duration,incident,id,purpose,reason,\
                       Reason,Reason was,Began,Ended";

/// Returns the fields and the text lines of a webhook message, in a form that can be compared. The
/// rehearsal markers and the values of the `VARYING` fields are removed.
fn comparable_lines(request: &Request) -> Vec<String> {
    let mut all = String::new();
    for (key, value) in request.json().as_object().unwrap() {
        all += &format!("{key}: {}\n", value.as_str().unwrap_or(&value.to_string()));
    }

    let all = all.replace("[rehearsal] ", "").replace("text: ", "");
    let lines = all.lines().filter(|line| !line.starts_with("This is a rehearsal"));

    lines.map(stable_part).map(str::to_owned).collect()
}

/// Returns the part of a `key: value` line that is the same in every incident.
fn stable_part(line: &str) -> &str {
    match line.split_once(": ") {
        Some((key, value)) if !value.is_empty() && VARYING.split(',').any(|it| it == key) => key,
        // Cut the subject before its first digit, because it may end with a duration.
        Some(("subject", _)) => line.split(char::is_numeric).next().unwrap(),
        _ => line,
    }
}

#[test]
fn a_rehearsal_has_every_variable_and_field_of_the_real_message() {
    let cluster = Cluster::of(3);
    let (master, _) = cluster.await_settled();
    let node = cluster.nodes.iter().find(|it| it.name == master).unwrap();

    let hook = StubServer::accepting();

    // `state` controls the site's response. For "warning", the site answers more slowly than the
    // check allows.
    let state = Arc::new(Mutex::new("up"));
    let shared = Arc::clone(&state);
    let site = StubServer::http(move |_| {
        let state = *shared.lock().unwrap();
        pause(Duration::from_millis(if state == "warning" { 2100 } else { 0 }));
        response(if state == "down" { 503 } else { 200 }, "", "")
    });

    // The contact's template prints every variable on its own line.
    let text = VARIABLES.iter().map(|(name, _)| format!("{name}: {{{{{name}}}}}"));
    let text = text.collect::<Vec<_>>().join("\\n");

    // `at` replaces `URL` by the URL of the stub server.
    let url = hook.at("URL/");
    let http = site.at("http: \"URL/\", every: 1s, confirm: 100ms, expect: {latency: 2s}");
    edit(node, |body| {
        format!(
            "{body}watch: false\nnotify: [hook]\n\
             contacts: [{{name: hook, webhook: \"{url}\", text: \"{text}\"}}]\nchecks:\n\
             - {{name: shop, {http}, on: [bravo], group: Web, severity: error, description: Sales}}\n\
             - {{name: local, {http}, on: [charlie], each: true}}\n\
             - {{name: all, {http}, paused: true}}\n- {{name: job, beat: 1h}}\n"
        )
    });

    node.ask(&["beat", "job"]).printed();
    eventually("the three active checks are up", || node.ask(&["checks"]).stdout.find("3 up"));

    // Each round rehearses a change to the state `next`, then causes that change for real, and
    // compares the alerts.
    //
    // `beat` is the command that puts the check named `job` into that state. There is no such
    // command for `warning`, so the first round leaves `job` out.
    for (next, beat) in [("warning", ""), ("down", "beat job --fail why"), ("up", "beat job")] {
        let checks: &[&str] =
            if beat.is_empty() { &["shop", "local"] } else { &["shop", "local", "job"] };
        for &check in checks {
            node.ask(&["checks", check, "--rehearse", next]).printed();
        }

        // `hook.all()` removes the requests that it returns. So `rehearsed` gets the messages so
        // far, and `real` only the later ones.
        let mut rehearsed = hook.all().iter().map(comparable_lines).collect::<Vec<_>>();
        let mut real = Vec::new();

        *state.lock().unwrap() = next;
        if !beat.is_empty() {
            node.ask(&beat.split(' ').collect::<Vec<_>>()).printed();
        }
        eventually("the real messages arrive", || {
            real.extend(hook.all().iter().map(comparable_lines));
            (real.len() >= rehearsed.len()).then_some(())
        });

        for messages in [&mut rehearsed, &mut real] {
            // Ignore `count`, because it depends on how many notices happen to be sent together.
            messages.iter_mut().for_each(|it| it.retain(|line| !line.starts_with("count: ")));
            messages.sort();
        }
        assert_eq!(rehearsed, real, "{next}");
    }

    // The check `all` runs on all three nodes. So the rehearsed alert must report three failing
    // nodes for `down`, and three passing nodes for `up`.
    for (next, counts) in [("down", "passing: 0\nfailing: 3"), ("up", "passing: 3\nfailing: 0")] {
        node.ask(&["checks", "all", "--rehearse", next]).printed();
        assert!(hook.only().text("/text").contains(counts), "{next}");
    }
}
