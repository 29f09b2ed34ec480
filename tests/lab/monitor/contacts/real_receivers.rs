//! Tests of contacts against real Alertmanager, ntfy and Exim servers.

use std::fs::{self, File};

use quorate_alerting::message::{Notice, SendFailureKind};
use quorate_alerting::record::NoticeKind;
use serde_json::Value;
use tempfile::TempDir;

use super::get;
use super::mail::parsed;
use super::{Sender, about, assert_has, down, many, up};
use crate::lab::support::host::python;
use crate::lab::support::mail_server::{MailServer, PASSWORD, USER};
use crate::support::cluster::unused_address;
use crate::support::command::{Running, run};
use crate::support::polling::eventually;
use crate::support::skipping::skip;
use crate::support::stub_server::{Request, StubServer};

fn is_installed(program: &str) -> bool {
    run(&[], ["sh", "-c", "command -v \"$0\"", program]).code == 0
}

/// Starts a server with the command `line`, and waits until it answers HTTP requests. Returns its
/// address, and a value that keeps the server alive.
///
/// In `line`, `ADDRESS` is replaced by a free address, and `HOME` by a temporary directory. The
/// text `config` is written to the file `HOME/config`.
fn serve(line: &str, config: &str) -> (String, (Running, TempDir)) {
    let home = TempDir::new().unwrap();
    let address = unused_address();
    fs::write(home.path().join("config"), config).unwrap();

    let line = line.replace("ADDRESS", &address).replace("HOME", home.path().to_str().unwrap());
    let running =
        Running::start(&[], line.split(' '), File::create(home.path().join("log")).unwrap());
    eventually("the server answers", || get(&address, "/"));

    (address, (running, home))
}

#[test]
fn alertmanager_keeps_one_alert_for_an_incident_until_it_ends() {
    if !is_installed("prometheus-alertmanager") {
        return skip("there is no prometheus-alertmanager here");
    }

    let (address, _server) = serve(
        "prometheus-alertmanager --config.file=HOME/config --storage.path=HOME \
         --web.listen-address=ADDRESS --cluster.listen-address=",
        "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n",
    );
    // The first member of this Alertmanager cluster is unreachable.
    let members = format!("[\"http://{}\", \"http://{address}\"]", unused_address());
    let sender = Sender::to(&format!("alertmanager: {{url: {members}, labels: {{team: web}}}}"));
    let alerts = || -> Vec<Value> {
        serde_json::from_str(&get(&address, "/api/v2/alerts").unwrap()).unwrap()
    };

    sender.assert_delivers(&[down(1)]);
    sender.assert_delivers(&[down(1)]);
    let [alert] = &alerts()[..] else { panic!("{:?}", alerts()) };
    assert_eq!(alert["annotations"]["summary"], "[prod] shop is down");
    assert_eq!(alert["labels"]["team"], "web");

    sender.assert_delivers(&[up(1)]);
    assert_eq!(alerts().len(), 0);

    sender.assert_delivers(&many(1000));
    assert_eq!(alerts().len(), 1000);
}

#[test]
fn ntfy_groups_the_messages_of_an_incident_and_keeps_one_delayed_heartbeat_alarm() {
    if !is_installed("ntfy") {
        return skip("there is no ntfy here");
    }

    let (address, _server) = serve("ntfy serve -c HOME/config --listen-http ADDRESS", "{}");
    let messages = |path: &str| -> Vec<Value> {
        get(&address, path).unwrap().lines().map(|it| serde_json::from_str(it).unwrap()).collect()
    };

    let sender = Sender::to(&format!("ntfy: \"http://{address}/alarm\""));
    let name = "Größe 𝕏".repeat(6);
    for notices in [&[about(1, &name, "full")][..], &[up(1)], &many(3000)] {
        sender.assert_delivers(notices);
    }

    let all = messages("/alarm/json?poll=1");
    assert_eq!(all[0]["title"], format!("[prod] {name} is down"));
    assert_eq!(all[0]["sequence_id"].as_str().unwrap(), all[1]["sequence_id"]);
    assert_has(all[2]["message"].as_str().unwrap(), &["more; see quorate incidents"]);

    // Each heartbeat asks ntfy to send the message "monitoring has stopped" after a delay, and
    // cancels the message of the previous heartbeat. So only one message must be scheduled at the
    // end.
    for every in ["1s", "12h", "10m"] {
        let line = format!("heartbeat: {{ntfy: \"http://{address}/watch\", every: {every}}}");
        Sender::of(&line, "").heartbeat().unwrap();
    }

    let delayed = messages("/watch/json?poll=1&scheduled=1");
    assert_eq!((delayed.len(), messages("/watch/json?poll=1").len()), (1, 0));
    assert_has(&delayed[0].to_string(), &["monitoring has stopped", "No heartbeat for 30m"]);
}

#[test]
fn a_mail_server_delivers_after_tls_and_login_and_refuses_a_wrong_password() {
    let Some(python) = python() else { return };
    let Some(server) = MailServer::start() else { return };
    let trusted = format!("pin: \"{}\"", server.pin);
    let sender = |address: &str, tls: &str, password: &str, trust: &str| {
        let keys = format!("server: \"{address}\", tls: {tls}, user: {USER}, password: {password}");
        Sender::to(&format!("email: {{to: ops@mail.test, {keys}}}, {trust}"))
    };

    let failure = sender(&server.starttls, "starttls", "wrong", &trusted).failure();
    assert_eq!(failure.kind, SendFailureKind::Rejected, "{failure:?}");

    // This sender has no `pin` (a hash of the expected certificate), so it does not trust the
    // server's certificate.
    assert_has(
        &sender(&server.starttls, "starttls", PASSWORD, "").failure().reason,
        &["certificate"],
    );

    for (address, tls) in [(&server.starttls, "starttls"), (&server.implicit, "implicit")] {
        sender(address, tls, PASSWORD, &trusted).assert_delivers(&[about(1, "Größe", tls)]);
        let mail = parsed(python, &server.next_mail());
        assert_eq!(mail["Subject"], "🔴 [prod] Größe is down");
        // Exim writes `esmtpsa` into the `Received` header of an encrypted and authenticated
        // session.
        assert_has(&mail.to_string(), &[&format!("Reason: {tls}"), "esmtpsa"]);
    }
}

#[test]
fn alertmanager_notifies_of_an_outage_that_ended_before_it_was_delivered() {
    if !is_installed("prometheus-alertmanager") {
        return skip("there is no prometheus-alertmanager here");
    }

    let receiver = StubServer::accepting();
    let (address, _server) = serve(
        "prometheus-alertmanager --config.file=HOME/config --storage.path=HOME \
         --web.listen-address=ADDRESS --cluster.listen-address=",
        &receiver.at("route: {receiver: hook, group_wait: 1s, group_interval: 1s}\n\
                      receivers: [{name: hook, webhook_configs: [{url: 'URL'}]}]\n"),
    );
    let sender = Sender::to(&format!("alertmanager: \"http://{address}\""));

    // Simulate a late delivery: the outage has already ended, so its `Down` notice is sent together
    // with the recovery notice.
    sender.assert_delivers(&[Notice { kind: NoticeKind::Down, ..up(1) }, up(1)]);
    // So that the outage is still noticed, Alertmanager has received it as a firing alert with the
    // label `late`. A repeated recovery notice must not resolve that alert.
    sender.assert_delivers(&[up(1)]);

    let is_firing = |it: &Request| it.text("/status") == "firing";
    let request =
        eventually("Alertmanager calls its webhook", || receiver.all().into_iter().find(is_firing));
    assert_has(&request.body, &["\"late\":\"true\"", "shop has recovered after being down"]);
    // Alertmanager must have exactly one active alert: the one about the finished outage, which has
    // the label `late`.
    let active: Value = serde_json::from_str(&get(&address, "/api/v2/alerts").unwrap()).unwrap();
    assert_eq!((&active[0]["labels"]["late"], &active[1]), (&"true".into(), &Value::Null));
}
