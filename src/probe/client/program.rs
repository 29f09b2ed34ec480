//! Runs a command that is given in cluster.yaml.
//!
//! The local node.yaml must allow the command, and names the user that runs it. Without this
//! restriction, permission to edit cluster.yaml would be permission to run arbitrary code.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_health::command::ProbeCommand;
use quorate_health::files::system_file;
use quorate_protocol::text::program_name;
use quorate_settings::command_policy::CommandPolicy;
use quorate_supervisor::oneshot::Ran;
use quorate_system::account::Account;
use quorate_system::installation::with_paths;
use quorate_system::poll::Deadline;
use quorate_system::{trusted_path, users};
use quorate_wire::environment::PATH;

use super::context::{ProbeContext, within};

/// Nagios plugins that are unsafe with arbitrary arguments. An argument could make them run a
/// program, or read or write a file. Some also pass their arguments on to a shell or another tool.
const UNSAFE_PLUGINS: &str = "negate urlize remove_perfdata check_by_ssh check_multi check_apt \
    check_log check_logfiles check_dig check_curl check_ssl_cert check_oracle check_rpc \
    check_breeze check_wave check_disk_smb";
/// Plugin options that read a file: `--extra-opts` of all plugins, and `--input-file` of
/// `check_procs`. Plugins also accept abbreviations such as `--extra`, which are just as unsafe.
const UNSAFE_OPTIONS: [&str; 2] = ["--extra-opts", "--input-file"];

/// Runs `argv`. Its environment contains only `PATH` and the variables in `environment`.
pub fn run(
    context: &ProbeContext,
    argv: &[String],
    environment: &[(String, String)],
    stdin: &[u8],
    timeout: Duration,
) -> Result<Ran, String> {
    permit(&context.policy, argv)?;
    let account = account(&context.policy.user)?;

    let environment = &[&[("PATH".into(), PATH.into())], environment].concat();
    let command = ProbeCommand { argv, environment, stdin, account: Some(account) };
    Ok(context.commands.run_until(command, Deadline::after(timeout)))
}

/// Checks that [`run`] would start `argv`, and otherwise returns the reason.
pub fn is_permitted(context: &ProbeContext, argv: &[String]) -> Result<(), String> {
    permit(&context.policy, argv)?;
    account(&context.policy.user).map(drop)
}

/// Checks that `policy` allows `argv`, and that the program's file can be trusted. The result
/// depends on the current state of the file system.
pub fn permit(policy: &CommandPolicy, argv: &[String]) -> Result<(), String> {
    let (program, arguments) = argv.split_first().ok_or("the command is empty")?;
    let path = Path::new(program);
    let name = program_name(program);

    // Resolve symbolic links, and check that the program lies within an allowed path.
    let allowed: Vec<_> = policy.commands.iter().map(PathBuf::from).collect();
    let real_path = within(path, &allowed, Path::canonicalize).ok_or_else(|| {
        format!("{name} is not allowed on the node; add it to `checks.commands` in node.yaml")
    })?;
    let real_path =
        real_path.map_err(|error| format!("{name}: {error}; install it on the node"))?;

    // A dangerous command is one whose arguments could make it run code or read files. The policy
    // must list such a program by its own path; listing its directory is not enough.
    let is_this_program = |plugin| path.ends_with(plugin) || real_path.ends_with(plugin);
    let is_unsafe_plugin = UNSAFE_PLUGINS.split(' ').any(is_this_program);
    let is_dangerous = (is_unsafe_plugin && !arguments.is_empty())
        || arguments.iter().any(|argument| is_unsafe_argument(argument));
    if is_dangerous && !policy.commands.contains(program) {
        return Err(format!(
            "{name} could run code or read files with such arguments; call it from a script, \
             or add its full path to `checks.commands` in node.yaml"
        ));
    }

    trusted_path::check(path).map_err(|untrusted| untrusted.to_string())
}

/// Returns whether `argument` is an unsafe option, or contains a shell's command substitution.
fn is_unsafe_argument(argument: &str) -> bool {
    let name = argument.split('=').next().unwrap_or_default();
    // `name` is unsafe if it starts with an unsafe option, or abbreviates one (such as `--extra`
    // for `--extra-opts`). A bare `--` is not an abbreviation.
    let matches_option =
        |option: &&str| name.starts_with(option) || (name.len() > 2 && option.starts_with(name));
    UNSAFE_OPTIONS.iter().any(matches_option) || argument.contains('`') || argument.contains("$(")
}

/// Returns the account of `user`, if this process is able to run programs as that user.
pub fn account(user: &str) -> Result<Account, String> {
    let passwd = system_file(Path::new("/etc/passwd")).map_err(|error| error.message)?;
    let (uid, gid) = users::ids_of(&passwd, user).ok_or_else(|| {
        format!("/etc/passwd has no user {user}; correct `checks.user` in node.yaml")
    })?;

    let account = Account { uid, gid };
    let own_uid = rustix::process::geteuid().as_raw();
    if account.is_available() {
        return Ok(account);
    }

    if own_uid == 0 {
        return Err(format!(
            "cannot run commands as {user} without CAP_SETUID and CAP_SETGID; under systemd, \
             install the drop-in checks.conf: see {}",
            with_paths("checks.md")
        ));
    }
    Err(format!(
        "only root can run commands as {user}; to run them as the daemon's user, write \
         `checks: {{user: {own_uid}}}` in node.yaml"
    ))
}
