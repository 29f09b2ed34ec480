//! Rehearsed messages, compared with those of real incidents.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_monitor::settings::template_variable::VARIABLES;
use quorate_system::clock::pause;

use crate::support::cluster::Cluster;
use crate::support::polling::eventually;
use crate::support::shop::edit;
use crate::support::stub_server::{Request, StubServer, response};

/// The fields, variables and lines of the text that differ between any two incidents.
const VARYING: &str = "since,time,local_since,local_time,duration,incident,id,purpose,reason,\
                       Reason,Reason was,Began,Ended";

/// The fields of a message and the lines of its text, without the marks of a rehearsal.
fn facts(request: &Request) -> Vec<String> {
    let mut all = String::new();
    for (key, value) in request.json().as_object().unwrap() {
        all += &format!("{key}: {}\n", value.as_str().unwrap_or(&value.to_string()));
    }
    let all = all.replace("[rehearsal] ", "").replace("text: ", "");
    let lines = all.lines().filter(|line| !line.starts_with("This is a rehearsal"));
    let stable = lines.map(|line| match line.split_once(": ") {
        Some((key, value)) if !value.is_empty() && VARYING.split(',').any(|it| it == key) => key,
        // A duration follows.
        Some(("subject", _)) => line.split(char::is_numeric).next().unwrap(),
        _ => line,
    });
    stable.map(str::to_owned).collect()
}

#[test]
fn a_rehearsal_has_every_variable_and_field_of_the_real_message() {
    let cluster = Cluster::of(3);
    let master = cluster.settles().0;
    let node = cluster.nodes.iter().find(|it| it.name == master).unwrap();
    let (hook, state) = (StubServer::accepting(), Arc::new(Mutex::new("up")));
    let shared = Arc::clone(&state);
    let site = StubServer::http(move |_| {
        let state = *shared.lock().unwrap();
        pause(Duration::from_millis(if state == "warning" { 2100 } else { 0 }));
        response(if state == "down" { 503 } else { 200 }, "", "")
    });
    let text = VARIABLES.iter().map(|(name, _)| format!("{name}: {{{{{name}}}}}"));
    let (text, url) = (text.collect::<Vec<_>>().join("\\n"), hook.at("URL/"));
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
    eventually("all are up", || node.ask(&["checks"]).stdout.find("3 up"));
    for (next, beat) in [("warning", ""), ("down", "beat job --fail why"), ("up", "beat job")] {
        for check in
            ["shop", "local", "job"].into_iter().filter(|it| *it != "job" || !beat.is_empty())
        {
            node.ask(&["checks", check, "--rehearse", next]).printed();
        }
        let (mut rehearsed, mut real) =
            (hook.all().iter().map(facts).collect::<Vec<_>>(), Vec::new());
        *state.lock().unwrap() = next;
        if !beat.is_empty() {
            node.ask(&beat.split(' ').collect::<Vec<_>>()).printed();
        }
        eventually("the real messages arrive", || {
            real.extend(hook.all().iter().map(facts));
            (real.len() >= rehearsed.len()).then_some(())
        });
        for messages in [&mut rehearsed, &mut real] {
            // It counts the notices of all checks that happen to be sent together.
            messages.iter_mut().for_each(|it| it.retain(|line| !line.starts_with("count: ")));
            messages.sort();
        }
        assert_eq!(rehearsed, real, "{next}");
    }
    for (next, counts) in [("down", "passing: 0\nfailing: 3"), ("up", "passing: 3\nfailing: 0")] {
        node.ask(&["checks", "all", "--rehearse", next]).printed();
        assert!(hook.only().text("/text").contains(counts), "{next}");
    }
}
