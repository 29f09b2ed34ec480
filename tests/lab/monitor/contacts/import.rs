//! Tests of `quorate import` with Uptime Kuma databases that the real sqlite3 has written.

use std::fs;

use super::assert_has;
use crate::support::command::{QUORATE, run};
use crate::support::importing::{assert_expected, directory_with, import, import_in};
use crate::support::skipping::skip;

#[test]
fn a_live_copied_or_closed_uptime_kuma_database_is_imported_without_changing_a_file() {
    if run(&[], ["env", "sqlite3", "-version"]).code != 0 {
        return skip("there is no sqlite3");
    }

    let directory = directory_with(&[
        ("kuma.sql", include_str!("../../../process/monitor/contacts/samples/kuma.sql")),
        // The dummy file `x` makes the helper create the directory `a ?#%`. That name contains
        // characters that are special in an SQLite URI.
        ("a ?#%/x", ""),
    ]);
    let path = directory.path();
    let sqlite = |arguments: &[&str]| {
        run(&[], [&["env", "-C", path.to_str().unwrap(), "sqlite3"], arguments].concat()).printed()
    };

    // Test a database whose rows are still in the write-ahead log, where they stay only while
    // sqlite3 is running. So let sqlite3 itself run two shell commands: `live` imports the open
    // database, and `copy` copies it with its log into the directory `a ?#%`.
    let live = format!(".system {QUORATE} import kuma.db >live");
    let copy = ".system cp kuma.db kuma.db-wal a*";
    sqlite(&[
        "kuma.db",
        "pragma journal_mode = wal",
        "begin",
        ".read kuma.sql",
        "commit",
        &live,
        copy,
    ]);

    // Import the database again now that it is closed, and also the copy that still has its
    // write-ahead log. Both results must equal the file `live`, the earlier import of the open
    // database. The imports must not change any file.
    let listing = || run(&[], ["find", path.to_str().unwrap(), "-printf", "%p %s %T@\n"]).printed();
    let before = listing();
    assert_expected("kuma.db", import_in(path, &[], &["kuma.db"]));
    let expected = fs::read_to_string(path.join("live")).unwrap();
    for operand in ["kuma.db", "a ?#%"] {
        assert_eq!(import_in(path, &[], &[operand]).printed(), expected);
    }
    assert_eq!(listing(), before);

    // A JSON dump of the table `monitor` can be imported too, but lacks the other tables.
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

    // Extend the sample database to provoke two name conflicts:
    //
    // - The new page `Bolt` gets a section `Mail`, which another page already has.
    // - A tag is renamed to `Shared`. That is also the name that the import gives to the group of
    //   monitors that appear on several pages.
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
    let pages = tree["pages"].as_array().unwrap();
    let checks = tree["checks"].as_array().unwrap();

    // Describe each page by its name and the checks in its groups.
    let shown = pages.iter().map(|page| {
        let groups = page["group"].as_array().unwrap();
        let on_page = checks.iter().filter(|check| groups.contains(&check["group"]));
        let names: Vec<_> = on_page.map(|check| check["name"].as_str().unwrap()).collect();
        format!("{}: {}", page["name"].as_str().unwrap(), names.join(", "))
    });
    assert_eq!(Vec::from_iter(shown), ["shop: api, mail", "bolt: shop 🛒, api, zone", "badge_: "]);
    assert!(!pages[0].to_string().contains("Bolt") && !imported.stdout.contains("public:"));
}
