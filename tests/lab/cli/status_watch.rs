//! Tests `status --watch` in a terminal: what it displays, that it redraws only what has changed,
//! and that it restores the terminal afterwards.
//!
//! A small terminal emulator interprets the output.

use crate::lab::support::host::python;
use crate::support::cluster::Cluster;
use crate::support::command::{QUORATE, run};

/// A terminal emulator in Python. Its first argument is a comma-separated list of actions, and the
/// remaining arguments are the program to run. The first action must be a size.
///
/// | action | effect |
/// |---|---|
/// | `WIDTHxHEIGHT` | sets the size of the terminal |
/// | `<TEXT` | waits until TEXT is on the screen |
/// | `mark` | discards the output that was recorded so far |
/// | `+TEXT` | waits until the recorded output contains TEXT |
/// | `>TEXT` | types TEXT |
///
/// At the end, the emulator prints the screen as it was before the last action, the line `====`,
/// and the recorded output. It fails if the program has written outside the screen.
///
/// The script's variables:
///
/// - `rows` is the screen, and `at` is the cursor.
/// - `came` is the recorded output.
/// - `held` is an incomplete escape sequence or character.
/// - `wrong` collects the writes outside the screen.
/// - `is_new` is set from a resize until the program clears the screen.
const TERMINAL: &str = r#"
import fcntl, os, pty, re, select, struct, sys, termios, time
end = time.monotonic() + 60
acts = sys.argv[1].split(",")
width, height = map(int, acts.pop(0).split("x"))
pid, tty = pty.fork()
if pid == 0:
    fcntl.ioctl(0, termios.TIOCSWINSZ, struct.pack("HHHH", height, width, 0, 0))
    os.execvp(sys.argv[2], sys.argv[2:])
rows, at, came, held, wrong, last = [[" "] * width for _ in range(height)], [0, 0], "", b"", [], ""
PIECE = re.compile(r"\x1b\[([?0-9;]*)([A-Za-z])|(.)", re.S)
WHOLE = re.compile(rb"(?s).*(?:\x1b\[[?0-9;]*[A-Za-z]|[\x00-\x1a\x1c-\x5a\x5c-\x7f])")
def blank(first, end):
    for row in range(first, min(end, height)):
        rows[row] = [" "] * width
is_new = False
def take(text):
    global is_new
    for order, letter, plain in PIECE.findall(text):
        if letter == "H":
            at[:] = [int(part) - 1 for part in (order or "1;1").split(";")]
        elif letter == "J":
            is_new = False
            blank(0 if order == "2" else at[0], height)
        elif letter == "K":
            blank(at[0], at[0] + 1)
        elif plain and at[0] < height and at[1] < width:
            rows[at[0]][at[1]] = plain
            at[1] += 1
        elif plain and not is_new:
            # What was drawn before the new size was heard of does not count.
            wrong.append((at[:], plain))
def shown():
    return "\n".join("".join(row).rstrip() for row in rows).rstrip()
def read():
    global came, held
    left = end - time.monotonic()
    if left < 0 or not select.select([tty], [], [], left)[0]:
        os.close(tty)
        sys.exit("in vain; this was on the screen:\n" + shown())
    held += os.read(tty, 4096)
    whole = WHOLE.match(held)
    if whole:
        text, held = whole.group().decode(), held[whole.end():]
        came += text
        take(text)
for act in acts:
    last = shown()
    if act[0] == "<":
        while act[1:] not in shown():
            read()
    elif act[0] == "+":
        while act[1:] not in came:
            read()
    elif act == "mark":
        came = ""
    elif act[0] == ">":
        os.write(tty, act[1:].encode())
    else:
        width, height = map(int, act.split("x"))
        rows, is_new = [[" "] * width for _ in range(height)], True
        fcntl.ioctl(tty, termios.TIOCSWINSZ, struct.pack("HHHH", height, width, 0, 0))
try:
    while True:
        read()
except OSError:
    pass
_, status = os.waitpid(pid, 0)
sys.stdout.write(last + "\n====\n" + came)
if wrong:
    sys.exit(f"written beside the screen: {wrong[:5]}")
sys.exit(os.waitstatus_to_exitcode(status) % 256)
"#;

/// The escape sequences that switch to the alternate screen and hide the cursor.
const ENTERED: &str = "\u{1b}[?1049h\u{1b}[?25l";
/// The escape sequences that show the cursor and leave the alternate screen.
const LEFT: &str = "\u{1b}[?25h\u{1b}[?1049l";

/// Runs `status --watch` for alpha in the terminal emulator, and performs `actions` (see
/// `TERMINAL`). Returns the screen before the last action, and the recorded output.
fn watched(cluster: &mut Cluster, environment: &[&str], actions: &str) -> (String, String) {
    let socket = cluster.node("alpha").socket();
    let program = [QUORATE, "--socket", socket.to_str().unwrap(), "status", "--watch"];
    run_in_terminal(&program, environment, actions)
}

/// Runs `program` in the terminal emulator, and performs `actions` (see `TERMINAL`). Returns the
/// screen before the last action, and the recorded output.
fn run_in_terminal(program: &[&str], environment: &[&str], actions: &str) -> (String, String) {
    let start = ["env", "-u", "LC_ALL", "-u", "LC_CTYPE", "-u", "NO_COLOR", "TERM=xterm"];
    let python: Vec<&str> = python().unwrap().iter().map(String::as_str).collect();
    let line = [&start, environment, &python, &["-c", TERMINAL, actions], program].concat();
    let printed = run(&[], line).printed();
    let (screen, output) =
        printed.split_once("\n====\n").expect("the emulator prints the screen and the output");
    (screen.to_owned(), output.to_owned())
}

#[test]
fn status_watch_redraws_only_changes_fits_any_size_and_restores_the_terminal() {
    let Some(_) = python() else { return };
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let unicode = ["LANG=C.UTF-8"];

    // Wait for the text "All is well" first. Before it appears, the layout is unstable, because
    // status lines come and go.
    let (screen, output) =
        watched(&mut cluster, &unicode, "80x24,<All is well,<charlie,<q or ^C,>q");
    assert!(output.starts_with(ENTERED) && output.ends_with(LEFT), "{output:?}");
    assert!(screen.contains("\u{25cf} alpha is master of shop"), "{screen}");
    // `ESC[32m` selects green, and `ESC[2J` clears the screen.
    assert!(output.contains("\u{1b}[32m"), "no colours in: {output:?}");
    assert_eq!(output.matches("\u{1b}[2J").count(), 1, "{output:?}");

    // The action `mark` discards the output so far, and `+up ` waits until the uptime is redrawn.
    // The lines that have not changed must not be written again.
    let actions = "80x24,<charlie,<q or ^C,mark,+up ,>q";
    let (_, output) = watched(&mut cluster, &unicode, actions);
    assert!(!output.contains("revision 1, ") && !output.contains("q or ^C"), "{output:?}");

    // After the terminal shrinks, the status is redrawn to fit. The emulator fails if it does not.
    let actions = "80x24,<charlie,<q or ^C,40x18,<charlie,<q or ^C,>q";
    let (screen, _) = watched(&mut cluster, &unicode, actions);
    assert!(screen.contains("alpha is master") && screen.contains("both ways"), "{screen}");
    let actions = "80x24,<charlie,40x8,<is master,<q or ^C,>q";
    let (screen, _) = watched(&mut cluster, &unicode, actions);
    assert_eq!(screen.lines().count(), 8, "{screen}");

    // Ctrl-L (`\u{c}`) redraws the whole screen, which removes any output of other programs. The
    // unchanged text `revision 1` must therefore be written again.
    let actions = "80x24,<charlie,<q or ^C,mark,>\u{c},+revision 1,>q";
    watched(&mut cluster, &unicode, actions);

    // With the C locale and NO_COLOR, the output is ASCII and has no colour sequences.
    let plain = ["LC_ALL=C", "NO_COLOR=1"];
    let (screen, output) = watched(&mut cluster, &plain, "80x24,<charlie,<q or ^C,>q");
    assert!(screen.contains("* alpha is master of shop") && screen.is_ascii(), "{screen}");
    // A colour sequence has the form `ESC[…m`.
    let final_letter = |piece: &str| piece.chars().find(char::is_ascii_alphabetic);
    assert!(
        !output.split("\u{1b}[").skip(1).any(|piece| final_letter(piece) == Some('m')),
        "{output:?}"
    );
}

/// The terminal emulator fails the test if the demo writes outside the screen.
#[test]
fn the_demo_fits_the_smallest_usual_terminal_and_smaller_ones() {
    let Some(_) = python() else { return };
    let unicode = ["LANG=C.UTF-8"];
    for (size, nodes) in [("80x24", "3"), ("80x24", "9"), ("60x20", "3"), ("120x40", "5")] {
        // Wait for a master only in the demo with three nodes. A larger demo may never elect one in
        // an unoptimized build on a busy machine, and its layout can be checked without a master.
        let is_small = nodes == "3";
        let master = if is_small { "<is master in term," } else { "" };
        let actions = format!("{size},{master}<q quit,>q");
        let demo = [QUORATE, "demo", "--nodes", nodes];
        let (screen, _) = run_in_terminal(&demo, &unicode, &actions);

        let rows: usize = size.split('x').nth(1).unwrap().parse().unwrap();
        assert_eq!(screen.lines().count(), rows, "{size}: {screen}");
        assert!(screen.starts_with(" quorate demo  00:"), "{size}: {screen}");
        assert!(screen.contains(&format!("{nodes} nodes, quorum")), "{size}: {screen}");
        if is_small {
            // With only 60 columns, the screen has no room for the timing settings, such as "dead
            // after".
            assert_eq!(screen.contains("dead after"), !size.starts_with("60"), "{size}: {screen}");
            assert_eq!(screen.matches(" is master in term ").count(), 1, "{size}: {screen}");
        }
        for key in ["1-", "k kill", "t transfer", "s step down", "q quit"] {
            assert!(screen.contains(key), "{size}: {key}: {screen}");
        }
    }
}

#[test]
fn the_demo_shows_that_the_program_of_a_paused_master_dies_before_the_next_one_starts() {
    let Some(_) = python() else { return };
    let actions = "80x100,<on alpha has started,<alpha    service shop is running,>p,<SIGSTOP alpha,\
                   mark,+ has started (pid,>p,<alpha    service shop has stopped (dead since,>q";
    let (screen, _) = run_in_terminal(&[QUORATE, "demo"], &[], actions);

    let (before, after) = screen.split_once("SIGSTOP alpha").expect(&screen);
    let (until_next_start, _) = after.split_once(" has started (pid").expect(&screen);
    assert!(until_next_start.contains("program on alpha is dead"), "{screen}");
    assert!(!before.contains("program on alpha is dead"), "{screen}");
}
