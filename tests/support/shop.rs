//! A stub server that plays both a monitored web shop and the webhook that receives the alerts
//! about that shop.

use std::fs;
use std::sync::{Arc, Mutex};

use quorate_monitor::daemon::stored_record::decode_record;
use serde_json::Value;

use super::node::Node;
use super::polling::eventually;
use super::rejoining::stored;
use super::stub_server::{Request, SILENCE, StubServer, response};

/// A stub server that responds to health checks as a web shop, and records alerts as a webhook.
pub(crate) struct Shop {
    pub(crate) url: String,
    pub(crate) state: Arc<Mutex<ShopState>>,
    _server: StubServer,
}

#[derive(Default)]
pub(crate) struct ShopState {
    /// Whether health checks get the status 503 instead of 200.
    pub(crate) is_down: bool,
    /// If true, the webhook receives the next alert but sends no response.
    pub(crate) holds: bool,
    /// The alerts received so far, each as its `webhook-id` header and its JSON body.
    pub(crate) messages: Vec<(String, Value)>,
}

impl Shop {
    /// Starts the server, and adds a check of the shop and the webhook contact to the cluster of
    /// `node`.
    ///
    /// Waits until every node that can probe the shop has reached it once, because a node cannot
    /// vote on a check before that.
    pub(crate) fn watched_by(node: &Node) -> Self {
        let shop = Self::with_webhook(node, |url| {
            format!("checks:\n  - {{name: läden, http: \"{url}/\", every: 1s, confirm: 200ms}}\n")
        });

        let probed = node.ask(&["check", "test", "läden", "--json"]).stdout;
        let probed: Value = serde_json::from_str(&probed).unwrap();
        let probes = probed["probes"].as_array().unwrap();
        let successful = probes.iter().filter(|probe| probe["outcome"] == "up").count();
        await_votes(node, successful);
        shop
    }

    /// Starts the server, and adds the webhook contact to the cluster of `node`. `lines` takes the
    /// shop's URL and returns further lines for cluster.yaml.
    pub(crate) fn with_webhook(node: &Node, lines: impl FnOnce(&str) -> String) -> Self {
        let state = Arc::<Mutex<ShopState>>::default();
        let shared = Arc::clone(&state);
        let server = StubServer::http(move |request| shared.lock().unwrap().answer(request));
        let shop = Self { url: server.at("URL"), state, _server: server };

        let url = &shop.url;
        let lines = lines(url);
        edit(node, |text| {
            format!(
                "{text}{lines}contacts:\n  - {{name: hook, webhook: \"{url}/hook\"}}\n\
                 notify: [hook]\n"
            )
        });
        shop
    }

    pub(crate) fn set_down(&self, is_down: bool) {
        self.state.lock().unwrap().is_down = is_down;
    }

    /// Waits until the webhook has received as many alerts as `states` has entries, and returns
    /// them. Asserts that the alerts have exactly these states, and all concern the same incident.
    pub(crate) fn await_alerts(&self, states: &[&str]) -> Vec<(String, Value)> {
        let messages = eventually(&format!("the webhook receives {states:?}"), || {
            let messages = self.state.lock().unwrap().messages.clone();
            (messages.len() >= states.len()).then_some(messages)
        });

        let bodies: Vec<&Value> = messages.iter().map(|(_, body)| body).collect();
        let received: Vec<_> = bodies.iter().map(|body| body["state"].as_str().unwrap()).collect();
        assert_eq!(received, states);
        assert!(bodies.iter().all(|body| body["incident"] == bodies[0]["incident"]));
        messages
    }
}

impl ShopState {
    /// Responds to `request`. A request with a `webhook-id` header is an alert, and any other is a
    /// health check.
    fn answer(&mut self, request: &Request) -> String {
        let id = request.header("webhook-id");
        if id.is_empty() {
            return response(if self.is_down { 503 } else { 200 }, "", "");
        }

        self.messages.push((id.to_owned(), request.json()));
        if std::mem::take(&mut self.holds) { SILENCE.to_owned() } else { response(200, "", "") }
    }
}

/// Edits cluster.yaml with `change`, by running `quorate show` and `quorate apply` on `node`. Waits
/// until the edit is committed.
pub(crate) fn edit(node: &Node, change: impl FnOnce(&str) -> String) {
    let file = node.home.join("next.yaml");
    fs::write(&file, change(&node.ask(&["show"]).printed())).unwrap();
    node.ask(&["apply", file.to_str().unwrap(), "--wait", "60s"]).printed();
}

/// Waits until the state file of `node` shows that each monitored target has been reached by at
/// least `count` nodes. A node can vote on whether a target is down only after it has reached that
/// target once.
pub(crate) fn await_votes(node: &Node, count: usize) {
    eventually("enough nodes have reached every target", || {
        // The monitoring record is replicated as an attachment of the committed cluster.yaml.
        let record = decode_record(stored(node)?.committed.attached()).unwrap();
        let reaches = record.states.values().filter_map(|state| state.reach.as_ref());
        let fewest_nodes = reaches.map(|reach| reach.nodes.len()).min()?;
        (fewest_nodes >= count).then_some(())
    });
}

/// Waits until the state file of `node` shows that the first incident's alert was delivered.
pub(crate) fn await_recorded_delivery(node: &Node) {
    eventually("the state file records the delivery", || {
        let state = stored(node)?;
        let record = decode_record(state.committed.attached()).unwrap();
        // `told` is the last notice that was delivered to the contact. It is `None` until the first
        // delivery, and `eventually` retries on `None`.
        record.incidents.first()?.recipients.first()?.told
    });
}
