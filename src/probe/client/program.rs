//! Runs a command of cluster.yaml, if node.yaml allows it, as the user that node.yaml names.
//! Permission to edit the document must not be permission to run any code.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_config::settings::command_policy::CommandPolicy;
use quorate_config::settings::users;
use quorate_config::wire::environment::PATH;
use quorate_node::probes::command::ProbeCommand;
use quorate_node::probes::files::system_file;
use quorate_protocol::text::program_name;
use quorate_supervisor::oneshot::Ran;
use quorate_system::account::Account;
use quorate_system::installation::with_paths;
use quorate_system::poll::Deadline;
use quorate_system::trusted_path;

use super::context::{ProbeContext, within};

/// Plugins whose arguments can name a program to run, or a file to print or write, or reach a
/// shell or another tool's options.
const UNSAFE_PLUGINS: &str = "negate urlize remove_perfdata check_by_ssh check_multi check_apt \
    check_log check_logfiles check_dig check_curl check_ssl_cert check_oracle check_rpc \
    check_breeze check_wave check_disk_smb";
/// Options that read a file, also if abbreviated: `--extra-opts` of all plugins,
/// and `--input-file` of `check_procs`.
const UNSAFE_OPTIONS: [&str; 2] = ["--extra-opts", "--input-file"];

/// Runs `argv` with `PATH` and `environment` only.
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

/// Whether [`run`] would start `argv`.
pub fn is_permitted(context: &ProbeContext, argv: &[String]) -> Result<(), String> {
    permit(&context.policy, argv)?;
    account(&context.policy.user).map(drop)
}

/// Whether `policy` allows this command now.
pub fn permit(policy: &CommandPolicy, argv: &[String]) -> Result<(), String> {
    let (program, arguments) = argv.split_first().ok_or("the command is empty")?;
    let path = Path::new(program);
    let name = program_name(program);
    let allowed: Vec<_> = policy.commands.iter().map(PathBuf::from).collect();
    let real = within(path, &allowed).ok_or_else(|| {
        format!("{name} is not allowed on the node; add it to `checks.commands` in node.yaml")
    })?;
    let real = real.map_err(|error| format!("{name}: {error}; install it on the node"))?;
    let is_unsafe = |name| path.ends_with(name) || real.ends_with(name);
    let is_dangerous = (!arguments.is_empty() && UNSAFE_PLUGINS.split(' ').any(is_unsafe))
        || arguments.iter().any(|argument| is_unsafe_argument(argument));
    if is_dangerous && !policy.commands.contains(program) {
        return Err(format!(
            "{name} could run code or read files with such arguments; call it from a script, \
             or add its full path to `checks.commands` in node.yaml"
        ));
    }
    trusted_path::check(path).map_err(|untrusted| untrusted.to_string())
}

fn is_unsafe_argument(argument: &str) -> bool {
    let name = argument.split('=').next().unwrap_or_default();
    let is_meant =
        |option: &&str| name.starts_with(option) || (name.len() > 2 && option.starts_with(name));
    UNSAFE_OPTIONS.iter().any(is_meant) || argument.contains('`') || argument.contains("$(")
}

/// The account of `user`, if this process can run programs under it.
pub fn account(user: &str) -> Result<Account, String> {
    let passwd = system_file(Path::new("/etc/passwd")).map_err(|error| error.message)?;
    let (uid, gid) = users::ids_of(&passwd, user).ok_or_else(|| {
        format!("/etc/passwd has no user {user}; correct `checks.user` in node.yaml")
    })?;
    let account = Account { uid, gid };
    match rustix::process::geteuid().as_raw() {
        _ if account.is_available() => Ok(account),
        0 => Err(format!(
            "cannot run commands as {user} without CAP_SETUID and CAP_SETGID; under systemd, \
             install the drop-in checks.conf: see {}",
            with_paths("checks.md")
        )),
        own => Err(format!(
            "only root can run commands as {user}; to run them as the daemon's user, write \
             `checks: {{user: {own}}}` in node.yaml"
        )),
    }
}
