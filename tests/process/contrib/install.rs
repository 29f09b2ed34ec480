//! Tests of `contrib/install --destdir`, which builders of images and packages use to install into
//! a directory. This needs no root privileges.
//!
//! An `Image` is a temporary directory with an unpacked release in `release`, and the destination
//! directory `root`.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use crate::support::command::{QUORATE, run};
use crate::support::installing::{Image, write_program};
use crate::support::pages::links_in;

#[test]
fn runit_is_not_detected_if_only_its_directories_exist() {
    let image = Image::new();
    fs::create_dir_all(image.file("root/etc/runit/runsvdir/default")).unwrap();
    let output = image.install("--dry-run").printed();
    assert!(output.contains("found neither") && !output.contains("etc/sv"), "{output}");
}

#[test]
fn an_installation_by_a_package_is_neither_shadowed_nor_purged() {
    let image = Image::new();
    image.install("--init none").printed();
    fs::write(image.file("root/var/lib/quorate/state"), "votes").unwrap();
    image.install("--uninstall").printed();

    // The installer takes a binary in /usr/bin as the sign that quorate was installed from a
    // package.
    fs::create_dir(image.file("root/usr/bin")).unwrap();
    fs::write(image.file("root/usr/bin/quorate"), "").unwrap();
    let before = image.tree();

    for args in ["", "--uninstall", "--uninstall --purge"] {
        image.install(args).refused(1, &["installed as a package"]);
    }
    assert_eq!(image.tree(), before);
}

/// The daemon must be able to see the programs that other users start with `quorate run`, even if
/// it does not run as root. `ProtectProc=default` allows that.
#[test]
fn the_systemd_drop_in_for_a_non_root_user_lets_the_daemon_see_all_processes() {
    let image = Image::new();
    image.install("--init systemd --user quorate").printed();
    let drop_in = image.file("root/etc/systemd/system/quorate.service.d/user.conf");
    let expected = "[Service]\nUser=quorate\nGroup=quorate\nProtectProc=default\n";
    assert_eq!(fs::read_to_string(drop_in).unwrap(), expected);
}

#[test]
fn completions_and_man_pages_match_the_output_of_the_installed_program() {
    let image = Image::new();
    image.install("--init none").printed();

    for (file, args) in [
        ("bash-completion/completions/quorate", ["completions", "bash"]),
        ("zsh/site-functions/_quorate", ["completions", "zsh"]),
        ("fish/vendor_completions.d/quorate.fish", ["completions", "fish"]),
        ("man/man1/quorate.1", ["man", "1"]),
        ("man/man8/quorate.8", ["man", "8"]),
    ] {
        let text = fs::read_to_string(image.file(&format!("root/usr/local/share/{file}")));
        assert_eq!(text.unwrap(), run(&[], [&[QUORATE], &args[..]].concat()).printed(), "{file}");
    }
}

/// Runs the installer of the repository, because the test release in `image` contains only one page.
/// Returns the directory of the installed documents.
fn install_all_documents(image: &Image) -> PathBuf {
    let installer = concat!(env!("CARGO_MANIFEST_DIR"), "/contrib/install");
    let root = image.file("root");
    let program = image.file("release/quorate");
    let line = format!("{installer} --destdir {root} --init none --binary {program}");
    run(&[], line.split_whitespace()).printed();
    Path::new(&root).join("usr/local/share/doc/quorate")
}

#[test]
fn the_licences_and_the_notices_of_libraries_are_installed() {
    let image = Image::new();
    let place = install_all_documents(&image);

    for (installed, source) in [
        ("copyright", "LICENSE-MIT"),
        ("copyright", "LICENSE-APACHE"),
        ("THIRD-PARTY-NOTICES", "contrib/packages/THIRD-PARTY-NOTICES"),
    ] {
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(source)).unwrap();
        assert!(fs::read_to_string(place.join(installed)).unwrap().contains(&text), "{source}");
    }
}

#[test]
fn installed_pages_have_working_links_and_no_test_markup() {
    let image = Image::new();
    let place = install_all_documents(&image);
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
fn a_binary_name_without_a_directory_is_not_looked_up_in_path() {
    let image = Image::new();
    // Put a broken program of the same name first in PATH.
    let others = image.file("others");
    fs::create_dir(&others).unwrap();
    write_program(&Path::new(&others).join("quorate"), "#!/bin/sh\nexit 1\n");

    let root = image.file("made/by/it");
    let args = format!("--binary quorate --init none --destdir {root}");
    let release = image.file("release");
    let script = format!("cd {release} && PATH={others}:$PATH contrib/install {args}");

    run(&[], ["sh", "-c", &format!("{script} --dry-run")]).printed();
    assert!(!Path::new(&root).exists(), "a dry run creates nothing");

    run(&[], ["sh", "-c", &script]).printed();
    let installed = fs::read(Path::new(&root).join("usr/local/bin/quorate")).unwrap();
    assert_eq!(installed, fs::read(image.file("release/quorate")).unwrap());
}

#[test]
fn a_release_that_does_not_match_its_checksums_is_rejected() {
    let image = Image::new();
    // Write the SHA256SUMS file of the release.
    image.sum();
    image.install("--init none").printed();

    write_program(Path::new(&image.file("release/quorate")), "#!/bin/sh\necho quorate 9\n");
    let before = image.tree();
    let messages = ["quorate: FAILED", "do not match its SHA256SUMS", "Nothing was changed"];
    image.install("").refused(65, &messages);

    let binary = image.file("release/quorate");
    let sums = image.file("release/SHA256SUMS");
    let args = format!("--binary {binary} --checksums {sums}");
    image.install(&args).refused(65, &["has the SHA-256", "Nothing was changed"]);
    assert_eq!(image.tree(), before);

    // Without `--checksums`, a binary that is given explicitly is accepted.
    image.install(&format!("--binary {binary}")).printed();

    fs::write(&sums, "0123 *quorate.tar.gz\n").unwrap();
    image.install(&args).refused(65, &["no line for quorate"]);
}

#[test]
fn a_binary_that_fails_to_run_or_rejects_node_yaml_is_not_installed() {
    let image = Image::new();
    image.install("--init none").printed();
    let settings = image.file("root/etc/quorate/node.yaml");
    fs::write(&settings, "id: alpha\n").unwrap();
    image.install("").printed();

    let other = image.file("other");
    for (text, message) in [
        ("#!/bin/sh\nexit 1\n", "does not run here"),
        ("#!/bin/sh\necho something else\n", "is not a quorate binary"),
        ("#!/bin/sh\n[ $1 = version ] && echo quorate 9\n", "rejects this node"),
    ] {
        write_program(Path::new(&other), text);
        let before = image.tree();
        image.install(&format!("--binary {other}")).refused(1, &[message]);
        assert_eq!(image.tree(), before, "{message}");
    }

    fs::write(&settings, "id: alpha\nlisten_too: 1\n").unwrap();
    image.install("").refused(1, &["rejects this node", "listen_too"]);
}

#[test]
fn a_symlink_that_leads_out_of_the_destination_directory_is_rejected() {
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
fn uninstall_keeps_settings_and_state_unless_purge_is_given() {
    let image = Image::new();
    image.install("--init openrc").printed();
    fs::write(image.file("root/etc/quorate/node.yaml"), "id: alpha\n").unwrap();
    fs::write(image.file("root/var/lib/quorate/state"), "votes").unwrap();
    fs::write(image.file("root/etc/conf.d/quorate"), "quorate_user=shop\n").unwrap();
    image.install("").printed();

    let output = image.install("--uninstall").printed();
    assert!(output.contains("keeping"), "{output}");
    assert!(!Path::new(&image.file("root/usr/local/bin")).exists(), "{output}");
    for kept in ["etc/quorate/node.yaml", "var/lib/quorate/state", "etc/conf.d/quorate"] {
        assert!(Path::new(&image.file(&format!("root/{kept}"))).exists(), "{kept}: {output}");
    }

    image.install("").printed();
    let settings = fs::read_to_string(image.file("root/etc/conf.d/quorate")).unwrap();
    assert_eq!(settings, "quorate_user=shop\n", "the administrator's settings are preserved");

    let output = image.install("--uninstall --purge").printed();
    for gone in ["etc/quorate", "var/lib/quorate", "etc/conf.d/quorate"] {
        let path = image.file("root/") + gone;
        assert!(output.contains(&format!("removing {path}")));
    }
    assert_eq!(fs::read_dir(image.file("root")).unwrap().count(), 0, "{output}");

    let output = image.install("--uninstall").printed();
    assert!(output.contains("nothing is installed"), "{output}");
}

#[test]
fn invalid_arguments_are_rejected_and_install_nothing() {
    let image = Image::new();
    for (args, message) in [
        ("--prefix /opt", "unknown option"),
        ("--init upstart", "openrc, runit, systemd or none"),
        ("--user a:b", "not a valid user name"),
        ("--user", "needs a value"),
        ("--wait soon", "not a number of seconds"),
        ("--purge", "requires --uninstall"),
    ] {
        image.install(args).refused(2, &[message]);
    }

    image.install("--binary /nonexistent").refused(66, &["does not exist"]);
    assert_eq!(fs::read_dir(image.file("root")).unwrap().count(), 0);

    let help = image.install("--help").printed();
    assert!(help.starts_with("Installs, upgrades, repairs") && help.contains("77 needs root"));
}
