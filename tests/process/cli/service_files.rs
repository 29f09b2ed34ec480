//! `quorate service`: what it prints, and which files it writes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::support::command::{Outcome, QUORATE, Running, run};
use crate::support::polling::eventually;

/// Every file, its mode, and where the repository has it.
const FILES: [(&str, &str, u32, &str); 16] = [
    ("openrc", "etc/init.d/quorate", 0o755, "openrc/quorate"),
    ("openrc", "etc/conf.d/quorate", 0o644, "openrc/quorate.confd"),
    ("openrc", "etc/logrotate.d/quorate", 0o644, "openrc/logrotate"),
    ("runit", "etc/sv/quorate/run", 0o755, "runit/run"),
    ("runit", "etc/sv/quorate/finish", 0o755, "runit/finish"),
    ("runit", "etc/sv/quorate/check", 0o755, "runit/check"),
    ("runit", "etc/sv/quorate/control/t", 0o755, "runit/control/t"),
    ("runit", "etc/sv/quorate/log/run", 0o755, "runit/log/run"),
    ("runit", "etc/sv/quorate/conf", 0o644, "runit/conf"),
    ("systemd", "etc/systemd/system/quorate.service", 0o644, "systemd/quorate.service"),
    ("openrc", "etc/init.d/quorate-services", 0o755, "openrc/quorate-services"),
    ("runit", "etc/runit/shutdown.d/05-quorate.sh", 0o755, "runit/shutdown"),
    ("runit", "etc/sv/quorate-services/run", 0o755, "runit/services/run"),
    ("runit", "etc/sv/quorate-services/log/run", 0o755, "runit/services/log/run"),
    (
        "systemd",
        "etc/systemd/system/quorate-services.service",
        0o644,
        "systemd/quorate-services.service",
    ),
    ("run", "etc/systemd/system/shop.service", 0o644, "systemd/run.service"),
];

fn service(words: &[&str]) -> Outcome {
    run(&[], [QUORATE, "init-files"].iter().chain(words))
}

fn shipped(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("contrib").join(name)).unwrap()
}

/// Every file below `folder`.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn service_prints_every_file_below_the_name_of_its_place() {
    for (kind, path, mode, name) in FILES {
        let printed = service(&[kind]).printed();
        let file = format!("# /{path}, mode {mode:o}\n{}", shipped(name));
        assert!(printed.contains(&file), "{kind}: {printed}");
        let number = FILES.iter().filter(|(of, ..)| *of == kind).count();
        assert_eq!(printed.matches("\n# /").count() + 1, number + usize::from(kind != "systemd"));
    }
}

#[test]
fn service_writes_every_file_to_its_place_with_its_mode_and_nothing_else() {
    let place = tempfile::tempdir().unwrap();
    let mut written = Vec::new();
    for kind in ["openrc", "runit", "systemd", "run"] {
        let line = ["-c", "umask 077; exec \"$@\"", "sh", QUORATE, "init-files", kind, "--root"];
        let root = place.path().to_str().unwrap();
        let outcome = run(&[], ["sh"].iter().chain(&line).chain(&[root]));
        assert_eq!(outcome.stderr, "", "only on this machine there is a next step");
        written.extend(outcome.printed().lines().map(PathBuf::from));
    }
    let mut found = files(place.path());
    found.sort();
    written.sort();
    assert_eq!(found, written);
    assert_eq!(found.len(), FILES.len());
    for (_, path, mode, name) in FILES {
        let path = place.path().join(path);
        assert_eq!(fs::read_to_string(&path).unwrap(), shipped(name));
        let found = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
        assert_eq!((found(&path), found(path.parent().unwrap())), (mode, 0o755), "{path:?}");
    }
}

#[test]
fn service_brings_its_own_files_up_to_date_and_leaves_changed_settings_alone() {
    let place = tempfile::tempdir().unwrap();
    let root = ["--root", place.path().to_str().unwrap()];
    for (kind, ours, theirs) in [
        ("openrc", "init.d/quorate", "conf.d/quorate"),
        ("runit", "sv/quorate/run", "sv/quorate/conf"),
    ] {
        let [ours, theirs] = [ours, theirs].map(|name| place.path().join("etc").join(name));
        service(&[&[kind], &root[..]].concat()).printed();
        let again = service(&[&[kind], &root[..]].concat()).printed();
        assert!(again.contains(theirs.to_str().unwrap()), "settings that nobody changed: {again}");
        fs::write(&ours, "old").unwrap();
        fs::write(&theirs, "user=me\n").unwrap();
        let outcome = service(&[&[kind, "--binary", "/usr/bin/quorate"], &root[..]].concat());
        outcome.refused(0, &[theirs.to_str().unwrap(), "modified", "kept"]);
        assert!(!outcome.stdout.contains(theirs.to_str().unwrap()), "{}", outcome.stdout);
        let text = fs::read_to_string(&ours).unwrap();
        assert!(text.contains("/usr/bin/quorate") && !text.contains("/local/"), "{text}");
        assert_eq!(fs::read_to_string(&theirs).unwrap(), "user=me\n");
    }
}

/// The program below `prefix`, as a package or `cargo install` leaves it.
fn installed_below(prefix: &Path) -> String {
    let program = prefix.join("bin/quorate").to_str().unwrap().to_owned();
    run(&[], ["install", "-D", QUORATE, &program]).printed();
    program
}

#[test]
fn service_files_help_and_advice_name_the_installation_that_is_running() {
    let place = tempfile::tempdir_in("/tmp").unwrap();
    let program = installed_below(place.path());
    let ask = |words: &str| run(&[], [program.as_str()].into_iter().chain(words.split(' ')));
    let files = ask("service openrc").printed();
    assert!(files.contains(&format!("\"{program}\"")) && !files.contains("/usr/local"), "{files}");
    ask("service systemd").refused(0, &[&format!("hides {program}"), "contrib/install"]);
    service(&["openrc"]).refused(0, &["/usr/local/bin/quorate", "not this program"]);

    let manual = place.path().join("share/doc/quorate");
    fs::create_dir_all(&manual).unwrap();
    fs::write(manual.join("index.md"), "").unwrap();
    for (words, page) in [
        ("help", "index.md"),
        ("help recover", "disaster.md"),
        ("fence-check --help", "guarantees.md"),
        ("explain releases-differ", "upgrade.md"),
        ("explain releases-differ --json", "upgrade.md"),
    ] {
        let printed = ask(words).printed();
        assert!(printed.contains(manual.join(page).to_str().unwrap()), "{words}: {printed}");
    }
}

/// What the daemon needs for its hooks, its programs and a hardware watchdog.
#[test]
fn the_units_allow_what_the_daemon_needs() {
    let has = |name: &str, lines: &[&str]| {
        let text = shipped(name);
        let is_missing = |line: &&&str| !text.lines().any(|found| found == **line);
        let missing: Vec<_> = lines.iter().filter(is_missing).collect();
        assert!(missing.is_empty(), "{name} lacks {missing:?}");
    };
    let unit = shipped("systemd/quorate.service");
    let capabilities =
        unit.lines().find(|line| line.starts_with("CapabilityBoundingSet=")).unwrap();
    for capability in ["CHOWN", "KILL", "IPC_LOCK", "SYS_RESOURCE", "SYS_NICE"] {
        assert!(capabilities.contains(&format!("CAP_{capability}")), "{capability}");
    }
    let unit = ["Delegate=yes", "ProtectControlGroups=no", "KillMode=process"];
    has("systemd/quorate.service", &unit);
    let devices = ["DeviceAllow=/dev/watchdog w", "DeviceAllow=char-watchdog w"];
    has("systemd/watchdog.conf", &devices);
    has("systemd/run.service", &["Delegate=yes", "KillMode=mixed"]);
}

/// Such as one that is run by the service of something else.
#[test]
fn a_command_in_another_unit_looks_in_the_usual_places() {
    let unit = ["env", "RUNTIME_DIRECTORY=/run/shop", "STATE_DIRECTORY=/var/lib/shop"];
    let printed = run(&unit.map(str::to_owned), [QUORATE, "config", "origin"]).stdout;
    assert!(printed.contains("quorate.sock") && !printed.contains("shop"), "{printed}");
}

#[test]
fn an_order_ends_the_pause_that_runit_makes_after_a_failure_that_needs_a_person() {
    let place = tempfile::tempdir().unwrap();
    let stat = place.path().join("supervise/stat");
    fs::create_dir(stat.parent().unwrap()).unwrap();
    fs::write(&stat, "finish").unwrap();
    let finish = Path::new(env!("CARGO_MANIFEST_DIR")).join("contrib/runit/finish");
    let script = "cd \"$0\" && exec sh \"$1\" 66 -1";
    let line = ["sh", "-c", script, place.path().to_str().unwrap(), finish.to_str().unwrap()];
    let log = fs::File::create(place.path().join("log")).unwrap();
    let mut pause = Running::start(&[], line, log);
    eventually("it pauses", || place.path().join("supervise/pause").exists().then_some(()));
    fs::write(&stat, "finish").unwrap();
    // It lasts longer than this waits.
    assert_eq!(pause.wait(), 0);
}

#[test]
fn service_refuses_what_it_cannot_do_and_says_why() {
    service(&[]).refused(2, &["openrc", "runit", "systemd"]);
    service(&["upstart"]).refused(2, &["openrc", "runit", "systemd"]);
    service(&["runit", "--binary", "quorate"]).refused(2, &["--binary quorate", "absolute path"]);
    service(&["runit", "--binary", "/a b"]).refused(2, &["--binary /a b"]);
    service(&["runit", "--root", ""]).refused(2, &["--root is empty"]);
    let place = tempfile::tempdir().unwrap();
    fs::write(place.path().join("etc"), "").unwrap();
    let root = place.path().to_str().unwrap();
    service(&["systemd", "--root", root]).refused(73, &["cannot write", "quorate.service"]);
}

#[test]
fn runit_and_openrc_read_the_same_variables_however_their_file_is_saved() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for script in ["runit/run", "openrc/quorate"] {
        let text = shipped(script);
        let line = text.lines().find(|line| line.contains("set -a;")).unwrap();
        let line = line.replace("/etc/quorate/environment", file.path().to_str().unwrap());
        for (how, bytes) in test_common::documents::saved("A=a\n\n# b\nB='b c'\n") {
            fs::write(&file, bytes).unwrap();
            let printed = run(&[], ["sh", "-ec", &format!("{line}; printenv A B")]).printed();
            assert_eq!(printed, "a\nb c\n", "{script}: {how}");
        }
    }
}
