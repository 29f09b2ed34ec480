//! The terminal's full-screen mode. This module switches to the alternate screen, reads single key
//! presses, and restores the terminal afterwards.

use std::io::{self, IsTerminal, Read, Write};
use std::sync::{Mutex, Once};

use crossbeam_channel::{Receiver, bounded};
use quorate_system::thread;
use quorate_system::thread::lock;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetwinsize, tcsetattr,
};

use crate::terminal::width;

/// The terminal settings to restore, saved while full-screen mode is active. This is a static
/// because a process has only one terminal, and the panic hook needs access.
static SAVED_STATE: Mutex<Option<SavedState>> = Mutex::new(None);

/// The escape sequence that switches to the alternate screen and hides the cursor.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
/// The escape sequence that shows the cursor and returns to the normal screen.
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";

struct SavedState {
    /// The original settings of standard input, or `None` if standard input is not a terminal.
    keyboard: Option<Termios>,
}

/// The terminal's alternate screen. Dropping this value restores the terminal.
#[derive(Debug)]
pub struct Screen {
    /// The lines that are currently on the screen.
    shown: Vec<String>,
    /// The terminal's columns and rows when the last frame was drawn. The value `(0, 0)` forces a
    /// complete redraw.
    size: (usize, usize),
}

impl Screen {
    /// Switches to full-screen mode. Key presses are then delivered immediately and are not echoed.
    /// Ctrl-C still interrupts the program.
    pub fn enter() -> io::Result<Self> {
        restore_on_panic();

        let stdin = io::stdin();
        let keyboard = if stdin.is_terminal() { Some(tcgetattr(&stdin)?) } else { None };
        if let Some(original) = &keyboard {
            let mut settings = original.clone();
            settings.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
            // Disable Ctrl-Z, because suspending would leave the shell on the alternate screen.
            settings.special_codes[SpecialCodeIndex::VSUSP] = 0;
            tcsetattr(&stdin, OptionalActions::Now, &settings)?;
        }

        *lock(&SAVED_STATE) = Some(SavedState { keyboard });

        let screen = Self { shown: Vec::new(), size: (0, 0) };
        write_to_stdout(ENTER)?;
        Ok(screen)
    }

    /// Draws `frame`, which was laid out for `size` (columns and rows).
    ///
    /// Lines that are too wide are truncated, because a wrapped line would push the following lines
    /// down. To avoid flicker, only the lines that have changed are written.
    pub fn draw(&mut self, frame: &str, size: (usize, usize)) -> io::Result<()> {
        let (columns, rows) = size;
        let mut lines = width::lines(frame.trim_end_matches('\n'));
        lines.truncate(rows);
        for line in &mut lines {
            if width::width(line) > columns {
                *line = width::start(line, columns);
            }
        }

        // After a resize, clear the screen and redraw everything.
        let mut text = String::new();
        if size != self.size {
            self.forget();
            self.size = size;
            text.push_str("\x1b[2J");
        }

        for (row, line) in lines.iter().enumerate() {
            if self.shown.get(row) != Some(line) {
                // Move to the row, clear it, and then write the line. The opposite order would fail
                // for a line that fills the row: the cursor stays on its last character, and
                // clearing would erase that character.
                text.push_str(&format!("\x1b[{};1H\x1b[2K{line}", row + 1));
            }
        }

        // Erase the rows that the previous frame had below the end of this one.
        if lines.len() < self.shown.len() {
            text.push_str(&format!("\x1b[{};1H\x1b[J", lines.len() + 1));
        }

        self.shown = lines;

        // `?2026h` and `?2026l` turn the terminal's synchronized output on and off, so that it
        // shows the whole update at once.
        if text.is_empty() {
            Ok(())
        } else {
            write_to_stdout(&format!("\x1b[?2026h{text}\x1b[?2026l"))
        }
    }

    /// Forgets what is on the screen, so that the next frame is written completely.
    pub(crate) fn forget(&mut self) {
        self.size = (0, 0);
        self.shown.clear();
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        restore();
    }
}

/// Returns the terminal's columns and rows, or 80 x 24 if they are unknown.
pub fn size() -> (usize, usize) {
    let reported = tcgetwinsize(io::stdout()).ok();
    let reported = reported.map(|size| (usize::from(size.ws_col), usize::from(size.ws_row)));
    reported.filter(|(columns, rows)| *columns > 0 && *rows > 0).unwrap_or((80, 24))
}

/// Starts a thread that reads standard input, and returns a channel that delivers the key presses
/// byte by byte. Without a keyboard, the channel stays open but empty.
pub fn keys() -> io::Result<Receiver<u8>> {
    let (sender, receiver) = bounded(64);
    thread::spawn("keys", move || {
        let mut key = [0];
        while let Ok(1) = io::stdin().read(&mut key) {
            if sender.send(key[0]).is_err() {
                return;
            }
        }

        // Standard input has ended. Park this thread forever to keep `sender` alive. If the channel
        // were closed, each receive would return at once, and the caller's loop would spin.
        loop {
            std::thread::park();
        }
    })?;

    Ok(receiver)
}

/// Restores the terminal. A second call does nothing.
fn restore() {
    let saved = lock(&SAVED_STATE).take();
    let Some(saved) = saved else { return };

    if let Some(keyboard) = saved.keyboard {
        // Ignore errors: a terminal that has been closed does not need to be restored.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &keyboard);
    }

    // Ignore errors: this write fails only if the terminal is gone, and then there is nothing to
    // restore.
    let _ = write_to_stdout(LEAVE);
}

/// Installs a panic hook that restores the terminal first, so that the panic message is readable
/// and the shell remains usable.
fn restore_on_panic() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            restore();
            previous_hook(panic);
        }));
    });
}

fn write_to_stdout(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())
}
