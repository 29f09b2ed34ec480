//! Tests of the requests to each HTTP provider, against mock servers that enforce the provider's
//! documented format and limits. Links to that documentation are next to the code that builds the
//! requests.

use quorate_alerting::message::Notice;
use quorate_alerting::record::NoticeKind;
use serde_json::{Value, json};

use super::{Sender, about, about_contact, assert_has, down, many, up};
use crate::support::stub_server::{Request, StubServer, response};

/// The credential that is used for every provider. It has 32 characters, like a PagerDuty key.
pub(super) const TOKEN: &str = "c4n4ry0123456789c4n4ry0123456789";

/// Describes how to configure one provider, and how its mock server behaves.
pub(super) struct Provider {
    /// The YAML settings of the contact. `URL` stands for the mock server, and `TOKEN` for the
    /// credential.
    keys: &'static str,
    /// Asserts that a request is valid, and returns the text that the recipient would see.
    validate: fn(&Request) -> String,
    /// The status and the body with which the provider confirms a message.
    success: (u16, &'static str),
    /// Extracts the idempotency key from a request, if the provider supports such a key. The
    /// provider uses the key to recognize an alert that it has received before.
    idempotency_key: Option<fn(&Request) -> String>,
    /// Whether this is a chat or push service. The other providers deliver to programs.
    is_read_by_people: bool,
    /// The markup that the provider would interpret, as it appears in `HOSTILE_TEXT`.
    active_markup: &'static [&'static str],
}

/// A text from a monitored target, which tries to inject markup and a header.
const HOSTILE_TEXT: &str = "<!channel> @everyone [a](b) **c**\r\nX-Evil: \"1\"";
const MENTION: &str = "@everyone";
const LINK: &str = "[a](b)";
const BOLD: &str = "**";

impl Provider {
    /// Returns a sender for a contact of this provider, whose requests go to `mock`.
    pub(super) fn sender(&self, mock: &StubServer) -> Sender {
        Sender::to(&mock.at(self.keys).replace("TOKEN", TOKEN))
    }

    /// Starts a mock server that validates and confirms every request. Returns the server and a
    /// sender that is configured for it.
    fn start(&'static self) -> (StubServer, Sender) {
        let mock = StubServer::http(|request| {
            (self.validate)(request);
            response(self.success.0, "", self.success.1)
        });
        let sender = self.sender(&mock);
        (mock, sender)
    }
}

/// Asserts that `text` is not empty and has at most `max_len` UTF-16 code units, and returns it.
#[track_caller]
fn within(text: String, max_len: usize) -> String {
    assert!((1..=max_len).contains(&text.encode_utf16().count()), "more than {max_len}: {text}");
    text
}

/// All HTTP providers. The order matters, because `failures.rs` selects providers by index.
pub(super) static PROVIDERS: [Provider; 11] = [
    SLACK,
    DISCORD,
    TELEGRAM,
    MATRIX,
    NTFY,
    GOTIFY,
    PUSHOVER,
    PAGERDUTY,
    ALERTMANAGER,
    WEBHOOK,
    TEAMS,
];

const SLACK: Provider = Provider {
    keys: "slack: \"URL/services/T0/B0/TOKEN\"",
    validate: |request| {
        assert_eq!(request.line(), format!("POST /services/T0/B0/{TOKEN}"));
        assert_eq!(request.json()["mrkdwn"], false);
        assert!(!request.text("/text").contains(['<', '>']));
        within(request.text("/text"), 4000)
    },
    success: (200, "ok"),
    idempotency_key: None,
    is_read_by_people: true,
    active_markup: &[MENTION, LINK],
};

const DISCORD: Provider = Provider {
    keys: "discord: \"URL/api/webhooks/1/TOKEN?thread_id=2\"",
    validate: |request| {
        assert_eq!(request.line(), format!("POST /api/webhooks/1/{TOKEN}?thread_id=2&wait=true"));
        assert_eq!(request.json()["allowed_mentions"], json!({"parse": []}));
        assert_ne!(request.header("user-agent"), "");
        within(request.text("/content"), 2000)
    },
    success: (200, r#"{"id":"3"}"#),
    idempotency_key: None,
    is_read_by_people: true,
    active_markup: &[MENTION, LINK, BOLD],
};

const TELEGRAM: Provider = Provider {
    keys: "telegram: {server: \"URL\", token: \"12:TOKEN\", chat: -100123, topic: 7}",
    validate: |request| {
        assert_eq!(request.line(), format!("POST /bot12:{TOKEN}/sendMessage"));
        let fields =
            ["chat_id", "message_thread_id", "parse_mode"].map(|key| request.json()[key].clone());
        assert_eq!(fields, [json!("-100123"), json!(7), Value::Null]);
        within(request.text("/text"), 4096)
    },
    success: (200, r#"{"ok":true,"result":{"message_id":1}}"#),
    idempotency_key: None,
    is_read_by_people: true,
    active_markup: &[MENTION],
};

const MATRIX: Provider = Provider {
    keys: "matrix: {server: \"URL/\", room: \"!r:example.net\", token: TOKEN}",
    validate: |request| {
        let path = "PUT /_matrix/client/v3/rooms/%21r%3Aexample.net/send/m.room.message";
        assert_eq!(request.line().rsplit_once('/').unwrap().0, path);
        assert_eq!(request.header("authorization"), format!("Bearer {TOKEN}"));
        let body = request.text("/body");
        assert_eq!(request.json(), json!({"msgtype": "m.text", "body": body, "m.mentions": {}}));
        assert!(request.body.len() < 60_000);
        body
    },
    success: (200, r#"{"event_id":"$e"}"#),
    idempotency_key: Some(|request| request.line().to_owned()),
    is_read_by_people: true,
    active_markup: &[MENTION],
};

const NTFY: Provider = Provider {
    keys: "ntfy: {url: \"URL/alarm\", token: TOKEN}",
    validate: |request| {
        assert_eq!(request.line(), "POST /alarm");
        assert_eq!(request.header("authorization"), format!("Bearer {TOKEN}"));
        assert!(request.head.is_ascii() && request.body.len() <= 4096);
        assert!(["3", "4"].contains(&request.header("priority")));
        format!("{}\n{}", request.header("title"), request.body)
    },
    success: (200, r#"{"event":"message"}"#),
    idempotency_key: Some(|request| within(request.header("x-sequence-id").to_owned(), 64)),
    is_read_by_people: true,
    active_markup: &[],
};

const GOTIFY: Provider = Provider {
    keys: "gotify: {server: \"URL/gotify\", token: TOKEN}",
    validate: |request| {
        assert_eq!(
            (request.line(), request.header("x-gotify-key")),
            ("POST /gotify/message", TOKEN)
        );
        assert!(request.json()["priority"].is_u64());
        request.text("/title") + &request.text("/message")
    },
    success: (200, r#"{"id":1}"#),
    idempotency_key: None,
    is_read_by_people: true,
    active_markup: &[],
};

const PUSHOVER: Provider = Provider {
    keys: "pushover: {server: \"URL\", token: TOKEN, user: uTOKEN, priority: 2}",
    validate: |request| {
        assert_eq!((request.line(), &*request.field("token")), ("POST /1/messages.json", TOKEN));
        assert_eq!(request.field("user"), format!("u{TOKEN}"));
        let number = |name| request.field(name).parse::<u32>().unwrap();

        // A recovery has the normal priority 0. With the emergency priority 2, Pushover repeats the
        // alert. It then requires a `retry` of at least 30 s, and an `expire` of at most 10,800 s.
        assert_eq!(number("priority") == 0, request.field("title").contains("recovered"));
        assert!(number("priority") < 2 || number("retry") >= 30 && number("expire") <= 10_800);
        within(request.field("title"), 250) + &within(request.field("message"), 1024)
    },
    success: (200, r#"{"status":1}"#),
    idempotency_key: None,
    is_read_by_people: true,
    active_markup: &[],
};

const PAGERDUTY: Provider = Provider {
    keys: "pagerduty: {server: \"URL\", key: TOKEN}",
    validate: |request| {
        assert_eq!((request.line(), &*request.text("/routing_key")), ("POST /v2/enqueue", TOKEN));

        // A `resolve` event carries no text.
        if request.text("/event_action") == "resolve" {
            return String::new();
        }

        assert_eq!(request.text("/event_action"), "trigger");
        assert_eq!(request.text("/payload/severity"), "critical");
        within(request.text("/payload/source"), 255);
        humantime::parse_rfc3339(&request.text("/payload/timestamp")).unwrap();
        within(request.text("/payload/summary"), 1024)
            + &request.text("/payload/custom_details/text")
    },
    success: (202, r#"{"status":"success"}"#),
    idempotency_key: Some(|request| within(request.text("/dedup_key"), 255)),
    is_read_by_people: false,
    active_markup: &[],
};

const ALERTMANAGER: Provider = Provider {
    keys: "alertmanager: {url: \"URL\", user: u, password: TOKEN}",
    validate: |request| {
        assert_eq!(request.line(), "POST /api/v2/alerts");
        // This is the start of `u:TOKEN` in Base64.
        assert!(request.header("authorization").starts_with("Basic dTpjNG40"));
        assert!(request.text("/0/startsAt") < request.text("/0/endsAt"));
        request.json()[0]["annotations"].to_string()
    },
    success: (200, ""),
    idempotency_key: Some(|request| request.json()[0]["labels"].to_string()),
    is_read_by_people: false,
    active_markup: &[],
};

const WEBHOOK: Provider = Provider {
    keys: "webhook: {url: \"URL/hook\", headers: {X-Key: TOKEN}}",
    validate: |request| {
        assert_eq!((request.line(), request.header("x-key")), ("POST /hook", TOKEN));
        request.json().to_string()
    },
    success: (204, ""),
    idempotency_key: Some(|request| request.header("webhook-id").to_owned()),
    is_read_by_people: false,
    active_markup: &[],
};

const TEAMS: Provider = Provider {
    keys: "teams: \"URL/workflows/1/triggers/manual/paths/invoke?sp=%2Frun&sig=TOKEN\"",
    validate: |request| {
        let path = "POST /workflows/1/triggers/manual/paths/invoke?sp=%2Frun&sig=";
        assert_eq!(
            (request.line(), &*request.text("/type")),
            (&*format!("{path}{TOKEN}"), "message")
        );
        let kind = request.text("/attachments/0/contentType");
        assert_eq!(kind, "application/vnd.microsoft.card.adaptive");
        assert_eq!(request.text("/attachments/0/content/type"), "AdaptiveCard");
        assert!(request.body.len() <= 28_000);

        // Each block of the card has one text, either directly or within its first item.
        let blocks =
            request.json()["attachments"][0]["content"]["body"].as_array().unwrap().clone();
        let text = |block: &Value| {
            let block = block.pointer("/items/0").unwrap_or(block);
            block["inlines"][0]["text"].as_str().unwrap().to_owned()
        };

        blocks.iter().map(text).collect::<Vec<_>>().join("\n")
    },
    success: (202, ""),
    idempotency_key: None,
    is_read_by_people: true,
    active_markup: &[],
};

#[test]
fn every_provider_accepts_an_outage_and_its_end() {
    for provider in &PROVIDERS {
        let (mock, sender) = provider.start();

        sender.assert_delivers(&[down(1)]);
        assert_has(&(provider.validate)(&mock.only()), &["shop", "down", "status 503", "bravo"]);

        sender.assert_delivers(&[up(1)]);
        assert!(!(provider.validate)(&mock.only()).contains("is down"));

        // The mock must also accept an overlong alert that is full of characters that need
        // escaping.
        sender.assert_delivers(&[about(2, &"<".repeat(100), &"&𝕏*".repeat(5000))]);
    }
}

#[test]
fn thousands_of_incidents_are_one_message_within_the_limits_of_each_service() {
    for provider in PROVIDERS.iter().filter(|provider| provider.is_read_by_people) {
        let (mock, sender) = provider.start();
        sender.assert_delivers(&many(3000));

        // The message lists as many of the 3000 checks as fit, followed by "and N more". To compute
        // N, count the listed checks by the one `𝕏` that each has in its name.
        let text = (provider.validate)(&mock.only());
        let (listing, _) = text.split_once("To acknowledge").unwrap();
        let rest = format!("and {} more", 3000 - listing.matches('𝕏').count());
        assert_has(&text, &["3000 checks down", "is down: ü", "\ndown: 𝕏", &rest]);
    }
}

#[test]
fn a_key_is_the_same_on_every_node_but_differs_by_incident_contact_and_cluster() {
    for provider in &PROVIDERS {
        let Some(key) = provider.idempotency_key else { continue };
        let (mock, first) = provider.start();
        let other_node = provider.sender(&mock);
        let mut other_cluster = provider.sender(&mock);
        other_cluster.settings.cluster = "stage".into();
        let mut other_contact = provider.sender(&mock);
        std::sync::Arc::make_mut(&mut other_contact.settings.contacts[0]).name = "night".into();

        // Send incident 1, and then vary the node, the incident, the cluster and the contact in
        // turn. The last message is the recovery of incident 1.
        for (sender, number) in
            [(&first, 1), (&other_node, 1), (&first, 2), (&other_cluster, 1), (&other_contact, 1)]
        {
            sender.assert_delivers(&[down(number)]);
        }
        first.assert_delivers(&[up(1)]);

        let keys: Vec<_> = mock.all().iter().map(key).collect();
        // Compare the idempotency key of each message with that of the first:
        // - From another node, the key is the same.
        // - For another incident, cluster or contact, it differs.
        // - For the recovery, it is the same, except that Matrix and the webhook use one key per
        //   message.
        let is_per_incident = !["matrix", "webhook"].contains(&first.settings.contacts[0].kind());
        let equals_first: Vec<_> = keys.iter().map(|key| *key == keys[0]).collect();
        assert_eq!(equals_first, [true, true, false, false, false, is_per_incident], "{keys:?}");
    }
}

#[test]
fn text_from_a_target_cannot_inject_a_mention_a_link_or_a_header() {
    for provider in &PROVIDERS {
        let (mock, sender) = provider.start();
        sender.assert_delivers(&[about(1, HOSTILE_TEXT, HOSTILE_TEXT)]);

        let request = mock.only();
        let text = (provider.validate)(&request);
        assert_eq!(request.header("x-evil"), "");

        for markup in provider.active_markup {
            assert!(!text.contains(*markup), "{text}");
        }
    }
}

#[test]
fn pagerduty_keys_are_stable_across_releases_and_a_failing_contact_is_a_warning() {
    let mock = StubServer::http(|_| response(202, "", r#"{"status":"success"}"#));
    let acknowledged = Notice { kind: NoticeKind::Acknowledged, ..down(7) };
    for notice in [down(7), acknowledged, up(7), about_contact(8)] {
        PAGERDUTY.sender(&mock).assert_delivers(&[notice]);
    }

    let fields = |request: &Request| {
        ["/event_action", "/dedup_key", "/payload/severity"].map(|at| request.text(at))
    };
    // The middle column is the `dedup_key`. It must never change, or an alert that was triggered
    // before an upgrade could not be acknowledged or resolved after it.
    let expected = [
        ["trigger", "f7cbc1eb5a6f-7", "critical"],
        ["acknowledge", "f7cbc1eb5a6f-7", ""],
        ["resolve", "f7cbc1eb5a6f-7", ""],
        ["trigger", "f7cbc1eb5a6f-8", "warning"],
    ];
    assert_eq!(mock.all().iter().map(fields).collect::<Vec<_>>(), expected);
}

#[test]
fn idempotency_keys_do_not_change_when_the_contact_and_the_check_are_renamed() {
    // The check `shop` is renamed to `store`, and the contact `ops` to `night`. The incident
    // remembers the old names in `first_names`.
    let mut renamed = about(1, "store", "status 503");
    let first_names = json!({"subject": "shop", "contacts": {"night": "ops"}});
    renamed.incident.first_names = serde_json::from_value(first_names).unwrap();

    for provider in &PROVIDERS {
        let Some(key) = provider.idempotency_key else { continue };
        let (mock, mut sender) = provider.start();
        sender.assert_delivers(&[down(1)]);
        let before = key(&mock.only());

        std::sync::Arc::make_mut(&mut sender.settings.contacts[0]).name = "night".into();
        sender.assert_delivers(std::slice::from_ref(&renamed));
        assert_eq!(key(&mock.only()), before);
    }
}
