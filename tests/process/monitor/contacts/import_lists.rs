//! Tests of `quorate import` for spreadsheets and plain lists, and of which contacts the imported
//! checks alert.

use quorate_monitor::settings::{self, Monitoring};

use super::{assert_has, document};
use crate::support::importing::import;

fn parsed(lines: &str) -> Monitoring {
    settings::parse(&document(lines)).unwrap().unwrap()
}

#[test]
fn a_spreadsheet_gives_the_same_checks_with_any_separator_quotes_and_columns() {
    // `$1` and `$2` in the tables stand for the two URLs.
    let with_urls = |text: &str| {
        text.replace("$1", "https://shop.example.net/up").replace("$2", "https://b.example.net/")
    };
    let expected = import(with_urls("Shop front $1\nBlog $2\n")).printed();
    assert_has(&expected, &["name: \"Shop front\"\n    http: \"https://shop.example.net/up\"\n"]);

    for table in [
        "url,name\n$1,Shop front\n$2,Blog",
        "$1,Shop front\n$2,Blog",
        "Shop front;$1;ops, web\r\nBlog;$2;ops, web\r\n",
        "1\tShop front\t$1\t60\n2\tBlog\t$2\t99.9",
        "\"Name\", \"URL\"\n\"Shop front\", \"$1\"\n\"Blog\", \"$2\"",
        "sep=;\nOur sites;;\n;;\nSeit;Dienst;Adresse\n1.2.2026;Shop front;$1\n\n3.4.2026;Blog;$2",
        "#,Runbook URL,Owner name,Friendly Name,URL\n1,https://w.example.net,,Shop front,$1\n2,https://w.example.net,,Blog,$2",
        "Notes,Name,URL\n\"a, \"\"b\"\"\nsee https://w.example.net\",\"Shop\nfront\",$1\n,Blog,$2",
        "| Name | URL |\n|---|---|\n| Shop front | <$1> |\n| Blog | $2 |",
        "Name,Host\nShop front,shop.example.net/up\nBlog,b.example.net/",
    ] {
        assert_eq!(import(with_urls(table)).printed(), expected, "{table}");
    }
}

#[test]
fn a_separator_is_part_of_a_url_if_the_url_is_quoted_or_not_in_a_table() {
    for text in ["a,\"https://a.example/?ids=1,2\"", "https://a.example/?ids=1,2"] {
        assert_has(&import(text).printed(), &["http: \"https://a.example/?ids=1,2\""]);
    }
}

#[test]
fn a_list_with_names_in_only_some_rows_is_imported_and_ambiguous_rows_are_reported() {
    // Imports three URLs. `first` is appended to the first row, and `end` to the other two.
    let list = |first: &str, end: &str| {
        import(format!(
            "https://a.example/up{first}\nhttps://b.example{end}\nhttps://c.example{end}"
        ))
    };

    // A name may follow a URL after a semicolon or a comma. Each case must be imported just as if
    // the name followed after a space.
    //
    // `first` is appended to the first row, and `end` to the other rows. `name` is the equivalent
    // of `first` with a space.
    for (first, end, name) in [
        (";Shop front", "", " Shop front"),
        (",Shop front", "", " Shop front"),
        (";Shop", ";", " Shop"),
        (", Shop", "", " Shop"),
    ] {
        assert_eq!(list(first, end).printed(), list(name, "").printed(), "{first}");
    }

    // `;Shop` could be a name or a part of the URL, so the row is left out.
    let ambiguous = list(";Shop", "");
    assert_has(&ambiguous.stderr, &["line `1`", "may begin a name"]);
    assert!(!ambiguous.stdout.contains("a.example"), "{ambiguous:?}");

    // These suffixes clearly belong to the URL.
    for end in [";jsessionid=1", "/1,2", "?fields=a,b"] {
        assert_has(&list(end, "").printed(), &[&format!("https://a.example/up{end}\"")]);
    }

    let quoted = import("\"https://a.example/Paris,Texas\"\nhttps://b.example\nhttps://c.example");
    assert_has(&quoted.printed(), &["Paris,Texas\""]);
}

#[test]
fn a_column_of_types_selects_the_kind_of_each_check() {
    let expected =
        import("Shop https://a.example\nNas ping://192.0.2.1\nDb tcp://db:5432").printed();
    for table in [
        "Name,Type,URL\nShop,HTTP(s),https://a.example\nNas,Ping,192.0.2.1\nDb,Port,db:5432",
        "Monitor Type;Monitor;Host;Port\nhttps;Shop;a.example;\nICMP;Nas;192.0.2.1;\nTCP Port;Db;db;5432.0",
        "Art,Name,Adresse\n,Shop,https://a.example\nPING,Nas,http://192.0.2.1/\nTCP,Db,db:5432",
        "HTTP,Shop,https://a.example\nPing,Nas,192.0.2.1\nPort,Db,db:5432",
    ] {
        assert_eq!(import(table).printed(), expected, "{table}");
    }

    let imported = import(
        "Type,URL\nPort,a.example\nDNS,b.example\nSMTP,c.example\nKeyword,d.example\nAPI,https://e.example",
    );
    assert_has(&imported.stderr, &["needs a port", "more settings", "is not HTTP", "`Type`"]);
    let checks = parsed(&imported.stdout).config.checks;
    let checks = checks.iter().map(|(name, check)| (&**name, check.is_paused));
    assert_eq!(Vec::from_iter(checks), [("d.example", true), ("e.example", false)]);
}

#[test]
fn a_row_with_a_type_becomes_the_check_that_it_describes_or_is_left_out() {
    let ports = import(
        "Type,URL,Port\nPort,a.example,\"22,80\"\nPort,b.example:80,22\nPort,2001:db8::1,22",
    );
    assert_has(&ports.stderr, &["not one number", "different ports"]);
    assert_has(&ports.stdout, &["1 check ", "tcp: \"[2001:db8::1]:22\""]);

    let rare = import("Nas,Ping,192.0.2.1\nMail,SMTP,mail.example\nDb,MySQL,db.example");
    assert_has(&rare.stderr, &["lines `2` and `3`", "is not HTTP"]);
    assert_has(&rare.stdout, &["1 check ", "ping: 192.0.2.1"]);

    let unnamed = "\tPing\t192.0.2.1\nNas\tPing\t192.0.2.2\n\tHTTP\tc.example\n";
    assert_eq!(import(unnamed).printed(), import(unnamed.replace('\t', ",")).printed());
}

#[test]
fn a_column_of_ports_is_used_without_a_column_of_types() {
    let table = |row: &str| import(format!("Name,URL,Port\nShop,{row}")).printed();
    for (row, url) in [
        ("tcp://db,5432", "tcp://db:5432"),
        ("tls://[2001:db8::1],993", "tls://[2001:db8::1]:993"),
        ("db.example,5432", "tcp://db.example:5432"),
        ("a.example,80", "http://a.example"),
        ("a.example,443", "a.example"),
        ("https://a.example/up?at=1:2,8443", "https://a.example:8443/up?at=1:2"),
        ("http://a.example:81,81", "http://a.example:81"),
    ] {
        assert_eq!(table(row), import(format!("Name,URL\nShop,{url}")).printed(), "{row}");
    }

    // A port that does not fit the URL pauses the check.
    for row in ["http://a.example:81,82", "https://a.example,80", "a.example,n/a", "ping://a,22"] {
        assert_has(&table(row), &["paused: true"]);
    }
}

#[test]
fn a_column_of_passwords_is_not_used_for_the_names_of_checks() {
    for heading in ["Password", "Site password", "API key", "Credentials"] {
        let imported = import(format!("URL,{heading}\nhttps://a.example,hunter2"));
        assert!(imported.code == 0 && !format!("{imported:?}").contains("hunter2"), "{imported:?}");
    }
}

#[test]
fn a_column_with_another_known_heading_is_not_used_for_the_names_of_checks() {
    for heading in ["Keyword", "Must contain", "Status code"] {
        let lines = import(format!("URL,Group,{heading}\nhttps://a.example,web,OK")).printed();
        assert_has(&lines, &["name: a.example", "group: web", "paused: true"]);
    }
}

#[test]
fn rows_and_columns_that_are_not_converted_are_reported() {
    let imported = import(
        "Name,URL,Interval,Keyword,Group\na,https://a.example,60,,web\n\n\
         b,https://b.example/1,2,60,,web\nc,none,60,,\nd,https://d.example,60,Welcome,\n\
         \"e,https://e.example,60,,\nf,https://f.example,60,,\n",
    );

    assert_has(&imported.stderr, &["`Interval`", "line `4`", "line `5`", "line `7`", "quote"]);
    let checks = parsed(&imported.stdout).config.checks;
    let checks =
        checks.iter().map(|(name, check)| (&**name, check.is_paused, check.group.as_deref()));
    assert_eq!(Vec::from_iter(checks), [("a", false, Some("web")), ("d", true, None)]);
}

#[test]
fn a_check_that_had_no_contacts_does_not_alert_the_default_contact_after_import() {
    let gatus = "endpoints: [{name: a, url: 'tcp://a:1', conditions: ['[CONNECTED] == true']}]";
    let kuma = r#"{"version": "1.23.0", "notificationList": [],
        "monitorList": [{"id": 1, "name": "a", "type": "ping", "hostname": "a"}]}"#;

    // `is_alerted` says whether the imported check alerts the default contact. It does, unless the
    // input shows that the original check had no contact.
    //
    // The inputs come from gatus, uptime-kuma, QUptime, healthchecks (three) and a plain list.
    for (text, is_alerted) in [
        (gatus, false),
        (kuma, false),
        ("checks: [{id: x, name: a, type: tcp, target: 'a:1'}]", false),
        (r#"[{"name": "a", "grace": 60, "timeout": 60, "channels": ""}]"#, false),
        (r#"[{"name": "a", "grace": 60, "timeout": 60, "channels": "x"}]"#, true),
        (r#"[{"name": "a", "grace": 60, "timeout": 60, "n_pings": 1}]"#, true),
        ("a tcp://a:1", true),
    ] {
        let contact = "contacts: [{name: phone, ntfy: 'https://a.example/t'}]\nnotify: [phone]\n";
        let config = parsed(&(import(text).printed() + contact)).config;
        assert_eq!(config.checks["a"].notify.len(), usize::from(is_alerted), "{text}");
    }
}

#[test]
fn a_check_of_healthchecks_that_waits_for_a_ping_is_paused_with_a_note() {
    // Each case is the status in healthchecks, whether the imported check is paused, and whether a
    // note advises `quorate check resume`.
    for (keys, expects_pause, expects_note) in [
        (r#""new""#, true, true),
        (r#""paused""#, true, true),
        (r#""paused", "manual_resume": true"#, true, false),
        (r#""down""#, false, false),
    ] {
        let imported =
            import(format!(r#"[{{"slug": "a", "grace": 60, "timeout": 60, "status": {keys}}}]"#));
        let is_paused = parsed(&imported.stdout).config.checks["a"].is_paused;
        let has_note = imported.stderr.contains("check resume");
        assert_eq!((is_paused, has_note), (expects_pause, expects_note), "{keys}");
    }
}

#[test]
fn deep_nesting_is_refused_before_it_is_parsed() {
    // Each `unit` opens one level of nesting. Some also contain a closing bracket inside a string,
    // a comment or a tag, which must not count as closing a level.
    for unit in ["[", "{a: ", "[\"]\", ", "[ # ]\n", "[!<]> "] {
        let text = format!("endpoints:\n  - {}", unit.repeat(300_000));
        import(text).refused(65, &["line", "too many brackets"]);
    }
}

#[test]
fn a_spreadsheet_that_was_not_saved_as_text_is_refused_with_the_remedy() {
    import(b"PK\x03\x04\x14\0\x06\0\xe4").refused(65, &["save it as CSV"]);
}

#[test]
fn a_url_with_a_whole_or_damaged_mask_is_left_out() {
    for query in
        ["token=REDACTED-70574fc40119", "tokeREDACTED-70574fc40119i", "a=REDACTED-70574fc4"]
    {
        let imported = import(format!("good https://a.test/\nmasked https://b.test/?{query}\n"));
        assert_has(&imported.stderr, &["left out", "mask"]);
        let checks = parsed(&imported.printed()).config.checks;
        assert!(checks.len() == 1 && checks.contains_key("good"), "{query}");
    }
}
