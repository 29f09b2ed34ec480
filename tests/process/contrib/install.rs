//! contrib/install into a directory, as image and package builders run it: by any user, in either
//! shell.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

use crate::support::command::{QUORATE, run};
use crate::support::installing::{Image, write_program};
use crate::support::pages::links_in;

#[test]
fn the_directories_of_runit_without_its_programs_are_no_init() {
    let image = Image::new();
    fs::create_dir_all(image.file("root/etc/runit/runsvdir/default")).unwrap();
    let said = image.install("--dry-run").printed();
    assert!(said.contains("found neither") && !said.contains("etc/sv"), "{said}");
}

#[test]
fn what_a_package_has_installed_is_neither_shadowed_nor_purged() {
    let image = Image::new();
    image.install("--init none").printed();
    fs::write(image.file("root/var/lib/quorate/state"), "votes").unwrap();
    image.install("--uninstall").printed();
    fs::create_dir(image.file("root/usr/bin")).unwrap();
    fs::write(image.file("root/usr/bin/quorate"), "").unwrap();
    let before = image.tree();
    for words in ["", "--uninstall", "--uninstall --purge"] {
        image.install(words).refused(1, &["installed as a package"]);
    }
    assert_eq!(image.tree(), before);
}

/// Such a daemon has to see the processes of those who run programs under mastership.
#[test]
fn a_daemon_of_another_user_sees_all_processes_under_systemd() {
    let image = Image::new();
    image.install("--init systemd --user quorate").printed();
    let drop_in = image.file("root/etc/systemd/system/quorate.service.d/user.conf");
    let expected = "[Service]\nUser=quorate\nGroup=quorate\nProtectProc=default\n";
    assert_eq!(fs::read_to_string(drop_in).unwrap(), expected);
}

#[test]
fn completions_and_the_manual_are_those_of_the_program_that_is_installed() {
    let image = Image::new();
    image.install("--init none").printed();
    for (file, words) in [
        ("bash-completion/completions/quorate", ["completions", "bash"]),
        ("zsh/site-functions/_quorate", ["completions", "zsh"]),
        ("fish/vendor_completions.d/quorate.fish", ["completions", "fish"]),
        ("man/man1/quorate.1", ["man", "1"]),
        ("man/man8/quorate.8", ["man", "8"]),
    ] {
        let text = fs::read_to_string(image.file(&format!("root/usr/local/share/{file}")));
        assert_eq!(text.unwrap(), run(&[], [&[QUORATE], &words[..]].concat()).printed(), "{file}");
    }
}

#[test]
fn installed_pages_have_working_links_and_no_test_markup() {
    let image = Image::new();
    let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib/install");
    let (root, program) = (image.file("root"), image.file("release/quorate"));
    let line = format!("{sources} --destdir {root} --init none --binary {program}");
    run(&[], line.split_whitespace()).printed();
    let place = Path::new(&root).join("usr/local/share/doc/quorate");
    let mut links = 0;
    for entry in fs::read_dir(&place).unwrap().flatten() {
        let path = entry.path();
        if path.extension().is_none_or(|extension| extension != "md") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        assert!(!text.contains("<!--"), "{}", path.display());
        for target in links_in(&text).filter(|target| !target.contains("://")) {
            let file = target.split('#').next().unwrap();
            links += 1;
            assert!(place.join(file).exists(), "{}: {target}", path.display());
        }
    }
    assert!(links > 100, "{links}");
    let hook = fs::metadata(place.join("hooks/vip")).unwrap();
    assert_eq!(hook.mode() & 0o7777, 0o755);
}

#[test]
fn a_name_without_a_folder_is_the_file_here_and_not_a_program_in_path() {
    let image = Image::new();
    let others = image.file("others");
    fs::create_dir(&others).unwrap();
    write_program(&Path::new(&others).join("quorate"), "#!/bin/sh\nexit 1\n");
    let root = image.file("made/by/it");
    let words = format!("--binary quorate --init none --destdir {root}");
    let release = image.file("release");
    let script = format!("cd {release} && PATH={others}:$PATH contrib/install {words}");
    run(&[], ["sh", "-c", &format!("{script} --dry-run")]).printed();
    assert!(!Path::new(&root).exists(), "a dry run creates nothing");
    run(&[], ["sh", "-c", &script]).printed();
    let installed = fs::read(Path::new(&root).join("usr/local/bin/quorate")).unwrap();
    assert_eq!(installed, fs::read(image.file("release/quorate")).unwrap());
}

#[test]
fn a_release_that_is_not_what_its_checksums_say_changes_nothing() {
    let image = Image::new();
    image.sum();
    image.install("--init none").printed();
    write_program(Path::new(&image.file("release/quorate")), "#!/bin/sh\necho quorate 9\n");
    let before = image.tree();
    let what = ["quorate: FAILED", "do not match its SHA256SUMS", "Nothing was changed"];
    image.install("").refused(65, &what);
    let (other, sums) = (image.file("release/quorate"), image.file("release/SHA256SUMS"));
    let words = format!("--binary {other} --checksums {sums}");
    image.install(&words).refused(65, &["has the SHA-256", "Nothing was changed"]);
    assert_eq!(image.tree(), before);
    image.install(&format!("--binary {other}")).printed();
    fs::write(&sums, "0123 *quorate.tar.gz\n").unwrap();
    image.install(&words).refused(65, &["no line for quorate"]);
}

#[test]
fn a_program_that_does_not_run_or_does_not_take_the_settings_replaces_nothing() {
    let image = Image::new();
    image.install("--init none").printed();
    let settings = image.file("root/etc/quorate/node.yaml");
    fs::write(&settings, "id: alpha\n").unwrap();
    image.install("").printed();
    let other = image.file("other");
    for (text, why) in [
        ("#!/bin/sh\nexit 1\n", "does not run here"),
        ("#!/bin/sh\necho something else\n", "is not a quorate binary"),
        ("#!/bin/sh\n[ $1 = version ] && echo quorate 9\n", "rejects this node"),
    ] {
        write_program(Path::new(&other), text);
        let before = image.tree();
        image.install(&format!("--binary {other}")).refused(1, &[why]);
        assert_eq!(image.tree(), before, "{why}");
    }
    fs::write(&settings, "id: alpha\nlisten_too: 1\n").unwrap();
    image.install("").refused(1, &["rejects this node", "listen_too"]);
}

#[test]
fn what_leads_out_of_the_folder_is_not_followed() {
    for name in ["etc", "var"] {
        let image = Image::new();
        let outside = image.file("outside");
        fs::create_dir(&outside).unwrap();
        symlink(&outside, image.file(&format!("root/{name}"))).unwrap();
        image.install("--init systemd").refused(1, &["resolves to a path outside"]);
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 0, "{name}");
    }
}

#[test]
fn a_logrotate_file_of_the_administrator_is_neither_replaced_nor_purged() {
    let image = Image::new();
    let file = image.file("root/etc/logrotate.d/quorate");
    fs::create_dir_all(image.file("root/etc/logrotate.d")).unwrap();
    fs::write(&file, "# own\n").unwrap();

    image.install("--init openrc").printed();
    image.install("--uninstall --purge").printed();
    assert_eq!(fs::read_to_string(&file).unwrap(), "# own\n");
}

#[test]
fn uninstalling_keeps_settings_and_state_until_they_are_to_be_purged() {
    let image = Image::new();
    image.install("--init openrc").printed();
    fs::write(image.file("root/etc/quorate/node.yaml"), "id: alpha\n").unwrap();
    fs::write(image.file("root/var/lib/quorate/state"), "votes").unwrap();
    fs::write(image.file("root/etc/conf.d/quorate"), "quorate_user=shop\n").unwrap();
    image.install("").printed();
    let said = image.install("--uninstall").printed();
    assert!(said.contains("keeping"), "{said}");
    assert!(!Path::new(&image.file("root/usr/local/bin")).exists(), "{said}");
    for kept in ["etc/quorate/node.yaml", "var/lib/quorate/state", "etc/conf.d/quorate"] {
        assert!(Path::new(&image.file(&format!("root/{kept}"))).exists(), "{kept}: {said}");
    }
    image.install("").printed();
    let settings = fs::read_to_string(image.file("root/etc/conf.d/quorate")).unwrap();
    assert_eq!(settings, "quorate_user=shop\n", "they are the administrator's");
    let said = image.install("--uninstall --purge").printed();
    for gone in ["etc/quorate", "var/lib/quorate", "etc/conf.d/quorate"] {
        assert!(said.contains(&format!("removing {}", image.file("root/")[..].to_owned() + gone)));
    }
    assert_eq!(fs::read_dir(image.file("root")).unwrap().count(), 0, "{said}");
    let said = image.install("--uninstall").printed();
    assert!(said.contains("nothing is installed"), "{said}");
}

#[test]
fn words_that_make_no_sense_install_nothing() {
    let image = Image::new();
    for (words, why) in [
        ("--prefix /opt", "unknown option"),
        ("--init upstart", "openrc, runit, systemd or none"),
        ("--user a:b", "not a valid user name"),
        ("--user", "needs a value"),
        ("--wait soon", "not a number of seconds"),
        ("--purge", "requires --uninstall"),
    ] {
        image.install(words).refused(2, &[why]);
    }
    image.install("--binary /nonexistent").refused(66, &["does not exist"]);
    assert_eq!(fs::read_dir(image.file("root")).unwrap().count(), 0);
    let help = image.install("--help").printed();
    assert!(help.starts_with("Installs, upgrades, repairs") && help.contains("77 needs root"));
}
