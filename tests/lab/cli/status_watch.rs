//! `status --watch` in a terminal: what it shows, how little it writes, and the state of the
//! terminal afterwards.
//!
//! A small terminal emulator interprets the output.

use crate::lab::support::host::python;
use crate::support::cluster::Cluster;
use crate::support::command::{QUORATE, run};

/// A terminal in which the rest of the line runs, by its first word: `WIDTHxHEIGHT` gives it that
/// size, `<TEXT` waits until TEXT is on the screen, `+TEXT` until TEXT is written after the mark,
/// `mark` sets the mark, `>TEXT` types TEXT. At the end it prints the screen as it was after the
/// last act but one, a line of `=`, and what was written after the mark.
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

const ENTERED: &str = "\u{1b}[?1049h\u{1b}[?25l";
const LEFT: &str = "\u{1b}[?25h\u{1b}[?1049l";

/// Watches alpha in a terminal of that environment while those acts go on: the screen, and what was
/// written.
fn watched(cluster: &mut Cluster, environment: &[&str], acts: &str) -> (String, String) {
    let socket = cluster.node("alpha").socket();
    let program = [QUORATE, "--socket", socket.to_str().unwrap(), "status", "--watch"];
    shown(&program, environment, acts)
}

/// The same for any program.
fn shown(program: &[&str], environment: &[&str], acts: &str) -> (String, String) {
    let start = ["env", "-u", "LC_ALL", "-u", "LC_CTYPE", "-u", "NO_COLOR", "TERM=xterm"];
    let python: Vec<&str> = python().unwrap().iter().map(String::as_str).collect();
    let line = [&start, environment, &python, &["-c", TERMINAL, acts], program].concat();
    let printed = run(&[], line).printed();
    let (screen, came) = printed.split_once("\n====\n").expect("it says both");
    (screen.to_owned(), came.to_owned())
}

#[test]
fn a_status_that_is_watched_is_drawn_calmly_at_any_size_and_leaves_the_terminal_as_it_was() {
    let Some(_) = python() else { return };
    let mut cluster = Cluster::of(3);
    cluster.make_master("alpha");
    let unicode = ["LANG=C.UTF-8"];
    // Until all is well, lines come and go and move the others.
    let (screen, came) = watched(&mut cluster, &unicode, "80x24,<All is well,<charlie,<q or ^C,>q");
    assert!(came.starts_with(ENTERED) && came.ends_with(LEFT), "{came:?}");
    assert!(screen.contains("\u{25cf} alpha is master of shop"), "{screen}");
    assert!(came.contains("\u{1b}[32m"), "it has colours: {came:?}");
    assert_eq!(came.matches("\u{1b}[2J").count(), 1, "{came:?}");
    // What did not change is not written again, though other lines are.
    let acts = "80x24,<charlie,<q or ^C,mark,+up ,>q";
    let (_, came) = watched(&mut cluster, &unicode, acts);
    assert!(!came.contains("revision 1, ") && !came.contains("q or ^C"), "{came:?}");
    // Made smaller, it is drawn anew and fits; the terminal here complains about what does not.
    let acts = "80x24,<charlie,<q or ^C,40x18,<charlie,<q or ^C,>q";
    let (screen, _) = watched(&mut cluster, &unicode, acts);
    assert!(screen.contains("alpha is master") && screen.contains("both ways"), "{screen}");
    let acts = "80x24,<charlie,40x8,<is master,<q or ^C,>q";
    let (screen, _) = watched(&mut cluster, &unicode, acts);
    assert_eq!(screen.lines().count(), 8, "{screen}");
    // Whatever somebody else wrote onto the screen goes with ^L.
    let acts = "80x24,<charlie,<q or ^C,mark,>\u{c},+revision 1,>q";
    watched(&mut cluster, &unicode, acts);
    let plain = ["LC_ALL=C", "NO_COLOR=1"];
    let (screen, came) = watched(&mut cluster, &plain, "80x24,<charlie,<q or ^C,>q");
    assert!(screen.contains("* alpha is master of shop") && screen.is_ascii(), "{screen}");
    let order = |piece: &str| piece.chars().find(char::is_ascii_alphabetic);
    assert!(!came.split("\u{1b}[").skip(1).any(|piece| order(piece) == Some('m')), "{came:?}");
}

/// The terminal here complains about whatever is written beside it.
#[test]
fn the_demo_fits_the_smallest_usual_terminal_and_smaller_ones() {
    let Some(_) = python() else { return };
    let unicode = ["LANG=C.UTF-8"];
    for (size, nodes) in [("80x24", "3"), ("80x24", "9"), ("60x20", "3"), ("120x40", "5")] {
        // A busy machine may never let nine unoptimized nodes elect, and their rows need no master.
        let is_small = nodes == "3";
        let master = if is_small { "<is master in term," } else { "" };
        let acts = format!("{size},{master}<q quit,>q");
        let demo = [QUORATE, "demo", "--nodes", nodes];
        let (screen, _) = shown(&demo, &unicode, &acts);
        let rows: usize = size.split('x').nth(1).unwrap().parse().unwrap();
        assert_eq!(screen.lines().count(), rows, "{size}: {screen}");
        assert!(screen.starts_with(" quorate demo  00:"), "{size}: {screen}");
        assert!(screen.contains(&format!("{nodes} nodes, quorum")), "{size}: {screen}");
        if is_small {
            assert_eq!(screen.contains("dead after"), !size.starts_with("60"), "{size}: {screen}");
            assert_eq!(screen.matches(" is master in term ").count(), 1, "{size}: {screen}");
        }
        for key in ["1-", "k kill", "t transfer", "s step down", "q quit"] {
            assert!(screen.contains(key), "{size}: {key}: {screen}");
        }
    }
}
