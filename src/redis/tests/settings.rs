//! Tests of how `quorate redis` reads its settings file and the server's configuration.

use std::fs;

use crate::client::RedisError;
use crate::server_config::ServerConfig;
use crate::settings::RedisSettings;

fn settings(lines: &str, directives: &[u8]) -> Result<RedisSettings, String> {
    let place = tempfile::tempdir().unwrap();
    let config = place.path().join("server.conf");
    let file = place.path().join("redis.conf");
    fs::write(&config, directives).unwrap();
    fs::write(&file, format!("config={}\n{lines}", config.display())).unwrap();
    RedisSettings::read(&file)
}

fn config(directives: &str) -> ServerConfig {
    settings("servers=alpha", directives.as_bytes()).unwrap().config
}

#[test]
fn the_last_value_of_a_directive_counts() {
    let directives = b"port 1\nreplicaof 127.0.0.1 1\n\nport  7000\n# port 2\n\
                       requirepass \"caf\xe9\"\nreplicaof 192.0.2.1 7000\nreplica-serve-stale-data no";
    let read = settings("# Both.\nservers='alpha ::1'", directives).unwrap();

    assert_eq!(read.servers, ["alpha", "::1"]);
    assert_eq!(read.config.port, 7000);
    assert_eq!(read.password, b"caf\xe9");
    assert!(!read.config.starts_detached);
    assert!(read.config.refuses_stale_reads);
}

#[test]
fn windows_line_ends_change_no_value() {
    assert_eq!(settings("servers=alpha\r\n", b"").unwrap().servers, ["alpha"]);
}

#[test]
fn the_password_may_be_in_the_variable_of_either_client() {
    for name in ["REDISCLI_AUTH", "VALKEYCLI_AUTH"] {
        let read = settings(&format!("servers=alpha\n{name}=secret"), b"").unwrap();
        assert_eq!(read.password, b"secret", "{name}");
    }
}

#[test]
fn cli_may_name_a_standard_client_but_no_wrapper() {
    let place = tempfile::tempdir().unwrap();
    let folder = place.path().display();
    fs::write(place.path().join("redis-cli"), "#!/bin/sh\n").unwrap();
    fs::write(place.path().join("valkey-cli"), "\x7fELF").unwrap();
    let refusal = |cli| settings(&format!("servers=alpha\nPATH={folder}\ncli={cli}"), b"").err();

    for cli in ["valkey-cli", "redis6-cli", "/nonexistent/redis-cli"] {
        assert_eq!(refusal(cli), None);
    }
    let script = format!("{folder}/redis-cli");
    for cli in ["with-tls", "'valkey-cli --tls'", "redis-cli", &script] {
        assert!(refusal(cli).unwrap().contains("remove `cli`"), "{cli}");
    }
}

#[test]
fn servers_may_be_separated_by_commas() {
    for line in ["servers=a,b,c", "servers='a, b  c,'"] {
        assert_eq!(settings(line, b"").unwrap().servers, ["a", "b", "c"], "{line}");
    }
}

#[test]
fn a_value_is_unquoted_as_the_server_does_it() {
    for (line, password) in [
        (" \tRequirePass\t a#b\\n \r", "a#b\\n"),
        (r#"requirepass 'a "b" \'c\' \n'"#, r#"a "b" 'c' \n"#),
        (r#"requirepass "a 'b' \"\x41\xzz\\\t""#, "a 'b' \"Axzz\\\t"),
        (r#""requirepass" a"b c""#, "ab c"),
        ("requirepass a\nrequirepass ''\n  # It's a comment.", ""),
    ] {
        let read = config(line);
        assert_eq!((&read.password[..], read.flaw), (password.as_bytes(), None), "{line}");
    }
}

#[test]
fn the_old_names_of_directives_count() {
    assert!(config("SLAVEOF  '127.0.0.1'\t1").starts_detached);
    assert!(config("slaveof \"127.0.0.1 1\"").starts_detached);
    assert!(!config("replicaof 127.0.0.1 1\nslaveof no one").starts_detached);
    assert!(config("slave-serve-stale-data NO").refuses_stale_reads);
}

#[test]
fn included_files_are_read_in_their_place_and_in_alphabetical_order() {
    let place = tempfile::tempdir().unwrap();
    let folder = place.path().display();
    for (name, text) in [
        ("b.conf", "port 2\n"),
        ("a.conf", "port 1\nrequirepass early\ninclude nested\n"),
        (".hidden.conf", "tls-replication yes\n"),
        ("nested", "replicaof 127.0.0.1 1\n"),
    ] {
        fs::write(place.path().join(name), text).unwrap();
    }

    let read = config(&format!(
        "port 9\ndir {folder}\ninclude '{folder}/*.conf'\ninclude none/*\nrequirepass late"
    ));
    assert_eq!((read.port, &read.password[..], read.flaw), (2, &b"late"[..], None));
    assert!(read.starts_detached && !read.replicates_over_tls);
}

#[test]
fn a_bad_line_is_skipped_and_reported_by_its_number() {
    let place = tempfile::tempdir().unwrap();
    let cycle = format!("include {}/*", place.path().display());
    fs::write(place.path().join("cycle.conf"), format!("\n{cycle}\n{cycle}")).unwrap();

    for line in [
        "masterauth 'secret",
        "port secret",
        "include nonexistent/secret",
        "include [[:digit:]]",
        &cycle,
    ] {
        let read = config(&format!("# A comment.\n{line}\nport 7000"));
        let flaw = read.flaw.unwrap();
        assert!(flaw.contains(".conf:2: ") && !flaw.contains("secret"), "{flaw}");
        assert_eq!(read.port, 7000);
    }
}

#[test]
fn a_server_that_quorate_cannot_use_is_explained_with_a_remedy() {
    let rejected = |reply: &str| RedisError::Rejected(reply.to_owned());
    for (directives, error, remedy) in [
        ("port 0\ntls-port 6379", RedisError::NotListening(String::new()), "set a `port`"),
        ("user default on >secret", rejected("NOAUTH"), "set `REDISCLI_AUTH`"),
        ("aclfile users.acl\nrequirepass secret", rejected("NOAUTH"), "set `requirepass`"),
        ("user shop on >secret", rejected("NOAUTH"), "compare it with"),
        ("user default on nopass", rejected("NOPERM"), "all commands and keys"),
    ] {
        let message = settings("servers=alpha", directives.as_bytes()).unwrap().explain(&error);
        assert!(message.contains(remedy) && !message.contains("secret"), "{message}");
    }
}
