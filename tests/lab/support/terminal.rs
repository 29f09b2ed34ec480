//! Answers the questions of a command, as a person at a terminal would.

/// A Python script that runs a command with a terminal as its standard input. When the command asks
/// for confirmation, the script runs a shell command and types its output as the answer.
///
/// The first argument is the shell command. The remaining arguments are the command to run.
pub(crate) const ANSWER: &str = r#"
import os, pty, subprocess, sys
keyboard, terminal = pty.openpty()
child = subprocess.Popen(sys.argv[2:], stdin=terminal, stderr=subprocess.PIPE, text=True)
for line in child.stderr:
    sys.stderr.write(line)
    if "[y/N]" in line:
        os.write(keyboard, subprocess.check_output(sys.argv[1], shell=True))
sys.exit(child.wait())
"#;
