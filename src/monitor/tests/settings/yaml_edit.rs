//! Tests that an automatic edit of a check changes as little of the text of cluster.yaml as
//! possible.

use quorate_settings::yaml_edit::{YamlEdit, YamlValue, write};

use super::SHOP;

/// Asserts that applying `edits` to the cluster.yaml `body` yields exactly `after`.
fn assert_written(body: &str, edits: &[YamlEdit], after: &str) {
    assert_eq!(write(body, edits).as_deref(), Ok(after));
}

/// Returns an edit that sets the dotted `path` to the YAML `value`, or removes it if that is
/// `None`.
fn at(path: &str, value: Option<&str>) -> YamlEdit {
    let value = value.map(|text| YamlValue::parse(text).unwrap());
    YamlEdit::At(path.split('.').map(str::to_owned).collect(), value)
}

#[test]
fn editing_a_key_of_an_entry_keeps_the_other_keys_and_the_comments() {
    let body = format!(
        "{SHOP}checks:\n  - name: shop   # ours\n    http: http://shop/\n    expect:\n      \
         # the proxy\n      status: 200\n      body: ok   # the page\n  - {{name: db, tcp: \"db:1\"}}\n"
    );

    let changed = body.replace("status: 200", "status: 204");
    assert_written(&body, &[at("checks.shop.expect.status", Some("204"))], &changed);
    assert_written(&body, &[at("checks.shop.expect", Some("{body: ok, status: 204}"))], &changed);

    let without = body.replace("      body: ok   # the page\n", "");
    assert_written(&body, &[at("checks.shop.expect.body", None)], &without);

    let alone = body.replace("  - {name: db, tcp: \"db:1\"}\n", "");
    assert_written(&body, &[at("checks.db", None)], &alone);

    for body in [&body, SHOP] {
        let absent = write(body, &[at("checks.mail.every", Some("5s"))]).unwrap_err();
        assert_eq!(absent.to_string(), "cluster.yaml has no `mail` in `checks`");
    }
}

#[test]
fn a_short_form_becomes_a_mapping_when_it_gets_a_second_key() {
    let with =
        |expect: &str| format!("{SHOP}checks:\n  - {{name: a, http: \"http://a/\"{expect}}}\n");
    let short = with(", expect: ok");
    let both = with(", expect: {body: ok, status: 204}");
    assert_written(&short, &[at("checks.a.expect.status", Some("204"))], &both);
    assert_written(&short, &[at("checks.a.expect.body", None)], &with(""));
}
