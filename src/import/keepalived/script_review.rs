//! Finds the scripts that depend on a running keepalived. It reads the scripts that keepalived.conf
//! names, and recursively the scripts that those run. Nothing is executed. The warnings never quote
//! a script, because it may contain passwords.
//!
//! There are too many ways to stop or query a daemon to list them all. But each of them has to
//! identify the daemon: by its name, by one of its files, or as the parent process. So every such
//! reference is reported, unless it is in a comment or a log message.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_wire::environment::PATH;

use super::shell::{Callee, Language, ShellVariables, SimpleCommand, file_name, is_among};
use super::syntax::Directive;

/// The maximum number of bytes of a script that are scanned.
const SCRIPT_BYTES_MAX: u64 = 256 << 10;
/// The maximum number of script files that are read for one line of keepalived.conf.
const SCRIPTS_MAX: usize = 64;
/// The maximum nesting depth of `sh -c` commands that is followed.
const INLINE_DEPTH_MAX: usize = 4;
/// The keywords of keepalived.conf(5) whose first argument is a command line.
const KEYWORDS: &str = "script notify notify_master notify_backup notify_fault notify_stop \
    notify_deleted notify_master_rx_lower_pri notify_up notify_down quorum_up quorum_down \
    misc_path startup_script shutdown_script notify_fifo_script vrrp_notify_fifo_script \
    lvs_notify_fifo_script";
/// The directories of the distribution's programs. A script in one of them is scanned, but the
/// programs that it calls are not.
const SYSTEM_FOLDERS: [&str; 6] = ["/bin", "/sbin", "/lib", "/usr/bin", "/usr/sbin", "/usr/lib"];

/// Returns the warnings about all scripts that `file`, a parsed keepalived.conf, refers to.
pub(super) fn warnings(file: &Directive) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut reviewed = BTreeSet::new();
    for line in file.descendants() {
        // A line that occurs several times, for example in several instances, is reviewed only
        // once.
        if is_among(line.keyword(), KEYWORDS) && reviewed.insert(&line.words) {
            let found = ScriptReview::of(line).into_iter();
            warnings.extend(found.map(|text| format!("{}: warning: {text}", line.place)));
        }
    }
    warnings
}

/// The state of the review of one command in keepalived.conf, and of the scripts that it runs.
#[derive(Default)]
struct ScriptReview {
    /// The scripts that have yet to be read. Each has the language of the interpreter that it is
    /// passed to, or `None` if it is executed directly.
    pending: VecDeque<(PathBuf, Option<Language>)>,
    /// The canonical paths of all scripts that were ever queued, so that none is read twice.
    seen: BTreeSet<PathBuf>,
    variables: ShellVariables,
    /// The locations, such as `FILE:LINE`, at which a script refers to keepalived.
    references: Vec<String>,
    warnings: Vec<String>,
}

/// Where a scanned line comes from: a script file, or a command in keepalived.conf.
struct Origin<'a> {
    /// The location for messages: `FILE:LINE`, or `this command`.
    place: String,
    /// The directory of the script, against which relative paths are resolved.
    folder: &'a Path,
    language: Language,
}

impl ScriptReview {
    /// Reviews the command in `line` and the scripts that it runs, and returns the warnings.
    fn of(line: &Directive) -> Vec<String> {
        let mut review = Self::default();
        let place = "this command".to_owned();
        let folder = Path::new("/");
        review.scan_line(line.word(1), &Origin { place, folder, language: Language::Shell }, 0);
        review.examine_program(line);

        // Work through the queue of scripts, which may grow while a script is scanned. Stop after
        // `SCRIPTS_MAX` files.
        for _ in 0..SCRIPTS_MAX {
            let Some((path, language)) = review.pending.pop_front() else { break };
            if let Err(error) = review.scan_file(&path, language) {
                review.warn_unreadable(&path.display().to_string(), &error.to_string());
            }
        }
        if let Some((path, _)) = review.pending.pop_front() {
            let why = format!("the command runs more than {SCRIPTS_MAX} files");
            review.warn_unreadable(&path.display().to_string(), &why);
        }

        // Choose the advice to give if the script refers to keepalived. The keyword that runs the
        // script shows what the script is for. `script` defines a health test. `notify_down`,
        // `quorum_down` and `misc_path` belong to keepalived's load balancer.
        let remedy = match line.keyword() {
            "script" => "Only the exit code counts here: make the script exit with 1 instead",
            "notify_down" | "quorum_down" | "misc_path" => "Give the service a `health` probe",
            _ => "Use `quorate step-down` and `quorate is-master` instead",
        };
        review.references.dedup();
        if !review.references.is_empty() {
            let places: Vec<_> = review.references.iter().map(String::as_str).take(3).collect();
            let more = if review.references.len() > places.len() { " and more" } else { "" };
            review.warnings.push(format!(
                "the script refers to keepalived itself ({}{more}). A script that stops keepalived \
                 no longer moves the address, and one that queries it gets a wrong answer. {remedy}",
                places.join(", ")
            ));
        }
        review.warnings
    }

    /// Warns if the program in `line` may behave differently under quorate than under keepalived.
    /// For example, keepalived ignores a script that is not executable, and passes a script without
    /// `#!` to the shell (`check_script_secure` in its notify.c; observed with 2.2.7). quorate does
    /// neither.
    fn examine_program(&mut self, line: &Directive) {
        let words = super::syntax::words(line.word(1));
        let Some(program) = words.first() else { return };
        let Some(path) = locate(program, Path::new("/")) else {
            // The program was not found. Warn about that, except in three cases:
            // - `program` contains `/`. It is a path, and `follow_call` reports missing paths.
            // - `program` contains `=`. It is a variable assignment and not a program.
            // - The command is converted into a built-in probe, which needs no program.
            if !program.contains(['/', '=']) && super::scripts::probe(line.word(1)).is_none() {
                self.warn_unreadable(program, "it is not in PATH");
            }
            return;
        };

        // A file that cannot be read is reported later, by `scan_file`.
        let Ok(first_bytes) = read(&path, 16) else { return };

        // Warn if the program is a symlink to a file with another name. keepalived 2.2.7 runs the
        // link's target, whereas quorate runs the link. Some programs behave according to the name
        // by which they are run. For example, `pidof` is a link to `killall5` on Debian.
        let target = path.canonicalize().unwrap_or_else(|_| path.clone()).display().to_string();
        let is_renamed = !file_name(&target).starts_with(file_name(program));
        if is_renamed && Language::of_interpreter(program).is_none() {
            self.warnings.push(format!(
                "{program} is a link, which keepalived may have run as {target}, with another \
                 result. Here the name in keepalived.conf counts"
            ));
        }

        if !is_executable(&path) {
            self.warnings.push(format!(
                "{program} is not executable, so keepalived ignored it. Here it fails: make it \
                 executable, or remove it from the service"
            ));
        } else if !first_bytes.starts_with(b"#!") && !is_binary(&first_bytes) {
            self.warnings.push(format!("{program} needs a first line such as `#!/bin/sh`"));
        }
    }

    fn warn_unreadable(&mut self, what: &str, why: &str) {
        self.warnings.push(format!(
            "cannot read {what}: {why}. Check that it exists on each node, and does not need a \
             running keepalived"
        ));
    }

    /// Scans all lines of the script at `path`. `interpreter` is the language of the interpreter
    /// that the script is passed to, if any.
    fn scan_file(&mut self, path: &Path, interpreter: Option<Language>) -> io::Result<()> {
        // Read one extra byte, to detect a script that is too large.
        let bytes = read(path, SCRIPT_BYTES_MAX + 1)?;
        // A binary cannot be reviewed. Warn about that, unless the binary is in a system directory
        // such as /usr/bin.
        if is_binary(&bytes) {
            return if is_of_system(path) { Ok(()) } else { Err(io::Error::other("it is binary")) };
        }

        let text = String::from_utf8_lossy(&bytes);
        let shebang = text.lines().next().and_then(|line| line.strip_prefix("#!"));
        let declared = shebang.map(|line| {
            line.split_whitespace().find_map(Language::of_interpreter).unwrap_or(Language::Other)
        });
        let language = interpreter.or(declared).unwrap_or(Language::Shell);

        let folder = path.parent().unwrap_or(path);
        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            let mut line = line.to_owned();
            // Join the lines that are continued with a backslash.
            while line.ends_with('\\') && !line.trim_start().starts_with('#') {
                line.pop();
                line.push_str(lines.next().map_or("", |(next, _)| next));
            }
            let place = format!("{}:{number}", path.display());
            self.scan_line(&line, &Origin { place, folder, language }, 0);
        }

        if bytes.len() as u64 > SCRIPT_BYTES_MAX {
            return Err(io::Error::other("it is larger than 256 KiB"));
        }
        Ok(())
    }

    /// Records the references to keepalived in `line`, and queues the scripts that it runs. `depth`
    /// is the number of enclosing `sh -c` commands.
    fn scan_line(&mut self, line: &str, origin: &Origin<'_>, depth: usize) {
        let commands = self.variables.commands(line, origin.folder);
        // Whether the line has a program that executes its input, such as the `sh` in `echo CMD |
        // sh`. If so, the arguments of `echo` are code rather than a message, and must be scanned.
        let runs_input = commands.iter().map(SimpleCommand::program).any(|program| {
            Language::of_interpreter(program).is_some() || is_among(program, "xargs at eval ssh")
        });

        for command in &commands {
            let is_message = !runs_input && is_among(command.program(), "echo printf logger mail");
            // Do not scan the text of a message, such as the arguments of `echo`. Skip to the first
            // `>`, so that the name of an output file is still scanned.
            let words = command.words.iter().skip_while(|it| is_message && !it.starts_with('>'));
            for token in words.flat_map(|word| tokens(word)) {
                if refers_to_keepalived(&token) {
                    self.references.push(origin.place.clone());
                } else if let Some(path) = locate_user_script(&token, origin.folder) {
                    // Treat any argument that names a script as a call, because programs such as
                    // `flock` and `su -c` run their arguments.
                    self.enqueue(path, None);
                }
            }

            match origin.language {
                // If the script is in a system directory such as /usr/bin, do not review the
                // programs that it calls.
                _ if is_of_system(origin.folder) => {}
                Language::Shell => self.follow_call(command, origin, depth),
                Language::Other => self.follow_import(command, origin.folder),
            }
        }
    }

    /// Queues the file that a shell command runs, or scans the command string of `sh -c`.
    fn follow_call(&mut self, command: &SimpleCommand, origin: &Origin<'_>, depth: usize) {
        let (name, language) = match command.callee() {
            Some(Callee::Inline(line)) if depth < INLINE_DEPTH_MAX => {
                return self.scan_line(line, origin, depth + 1);
            }
            Some(Callee::Inline(_)) | None => return,
            Some(Callee::Program(name)) => (name, None),
            Some(Callee::Script(name, language)) => (name, Some(language)),
        };
        // The keepalived daemon is not a script, so do not queue it. `scan_line` has already
        // recorded this reference to it.
        if refers_to_keepalived(name) {
            return;
        }

        match locate(name, origin.folder) {
            Some(path) => self.enqueue(path, language),
            // The file is missing. Queue it anyway, so that the failure to read it is reported.
            None if name.starts_with('/') && !name.contains('$') => {
                self.enqueue(name.into(), language);
            }
            // The name refers to a file, but the file cannot be located, because its path depends
            // on a variable or on the working directory.
            None if language.is_some() || name.starts_with(['$', '.', '~', '/']) => {
                let why = "its path is known only at run time";
                self.warn_unreadable(&format!("the file that {} runs", origin.place), why);
            }
            // The name is a shell function, a built-in command, or just text.
            None => {}
        }
    }

    /// Queues the Python modules that `command` imports from the script's own directory.
    fn follow_import(&mut self, command: &SimpleCommand, folder: &Path) {
        if is_among(command.program(), "import from") {
            let modules = command.words.iter().flat_map(|word| word.split(','));
            let paths = modules.map(|name| folder.join(name.replace('.', "/") + ".py"));
            for path in paths.filter(|it| it.is_file()) {
                self.enqueue(path, Some(Language::Other));
            }
        }
    }

    /// Queues the script at `path`, unless it was queued before.
    fn enqueue(&mut self, path: PathBuf, language: Option<Language>) {
        if self.seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone())) {
            self.pending.push_back((path, language));
        }
    }
}

/// Splits the shell word `word` into the names and paths that it contains. In an assignment
/// `NAME=VALUE`, `NAME` is omitted.
fn tokens(word: &str) -> Vec<String> {
    // Remove brackets, so that `grep [k]eepalived` is recognized. That idiom keeps grep from
    // matching itself.
    let word = word.replace(['[', ']', '{', '}'], "");
    let is_separator = |c: char| !c.is_alphanumeric() && !"_-./@$".contains(c);
    let parts = word.split_inclusive(is_separator).filter(|part| !part.ends_with('='));
    parts.map(|part| part.trim_end_matches(is_separator).to_owned()).collect()
}

/// Whether `token` identifies the keepalived process: by its name, by one of its files, or as the
/// parent process.
fn refers_to_keepalived(token: &str) -> bool {
    let token = token.to_ascii_lowercase();
    let name = file_name(&token);
    let (stem, extension) = name.split_once(['.', '@']).unwrap_or((name, ""));
    // A file such as `keepalived.log` or `keepalived.sh` is not the daemon.
    if is_among(extension, "log sh py") {
        return false;
    }

    // `vrrp.pid` is the pid file of keepalived's child process. A name such as `vrrp.51` is an
    // interface that `use_vmac` creates.
    let is_of_vrrp = stem == "vrrp" && (extension == "pid" || extension.parse::<u8>().is_ok());
    let names_daemon = if token.contains('/') {
        // A path counts only if it names a file of the daemon itself, such as its executable or pid
        // file. Merely containing "keepalived" is not enough, because users keep their own scripts
        // in /etc/keepalived.
        let is_daemon_file =
            stem == "keepalived" && token != "/etc/keepalived" && !Path::new(&token).is_dir();
        is_daemon_file || token.contains("run/keepalived/")
    } else {
        // Any word that contains `keepalived` refers to the daemon, except a variable such as
        // `$keepalived_log`. The shorter word `keepalive` counts too, because `pkill keepalive`
        // also matches the daemon.
        let is_variable = name.starts_with('$');
        (name.contains("keepalived") && !is_variable) || name == "keepalive"
    };
    let names_parent = name == "$ppid" || name.ends_with("getppid");

    names_daemon || is_of_vrrp || names_parent
}

/// Finds the file that `name` refers to in a script that is in `folder`. A name without a slash is
/// first looked up in `PATH`.
fn locate(name: &str, folder: &Path) -> Option<PathBuf> {
    let mut folders = Vec::new();
    if !name.contains('/') {
        folders.extend(PATH.split(':').map(Path::new));
    }
    folders.push(folder);
    folders.iter().map(|it| it.join(name)).find(|path| path.is_file())
}

/// Returns the path of the script that `token` names, unless the script is in a system directory
/// such as /usr/bin. A token counts as a file name only if it contains a slash or a dot.
fn locate_user_script(token: &str, folder: &Path) -> Option<PathBuf> {
    if !token.contains(['/', '.']) {
        return None;
    }
    locate(token, folder).filter(|it| !is_of_system(it) && is_script(it))
}

/// Whether `bytes`, the start of a file, contain a NUL byte, which no script does.
fn is_binary(bytes: &[u8]) -> bool {
    bytes.contains(&0)
}

/// Whether `path` is in one of the directories of the distribution's programs.
fn is_of_system(path: &Path) -> bool {
    SYSTEM_FOLDERS.iter().any(|folder| path.starts_with(folder))
}

fn is_script(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "sh") || read(path, 2).is_ok_and(|it| it == b"#!")
}

fn is_executable(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| it.mode() & 0o111 != 0)
}

/// Reads at most `bytes_max` bytes from the start of a regular file.
///
/// This function must never block, so it rejects pipes and devices. It also reads no more than the
/// size that the file reports. That avoids blocking on special files in /proc, which report a size
/// of zero.
fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let metadata = fs::metadata(path)?;
    let mut bytes = Vec::new();
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }

    File::open(path)?.take(bytes_max.min(metadata.len())).read_to_end(&mut bytes)?;
    Ok(bytes)
}
