//! Entry point: runs the command line, and exits with its code.

use std::process::ExitCode;

fn main() -> ExitCode {
    quorate::assemble();
    ExitCode::from(quorate_cli::run(std::env::args_os().skip(1)))
}
