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

/// M36
#[test]
fn a_page_that_comes_or_goes_asks_only_about_the_checks_that_another_page_shows() {
    let check = "checks: [{name: erp, ping: a, group: Acme, public: true}]";
    let page = "pages: [{name: acme, group: Acme}]";
    let with_page = format!("{check}\n{page}");
    let changes = |old: &str, new: &str| review_of(old, new).accepted().unwrap().page_changes;
    let gain = |page: &str, check: &str| {
        format!("{page} begins to show {check}, including the uptime and the past incidents")
    };

    assert_eq!(changes(&with_page, check), [gain("the main public page", "erp")]);
    let renamed = check.replace("erp", "billing");
    assert_eq!(changes(&with_page, &renamed), [gain("the main public page", "billing")]);
    let loss = "the main public page stops showing erp".to_owned();
    let of_other_group = with_page.replace("acme, group: Acme", "acme, group: Bolt");
    assert_eq!(changes(&of_other_group, &with_page), [gain("the public page `acme`", "erp"), loss]);

    let private = check.replace(", public: true", "");
    let own_page = format!("{private}\n{page}");
    let second_page = own_page.replace("pages: [", "pages: [{name: bolt, group: Acme}, ");
    assert_eq!(changes(&own_page, &second_page), [gain("the public page `bolt`", "erp")]);

    for (old, new) in [
        ("", check),
        (check, "checks: [{name: other, ping: b}]"),
        (check, &with_page),
        (&private, &own_page),
        (&own_page, &private),
        (&own_page, &own_page.replace("Acme", "Acme Ltd")),
        (&own_page, &own_page.replace("acme", "acme-2")),
        (check, &renamed),
    ] {
        assert_eq!(changes(old, new), [""; 0], "{old} to {new}");
    }
    let badges = review_of(check, &renamed).references;
    assert_eq!(badges, ["the URLs of the badges of billing change with the name"]);
}

/// Returns the check `erp` with `keys`, beside the pages of the groups Acme and Bolt.
fn beside_pages(keys: &str) -> String {
    let pages = "pages: [{name: acme, group: Acme}, {name: bolt, group: Bolt}]";
    format!("checks: [{{name: erp, ping: a, {keys}}}]\n{pages}")
}

/// M36
#[test]
fn a_page_gains_or_loses_a_check_without_a_question_only_through_its_key_public() {
    for (old, new, sentences) in [
        ("group: Acme, public: true", "group: Acne, public: true", 2),
        ("group: Acme", "group: Bolt", 2),
        ("group: Acme", "group: Acne", 1),
        ("group: Other", "group: Acme", 1),
        ("group: Acme", "group: Other, public: true", 2),
        ("group: Acme, public: false", "group: Acme", 1),
        ("group: Other, public: true", "group: Other", 1),
        ("group: Acme, public: false", "group: Bolt, public: false", 1),
        ("group: Acme", "group: Bolt, public: false", 1),
        ("group: Other, public: false", "group: Shop, public: false", 0),
        ("group: Acme, public: false", "group: Acme, public: true", 0),
        ("group: Acme", "group: Other, public: false", 0),
        ("group: Other", "group: Shop, public: true", 0),
        ("group: Other, public: false", "group: Other", 0),
    ] {
        let changes = review_of(&beside_pages(old), &beside_pages(new)).page_changes;
        assert_eq!(changes.len(), sentences, "{old} to {new}: {changes:?}");
    }
}

#[test]
fn a_hidden_check_is_published_by_removing_its_key_but_not_by_replacing_its_entry() {
    let old = stored(&committed(&beside_pages("group: Acme, public: false")));
    let word = |key: &str, value: &str| (key.to_owned(), YamlValue::Word(value.into()));
    let entry = vec![word("name", "erp"), word("ping", "b"), word("group", "Acme")];
    let questions = |edit| {
        review(&old, &EditedDocument::of_keys(&old, &[edit]).unwrap(), NOW_MS).page_changes.len()
    };

    assert_eq!(questions(YamlEdit::PutEntry("checks", YamlValue::Table(entry))), 1);
    assert_eq!(questions(YamlEdit::at(&["checks", "erp", "public"], None)), 0);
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
