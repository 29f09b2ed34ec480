//! Each HTTP provider as its documentation describes it. The sources are beside the code that
//! makes the requests.

use quorate_alerting::message::Notice;
use quorate_alerting::record::NoticeKind;
use serde_json::{Value, json};

use super::{Sender, about, about_contact, assert_has, down, many, up};
use crate::support::stub_server::{Request, StubServer, response};

/// The credential of every provider; 32 characters, as PagerDuty's.
pub(super) const TOKEN: &str = "c4n4ry0123456789c4n4ry0123456789";

pub(super) struct Provider {
    keys: &'static str,
    /// Asserts that a request is valid, and returns what people read of it.
    read: fn(&Request) -> String,
    success: (u16, &'static str),
    /// The idempotency key of a request.
    key: Option<fn(&Request) -> String>,
}

impl Provider {
    pub(super) fn sender(&self, mock: &StubServer) -> Sender {
        Sender::to(&mock.at(self.keys).replace("TOKEN", TOKEN))
    }

    fn start(&'static self) -> (StubServer, Sender) {
        let mock = StubServer::http(|request| {
            (self.read)(request);
            response(self.success.0, "", self.success.1)
        });
        let sender = self.sender(&mock);
        (mock, sender)
    }
}

#[track_caller]
fn within(text: String, most: usize) -> String {
    assert!((1..=most).contains(&text.encode_utf16().count()), "more than {most}: {text}");
    text
}

/// The first seven and the last are for people.
pub(super) static PROVIDERS: [Provider; 11] = [
    Provider {
        keys: "slack: \"URL/services/T0/B0/TOKEN\"",
        read: |it| {
            assert_eq!(it.line(), format!("POST /services/T0/B0/{TOKEN}"));
            assert_eq!(it.json()["mrkdwn"], false);
            assert!(!it.text("/text").contains(['<', '>']));
            within(it.text("/text"), 4000)
        },
        success: (200, "ok"),
        key: None,
    },
    Provider {
        keys: "discord: \"URL/api/webhooks/1/TOKEN?thread_id=2\"",
        read: |it| {
            assert_eq!(it.line(), format!("POST /api/webhooks/1/{TOKEN}?thread_id=2&wait=true"));
            assert_eq!(it.json()["allowed_mentions"], json!({"parse": []}));
            assert_ne!(it.header("user-agent"), "");
            within(it.text("/content"), 2000)
        },
        success: (200, r#"{"id":"3"}"#),
        key: None,
    },
    Provider {
        keys: "telegram: {server: \"URL\", token: \"12:TOKEN\", chat: -100123, topic: 7}",
        read: |it| {
            assert_eq!(it.line(), format!("POST /bot12:{TOKEN}/sendMessage"));
            let fields =
                ["chat_id", "message_thread_id", "parse_mode"].map(|key| it.json()[key].clone());
            assert_eq!(fields, [json!("-100123"), json!(7), Value::Null]);
            within(it.text("/text"), 4096)
        },
        success: (200, r#"{"ok":true,"result":{"message_id":1}}"#),
        key: None,
    },
    Provider {
        keys: "matrix: {server: \"URL/\", room: \"!r:example.net\", token: TOKEN}",
        read: |it| {
            let path = "PUT /_matrix/client/v3/rooms/%21r%3Aexample.net/send/m.room.message";
            assert_eq!(it.line().rsplit_once('/').unwrap().0, path);
            assert_eq!(it.header("authorization"), format!("Bearer {TOKEN}"));
            let body = it.text("/body");
            assert_eq!(it.json(), json!({"msgtype": "m.text", "body": body, "m.mentions": {}}));
            assert!(it.body.len() < 60_000);
            body
        },
        success: (200, r#"{"event_id":"$e"}"#),
        key: Some(|it| it.line().to_owned()),
    },
    Provider {
        keys: "ntfy: {url: \"URL/alarm\", token: TOKEN}",
        read: |it| {
            assert_eq!(it.line(), "POST /alarm");
            assert_eq!(it.header("authorization"), format!("Bearer {TOKEN}"));
            assert!(it.head.is_ascii() && it.body.len() <= 4096);
            assert!(["3", "4"].contains(&it.header("priority")));
            format!("{}\n{}", it.header("title"), it.body)
        },
        success: (200, r#"{"event":"message"}"#),
        key: Some(|it| within(it.header("x-sequence-id").to_owned(), 64)),
    },
    Provider {
        keys: "gotify: {server: \"URL/gotify\", token: TOKEN}",
        read: |it| {
            assert_eq!((it.line(), it.header("x-gotify-key")), ("POST /gotify/message", TOKEN));
            assert!(it.json()["priority"].is_u64());
            it.text("/title") + &it.text("/message")
        },
        success: (200, r#"{"id":1}"#),
        key: None,
    },
    Provider {
        keys: "pushover: {server: \"URL\", token: TOKEN, user: uTOKEN, priority: 2}",
        read: |it| {
            assert_eq!((it.line(), &*it.field("token")), ("POST /1/messages.json", TOKEN));
            assert_eq!(it.field("user"), format!("u{TOKEN}"));
            let number = |name| it.field(name).parse::<u32>().unwrap();
            assert_eq!(number("priority") == 0, it.field("title").contains("recovered"));
            assert!(number("priority") < 2 || number("retry") >= 30 && number("expire") <= 10_800);
            within(it.field("title"), 250) + &within(it.field("message"), 1024)
        },
        success: (200, r#"{"status":1}"#),
        key: None,
    },
    Provider {
        keys: "pagerduty: {server: \"URL\", key: TOKEN}",
        read: |it| {
            assert_eq!((it.line(), &*it.text("/routing_key")), ("POST /v2/enqueue", TOKEN));
            if it.text("/event_action") == "resolve" {
                return String::new();
            }
            assert_eq!(it.text("/event_action"), "trigger");
            assert_eq!(it.text("/payload/severity"), "critical");
            within(it.text("/payload/source"), 255);
            humantime::parse_rfc3339(&it.text("/payload/timestamp")).unwrap();
            within(it.text("/payload/summary"), 1024) + &it.text("/payload/custom_details/text")
        },
        success: (202, r#"{"status":"success"}"#),
        key: Some(|it| within(it.text("/dedup_key"), 255)),
    },
    Provider {
        keys: "alertmanager: {url: \"URL\", user: u, password: TOKEN}",
        read: |it| {
            assert_eq!(it.line(), "POST /api/v2/alerts");
            assert!(it.header("authorization").starts_with("Basic dTpjNG40"));
            assert!(it.text("/0/startsAt") < it.text("/0/endsAt"));
            it.json()[0]["annotations"].to_string()
        },
        success: (200, ""),
        key: Some(|it| it.json()[0]["labels"].to_string()),
    },
    Provider {
        keys: "webhook: {url: \"URL/hook\", headers: {X-Key: TOKEN}}",
        read: |it| {
            assert_eq!((it.line(), it.header("x-key")), ("POST /hook", TOKEN));
            it.json().to_string()
        },
        success: (204, ""),
        key: Some(|it| it.header("webhook-id").to_owned()),
    },
    Provider {
        keys: "teams: \"URL/workflows/1/triggers/manual/paths/invoke?sp=%2Frun&sig=TOKEN\"",
        read: |it| {
            let path = "POST /workflows/1/triggers/manual/paths/invoke?sp=%2Frun&sig=";
            assert_eq!((it.line(), &*it.text("/type")), (&*format!("{path}{TOKEN}"), "message"));
            let kind = it.text("/attachments/0/contentType");
            assert_eq!(kind, "application/vnd.microsoft.card.adaptive");
            assert_eq!(it.text("/attachments/0/content/type"), "AdaptiveCard");
            assert!(it.body.len() <= 28_000);
            let blocks = it.json()["attachments"][0]["content"]["body"].as_array().unwrap().clone();
            let text = |block: &Value| {
                let block = block.pointer("/items/0").unwrap_or(block);
                block["inlines"][0]["text"].as_str().unwrap().to_owned()
            };
            blocks.iter().map(text).collect::<Vec<_>>().join("\n")
        },
        success: (202, ""),
        key: None,
    },
];

#[test]
fn every_provider_accepts_an_outage_and_its_end() {
    for provider in &PROVIDERS {
        let (mock, sender) = provider.start();
        sender.delivers(&[down(1)]);
        assert_has(&(provider.read)(&mock.only()), &["shop", "down", "status 503", "bravo"]);
        sender.delivers(&[up(1)]);
        assert!(!(provider.read)(&mock.only()).contains("is down"));
        sender.delivers(&[about(2, &"<".repeat(100), &"&𝕏*".repeat(5000))]);
    }
}

#[test]
fn thousands_of_incidents_are_one_message_within_the_limits_of_each_service() {
    for provider in PROVIDERS[..7].iter().chain(PROVIDERS.last()) {
        let (mock, sender) = provider.start();
        sender.delivers(&many(3000));
        let text = (provider.read)(&mock.only());
        let (listing, _) = text.split_once("To acknowledge").unwrap();
        let rest = format!("and {} more", 3000 - listing.matches('𝕏').count());
        assert_has(&text, &["3000 checks down", "is down: ü", "\ndown: 𝕏", &rest]);
    }
}

#[test]
fn a_key_is_the_same_on_every_node_and_differs_between_incidents_contacts_and_clusters() {
    for (provider, key) in PROVIDERS.iter().filter_map(|it| Some((it, it.key?))) {
        let (mock, first) = provider.start();
        let [again, mut cluster, mut contact] = [(); 3].map(|()| provider.sender(&mock));
        cluster.settings.cluster = "stage".into();
        std::sync::Arc::make_mut(&mut contact.settings.contacts[0]).name = "night".into();
        for (sender, number) in
            [(&first, 1), (&again, 1), (&first, 2), (&cluster, 1), (&contact, 1)]
        {
            sender.delivers(&[down(number)]);
        }
        first.delivers(&[up(1)]);
        let keys: Vec<_> = mock.all().iter().map(key).collect();
        let is_thread = !["matrix", "webhook"].contains(&first.settings.contacts[0].kind());
        let same: Vec<_> = keys.iter().map(|key| *key == keys[0]).collect();
        assert_eq!(same, [true, true, false, false, false, is_thread], "{keys:?}");
    }
}

#[test]
fn text_from_a_target_becomes_no_mention_link_or_header() {
    let hostile = "<!channel> @everyone [a](b) **c**\r\nX-Evil: \"1\"";
    for (index, provider) in PROVIDERS.iter().enumerate() {
        let (mock, sender) = provider.start();
        sender.delivers(&[about(1, hostile, hostile)]);
        let request = mock.only();
        let text = (provider.read)(&request);
        assert_eq!(request.header("x-evil"), "");
        assert!(index >= 4 || !text.contains("@everyone"), "{text}");
        assert!(index >= 2 || !text.contains("[a](b)"), "{text}");
        assert!(index != 1 || !text.contains("**"), "{text}");
    }
}

#[test]
fn pagerduty_gets_one_key_from_every_release_and_a_warning_about_a_failing_contact() {
    let mock = StubServer::http(|_| response(202, "", r#"{"status":"success"}"#));
    let acknowledged = Notice { kind: NoticeKind::Acknowledged, ..down(7) };
    for notice in [down(7), acknowledged, up(7), about_contact(8)] {
        PROVIDERS[7].sender(&mock).delivers(&[notice]);
    }
    let fields =
        |it: &Request| ["/event_action", "/dedup_key", "/payload/severity"].map(|at| it.text(at));
    // Release 0.6.2 triggers the alert with this key.
    let expected = [
        ["trigger", "f7cbc1eb5a6f-7", "critical"],
        ["acknowledge", "f7cbc1eb5a6f-7", ""],
        ["resolve", "f7cbc1eb5a6f-7", ""],
        ["trigger", "f7cbc1eb5a6f-8", "warning"],
    ];
    assert_eq!(mock.all().iter().map(fields).collect::<Vec<_>>(), expected);
}

#[test]
fn no_provider_gets_another_key_after_the_contact_and_the_check_are_renamed() {
    let mut renamed = about(1, "store", "status 503");
    let first_names = json!({"subject": "shop", "contacts": {"night": "ops"}});
    renamed.incident.first_names = serde_json::from_value(first_names).unwrap();
    for (provider, key) in PROVIDERS.iter().filter_map(|it| Some((it, it.key?))) {
        let (mock, mut sender) = provider.start();
        sender.delivers(&[down(1)]);
        let before = key(&mock.only());
        std::sync::Arc::make_mut(&mut sender.settings.contacts[0]).name = "night".into();
        sender.delivers(std::slice::from_ref(&renamed));
        assert_eq!(key(&mock.only()), before);
    }
}
