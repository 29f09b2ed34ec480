//! Tests of merging a fragment (a file with only monitoring keys, such as checks and contacts) into
//! cluster.yaml.

use std::time::Duration;

use quorate_monitor::settings;
use quorate_monitor::settings::fragment::{self, Merged, is_fragment};
use quorate_settings::yaml_edit::changes::as_json;
use quorate_settings::{ConfigError, masks};
use test_common::documents::{stored, yaml_text};

use super::SHOP;

const FRAGMENT: &str = "# imported
checks:
    # the shop
    - name: shop
      url: http://shop
      expect: {json: {/load: {below: 0.8}, /error: null}}
      paused: true
      # not converted: a condition
    - {name: db, tcp: 'db:5432', needs: [old], notify: [phone], timeout: 9s}  # ours
contacts:
    - {name: phone, ntfy: 'http://a/secret-topic'}
notify: [phone]
resolvers: [10.0.0.53]
silences:
    - {weekly: Sun 2am-4am, checks: [old]}";

/// The checks that cluster.yaml already has before a fragment is merged.
const OLD: &str = "checks:\n- name: old\n  ping: a\n  # stays here\n# the end\n";

fn merge(committed: &str, text: &str, file: &str) -> Result<Merged, ConfigError> {
    fragment::merge(&yaml_text(committed), text, file)
}

#[test]
fn entries_are_added_with_their_comments_and_only_once() {
    let merged = merge(&format!("{SHOP}{OLD}"), FRAGMENT, "f").unwrap();

    let checks = "checks:\n- name: old\n  ping: a\n  # stays here\n# the shop\n- name: shop\n  \
        http: http://shop\n  expect: {json: {/load: {below: \"0.8\"}, /error: null}}\n  \
        paused: true\n  # not converted: a condition\n\
        - {name: db, tcp: 'db:5432', needs: [old], notify: [phone], timeout: 9s}  # ours\n";
    assert!(merged.text.starts_with(&format!("{SHOP}{checks}")), "{}", merged.text);
    assert_eq!([merged.checks.join(" "), merged.contacts.join(" ")], ["shop db", "phone"]);

    let settings = settings::parse(&merged.text).unwrap().unwrap();
    assert_eq!((settings.silences.len(), &*settings.config.checks["old"].notify[0]), (1, "phone"));

    // Merging the same fragment again changes nothing.
    let again = merge(&merged.text, FRAGMENT, "f").unwrap();
    assert_eq!((again.text, again.checks.len(), again.differences), (merged.text, 0, Vec::new()));
}

#[test]
fn an_existing_entry_that_differs_is_kept_and_reported() {
    let committed = format!("{SHOP}resolvers: [10.0.0.1]\n{OLD}");
    let text = "resolvers: [10.0.0.2]\nchecks: [{name: Old, ping: b, every: 1m}]";
    let merged = merge(&committed, text, "f").unwrap();
    assert_eq!(merged.text, committed);
    assert_eq!(merged.differences, ["`resolvers`", "check `old`, in name, ping, every"]);
}

#[test]
fn a_renamed_entry_is_not_added_again_and_new_entries_refer_to_its_new_name() {
    // The fragment `text` has the entries `shop`, `db` and `phone`. The `committed` cluster.yaml
    // already has the same entries, but under the names `store`, `base` and `mobile`.
    let committed = format!(
        "{SHOP}checks:\n- {{name: store, ping: a, notify: [mobile]}}\n- {{name: job, beat: 1h}}\n\
         - {{name: base, was: db, ping: c}}\n\
         contacts: [{{name: mobile, ntfy: 'http://a/t'}}]\n\
         silences: [{{daily: '02:00-03:00', checks: [store]}}]\n"
    );
    let text = "checks:\n- {name: shop, ping: a, notify: [phone]}\n- {name: db, ping: b}\n\
        - {name: other job, beat: 1h, notify: [phone], needs: [shop]}\n\
        contacts: [{name: phone, ntfy: 'http://a/t'}]\n\
        silences: [{daily: '02:00-03:00', checks: [shop]}]\n";

    let merged = merge(&committed, text, "f").unwrap();
    let new = "- {name: other job, beat: 1h, notify: [mobile], needs: [store]}\n";
    assert_eq!(merged.text, committed.replace("contacts:", &format!("{new}contacts:")));
    assert_eq!(merged.differences, ["check `base`, in ping, was"]);
    assert_eq!(merged.renamed[2], "contact `phone`: the cluster has it as `mobile`");
}

#[test]
fn a_new_entry_cannot_refer_to_a_name_that_has_another_target_in_the_cluster() {
    let committed = format!("{SHOP}contacts: [{{name: phone, ntfy: 'http://a/mine'}}]\n{OLD}");
    let merge = |text: &str| merge(&committed, text, "f").map_err(|it| it.to_string());
    let alert = "checks: [{name: new, ping: b, notify: [+phone]}]\n\
        contacts: [{name: phone, ntfy: 'http://a/theirs'}]";
    let window = "checks: [{name: old, ping: b}]\nsilences: [{daily: '02:00-03:00', checks: old}]";

    assert!(merge(alert).unwrap_err().contains("contact `phone`, but the cluster has another"));
    assert!(merge(window).unwrap_err().contains("check `old`, but the cluster has another"));
    assert_eq!(merge(&alert.replace("theirs'", "mine', repeat: 1h")).unwrap().checks, ["new"]);
}

#[test]
fn merging_works_with_any_yaml_layout_of_either_file() {
    let documents = [
        format!("{SHOP}{OLD}"),
        format!("{SHOP}checks:\n  - {{name: old, ping: a}}"),
        format!("checks: [{{name: old,\n  ping: a}}]\n{SHOP}"),
        as_json(&yaml_text(&format!("{SHOP}{OLD}"))),
    ];
    let fragments = [
        "- name: new\n  ping: b",
        "---\n[{name: new, ping: b}]\n",
        "checks:\n-\n  name: new\n  ping: b\n",
    ];

    for document in &documents {
        for text in fragments {
            let merged = merge(document, text, "f").unwrap_or_else(|why| panic!("{text}: {why}"));
            let settings = settings::parse(&merged.text).unwrap().unwrap();
            assert_eq!(Vec::from_iter(settings.checks.iter().map(|it| it.target())), ["a", "b"]);
        }
    }
}

#[test]
fn an_error_is_reported_with_its_position_in_the_fragment() {
    let text = "checks:\n  - {name: a, ping: a}\n  - {name: b, ping: b, evry: 1m}\n";
    let why = merge(&format!("{SHOP}{OLD}"), text, "f").unwrap_err().to_string();
    assert!(why.starts_with("f:3:24: unknown key `evry`"), "{why}");
}

#[test]
fn the_file_for_a_probe_has_only_its_check_the_nodes_and_the_name_servers() {
    let body = merge(&format!("{SHOP}{OLD}"), FRAGMENT, "f").unwrap().text;
    let all = settings::parse(&body).unwrap().unwrap();
    let names = ["shop", "db"].map(String::from);

    let documents = fragment::for_probes(&stored(&body), &names, Duration::from_secs(3));
    for (name, document) in names.iter().zip(documents) {
        let own = settings::parse(&document).unwrap().unwrap();
        assert_eq!((own.checks.len(), own.contacts.len()), (1, 0));
        assert_eq!(own.checks[0].probe, all.check(name).unwrap().probe);
        assert_eq!(own.checks[0].timeout, Duration::from_secs(3));
    }
}

#[test]
fn files_of_other_tools_and_complete_configurations_are_not_fragments() {
    assert!(
        [FRAGMENT, "- {name: a, url: 'http://a'}", "contacts: []"].into_iter().all(is_fragment)
    );

    let others = [
        "checks: [{name: a, type: http, target: 'http://a'}]",
        r#"{"checks": [{"name": "a", "slug": "a", "timeout": 60}]}"#,
        "- https://a.test",
        "id: alpha\nchecks: {commands: []}",
        "checks: {commands: []}",
        SHOP,
        "",
    ];
    for text in others {
        assert!(!is_fragment(text), "{text}");
    }
}

#[test]
fn a_new_entry_cannot_obtain_the_secret_of_another_entry_through_its_mask() {
    let own = "checks:\n- {name: old, http: 'http://a', bearer: hunter2}\n";
    let committed = format!("{SHOP}{own}");
    // Clients that may not see secrets receive this text, in which a placeholder replaces the token
    // `hunter2`.
    let shown = masks::masked(own);

    // The fragment `shown` has a placeholder in place of a secret. That is accepted as long as the
    // placeholder stays in the secret's own entry, even if the fragment also adds new entries.
    assert_eq!(merge(&committed, &shown, "f").unwrap().text, committed);
    let with_more = format!("{shown}- {{name: new, ping: b}}\n");
    assert_eq!(merge(&committed, &with_more, "f").unwrap().checks, ["new"]);

    // The token's placeholder is rejected if it is copied into a new entry with another host.
    let stolen = shown.replace("old", "new").replace("//a", "//b");
    let why = merge(&committed, &stolen, "f").unwrap_err().to_string();
    assert!(why.contains("belongs to another entry"), "{why}");
}
