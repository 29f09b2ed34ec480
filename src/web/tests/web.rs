//! Tests of the web interface's sessions, login throttle, passwords and form edits. They open no
//! sockets.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::scope;
use std::time::Duration;

use quorate_monitor::settings::FullSections;
use quorate_network::tls::Keys;
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::NodeId;
use quorate_settings::cluster::ClusterDocument;
use quorate_settings::credentials::{Credentials, describe};
use quorate_settings::keys::{Key, Mapping, files};
use quorate_settings::operators::Operator;
use quorate_settings::password::PasswordHash;
use quorate_settings::yaml_edit::changes::{self, PathChange, PathStep};
use quorate_settings::yaml_edit::conflicts::ConcurrentEdits;
use quorate_settings::yaml_edit::{self, YamlEdit, YamlValue};
use quorate_settings::{masks, node};
use quorate_system::clock::pause;
use quorate_web::password::verify;
use quorate_web::session::{CookieKind, WebSession};
use quorate_web::throttle::{ATTEMPTS_MAX, Guesser, LoginThrottle};
use quorate_wire::web::SignOuts;
use serde_json::{Value, json};
use test_common::documents::{stored, yaml_text};

const HOUR_MS: u64 = 3_600_000;
/// The first test vector of RFC 7914, section 11: the PBKDF2 hash of `passwd` with the salt `salt`.
const HASH: &str = "$pbkdf2-sha256$i=1$c2FsdA$VawEblbjCJ/sFpHCJUS2BflBhSFt3gRl5oudV8INrLw";

fn new_keys() -> Keys {
    Keys::generate(&NodeId::new("alpha").unwrap())
}

/// Returns a cluster.yaml with one node that has `keys`, and the operator anna. `more` is appended.
fn text(keys: &Keys, more: &str) -> String {
    let digits = "a".repeat(32);
    let pin = keys.pin();
    format!(
        "cluster: shop\nid: {digits}\n\
         nodes: [{{id: alpha, address: \"a.example:9901\", key: \"SHA256:{pin}\", storage: {digits}}}]\n\
         operators: [{{name: anna, key: \"SHA256:{digits}{digits}\", password: \"{HASH}\"}}]\n{more}"
    )
}

fn parsed(text: &str) -> (ClusterConfig, Option<PasswordHash>) {
    let mut document = ClusterDocument::parse(text, "cluster.yaml").unwrap();
    (document.config, document.operators.remove(0).password)
}

/// Returns a session of anna that began at hour 100, and was renewed `renewed_hours` later.
fn session(kind: CookieKind, renewed_hours: u64) -> WebSession {
    let operator = "anna".to_owned();
    let began_ms = 100 * HOUR_MS;
    WebSession { operator, id: 7, began_ms, renewed_ms: began_ms + renewed_hours * HOUR_MS, kind }
}

#[test]
fn a_session_ends_when_it_is_idle_and_at_its_absolute_limit() {
    let keys = new_keys();
    let (config, password) = parsed(&text(&keys, ""));
    // Returns whether a session is still valid at the age of `hours`. It was last renewed at the
    // age of `renewed_hours`.
    let is_valid = |kind, renewed_hours, hours: u64| {
        let cookie =
            session(kind, renewed_hours).signed(&keys, &config, password.as_ref().unwrap());
        WebSession::verified(&cookie, &config, &|_| password.clone(), (100 + hours) * HOUR_MS)
            .is_some()
    };

    // Each case has a kind of session, its idle timeout and its maximum lifetime, both in hours.
    let kinds = [
        (CookieKind::Brief, 2, 12),
        (CookieKind::Remembered, 168, 720),
        (CookieKind::Device, 8760, 8760),
    ];
    for (kind, idle, life) in kinds {
        assert!(is_valid(kind, 0, idle - 1) && !is_valid(kind, 0, idle));
        assert!(is_valid(kind, life - 1, life - 1) && !is_valid(kind, life - 1, life));
        assert!(!is_valid(kind, 3, 0), "a renewal time far in the future must be rejected");
    }
}

#[test]
fn a_cookie_is_valid_only_if_unmodified_signed_by_a_member_and_for_the_current_password() {
    let keys = new_keys();
    let session = session(CookieKind::Brief, 0);
    let text = text(&keys, "");
    let (config, password) = parsed(&text);
    let verified = |cookie: &str, text: &str| {
        let (config, password) = parsed(text);
        WebSession::verified(cookie, &config, &|_| password.clone(), session.began_ms)
    };

    let cookie = session.signed(&keys, &config, password.as_ref().unwrap());
    assert_eq!(verified(&cookie, &text), Some(session.clone()));

    // These cookies must be rejected: one that is signed with a non-member's key, one with a
    // changed operator name, and one with a changed kind. The first shows that knowing all of
    // cluster.yaml is not enough to forge a cookie.
    let forged = session.signed(&new_keys(), &config, password.as_ref().unwrap());
    for other in [forged, cookie.replace("anna~", "root~"), cookie.replace("~0~", "~1~")] {
        assert_eq!(verified(&other, &text), None, "{other}");
    }

    // Changing the password hash (here its salt) or the `generation` in cluster.yaml invalidates
    // the cookie.
    for other in [text.replace("c2FsdA", "c2FsdQ"), text.clone() + "generation: 2\n"] {
        assert_eq!(verified(&cookie, &other), None);
    }
}

#[test]
fn the_sign_out_record_stays_small_without_forgetting_any_sign_out() {
    let mut record = SignOuts::default();
    let anna = |began_ms| ("anna".to_owned(), began_ms);
    // Sign out 100 sessions of anna, with the start times 2, 4, …, 200 ms.
    (1..=100).for_each(|number| record.add(&anna(2 * number), 1000));

    assert!((1..=100).all(|number| record.has(&anna(2 * number))));
    assert!(!record.has(&anna(199)) && !record.has(&("bert".to_owned(), 2)));
    assert!(serde_json::to_string(&record).unwrap().len() < 200);
}

#[test]
fn only_failed_logins_count_against_a_client_and_its_ipv6_network() {
    let throttle = LoginThrottle::default();
    let at = |address: &str| Guesser::at(address.parse().unwrap());

    // The last argument of `attempt` fakes the password check: `true` is a right password, and
    // `false` a wrong one. All these addresses are in the same /64 network.
    for host in 0..ATTEMPTS_MAX {
        assert_eq!(throttle.attempt(at("2001:db8::1"), &mut || true), Ok(true));
        assert_eq!(throttle.attempt(at(&format!("2001:db8::{host}")), &mut || false), Ok(false));
    }

    assert!(
        throttle
            .attempt(at("2001:db8::1"), &mut || panic!("a throttled attempt must not be hashed"))
            .is_err()
    );
    for other in [at("2001:db8:0:1::1"), Guesser::Known(1)] {
        assert_eq!(throttle.attempt(other, &mut || true), Ok(true));
    }
}

#[test]
fn only_one_password_is_hashed_at_a_time() {
    let throttle = &LoginThrottle::default();
    let is_hashing = &AtomicBool::new(false);
    // The fake hash function returns whether no other call was running when it started.
    let mut hash = move || {
        let was_alone = !is_hashing.swap(true, SeqCst);
        pause(Duration::from_millis(5));
        is_hashing.store(false, SeqCst);
        was_alone
    };
    assert!(hash());

    scope(|threads| {
        for id in 0..8 {
            threads.spawn(move || {
                assert_eq!(throttle.attempt(Guesser::Known(id), &mut hash), Ok(true))
            });
        }
    });
}

#[test]
fn a_pbkdf2_hash_is_verified_masked_and_detected_when_an_old_one_is_restored() {
    let text = text(&new_keys(), "");
    let (_, hash) = parsed(&text);
    assert!(verify(hash.as_ref(), "passwd", &[]).unwrap());
    assert!(!verify(hash.as_ref(), "Passwd", &[]).unwrap());

    let masked = masks::masked(&text);
    let (_, masked_hash) = parsed(&masked);
    assert!(!masked.contains("pbkdf2") && masked_hash.is_some());

    let error =
        ClusterDocument::parse(&text.replace(HASH, "hunter2"), "f").unwrap_err().to_string();
    assert!(error.contains("must be a hash") && !error.contains("hunter2"), "{error}");

    // `old` and `new` differ in the salt of anna's password hash. An edit that goes back from `new`
    // to `old` must be reported as restoring a former password.
    let [old, new] =
        [&text, &text.replace("c2FsdA", "c2FsdQ")].map(|it| Credentials::parse(it).unwrap());
    let found = old.readmissions(&new, &[], [].into_iter());
    assert_eq!(describe(&found), "a former password or link of operator anna");
}

#[test]
fn a_link_expires() {
    let anna = Operator::without_key(NodeId::new("anna").unwrap());
    let anna = anna.with_link("anna~1", "2026-03-02T00:00:00Z".into());
    assert!(anna.accepts_link("anna~1", "2026-03-01T23:59:59Z"));
    assert!(!anna.accepts_link("anna~1", "2026-03-02T00:00:00Z"));
}

#[test]
fn alerts_link_to_the_declared_url_or_else_to_their_sender() {
    let base = |web: &str| {
        let text = text(&new_keys(), &format!("checks: [{{name: a, beat: 1h}}]\n{web}"));
        ClusterDocument::parse(&text, "f")
            .map(|it| FullSections::of(&it).monitoring.as_ref().unwrap().web_url("alpha"))
    };

    assert_eq!(base(""), Ok(None));
    assert_eq!(base("web: {}"), Ok(Some("https://a.example:9943".into())));
    assert_eq!(base("web: {url: \"https://s.example/\"}"), Ok(Some("https://s.example".into())));
    assert!(base("web: {url: \"http://s.example\"}").is_err());

    let error = node::parse("id: a\nweb: {operator_header: User}\n", "f").unwrap_err();
    assert!(error.message.contains("needs `proxy`"), "{error}");
}

/// Applies `changes`, which a form has made, to the text `now`.
fn changed(changes: Value, now: &str) -> Result<String, changes::ChangeError> {
    let changes: Vec<PathChange> = serde_json::from_value(changes).unwrap();
    changes::apply(&changes, &stored(now)).map(|edited| edited.document.text().to_owned())
}

/// Parses a path whose steps are separated by spaces, such as `checks Shop needs 1`.
fn path(steps: &str) -> Vec<PathStep> {
    let step = |word: &str| word.parse().map_or(PathStep::Name(word.into()), PathStep::Index);
    steps.split(' ').map(step).collect()
}

#[test]
fn an_edit_error_has_the_path_of_its_field_in_both_flow_and_block_yaml() {
    let flow = "checks:\n  - {name: é, beat: 1h}\n  - {name: Shop, http: \"http://a/\"}\n";
    let block = "checks:\n  - name: é\n    beat: 1h\n  - name: Shop\n    http: http://a/\n";

    // Each case is an invalid change, and the path that its error must have.
    let cases = [
        (json!({"path": ["checks", "Shop", "every"], "set": "soon"}), "checks Shop every"),
        (json!({"path": ["checks", "é", "evry"], "set": "1m"}), "checks é evry"),
        (
            json!({"path": ["checks", "Shop", "expect", "status"], "set": 9}),
            "checks Shop expect status",
        ),
        (json!({"path": ["checks", "Shop", "needs"], "set": ["é", "x"]}), "checks Shop needs 1"),
        (json!({"path": ["checks"], "add": {"name": "New"}}), "checks New"),
        (json!({"path": ["silences"], "add": {"daily": "never"}}), "silences 0 daily"),
    ];

    for text in [flow, block].map(|checks| text(&new_keys(), checks)) {
        for (change, wanted) in &cases {
            let error = changed(json!([change]), &text).unwrap_err();
            assert_eq!((error.is_conflict, error.path), (false, path(wanted)), "{}", error.message);
        }
    }
}

/// Returns the keys of `mapping` and its nested mappings that have a form field. That is every key
/// except `was`, which is written automatically when an entry is renamed.
fn fields_of(mapping: &'static Mapping) -> Vec<(&'static Mapping, &'static Key)> {
    let options = mapping.kinds.iter().flat_map(|kind| kind.options).copied().flatten();
    let own = mapping.keys().into_iter().chain(options).filter(|key| key.name != "was");
    own.flat_map(|key| key.mapping.into_iter().flat_map(fields_of).chain([(mapping, key)]))
        .collect()
}

#[test]
fn every_form_field_has_a_label_and_a_help_text_that_mentions_no_yaml_key() {
    let [_, cluster, _] = files();
    let forms = ["checks", "contacts", "silences", "public", "pages"]
        .map(|it| cluster.top.get(it).unwrap());

    let mut faults = Vec::new();
    for (mapping, key) in forms.iter().flat_map(|form| fields_of(form.mapping.unwrap())) {
        let place = format!("{}.{}", mapping.place, key.name);
        let is_kind = mapping.kinds.iter().any(|kind| kind.key.means == key.means);
        // `quoted` yields the words in backticks in the field's help text. If the field has no help
        // text, the form shows the key's description from the manual, so use that.
        let manual = format!("{} {}", key.means, key.without().unwrap_or_default());
        let mut quoted = key.form.help.unwrap_or(&manual).split('`').skip(1).step_by(2);

        // Check the three texts of this form field. Each pair holds the name of a text, and whether
        // the text breaks its rule:
        // - Every field needs a `label`.
        // - A key that selects the kind of an entry, such as `http` in a check, also needs a
        //   `target`, unless its value is a mapping.
        // - The `help` must not mention a YAML key in backticks.
        let lacks = [
            ("label", key.form.label.is_none()),
            ("target", is_kind && key.mapping.is_none() && key.form.target.is_none()),
            ("help", quoted.any(|word| mapping.has(word) || cluster.top.has(word))),
        ];
        for (text_name, is_lacking) in lacks {
            if is_lacking {
                faults.push(format!("{place} needs a {text_name}"));
            }
        }
    }

    assert!(faults.is_empty(), "see `FormText`: {faults:#?}");
}

#[test]
fn a_form_gets_fractions_and_negative_numbers_as_they_are_written() {
    let tree = changes::as_json(&yaml_text("json: {/load: {below: 0.80}, /code: [-1, null]}"));
    assert_eq!(tree, r#"{"json":{"/load":{"below":"0.80"},"/code":["-1",null]}}"#);
}

#[test]
fn a_silence_window_is_matched_regardless_of_its_title() {
    let text = text(&new_keys(), "silences: [{title: Patches, daily: \"01:00-02:00\"}]\n");
    let window = YamlValue::parse("{daily: \"01:00-02:00\"}").unwrap();
    let edited = |edit| yaml_edit::write(&text, &[edit]).unwrap();

    assert_eq!(edited(YamlEdit::PutEntry("silences", window.clone())), text);
    assert!(!edited(YamlEdit::RemoveEqual("silences", window)).contains("silences"));
}

#[test]
fn a_single_edit_can_pause_all_checks_of_a_large_file() {
    let names: Vec<_> = (0..1000).map(|number| format!("c{number}")).collect();
    let keys = format!("beat: 1h, description: {}", "a".repeat(200));
    let checks: Vec<_> = names.iter().map(|name| format!("{{name: {name}, {keys}}}")).collect();
    let text = text(&new_keys(), &format!("checks: [{}]\n", checks.join(", ")));

    let pauses = names.iter().map(|name| json!({"path": ["checks", name, "paused"], "set": true}));
    assert_eq!(changed(pauses.collect(), &text).unwrap().matches("paused").count(), 1000);
}

#[test]
fn removing_an_unnamed_entry_twice_is_a_conflict_and_spares_the_next_entry() {
    let first = "  - {daily: \"01:00-02:00\"}\n";
    let second = "  - {daily: \"03:00-04:00\"}\n";
    let base = text(&new_keys(), &format!("silences:\n{first}{second}"));
    let removal = json!([{"path": ["silences", 0]}]);

    let now = changed(removal.clone(), &base).unwrap();
    assert_eq!(now, base.replace(first, ""));

    let removal: Vec<PathChange> = serde_json::from_value(removal).unwrap();
    assert_eq!(
        ConcurrentEdits::between(&stored(&base), &stored(&now)).conflicts(&removal).len(),
        1
    );
}

#[test]
fn a_form_reaches_each_key_of_a_short_form() {
    let url = json!({"path": ["contacts", "a", "webhook", "url"], "set": "https://b.example/"});
    let method = json!({"path": ["contacts", "a", "webhook", "method"], "set": "PUT"});
    let expect = |key: &str| json!({"path": ["checks", "a", "expect", key], "set": "2xx"});
    let contact = |value| format!("contacts: [{{name: a, webhook: {value}}}]\n");
    let check = |value| format!("checks: [{{name: a, http: 'http://a/', expect: {value}}}]\n");

    for (stored, changes, wanted) in [
        (contact("{file: /a}"), json!([url]), contact("'https://b.example/'")),
        (contact("{file: /a}"), json!([method]), contact("{url: {file: /a}, method: PUT}")),
        (
            contact("'https://b.example/a'"),
            json!([url, method]),
            contact("{url: 'https://b.example/', method: PUT}"),
        ),
        (check("{body: ['a #1', b]}"), json!([expect("body")]), check("{body: 2xx}")),
        (check("ok"), json!([expect("body")]), check("{body: 2xx}")),
        (check("[a, b]"), json!([expect("absent")]), check("{body: [a, b], absent: 2xx}")),
    ] {
        let keys = new_keys();
        let result = changed(changes, &text(&keys, &stored)).unwrap();
        assert_eq!(yaml_text(&result).tree(), yaml_text(&text(&keys, &wanted)).tree(), "{result}");
    }
}

#[test]
fn a_secret_survives_a_rename_and_cannot_be_revealed_by_moving_its_mask() {
    let check = "checks: [{name: db, command: [/bin/check_mysql, -p, hunter2]}]\n";
    let text = text(&new_keys(), check);

    let renamed = changed(json!([{"path": ["checks", "db", "name"], "set": "sql"}]), &text);
    assert!(renamed.unwrap().contains("hunter2"));

    // The browser never sees the secret, only a placeholder (`mask`). Try to reveal the secret by
    // copying that placeholder into a command that would print it.
    let masked: Value =
        serde_json::from_str(&changes::as_json(&yaml_text(&masks::masked(&text)))).unwrap();
    let mask = &masked["checks"][0]["command"][2];
    for command in [
        json!(["/bin/echo", mask]),
        json!(["/bin/echo", format!("http://a/?q={}", mask.as_str().unwrap())]),
    ] {
        let change = json!([{"path": ["checks", "db", "command"], "set": command}]);
        let error = changed(change, &text).unwrap_err();
        assert!(error.message.contains("secret") && !error.message.contains("hunter2"));
    }
}

#[test]
fn a_secret_must_be_entered_again_when_a_check_targets_another_host() {
    let text = text(&new_keys(), "checks: [{name: a, http: 'http://a/', bearer: hunter2}]\n");
    let set = |key, value| json!({"path": ["checks", "a", key], "set": value});
    let masked: Value =
        serde_json::from_str(&changes::as_json(&yaml_text(&masks::masked(&text)))).unwrap();
    let clone = json!({"name": "b", "http": "http://b/", "bearer": masked["checks"][0]["bearer"]});

    for (change, field) in [
        (set("http", "http://b/"), "checks a bearer"),
        (json!({"path": ["checks"], "add": clone}), "checks b bearer"),
    ] {
        let error = changed(json!([change]), &text).unwrap_err();
        assert!(error.message.ends_with("not meant for b"), "{error:?}");
        assert_eq!(error.path, path(field));
    }

    // The edit succeeds if the secret is entered again, or if the host stays the same.
    let entered = json!([set("http", "http://b/"), set("bearer", "hunter2")]);
    for changes in [entered, json!([set("http", "http://a:81/x")])] {
        assert!(changed(changes, &text).unwrap().contains("hunter2"));
    }
}
