//! `quorate init-files` prints or installs the files with which OpenRC, runit or systemd runs the
//! daemon. It also provides an example systemd unit for a program that runs only on the master.
//!
//! The files are embedded from contrib at build time. The command starts no service, and never
//! overwrites settings that the administrator has changed.

use std::path::Path;
use std::{fs, io};

use quorate_settings::paths::SYSTEM_CONFIG;
use quorate_system::failure::{Exit, Failure};
use quorate_system::{atomic_file, installation};
use rustix::fs::Mode;

use crate::args::Args;
use crate::command::CommandGroup::Run;
use crate::command::{CommandSpec, OUTPUT_FAILED, Operand, Parsed, action, option, spec};
use crate::terminal::console::{Console, Outcome};

/// The default path of the quorate binary, where `contrib/install` puts it. The embedded init files
/// contain this path. It is replaced by the binary's actual path when the files are printed or
/// written.
const BINARY: &str = "/usr/local/bin/quorate";

/// An init system, with the files that make it run quorate.
struct ServiceManager {
    name: &'static str,
    files: &'static [InitFile],
    /// The command that the user should run next to activate the files.
    next: &'static str,
}

struct InitFile {
    /// The file's path, relative to the root directory.
    path: &'static str,
    mode: u32,
    text: &'static str,
    owner: Owner,
}

/// Who may change an installed file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Owner {
    /// The file belongs to quorate, and is overwritten by each installation.
    Program,
    /// The administrator may edit the file, so a modified file is not overwritten.
    Admin,
}

/// The files for each supported service manager. The entry `run` is not a service manager. It holds
/// the example systemd unit for `quorate run`.
const SERVICE_MANAGERS: &[ServiceManager] = &[
    ServiceManager {
        name: "openrc",
        files: &[
            program("etc/init.d/quorate", include_str!("../embedded/openrc/quorate")),
            program(
                "etc/init.d/quorate-services",
                include_str!("../embedded/openrc/quorate-services"),
            ),
            settings("etc/conf.d/quorate", include_str!("../embedded/openrc/quorate.confd")),
            settings("etc/logrotate.d/quorate", include_str!("../embedded/openrc/logrotate")),
        ],
        next: "rc-update add quorate default && rc-service quorate start",
    },
    ServiceManager {
        name: "runit",
        files: &[
            program("etc/sv/quorate/run", include_str!("../embedded/runit/run")),
            program("etc/sv/quorate/finish", include_str!("../embedded/runit/finish")),
            program("etc/sv/quorate/check", include_str!("../embedded/runit/check")),
            program("etc/sv/quorate/control/h", include_str!("../embedded/runit/control/h")),
            program("etc/sv/quorate/control/t", include_str!("../embedded/runit/control/t")),
            program("etc/sv/quorate/log/run", include_str!("../embedded/runit/log/run")),
            settings("etc/sv/quorate/conf", include_str!("../embedded/runit/conf")),
            program("etc/sv/quorate-services/run", include_str!("../embedded/runit/services/run")),
            program(
                "etc/sv/quorate-services/log/run",
                include_str!("../embedded/runit/services/log/run"),
            ),
            program(
                "etc/runit/shutdown.d/05-quorate.sh",
                include_str!("../embedded/runit/shutdown"),
            ),
        ],
        next: "ln -s /etc/sv/quorate into the service directory: /etc/service or /var/service",
    },
    ServiceManager {
        name: "systemd",
        files: &[
            InitFile {
                mode: 0o644,
                ..program(
                    "etc/systemd/system/quorate.service",
                    include_str!("../embedded/systemd/quorate.service"),
                )
            },
            InitFile {
                mode: 0o644,
                ..program(
                    "etc/systemd/system/quorate-services.service",
                    include_str!("../embedded/systemd/quorate-services.service"),
                )
            },
        ],
        next: "systemctl daemon-reload && systemctl enable --now quorate",
    },
    ServiceManager {
        name: "run",
        files: &[InitFile {
            mode: 0o644,
            ..settings(
                "etc/systemd/system/shop.service",
                include_str!("../embedded/systemd/run.service"),
            )
        }],
        next: "name your program in ExecStart=, then: systemctl enable --now shop",
    },
];

/// Describes an executable file that each installation overwrites.
const fn program(path: &'static str, text: &'static str) -> InitFile {
    InitFile { path, mode: 0o755, text, owner: Owner::Program }
}

/// Describes a settings file that the administrator may edit.
const fn settings(path: &'static str, text: &'static str) -> InitFile {
    InitFile { path, mode: 0o644, text, owner: Owner::Admin }
}

pub(super) const INIT_FILES: CommandSpec = CommandSpec {
    operand: Operand::One("openrc|runit|systemd|run"),
    flags: &[
        option("root", "DIR", "write the files below DIR; / is this machine"),
        option("binary", "PATH", "path of quorate (default: where it is installed)"),
    ],
    about: "Prints the init files with which systemd, OpenRC or runit runs the daemon and\n\
            the service runner. With --root, writes the files below DIR, and prints each\n\
            path. Settings that you have changed (/etc/conf.d/quorate,\n\
            /etc/logrotate.d/quorate, /etc/sv/quorate/conf) are not overwritten.\n\
            Nothing is started.\n\
            See install-reference.md.\n\n\
            With `run`, prints or writes an example of a systemd unit that runs your own\n\
            program on the master only. Copy that unit, and adapt the copy. For runit and\n\
            OpenRC, see the examples in hooks.md.",
    exits: &[(73, "a file cannot be created"), OUTPUT_FAILED, (77, "permission denied below DIR")],
    examples: "quorate init-files systemd --root /\n\
               quorate init-files openrc  # only prints the files",
    ..spec("init-files", Run, "print or write files for systemd, OpenRC or runit", parse)
};

fn parse(args: &mut Args) -> Parsed {
    let word = args.operands.pop().unwrap_or_default();
    let manager = SERVICE_MANAGERS.iter().find(|manager| word == manager.name);
    let manager = manager.ok_or_else(|| {
        let choices = "openrc, runit or systemd, or run for a program of yours";
        args.error(format!("name an init system: {choices}"))
    })?;

    let binary = args.text("binary")?;
    if let Some(path) = binary.as_ref().filter(|path| !is_plain(path)) {
        return Err(args.error(format!(
            "--binary {path}: use an absolute path of letters, digits and . _ + - only, because it \
             becomes part of scripts"
        )));
    }
    let root = args.path("root")?;

    action(move |_, console| print_or_install(manager, binary, root.as_deref(), console))
}

/// Prints the files of `manager`, or installs them below `root`. `binary` is the value of
/// `--binary`.
fn print_or_install(
    manager: &ServiceManager,
    binary: Option<String>,
    root: Option<&Path>,
    console: &mut Console<'_>,
) -> Outcome {
    let binary = binary.or_else(installed_binary);

    let is_for_this_machine = root.is_none_or(|root| root == Path::new("/"));
    if is_for_this_machine && let Some(warning) = warning(manager, binary.as_deref()) {
        console.note(&format!(
            "{warning}: install quorate with contrib/install, or name its place with --binary"
        ));
    }

    let binary = binary.as_deref().unwrap_or(BINARY);
    let text_of = |file: &InitFile| file.text.replace(BINARY, binary);

    // Without `--root`, the files are only printed.
    let Some(root) = root else {
        let texts = manager
            .files
            .iter()
            .map(|file| format!("# /{}, mode {:o}\n{}", file.path, file.mode, text_of(file)));
        return console.print(&texts.collect::<Vec<_>>().join("\n")).map(|()| Exit::Done);
    };

    // Set the umask to 022, so that all users can read the directories that are created below.
    rustix::process::umask(Mode::WGRP | Mode::WOTH);
    for file in manager.files {
        let path = root.join(file.path);
        match install_file(&path, file, &text_of(file)) {
            Ok(Installed::Written) => console.print(&format!("{}\n", path.display()))?,
            Ok(Installed::Kept) => {
                console.note(&format!("{}: modified, so it is kept", path.display()));
            }
            Err(error) => return Err(cannot_write(&path, &error)),
        }
    }

    if is_for_this_machine {
        // A machine without a node.yaml cannot start the daemon yet, so suggest `init` or `join` as
        // the next step instead of the service manager's start command.
        let needs_setup = manager.name != "run" && !Path::new(SYSTEM_CONFIG).exists();
        let setup = "`quorate init --cluster NAME --start`, or `quorate join TOKEN --start`";
        console.note(&format!("next: {}", if needs_setup { setup } else { manager.next }));
    }
    Ok(Exit::Done)
}

/// Returns the path of the installed quorate binary, if it is known and can be used in a script.
fn installed_binary() -> Option<String> {
    let path = installation::program()?.into_os_string().into_string().ok()?;
    is_plain(&path).then_some(path)
}

/// Returns a warning if the init files may be unable to start quorate. `binary` is the path of the
/// quorate binary, if it is known.
fn warning(manager: &ServiceManager, binary: Option<&str>) -> Option<String> {
    let Some(binary) = binary else {
        return Some(format!("the files name {BINARY}, which is not this program"));
    };

    // The unit's `ProtectHome=` and `PrivateTmp=` settings hide these directories
    // (systemd.exec(5)).
    let hidden = ["/home", "/root", "/tmp", "/var/tmp"];
    let is_hidden =
        manager.name == "systemd" && hidden.iter().any(|top| Path::new(binary).starts_with(top));
    is_hidden.then(|| format!("the unit's sandbox hides {binary}"))
}

/// Returns whether `path` is absolute and can be inserted into a script without quoting.
fn is_plain(path: &str) -> bool {
    path.starts_with('/') && path.chars().all(|c| c.is_ascii_alphanumeric() || "/._+-".contains(c))
}

/// The result of installing one file.
enum Installed {
    Written,
    /// The existing file was left alone, because the administrator has modified it.
    Kept,
}

/// Writes `text` to `path`, unless that is a settings file that the administrator has modified. The
/// file is replaced atomically, so that a service that starts meanwhile never reads a partial file.
fn install_file(path: &Path, file: &InitFile, text: &str) -> io::Result<Installed> {
    if file.owner == Owner::Admin && fs::exists(path)? && fs::read(path)? != text.as_bytes() {
        return Ok(Installed::Kept);
    }
    fs::create_dir_all(atomic_file::folder_of(path))?;
    atomic_file::replace(path, text.as_bytes(), file.mode)?;
    Ok(Installed::Written)
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
    let exit = if is_denied { Exit::Permission } else { Exit::CannotCreate };
    Failure::new(exit, format!("cannot write {}: {error}", path.display()))
}
