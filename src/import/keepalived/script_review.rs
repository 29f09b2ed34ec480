//! Reads the scripts that keepalived.conf names, and those that they run, to find the ones that
//! need keepalived. Nothing is executed, and no note quotes a script: it may contain passwords.
//!
//! There are too many ways to stop or query a daemon to list them, but each has to identify the
//! daemon: by its name, by one of its files, or as the parent process. So every such reference
//! counts, except in comments and messages.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_config::wire::environment::PATH;

use super::shell::{Callee, Language, ShellVariables, SimpleCommand, file_name, is_among};
use super::syntax::Directive;

const SCRIPT_BYTES_MAX: u64 = 256 << 10;
/// For one line of keepalived.conf.
const SCRIPTS_MAX: usize = 64;
const INLINE_DEPTH_MAX: usize = 4;
/// The keywords of keepalived.conf(5) whose first argument is a command line.
const KEYWORDS: &str = "script notify notify_master notify_backup notify_fault notify_stop \
    notify_deleted notify_master_rx_lower_pri notify_up notify_down quorum_up quorum_down \
    misc_path startup_script shutdown_script notify_fifo_script vrrp_notify_fifo_script \
    lvs_notify_fifo_script";
/// The programs of the distribution. What they call is not followed.
const SYSTEM_FOLDERS: [&str; 6] = ["/bin", "/sbin", "/lib", "/usr/bin", "/usr/sbin", "/usr/lib"];

/// The warnings about all scripts of `file`.
pub(super) fn warnings(file: &Directive) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut reviewed = BTreeSet::new();
    for line in file.descendants() {
        if is_among(line.keyword(), KEYWORDS) && reviewed.insert(&line.words) {
            let found = ScriptReview::of(line).into_iter();
            warnings.extend(found.map(|text| format!("{}: warning: {text}", line.place)));
        }
    }
    warnings
}

#[derive(Default)]
struct ScriptReview {
    /// Each with the language of its interpreter; none if it is executed directly.
    pending: VecDeque<(PathBuf, Option<Language>)>,
    seen: BTreeSet<PathBuf>,
    variables: ShellVariables,
    /// The places that refer to keepalived.
    references: Vec<String>,
    warnings: Vec<String>,
}

/// A line of a script, or a command in keepalived.conf.
struct Origin<'a> {
    place: String,
    folder: &'a Path,
    language: Language,
}

impl ScriptReview {
    fn of(line: &Directive) -> Vec<String> {
        let mut review = Self::default();
        let place = "this command".to_owned();
        let folder = Path::new("/");
        review.scan_line(line.word(1), &Origin { place, folder, language: Language::Shell }, 0);
        review.examine_program(line);
        for _ in 0..SCRIPTS_MAX {
            let Some((path, language)) = review.pending.pop_front() else { break };
            if let Err(error) = review.scan_file(&path, language) {
                review.unread(&path.display().to_string(), &error.to_string());
            }
        }
        if let Some((path, _)) = review.pending.pop_front() {
            let why = format!("the command runs more than {SCRIPTS_MAX} files");
            review.unread(&path.display().to_string(), &why);
        }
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

    /// keepalived disables a script that it cannot execute, and passes one without `#!` to the
    /// shell (`check_script_secure` in its notify.c; seen with 2.2.7).
    fn examine_program(&mut self, line: &Directive) {
        let words = super::syntax::words(line.word(1));
        let Some(program) = words.first() else { return };
        let Some(path) = locate(program, Path::new("/")) else {
            if !program.contains(['/', '=']) && super::scripts::probe(line.word(1)).is_none() {
                self.unread(program, "it is not in PATH");
            }
            return;
        };
        // `scan_file` reports a file that cannot be read.
        let Ok(start) = read(&path, 16) else { return };
        // keepalived 2.2.7 executes the resolved path. On Debian, `pidof` is a link to killall5.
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
        } else if !start.starts_with(b"#!") && !start.contains(&0) {
            self.warnings.push(format!("{program} needs a first line such as `#!/bin/sh`"));
        }
    }

    fn unread(&mut self, what: &str, why: &str) {
        self.warnings.push(format!(
            "cannot read {what}: {why}. Check that it exists on each node, and does not need a \
             running keepalived"
        ));
    }

    fn scan_file(&mut self, path: &Path, interpreter: Option<Language>) -> io::Result<()> {
        let bytes = read(path, SCRIPT_BYTES_MAX + 1)?;
        if bytes.contains(&0) {
            return if is_of_system(path) { Ok(()) } else { Err(io::Error::other("it is binary")) };
        }
        let text = String::from_utf8_lossy(&bytes);
        let shebang = text.lines().next().and_then(|line| line.strip_prefix("#!"));
        let own = shebang.map(|line| {
            line.split_whitespace().find_map(Language::of_interpreter).unwrap_or(Language::Other)
        });
        let language = interpreter.or(own).unwrap_or(Language::Shell);
        let folder = path.parent().unwrap_or(path);
        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            let mut line = line.to_owned();
            while line.ends_with('\\') && !line.trim_start().starts_with('#') {
                line.pop();
                line.push_str(lines.next().map_or("", |next| next.0));
            }
            let place = format!("{}:{number}", path.display());
            self.scan_line(&line, &Origin { place, folder, language }, 0);
        }
        if bytes.len() as u64 > SCRIPT_BYTES_MAX {
            return Err(io::Error::other("it is larger than 256 KiB"));
        }
        Ok(())
    }

    fn scan_line(&mut self, line: &str, origin: &Origin<'_>, depth: usize) {
        let commands = self.variables.commands(line, origin.folder);
        let runs_input = commands.iter().map(SimpleCommand::program).any(|program| {
            Language::of_interpreter(program).is_some() || is_among(program, "xargs at eval ssh")
        });
        for command in &commands {
            let is_message = !runs_input && is_among(command.program(), "echo printf logger mail");
            // The target of a redirection is no part of a message.
            let words = command.words.iter().skip_while(|it| is_message && !it.starts_with('>'));
            for token in words.flat_map(|word| tokens(word)) {
                let script = Some(&token).filter(|it| it.contains(['/', '.']));
                let script = script.and_then(|it| locate(it, origin.folder));
                if refers_to_keepalived(&token) {
                    self.references.push(origin.place.clone());
                } else if let Some(path) = script.filter(|it| !is_of_system(it) && is_script(it)) {
                    // Any program may run its argument, as `flock` and `su -c` do.
                    self.enqueue(path, None);
                }
            }
            match origin.language {
                _ if is_of_system(origin.folder) => {}
                Language::Shell => self.follow_call(command, origin, depth),
                Language::Other => self.follow_import(command, origin.folder),
            }
        }
    }

    fn follow_call(&mut self, command: &SimpleCommand, origin: &Origin<'_>, depth: usize) {
        let (name, language) = match command.callee() {
            Some(Callee::Inline(line)) if depth < INLINE_DEPTH_MAX => {
                return self.scan_line(line, origin, depth + 1);
            }
            Some(Callee::Inline(_)) | None => return,
            Some(Callee::Program(name)) => (name, None),
            Some(Callee::Script(name, language)) => (name, Some(language)),
        };
        if refers_to_keepalived(name) {
            return;
        }
        match locate(name, origin.folder) {
            Some(path) => self.enqueue(path, language),
            None if name.starts_with('/') && !name.contains('$') => {
                self.enqueue(name.into(), language);
            }
            None if language.is_some() || name.starts_with(['$', '.', '~', '/']) => {
                let why = "its path is known only at run time";
                self.unread(&format!("the file that {} runs", origin.place), why);
            }
            // A function, a built-in command, or text.
            None => {}
        }
    }

    /// Follows Python's modules beside the script.
    fn follow_import(&mut self, command: &SimpleCommand, folder: &Path) {
        if is_among(command.program(), "import from") {
            let modules = command.words.iter().flat_map(|word| word.split(','));
            let paths = modules.map(|name| folder.join(name.replace('.', "/") + ".py"));
            paths.filter(|it| it.is_file()).for_each(|it| self.enqueue(it, Some(Language::Other)));
        }
    }

    fn enqueue(&mut self, path: PathBuf, language: Option<Language>) {
        if self.seen.insert(path.canonicalize().unwrap_or_else(|_| path.clone())) {
            self.pending.push_back((path, language));
        }
    }
}

/// The names and paths in `word`, without the variables that it assigns.
fn tokens(word: &str) -> Vec<String> {
    // `grep [k]eepalived` is the idiom for not finding grep itself.
    let word = word.replace(['[', ']', '{', '}'], "");
    let is_separator = |c: char| !c.is_alphanumeric() && !"_-./@$".contains(c);
    let parts = word.split_inclusive(is_separator).filter(|part| !part.ends_with('='));
    parts.map(|part| part.trim_end_matches(is_separator).to_owned()).collect()
}

fn refers_to_keepalived(token: &str) -> bool {
    let token = token.to_ascii_lowercase();
    let name = file_name(&token);
    let (stem, extension) = name.split_once(['.', '@']).unwrap_or((name, ""));
    if is_among(extension, "log sh py") {
        return false;
    }
    // vrrp.pid belongs to its child process, and vrrp.51 is the interface of `use_vmac`.
    let is_of_vrrp = stem == "vrrp" && (extension == "pid" || extension.parse::<u8>().is_ok());
    let is_named = if token.contains('/') {
        // People keep their own files in /etc/keepalived, and name them after keepalived.
        stem == "keepalived" && token != "/etc/keepalived" && !Path::new(&token).is_dir()
            || token.contains("run/keepalived/")
    } else {
        // `pkill` accepts a part of the name.
        name.contains("keepalived") && !name.starts_with('$') || name == "keepalive"
    };
    is_named || is_of_vrrp || name == "$ppid" || name.ends_with("getppid")
}

/// The file that a script in `folder` means by `name`.
fn locate(name: &str, folder: &Path) -> Option<PathBuf> {
    let mut folders = Vec::new();
    if !name.contains('/') {
        folders.extend(PATH.split(':').map(Path::new));
    }
    folders.push(folder);
    folders.iter().map(|it| it.join(name)).find(|path| path.is_file())
}

fn is_of_system(path: &Path) -> bool {
    SYSTEM_FOLDERS.iter().any(|folder| path.starts_with(folder))
}

fn is_script(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "sh") || read(path, 2).is_ok_and(|it| it == b"#!")
}

fn is_executable(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|it| it.mode() & 0o111 != 0)
}

/// The start of a file. Pipes, devices and the files of /proc, which have no size, could block.
fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let metadata = fs::metadata(path)?;
    let mut bytes = Vec::new();
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path)?.take(bytes_max.min(metadata.len())).read_to_end(&mut bytes)?;
    Ok(bytes)
}
