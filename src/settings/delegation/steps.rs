//! Writes the steps that replace a command which hands its work to a daemon.

use crate::command::{quoted, render, shell_word};

/// Sets `$now` to the options of `docker stop`. After a lost lease, a container gets no time to stop.
const STOP_TIME: &str = r#"[ "$QUORATE_STOP" = lost ] && now="-t 0";"#;
/// Succeeds if no container runs on this machine. Each has a shim of containerd as its parent
/// (core/runtime/v2/README.md of containerd), or `conmon` under Podman (conmon(8)).
const NO_CONTAINER_RUNS: &str = r#"! grep -qsE "^(containerd-shim|conmon)" /proc/[0-9]*/comm"#;

/// How containers are started, stopped and checked.
pub(super) struct ContainerScripts<'a> {
    pub(super) start: Vec<String>,
    /// Shell text, in which `"$@"` is the client with its options.
    pub(super) stop: String,
    /// Shell text like `stop`.
    pub(super) check: String,
    /// The directory in which the commands have to run.
    pub(super) dir: Option<&'a str>,
}

impl ContainerScripts<'_> {
    /// Returns the step for `client`. If its daemon `is_local`, the stop can succeed without that
    /// daemon, so that its failure moves the service.
    pub(super) fn step(&self, client: &[String], is_local: bool) -> String {
        let enter = self.dir.map(|dir| format!("cd {} || exit; ", shell_word(dir)));
        let in_shell = |script: &str, arguments: &[String]| {
            let script = format!("{}{script}", enter.as_deref().unwrap_or_default());
            [&["/bin/sh", "-c", &script, "sh"].map(str::to_owned), arguments].concat()
        };

        let start = if enter.is_some() {
            in_shell(r#"exec "$@""#, &self.start)
        } else {
            self.start.clone()
        };
        let otherwise = if is_local { format!(" || {NO_CONTAINER_RUNS}") } else { String::new() };
        let stop = in_shell(&format!("{STOP_TIME} {}{otherwise}", self.stop), client);
        script_step(&start, &stop, &in_shell(&self.check, client))
    }
}

pub(super) fn script_step(start: &[String], stop: &[String], check: &[String]) -> String {
    format!("{{start: {}, stop: {}, check: {}}}", render(start), render(stop), render(check))
}

pub(super) fn unit_steps(units: &[String]) -> String {
    let steps: Vec<_> = units.iter().map(|unit| format!("{{unit: {}}}", quoted(unit))).collect();
    if let [step] = &steps[..] { step.clone() } else { format!("[{}]", steps.join(", ")) }
}
