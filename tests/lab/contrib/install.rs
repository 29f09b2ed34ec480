//! Tests contrib/install for each service manager, under another shell, and as another user.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::support::command::{QUORATE, run};
use crate::support::installing::Image;
use crate::support::skipping::skip;

/// The service files that the installer must create for each service manager.
const SERVICES: [(&str, &[&str]); 4] = [
    ("openrc", &["etc/init.d/quorate", "etc/conf.d/quorate"]),
    ("runit", &["etc/sv/quorate/run", "etc/sv/quorate/conf", "etc/sv/quorate/log/run"]),
    ("systemd", &["etc/systemd/system/quorate.service"]),
    ("none", &[]),
];

#[test]
fn installing_into_a_directory_and_uninstalling_leaves_nothing_for_any_user_or_shell() {
    for (init, files) in SERVICES {
        installs_and_uninstalls(&Image::new(), init, files);
    }

    // Repeat the test with busybox's shell, and then as an unprivileged user.
    let (init, files) = SERVICES[0];
    for prefix in [["env", "busybox", "ash"], ["unshare", "--user", "sh"]] {
        let outcome = run(&[], [&prefix[..], &["-c", "true"]].concat());
        match outcome.code {
            0 => installs_and_uninstalls(&Image::by(&prefix), init, files),
            _ => skip(&format!("{prefix:?} does not work here: {}", outcome.stderr)),
        }
    }
}

/// Installs quorate into `image` for the service manager `init`, verifies the installed `files`,
/// and purges it again.
fn installs_and_uninstalls(image: &Image, init: &str, files: &[&str]) {
    let before = image.tree();
    let printed = image.install(&format!("--init {init} --dry-run")).printed();
    assert!(printed.contains("usr/local/bin/quorate"), "{printed}");
    assert_eq!(image.tree(), before, "a dry run writes nothing: {printed}");

    image.install(&format!("--init {init}")).printed();
    let program = image.file("root/usr/local/bin/quorate");
    assert_eq!(fs::read(&program).unwrap(), fs::read(image.file("release/quorate")).unwrap());
    assert_eq!(fs::metadata(&program).unwrap().mode() & 0o7777, 0o755);
    let state = fs::metadata(image.file("root/var/lib/quorate")).unwrap();
    assert_eq!(state.mode() & 0o7777, 0o700);

    // The installed service files must equal those that the program generates.
    let generated_root = image.file("kit");
    for file in files {
        run(&[], [QUORATE, "init-files", init, "--root", &generated_root]).printed();
        let installed = fs::read(image.file(&format!("root/{file}"))).unwrap();
        assert_eq!(installed, fs::read(Path::new(&generated_root).join(file)).unwrap(), "{file}");
    }
    if !files.is_empty() {
        fs::remove_dir_all(generated_root).unwrap();
    }

    let installed = image.tree();
    let printed = image.install("").printed();
    assert_eq!(image.tree(), installed, "a second installation writes nothing: {printed}");

    image.install("--uninstall --purge").printed();
    assert_eq!(image.tree(), before, "{init} {:?}", image.prefix);
}
