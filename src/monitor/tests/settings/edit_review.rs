//! Tests of the review of an edit, of damaged masks, and of conflicts between concurrent edits.

use quorate_settings::ConfigError;
use quorate_settings::edited::EditedDocument;
use quorate_settings::masks::{masked, masked_service, restored_service};
use quorate_settings::review::{EditReview, listing, review, summary};
use quorate_settings::yaml_edit::changes::{self, PathChange};
use quorate_settings::yaml_edit::conflicts::ConcurrentEdits;
use quorate_settings::yaml_edit::{self, YamlEdit, YamlValue};
use serde_json::{Value, json};
use test_common::documents::{committed, stored, yaml_text};

use super::SHOP;

/// A time in January 2027.
const NOW_MS: u64 = 1_800_000_000_000;
const HOOK: &str =
    "contacts: [{name: ops, webhook: {url: 'http://a/', headers: {X-Token: t0ken}}}]";

/// Replaces the cluster.yaml `old` by the whole text `new`.
fn applied(old: &str, new: &str) -> Result<EditedDocument, ConfigError> {
    EditedDocument::of_text(&stored(old), new, "f")
}

/// Reviews the replacement of the monitoring sections `old` by `new`.
fn review_of(old: &str, new: &str) -> EditReview {
    let old = committed(old);
    review(&stored(&old), &applied(&old, &format!("{SHOP}{new}\n")).unwrap(), NOW_MS)
}

fn form_changes(changes: Value) -> Vec<PathChange> {
    serde_json::from_value(changes).unwrap()
}

fn first_mask(text: &str) -> &str {
    &text[text.find("REDACTED-").unwrap()..][.."REDACTED-".len() + 12]
}

#[test]
fn a_summary_names_what_happens_to_each_entry() {
    let shop = "checks: [{name: shop, ping: a}]";
    let window = format!("{shop}\nsilences: [{{title: Patches, daily: 01:00-02:00}}]");
    for (old, new, told) in [
        ("", shop, "added the check shop"),
        (shop, "checks: [{name: shop, ping: a, paused: true}]", "paused the check shop"),
        ("checks: [{name: shop, ping: a, paused: true}]", shop, "resumed the check shop"),
        (shop, "checks: [{name: store, ping: a}]", "renamed the check shop to store"),
        (
            shop,
            "checks: [{name: store, was: shop, ping: a, every: 1h}]",
            "renamed the check shop to store; changed the check store (Interval)",
        ),
        (&window, shop, "removed the maintenance window Patches"),
        (&window, &window.replace("02:00", "03:00"), "changed the maintenance window Patches"),
        (&window, &window.replace("Patches", "Nights"), "changed the maintenance window Nights"),
        (
            &window,
            &window.replace("Patches", "Shop, checks: [shop]"),
            "removed the maintenance window Patches; added the maintenance window Shop",
        ),
        ("", "stopped_services: [main]", "stopped the service main"),
        ("stopped_services: [db, main]", "stopped_services: [db]", "started the service main"),
        (shop, &format!("{shop} # a comment"), "changed only comments or the layout"),
    ] {
        assert_eq!(summary(&review_of(old, new).changes), told);
    }
}

#[test]
fn a_changed_secret_is_named_without_its_value_also_in_a_renamed_entry() {
    let replaced = HOOK.replace("t0ken", "n3w");
    let renamed = replaced.replace("name: ops", "name: team, was: ops");
    for (new, name) in [(replaced, "ops"), (renamed, "team")] {
        let review = review_of(HOOK, &new);
        let told =
            format!("the secret in `webhook.headers.X-Token` of the contact `{name}` changes");
        assert_eq!(review.secrets, [told]);
        assert!(!format!("{review:?}").contains("n3w") && !format!("{review:?}").contains("t0ken"));
    }

    // The mask of a secret changes with the name of its entry, but the secret stays.
    assert!(review_of(HOOK, &HOOK.replace("ops", "team")).secrets.is_empty());
}

#[test]
fn going_back_has_the_old_secret_and_leaves_out_what_it_keeps() {
    let old = committed(HOOK);
    let now = committed(&format!("{}\nstopped_services: [main]", HOOK.replace("t0ken", "n3w")));
    let now = stored(&now);

    let review = review(&now, &changes::going_back(&yaml_text(&old), &now).unwrap(), NOW_MS);
    assert_eq!(listing(&review.changes), ["changes the contact ops (Webhook)"]);
    assert_eq!((review.secrets.len(), review.overrides.len()), (1, 0));
}

#[test]
fn going_back_undoes_a_rename_and_names_the_secret_that_returns() {
    let old = committed(HOOK);
    let renamed = HOOK.replace("t0ken", "n3w").replace("name: ops", "name: team, was: ops");
    let now = stored(&committed(&renamed));

    let review = review(&now, &changes::going_back(&yaml_text(&old), &now).unwrap(), NOW_MS);
    assert_eq!(listing(&review.changes)[0], "renames the contact team to ops");
    assert_eq!(review.secrets.len(), 1);
}

#[test]
fn a_whole_text_cannot_move_the_checks_of_a_page_to_the_main_page() {
    let check = "checks: [{name: erp, ping: a, group: Acme, public: true}]";
    let with_page = format!("{check}\npages: [{{name: acme, group: Acme}}]");

    for new in [check, &check.replace("erp", "billing")] {
        let refusal = review_of(&with_page, new).accepted().unwrap_err();
        assert!(refusal.message.starts_with("the main public page would then show"), "{refusal}");
    }

    // Publishing on purpose is accepted, and is told.
    let published = review_of("", check).accepted().unwrap();
    assert_eq!(published.publications, ["the main public page begins to show erp"]);
    let moved = review_of(check, &with_page).accepted().unwrap();
    assert_eq!(moved.publications, ["the public page `acme` begins to show erp"]);
    let renamed = review_of(check, &check.replace("erp", "billing")).publications;
    assert_eq!(renamed, ["the URLs of the badges of billing change with the name"]);
}

/// Returns the check `erp` with `keys`, beside the pages of the groups Acme and Bolt.
fn beside_pages(keys: &str) -> String {
    let pages = "pages: [{name: acme, group: Acme}, {name: bolt, group: Bolt}]";
    format!("checks: [{{name: erp, ping: a, {keys}}}]\n{pages}")
}

#[test]
fn a_check_reaches_a_further_page_only_if_the_edit_says_so() {
    for (old, new, is_accepted) in [
        ("group: Acme, public: true", "group: Acne, public: true", false),
        ("group: Acme, public: true", "public: true", false),
        ("group: Acme, public: true", "group: Other", true),
        ("group: Acme", "group: Other, public: true", true),
        ("group: Acme, public: false", "group: Other, public: true", true),
        ("group: Acme, public: false", "group: Acme", false),
        ("group: Other, public: false", "group: Acme", false),
        ("group: Acme, public: false", "group: Acme, public: true", true),
        ("group: Other, public: false", "group: Other", true),
        ("group: Other", "group: Acme", true),
    ] {
        let refusals = review_of(&beside_pages(old), &beside_pages(new)).refusals;
        assert_eq!(refusals.is_empty(), is_accepted, "{old} to {new}: {refusals:?}");
    }
}

#[test]
fn a_hidden_check_is_published_by_removing_its_key_but_not_by_replacing_its_entry() {
    let old = stored(&committed(&beside_pages("group: Acme, public: false")));
    let word = |key: &str, value: &str| (key.to_owned(), YamlValue::Word(value.into()));
    let entry = vec![word("name", "erp"), word("ping", "b"), word("group", "Acme")];

    let replaced = YamlEdit::PutEntry("checks", YamlValue::Table(entry));
    let edited = EditedDocument::of_keys(&old, &[replaced]).unwrap();
    assert_eq!(review(&old, &edited, NOW_MS).refusals.len(), 1);

    let removed = YamlEdit::at(&["checks", "erp", "public"], None);
    let edited = EditedDocument::of_keys(&old, &[removed]).unwrap();
    let proposed = EditedDocument::of_proposal(&old, edited.document.text()).unwrap();
    assert!([edited, proposed].iter().all(|it| review(&old, it, NOW_MS).refusals.is_empty()));
}

#[test]
fn a_new_public_check_is_refused_if_its_group_resembles_one_with_a_page() {
    let old = stored(&committed(&beside_pages("group: Acme")));
    for (group, refusals) in [("Acne", 1), ("Shop", 0), ("Acme", 0)] {
        let check = json!({"name": "db", "ping": "b", "group": group, "public": true});
        let added =
            changes::apply(&form_changes(json!([{"path": ["checks"], "add": check}])), &old);
        assert_eq!(review(&old, &added.unwrap(), NOW_MS).refusals.len(), refusals, "{group}");
    }
}

#[test]
fn a_move_to_another_page_names_the_history_that_goes_along() {
    let old = beside_pages("group: Acme");
    let moved = review_of(&old, &beside_pages("group: Bolt")).accepted().unwrap();
    let told = "the public page `bolt` gets the uptime and the past incidents of erp from the \
                public page `acme`";
    assert_eq!(moved.moved_histories, [told]);

    for new in [old.replace("Acme", "Acme Ltd"), old.replace("acme", "acme-2")] {
        assert!(review_of(&old, &new).accepted().unwrap().moved_histories.is_empty());
    }
}

#[test]
fn a_past_window_is_refused_in_a_form_but_not_in_a_file() {
    let window = json!({"from": "2026-01-01T00:00:00Z", "until": "2026-01-02T00:00:00Z"});
    let check = "checks: [{name: a, ping: a}]";
    let old = stored(&committed(check));

    let typed = changes::apply(&form_changes(json!([{"path": ["silences"], "add": window}])), &old);
    assert_eq!(review(&old, &typed.unwrap(), NOW_MS).refusals.len(), 1);

    let in_file = review_of(check, &format!("{check}\nsilences: [{window}]")).accepted().unwrap();
    assert!(in_file.warnings[0].contains("in the past"), "{in_file:?}");
}

#[test]
fn a_window_counts_as_lost_unless_the_edit_names_it() {
    let checks = "checks: [{name: a, ping: a, group: G}, {name: b, ping: b, group: H}]";
    let old =
        stored(&committed(&format!("{checks}\nsilences: [{{daily: 01:00-02:00, group: G}}]")));
    let lost = |change: Value| {
        let edited = changes::apply(&form_changes(json!([change])), &old).unwrap();
        review(&old, &edited, NOW_MS).lost_windows.len()
    };

    assert_eq!(lost(json!({"path": ["checks", "a", "group"], "set": "H"})), 1);
    assert_eq!(lost(json!({"path": ["checks", "a"]})), 1);
    assert_eq!(lost(json!({"path": ["checks", "a", "group"], "set": "New"})), 0);
    assert_eq!(lost(json!({"path": ["silences", 0]})), 0);
}

#[test]
fn a_damaged_mask_is_refused_in_every_place_of_a_secret() {
    for entry in [
        "{name: a, http: 'http://a/', bearer: s3cret}",
        "{name: a, http: 'http://a/', headers: {X-Token: s3cret}}",
        "{name: a, http: 'http://a/?id=s3cret-0123456789abc&page=1'}",
        "{name: a, http: 'http://a/ping/1f0c9a7e51d24b68a0c1e2d3/now'}",
        "{name: a, command: [/bin/check, --password=s3cret, -v]}",
    ] {
        let old = committed(&format!("checks: [{entry}]"));
        let shown = masked(&old);
        let mask = first_mask(&shown);
        assert_eq!(applied(&old, &shown).unwrap().document.text(), old);

        for damaged in [
            &mask[..mask.len() - 1],
            &mask[..11],
            &mask[..9],
            &mask[1..],
            &format!("{}{}", &mask[..11], &mask[12..]),
            &mask.to_lowercase(),
            &format!("{mask}x"),
            &format!("x{mask}"),
            &format!("{mask}-changed"),
            &format!("{mask}{mask}"),
        ] {
            let refusal = applied(&old, &shown.replace(mask, damaged)).expect_err(damaged);
            assert!(
                refusal.message.contains("mask") && refusal.line.is_some(),
                "{entry}: {refusal}"
            );
        }
    }
}

#[test]
fn a_command_a_form_and_a_service_file_refuse_a_damaged_mask() {
    let old = committed(HOOK);
    let damaged = format!("{}x", first_mask(&masked(&old)));
    let path = ["contacts", "ops", "webhook", "headers", "X-Token"];

    let edit = YamlEdit::at(&path, Some(YamlValue::Text(damaged.clone())));
    assert!(
        EditedDocument::of_keys(&stored(&old), &[edit]).unwrap_err().to_string().contains("mask")
    );

    let change = form_changes(json!([{"path": path, "set": damaged}]));
    assert_eq!(json!(changes::apply(&change, &stored(&old)).unwrap_err().path), json!(path));

    let service = "run: {command: [/bin/app, --password=s3cret]}\n";
    let shown = masked_service(service);
    let mask = first_mask(&shown);
    for damaged in [&mask[..mask.len() - 1], &format!("{mask}x")] {
        assert_eq!(restored_service(&shown.replace(mask, damaged), service), None);
    }
}

#[test]
fn text_that_only_resembles_a_mask_blocks_no_edit() {
    // An earlier release may have stored a damaged mask as a secret.
    let old = committed("checks: [{name: a, http: 'http://a/', bearer: REDACTED-0123456789a}]");
    let expect = YamlEdit::at(&["checks", "a", "expect"], Some(YamlValue::Text("REDACTED".into())));
    assert!(EditedDocument::of_keys(&stored(&old), &[expect]).is_ok());

    let shown = masked(&old).replace("name: a,", "name: a, description: REDACTED-names only,");
    let edited = applied(&old, &format!("{shown}# REDACTED-01\n")).unwrap();
    assert!(edited.document.text().contains("bearer: REDACTED-0123456789a}"));

    for pair in [
        "http: 'http://a/', description: see REDACTED-2024",
        "http: 'http://a/docs/REDACTED-report.pdf'",
        "http: 'http://a/', headers: {Authorization: Bearer REDACTED}",
    ] {
        let new = committed(&format!("{HOOK}\nchecks: [{{name: a, {pair}}}]"));
        assert_eq!(applied(&committed(HOOK), &new).unwrap().document.text(), new);
    }
}

#[test]
fn a_leftover_was_gives_way_to_a_new_rename() {
    let old = committed("checks: [{name: a, was: copy, ping: a}, {name: copy, ping: b}]");
    let file = old.replace("name: copy, ping: b", "name: b, was: copy, ping: c");
    let in_form = json!([
        {"path": ["checks", "copy", "ping"], "set": "c"},
        {"path": ["checks", "copy", "was"], "set": "copy"},
        {"path": ["checks", "copy", "name"], "set": "b"},
    ]);

    let from_file = applied(&old, &file).unwrap();
    for edited in [&from_file, &changes::apply(&form_changes(in_form), &stored(&old)).unwrap()] {
        let told = summary(&review(&stored(&old), edited, NOW_MS).changes);
        assert!(told.contains("renamed the check copy to b"), "{told}");
    }

    // The same file can be applied again, and then changes nothing.
    let renamed = from_file.document.text();
    assert_eq!(applied(renamed, &file).unwrap().document.text(), renamed);

    // Two new claims to one name stay an error.
    let both = old.replace("was: copy", "was: x").replace("name: copy,", "name: copy, was: x,");
    assert!(applied(&old, &both).unwrap_err().message.contains("the same `was`"));
}

#[test]
fn all_conflicts_are_told_and_none_shows_a_secret() {
    let base = "checks: [{name: a, http: 'http://a/', bearer: first, every: 1m, timeout: 1s}]";
    let theirs = base.replace("first", "s3cret").replace("1m", "2m");
    let set = |key| json!({"path": ["checks", "a", key], "set": "3s"});
    let changes = form_changes(json!([set("bearer"), set("every"), set("timeout")]));
    let conflicts = |now: &str| {
        let [base, now] = [base, now].map(|text| stored(&committed(text)));
        let all = ConcurrentEdits::between(&base, &now).conflicts(&changes).into_iter();
        all.map(|it| it.message.replace("another operator has just ", "")).collect::<Vec<_>>()
    };

    assert_eq!(conflicts(&theirs), ["changed this secret", "changed this to “2m”"]);
    assert_eq!(conflicts(&base.replace("name: a", "name: b")), ["renamed the check `a` to `b`"]);
    assert_eq!(conflicts(""), ["removed the check `a`"]);
    assert!(conflicts(&base.replace("name: a", "name: a, group: G")).is_empty());
}

#[test]
fn a_bulk_edit_gives_the_same_text_as_its_edits_one_by_one() {
    let names = ["a", "b", "c", "d", "e"];
    let entries = names.map(|name| format!("{{name: {name}, ping: {name}}}"));
    let in_brackets = format!("checks: [{}]\n", entries.join(", "));
    let in_lines = format!("checks:\n- {}\n", entries.join("  # ours\n- "));
    let pause = |name| YamlEdit::at(&["checks", name, "paused"], Some(YamlValue::Switch(true)));
    let remove = |name| YamlEdit::at(&["checks", name], None);

    // Each bit of `chosen` selects one check.
    for text in [in_brackets, in_lines].map(|checks| yaml_text(&format!("{SHOP}{checks}"))) {
        for (chosen, edit_of) in
            (1..32).flat_map(|it| [(it, &pause as &dyn Fn(_) -> _), (it, &remove)])
        {
            let selected = names.iter().enumerate().filter(|(bit, _)| chosen >> bit & 1 == 1);
            let edits: Vec<_> = selected.map(|(_, name)| edit_of(name)).collect();

            let one_by_one =
                edits.iter().try_fold(text.clone(), |it, edit| yaml_edit::apply_edit(&it, edit));
            let at_once = yaml_edit::apply_edits(&text, &edits).unwrap();
            assert_eq!(at_once.text(), one_by_one.unwrap().text());
        }
    }
}
