//! Imports from a database that sqlite3 wrote.

use std::fs;

use super::assert_has;
use crate::support::command::{QUORATE, run};
use crate::support::importing::{assert_expected, directory_with, import, import_in};
use crate::support::skipping::skip;

#[test]
fn the_database_of_uptime_kuma_is_read_in_use_as_a_copy_and_closed_and_no_file_changes() {
    if run(&[], ["env", "sqlite3", "-version"]).code != 0 {
        return skip("there is no sqlite3");
    }
    let directory = directory_with(&[
        ("kuma.sql", include_str!("../../../process/monitor/contacts/samples/kuma.sql")),
        ("a ?#%/x", ""),
    ]);
    let path = directory.path();
    let sqlite = |words: &[&str]| {
        run(&[], [&["env", "-C", path.to_str().unwrap(), "sqlite3"], words].concat()).printed()
    };
    // While this sqlite3 runs, all rows are in the log.
    let (live, copy) =
        (format!(".system {QUORATE} import kuma.db >live"), ".system cp kuma.db kuma.db-wal a*");
    sqlite(&[
        "kuma.db",
        "pragma journal_mode = wal",
        "begin",
        ".read kuma.sql",
        "commit",
        &live,
        copy,
    ]);
    let state = || run(&[], ["find", path.to_str().unwrap(), "-printf", "%p %s %T@\n"]).printed();
    let before = state();
    assert_expected("kuma.db", import_in(path, &[], &["kuma.db"]));
    let expected = fs::read_to_string(path.join("live")).unwrap();
    for operand in ["kuma.db", "a ?#%"] {
        assert_eq!(import_in(path, &[], &[operand]).printed(), expected);
    }
    assert_eq!(state(), before);
    let rows = import(sqlite(&["-json", "kuma.db", "select * from monitor"]));
    assert_has(&rows.stderr, &["no notifications", "`api`: paused, because it lacks its proxy"]);
    assert_has(&rows.printed(), &["status: [200-299, \"401\"], body: Cart", "Läden / Nord"]);
    sqlite(&["other.db", "create table monitor (id)"]);
    import_in(path, &[], &["other.db"]).refused(65, &["no monitors", "uptime-kuma"]);
    import("SQLite format 3\0 and no more").refused(65, &["sqlite3 cannot read", "not a database"]);
}

#[test]
fn each_status_page_of_uptime_kuma_shows_exactly_its_own_monitors() {
    if run(&[], ["env", "sqlite3", "-version"]).code != 0 {
        return skip("there is no sqlite3");
    }
    // A second page has a section of the same name, and a tag has the name of a new group.
    let more = "insert into status_page (id, slug, title, icon) values
          (3, 'bolt', 'Bolt', '/upload/logo3.png'), (4, 'badge', 'Empty', '');
        insert into \"group\" values (3, 'Mail', 1, 3), (4, 'Of Bolt', 1, 3);
        insert into monitor_group (monitor_id, group_id) values (4, 3), (5, 2), (5, 4), (13, 4), (1, 4);
        update tag set name = 'Shared' where id = 1;";
    let sql = include_str!("../../../process/monitor/contacts/samples/kuma.sql");
    let directory = directory_with(&[("kuma.sql", &format!("begin;{sql}{more}commit;"))]);
    let place = directory.path().to_str().unwrap();
    run(&[], ["env", "-C", place, "sqlite3", "kuma.db", ".read kuma.sql"]).printed();
    let imported = import_in(directory.path(), &[], &["kuma.db"]);
    assert_has(&imported.stderr, &["`Shared 2`", "its logo", "`Läden / Nord`", "group `Läden`"]);
    let tree: serde_json::Value = serde_yaml::from_str(&imported.stdout).unwrap();
    let [pages, checks] = ["pages", "checks"].map(|key| tree[key].as_array().unwrap());
    let shown = pages.iter().map(|page| {
        let own =
            checks.iter().filter(|it| page["group"].as_array().unwrap().contains(&it["group"]));
        let names: Vec<_> = own.map(|check| check["name"].as_str().unwrap()).collect();
        format!("{}: {}", page["name"].as_str().unwrap(), names.join(", "))
    });
    assert_eq!(Vec::from_iter(shown), ["shop: api, mail", "bolt: shop 🛒, api, zone", "badge_: "]);
    assert!(!pages[0].to_string().contains("Bolt") && !imported.stdout.contains("public:"));
}
