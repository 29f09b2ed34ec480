//! Arguments of the commands that run programs: `run` and `demo`.

use std::time::Duration;

use super::{
    Containment, DemoOptions, Ending, Preset, RunOptions, Show, Traces, Typed, UsageError,
    WaitLimit,
};
use crate::settings::suggest::{is_same, nearest};
use crate::wire::run_session::RunWhile;

/// `quorate demo`.
pub(super) fn demo(typed: &mut Typed) -> Result<DemoOptions, UsageError> {
    let nodes = match typed.text("nodes")? {
        None => 3,
        Some(text) => match text.parse() {
            Ok(nodes @ 1..=9) => nodes,
            Ok(_) | Err(_) => {
                return Err(typed.wrong(format!("--nodes {text}: must be a number from 1 to 9")));
            }
        },
    };
    let presets = [
        ("lan", Preset::Lan),
        ("default", Preset::Default),
        ("wan", Preset::Wan),
        ("auto", Preset::Auto),
    ];
    let timing = choice(typed, "timing", &presets)?;
    let show = if typed.has("once") { Show::Once } else { Show::Live };
    let traces = if typed.has("keep") { Traces::Kept } else { Traces::Removed };
    Ok(DemoOptions { nodes, show, timing, traces })
}

/// `quorate run`.
pub(super) fn run(typed: &mut Typed) -> Result<RunOptions, UsageError> {
    if typed.operands.is_empty() {
        return Err(typed.wrong("CMD is missing: quorate run [FLAG...] -- CMD".to_owned()));
    }
    let timeout = match (typed.has("wait"), typed.has("no-wait")) {
        (true, true) => {
            let both = "use either --wait or --no-wait";
            return Err(typed.wrong(both.to_owned()));
        }
        (true, false) => WaitLimit::Limited(typed.time("wait", Duration::ZERO)?),
        (false, true) => WaitLimit::None,
        (false, false) => WaitLimit::Endless,
    };
    let grace = match typed.has("grace") {
        true => Some(typed.time("grace", Duration::ZERO)?),
        false => None,
    };
    let role =
        choice(typed, "while", &[("master", RunWhile::Master), ("backup", RunWhile::Backup)])?;
    let containments = [("auto", Containment::Preferred), ("require", Containment::Required)];
    let containment = choice(typed, "contain", &containments)?;
    let ending = if typed.has("restart") { Ending::Restart } else { Ending::Leave };
    let cmd = std::mem::take(&mut typed.operands);
    Ok(RunOptions { role, timeout, grace, ending, containment, cmd })
}

/// The meaning of the word given for `flag`. The first of `choices` is the default.
pub(super) fn choice<T: Copy>(
    typed: &mut Typed,
    flag: &str,
    choices: &[(&str, T)],
) -> Result<T, UsageError> {
    let Some(word) = typed.text(flag)? else { return Ok(choices[0].1) };
    if let Some((_, meaning)) = choices.iter().find(|(known, _)| is_same(&word, known)) {
        return Ok(*meaning);
    }
    let known: Vec<&str> = choices.iter().map(|(known, _)| *known).collect();
    let (last, others) = known.split_last().expect("a flag has choices");
    let wrong = typed.wrong(format!("--{flag} {word}: must be {} or {last}", others.join(", ")));
    Err(UsageError { meant: nearest(&word, known).map(str::to_owned), ..wrong })
}
