//! The warning about an empty argument of `quorate serve`, as in `serve -- $WORKER` or
//! `address=$VIP` with an unset variable (R302).
//!
//! Such an argument counts as left out, so a deploy would end the program or its address unnoticed.
//! Earlier releases accept these command lines, which is why the daemon does not refuse them.

use quorate_settings::main_service;
use quorate_wire::codes::Code;
use quorate_wire::findings::Finding;

use crate::serve::ServeOptions;

/// Returns the warning for `node`, if its command line has an empty argument.
pub(crate) fn finding(options: &ServeOptions, node: &str) -> Option<Finding> {
    let (detail, omission) = match &options.main {
        Some(main) if !main.empty_arguments.is_empty() => {
            let arguments = main.empty_arguments.join(" ");
            (format!(": a value is missing in `{arguments}`"), "that key or list item")
        }
        None if options.has_empty_program => {
            (": nothing follows `--`, so that node runs no program".to_owned(), "the `--`")
        }
        Some(_) | None => return None,
    };

    let message = format!("quorate serve has an empty argument on {node}");
    let advice = format!("set the variable, or leave out {omission}; then restart the daemon");
    let finding = Finding::risk(Code::EmptyArgument, message, advice);
    Some(finding.with_detail(&detail).of(main_service::NAME))
}
