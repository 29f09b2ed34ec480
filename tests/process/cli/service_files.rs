//! Tests of `quorate init-files`, which prints or installs the service files for systemd, OpenRC
//! and runit, and of those files themselves.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::support::command::{Outcome, QUORATE, Running, run};
use crate::support::polling::eventually;

/// Every file that `init-files` writes, as (argument of the command, installed path, mode, source
/// path below contrib).
const FILES: [(&str, &str, u32, &str); 17] = [
    ("openrc", "etc/init.d/quorate", 0o755, "openrc/quorate"),
    ("openrc", "etc/conf.d/quorate", 0o644, "openrc/quorate.confd"),
    ("openrc", "etc/logrotate.d/quorate", 0o644, "openrc/logrotate"),
    ("runit", "etc/sv/quorate/run", 0o755, "runit/run"),
    ("runit", "etc/sv/quorate/finish", 0o755, "runit/finish"),
    ("runit", "etc/sv/quorate/check", 0o755, "runit/check"),
    ("runit", "etc/sv/quorate/control/h", 0o755, "runit/control/h"),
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

fn init_files(arguments: &[&str]) -> Outcome {
    run(&[], [QUORATE, "init-files"].iter().chain(arguments))
}

/// Returns the text of the file `name` below contrib.
fn shipped(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("contrib").join(name)).unwrap()
}

/// Returns the paths of all files below `folder`, recursively.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn init_files_prints_every_file_under_a_header_with_its_path_and_mode() {
    for (kind, path, mode, name) in FILES {
        let printed = init_files(&[kind]).printed();
        let file = format!("# /{path}, mode {mode:o}\n{}", shipped(name));
        assert!(printed.contains(&file), "{kind}: {printed}");

        // Check that no other file is printed, by counting the lines that start with `# /`. Each
        // file has one such line as its header. For every `kind` but systemd, one ordinary comment
        // starts that way too.
        //
        // The `+ 1` counts the first line of the output, which the pattern with `\n` misses.
        let header_like_lines = printed.matches("\n# /").count() + 1;
        let file_count = FILES.iter().filter(|(of, ..)| *of == kind).count();
        assert_eq!(header_like_lines, file_count + usize::from(kind != "systemd"));
    }
}

#[test]
fn init_files_writes_exactly_the_expected_files_with_their_modes() {
    let place = tempfile::tempdir().unwrap();
    let mut written = Vec::new();

    for kind in ["openrc", "runit", "systemd", "run"] {
        // The strict umask must not affect the modes of the files.
        let line = ["-c", "umask 077; exec \"$@\"", "sh", QUORATE, "init-files", kind, "--root"];
        let root = place.path().to_str().unwrap();
        let outcome = run(&[], ["sh"].iter().chain(&line).chain(&[root]));
        assert_eq!(outcome.stderr, "", "with --root, no next step is suggested");
        written.extend(outcome.printed().lines().map(PathBuf::from));
    }

    // The command has printed the path of every file that it wrote.
    let mut found = files(place.path());
    found.sort();
    written.sort();
    assert_eq!(found, written);
    assert_eq!(found.len(), FILES.len());

    for (_, path, mode, name) in FILES {
        let path = place.path().join(path);
        assert_eq!(fs::read_to_string(&path).unwrap(), shipped(name));
        let mode_of = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o7777;
        assert_eq!((mode_of(&path), mode_of(path.parent().unwrap())), (mode, 0o755), "{path:?}");
    }
}

#[test]
fn init_files_updates_its_scripts_and_keeps_settings_that_the_user_changed() {
    let place = tempfile::tempdir().unwrap();
    let root = ["--root", place.path().to_str().unwrap()];
    for (kind, script, settings) in [
        ("openrc", "init.d/quorate", "conf.d/quorate"),
        ("runit", "sv/quorate/run", "sv/quorate/conf"),
    ] {
        let script = place.path().join("etc").join(script);
        let settings = place.path().join("etc").join(settings);

        init_files(&[&[kind], &root[..]].concat()).printed();
        let again = init_files(&[&[kind], &root[..]].concat()).printed();
        assert!(
            again.contains(settings.to_str().unwrap()),
            "unmodified settings must be rewritten: {again}"
        );

        // Modify both files and run the command again. It must replace the script, but keep the
        // settings file.
        fs::write(&script, "old").unwrap();
        fs::write(&settings, "user=me\n").unwrap();
        let outcome = init_files(&[&[kind, "--binary", "/usr/bin/quorate"], &root[..]].concat());

        outcome.refused(0, &[settings.to_str().unwrap(), "modified", "kept"]);
        assert!(!outcome.stdout.contains(settings.to_str().unwrap()), "{}", outcome.stdout);
        let text = fs::read_to_string(&script).unwrap();
        assert!(text.contains("/usr/bin/quorate") && !text.contains("/local/"), "{text}");
        assert_eq!(fs::read_to_string(&settings).unwrap(), "user=me\n");
    }
}

/// Copies the binary to `prefix/bin`, as a package or `cargo install` would, and returns its path.
fn installed_below(prefix: &Path) -> String {
    let program = prefix.join("bin/quorate").to_str().unwrap().to_owned();
    run(&[], ["install", "-D", QUORATE, &program]).printed();
    program
}

#[test]
fn service_files_and_help_texts_use_the_paths_of_the_running_installation() {
    let place = tempfile::tempdir_in("/tmp").unwrap();
    let program = installed_below(place.path());
    let ask = |words: &str| run(&[], [program.as_str()].into_iter().chain(words.split(' ')));

    // A generated service file contains the path of the binary that generated it, which here is
    // below /tmp. A systemd unit could not start that binary, because its sandbox hides /tmp. So
    // `init-files systemd` must print a warning.
    let files = ask("init-files openrc").printed();
    assert!(files.contains(&format!("\"{program}\"")) && !files.contains("/usr/local"), "{files}");
    ask("init-files systemd").refused(0, &[&format!("hides {program}"), "contrib/install"]);
    init_files(&["openrc"]).refused(0, &["/usr/local/bin/quorate", "not this program"]);

    // Help texts point to the manual that is installed next to the program.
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

/// The systemd units must grant the permissions that the daemon needs for its hooks, its programs
/// and a hardware watchdog.
#[test]
fn the_units_allow_what_the_daemon_needs() {
    let assert_has_lines = |name: &str, lines: &[&str]| {
        let text = shipped(name);
        let is_present = |line: &str| text.lines().any(|found| found == line);
        let missing: Vec<_> = lines.iter().filter(|line| !is_present(line)).collect();
        assert!(missing.is_empty(), "{name} lacks {missing:?}");
    };

    let unit = shipped("systemd/quorate.service");
    let capabilities =
        unit.lines().find(|line| line.starts_with("CapabilityBoundingSet=")).unwrap();
    for capability in ["CHOWN", "KILL", "IPC_LOCK", "SYS_RESOURCE", "SYS_NICE"] {
        assert!(capabilities.contains(&format!("CAP_{capability}")), "{capability}");
    }

    let unit = ["Delegate=yes", "ProtectControlGroups=no", "KillMode=process"];
    assert_has_lines("systemd/quorate.service", &unit);
    let devices = ["DeviceAllow=/dev/watchdog w", "DeviceAllow=char-watchdog w"];
    assert_has_lines("systemd/watchdog.conf", &devices);
    assert_has_lines("systemd/run.service", &["Delegate=yes", "KillMode=mixed"]);
}

/// systemd sets `RUNTIME_DIRECTORY` and `STATE_DIRECTORY` for any service that has such
/// directories. If another service runs a quorate command, the command must not mistake that
/// service's directories for quorate's.
#[test]
fn a_command_run_by_another_systemd_unit_uses_the_default_paths() {
    let unit = ["env", "RUNTIME_DIRECTORY=/run/shop", "STATE_DIRECTORY=/var/lib/shop"];
    let printed = run(&unit.map(str::to_owned), [QUORATE, "config", "origin"]).stdout;
    assert!(printed.contains("quorate.sock") && !printed.contains("shop"), "{printed}");
}

/// runit's `finish` script pauses for 30 s if the daemon has exited with an error that a restart
/// cannot fix, such as exit code 66. A command such as `sv start` must end the pause.
#[test]
fn an_sv_command_ends_the_pause_of_runits_finish_script() {
    let place = tempfile::tempdir().unwrap();
    let stat = place.path().join("supervise/stat");
    fs::create_dir(stat.parent().unwrap()).unwrap();
    fs::write(&stat, "finish").unwrap();

    let finish = Path::new(env!("CARGO_MANIFEST_DIR")).join("contrib/runit/finish");
    // runit passes two arguments to `finish`: the service's exit code (here 66), and the signal
    // that ended the service.
    let script = "cd \"$0\" && exec sh \"$1\" 66 -1";
    let line = ["sh", "-c", script, place.path().to_str().unwrap(), finish.to_str().unwrap()];
    let log = fs::File::create(place.path().join("log")).unwrap();
    let mut pause = Running::start(&[], line, log);
    eventually("the script pauses", || place.path().join("supervise/pause").exists().then_some(()));

    // Simulate an `sv` command by rewriting `supervise/stat`, as runit does whenever it receives a
    // command.
    fs::write(&stat, "finish").unwrap();
    // The script exits with 0 when its pause ends.
    assert_eq!(pause.wait(), 0);
}

#[test]
fn init_files_rejects_invalid_arguments_and_unwritable_paths_with_a_reason() {
    init_files(&[]).refused(2, &["openrc", "runit", "systemd"]);
    init_files(&["upstart"]).refused(2, &["openrc", "runit", "systemd"]);
    init_files(&["runit", "--binary", "quorate"])
        .refused(2, &["--binary quorate", "absolute path"]);
    init_files(&["runit", "--binary", "/a b"]).refused(2, &["--binary /a b"]);
    init_files(&["runit", "--root", ""]).refused(2, &["--root is empty"]);

    // A file named `etc` keeps the directory from being created.
    let place = tempfile::tempdir().unwrap();
    fs::write(place.path().join("etc"), "").unwrap();
    let root = place.path().to_str().unwrap();
    init_files(&["systemd", "--root", root]).refused(73, &["cannot write", "quorate.service"]);
}

/// Runs the lines with which the scripts for runit and OpenRC load an environment file with this
/// `content`, and then prints the variables `A` and `QUORATE_JOIN`.
fn load_environment(content: impl AsRef<[u8]>) -> [Outcome; 2] {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();

    ["runit/run", "openrc/quorate"].map(|script| {
        let text = shipped(script);
        let start = text.find("if [ -r /etc/quorate/environment").unwrap();
        let lines = text[start..].split_inclusive("fi\n").next().unwrap();
        let lines = lines
            .replace("/etc/quorate/environment", file.path().to_str().unwrap())
            .replace("/usr/local/bin/quorate", QUORATE);
        let code = format!("program=$0; load() {{ {lines} }}; load && printenv A QUORATE_JOIN");
        run(&[], ["sh", "-c", &code, QUORATE])
    })
}

#[test]
fn runit_and_openrc_read_the_environment_file_in_any_common_text_format() {
    // `saved` returns the text in each format in which an editor might save it.
    for (how, bytes) in test_common::documents::saved("A=a\n\n# b\nQUORATE_JOIN='b c'\n") {
        for outcome in load_environment(bytes) {
            assert_eq!(outcome.printed(), "a\nb c\n", "{how}");
        }
    }
}

#[test]
fn the_environment_file_may_be_written_for_systemd_or_for_a_shell() {
    for (line, value) in [
        ("A= token==", "token=="),
        ("A = two words ", "two words"),
        ("  export\tA=\"a \\\" # b\"  # it's a comment", "a \" # b"),
        ("A=#a#b # comment", "#a#b"),
        ("A=  # comment", ""),
        (r"A='it'\''s $HOME; B=`id`'", "it's $HOME; B=`id`"),
        ("A=a\"b\nc\"\\\nd", "ab\ncd"),
        ("export B=b A=a; C=c", "a"),
    ] {
        for outcome in load_environment(format!("{line}\nQUORATE_JOIN=next\n")) {
            assert_eq!(outcome.stderr, "", "{line}");
            assert_eq!(outcome.printed(), format!("{value}\nnext\n"), "{line}");
        }
    }
}

#[test]
fn no_line_of_the_environment_file_is_executed_or_logged() {
    let text = "A=\"'$(echo hunter2)'\"\nhunter2\necho hunter2 B=b\nPATH=$PATH:/hunter2\n\
                QUORATE_JOIN= hunter2\n";
    for outcome in load_environment(text) {
        assert_eq!(outcome.stdout, "'$(echo hunter2)'\nhunter2\n");
        assert!((1..=4).all(|line| outcome.stderr.contains(&format!(":{line}: "))), "{outcome:?}");
        assert!(!outcome.stderr.contains("hunter2"), "{outcome:?}");
    }

    for outcome in load_environment("A='a\nQUORATE_JOIN=hunter2\n") {
        assert!(!format!("{outcome:?}").contains("hunter2"), "{outcome:?}");
        outcome.refused(78, &[":1: a quote is not closed"]);
    }
}
