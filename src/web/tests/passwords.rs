//! Tests of password hashes, of the rules for new passwords, and of which edits require the
//! password to be entered again.

use quorate_settings::cluster::ClusterDocument;
use quorate_settings::password::{HashScheme, PasswordHash};
use quorate_web::grants::first_grant;
use quorate_web::password::strength::weakness;
use quorate_web::password::{hashed, verify};

/// A test vector from src/test.c of the Argon2 reference implementation: the hash of `password`
/// with the salt `somesalt`.
const VECTOR: &str =
    "$argon2id$v=19$m=256,t=2,p=2$c29tZXNhbHQ$bQk8UB/VmZZF4Oo79iDXuL5/0ttZwg2f/5U52iv1cDc";

/// Returns a key fingerprint that consists only of `digit`, as a quoted YAML string.
fn key(digit: &str) -> String {
    format!("\"SHA256:{}\"", digit.repeat(64))
}

/// Returns a cluster.yaml in which the operator anna has the password hash `hash`.
fn document(hash: &str) -> String {
    let id = "a".repeat(32);
    let [a, b, c] = ["a", "b", "c"].map(key);
    format!(
        "cluster: shop\nid: {id}\nweb: {{port: 9943}}\n\
         nodes: [{{id: alpha, address: \"a.example:9901\", key: {a}, storage: {id}}}]\noperators:\n\
         - {{name: anna, permission: admin, key: {b}, password: \"{hash}\"}}\n\
         - {{name: otto, permission: operate, key: {c}}}\n"
    )
}

/// Parses `hash` as part of a committed cluster.yaml, and returns it as anna's stored password
/// hash.
fn stored(hash: &str) -> Option<PasswordHash> {
    ClusterDocument::committed(&document(hash)).unwrap().operators.remove(0).password
}

#[test]
fn argon2id_matches_the_reference_vector() {
    let scheme = HashScheme::Argon2id { memory_kib: 256, passes: 2, lanes: 2 };
    assert_eq!(hashed(scheme, "password", b"somesalt").unwrap().as_str(), VECTOR);
    assert!(verify(stored(VECTOR).as_ref(), "password", &[]).unwrap());
    assert!(!verify(stored(VECTOR).as_ref(), "Password", &[]).unwrap());
    let operators = ClusterDocument::committed(&document(VECTOR)).unwrap().operators;
    assert!(!verify(None, "password", &operators).unwrap());
}

#[test]
fn a_hash_with_a_cost_beyond_the_limits_is_refused_and_never_computed() {
    ClusterDocument::parse(&document(VECTOR), "f").unwrap();
    for cost in ["m=65537,t=2,p=2", "m=256,t=4294967295,p=2", "m=256,t=2,p=0", "m=8,t=2,p=2"] {
        let hash = VECTOR.replace("m=256,t=2,p=2", cost);
        assert!(ClusterDocument::parse(&document(&hash), "f").is_err(), "{cost}");
        assert!(!verify(stored(&hash).as_ref(), "password", &[]).unwrap());
    }
}

#[test]
fn a_password_matches_in_composed_and_decomposed_unicode_form() {
    let forms = ["gr\u{fc}n", "gru\u{308}n"];
    let argon2 = HashScheme::Argon2id { memory_kib: 8, passes: 1, lanes: 1 };

    for scheme in [argon2, HashScheme::Pbkdf2 { iterations: 1.try_into().unwrap() }] {
        let hashes = forms.map(|form| hashed(scheme, form, b"somesalt").unwrap());
        assert_eq!(
            hashes[0] == hashes[1],
            scheme == argon2,
            "only Argon2id normalizes, because stored PBKDF2 hashes are of the password as typed"
        );
        for hash in &hashes {
            assert!(forms.iter().all(|form| verify(Some(hash), form, &[]).unwrap()));
            assert!(!verify(Some(hash), "grun", &[]).unwrap());
        }
    }
}

#[test]
fn trivially_weak_passwords_are_refused_and_ordinary_ones_are_not() {
    let names = ["annabelle", "kiwi-orchard"];

    let weak = "passwordpassword|123456789012345|               |aaaaaaaaaaaaaaab|zyxwvutsrqponml|\
        qwertyuiopasdfgh|1qaz2wsx3edc4rfv|1q2w3e4r5t6y7u8i|aabbccddeeffgghh|a b c d e f g h i j|\
        P@ssw0rd-qwerty-2026!|strawberrystrawberry|Annabelle1234567!|kiwi-orchard-admin|\
        horse          |ｐａｓｓｗｏｒｄ１２３４５６７|йцукенгшщзхъфыва|this is my password|drowssap87654321";
    for password in weak.split('|') {
        assert!(weakness(password, &names).is_some_and(|it| it.contains("guess")), "{password}");
    }

    let fine = "plum anvil north quilt|xK3$vq9TzL0pWm2|804719355028461|the password of a sleepy yak|\
        annabelle digs up turnips|春眠不觉晓处处闻啼鸟夜来风雨声|kuhzid-Wyrne4-fobxap";
    for password in fine.split('|') {
        assert_eq!(weakness(password, &names), None, "{password}");
    }

    assert_eq!(
        weakness("Annabelle1234567!", &[]),
        None,
        "a name is weak only if it is the operator's own"
    );
}

#[test]
fn an_edit_is_a_grant_if_it_adds_or_widens_any_access() {
    let before = document(VECTOR);
    let parse = |text: &str| ClusterDocument::committed(text).unwrap();
    let is_grant = |old: &str, new: &str| {
        assert!(before.contains(old));
        first_grant(&parse(&before), &parse(&before.replace(old, new))).is_some()
    };

    let other = key("d");
    let time = "\"2099-01-01T00:00:00Z\"";
    // Each pair is a text in cluster.yaml and its replacement. The third pair changes the salt of
    // anna's password hash.
    for (old, new) in [
        ("operate,", "admin,"),
        ("name: otto", "name: eve"),
        ("c29tZXNhbHQ", "c29tZXNhbHU"),
        (&key("a"), &other),
        (&key("b"), &other),
        ("alpha,", &format!("alpha, next_key: {other},")),
        ("anna,", &format!("anna, link: {other}, link_until: {time},")),
        ("web:", &format!("invites: [{{id: abcdabcd, until: {time}, secret: {other}}}]\nweb:")),
        ("9943", "9943, url: \"https://other.example\""),
    ] {
        assert!(is_grant(old, new), "{new}");
    }

    // None of these edits grants access: they lower a permission, remove an operator, or change an
    // unrelated setting.
    for (old, new) in
        [("operate,", "read,"), ("- {name: otto", "# "), ("alpha,", "alpha, standby: true,")]
    {
        assert!(!is_grant(old, new), "{new}");
    }
}
