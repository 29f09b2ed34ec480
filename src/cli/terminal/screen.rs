//! Full-screen mode of the terminal: the alternate screen, the keyboard, and restoring both.

use std::io::{self, IsTerminal, Read, Write};
use std::sync::{Mutex, Once};

use crossbeam_channel::{Receiver, bounded};
use quorate_system::thread;
use quorate_system::thread::lock;
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetwinsize, tcsetattr,
};

use crate::terminal::width;

/// The state of the terminal before. There is only one terminal, so this is a static.
static BEFORE: Mutex<Option<Before>> = Mutex::new(None);

/// Switches to the alternate screen and hides the cursor; `LEAVE` reverts both.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";

struct Before {
    /// `None` if standard input is not a terminal: then there are no keys.
    keyboard: Option<Termios>,
}

/// The alternate screen, until dropped.
#[derive(Debug)]
pub struct Screen {
    /// Its contents, line by line.
    shown: Vec<String>,
    /// Its size when they were drawn.
    size: (usize, usize),
}

impl Screen {
    /// Takes over the terminal. Keys arrive one by one, without echo; ^C still interrupts.
    pub fn enter() -> io::Result<Self> {
        restore_on_panic();
        let stdin = io::stdin();
        let keyboard = if stdin.is_terminal() { Some(tcgetattr(&stdin)?) } else { None };
        if let Some(before) = &keyboard {
            let mut silent = before.clone();
            silent.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
            // ^Z would leave the shell on the alternate screen, so it is disabled.
            silent.special_codes[SpecialCodeIndex::VSUSP] = 0;
            tcsetattr(&stdin, OptionalActions::Now, &silent)?;
        }
        *lock(&BEFORE) = Some(Before { keyboard });
        let screen = Self { shown: Vec::new(), size: (0, 0) };
        put(ENTER)?;
        Ok(screen)
    }

    /// Draws `frame`, which was laid out for `size`. What is wider is cut, since a line that wraps
    /// would push all others down. Only lines that have changed are written,
    /// which avoids flicker.
    pub fn draw(&mut self, frame: &str, size: (usize, usize)) -> io::Result<()> {
        let mut lines = width::lines(frame.trim_end_matches('\n'));
        lines.truncate(size.1);
        for line in &mut lines {
            if width::width(line) > size.0 {
                *line = width::start(line, size.0);
            }
        }
        let mut text = String::new();
        if size != self.size {
            self.forget();
            self.size = size;
            text.push_str("\x1b[2J");
        }
        for (row, line) in lines.iter().enumerate() {
            if self.shown.get(row) != Some(line) {
                // The line is cleared first: after a line that fills its row, the cursor is still
                // on it.
                text.push_str(&format!("\x1b[{};1H\x1b[2K{line}", row + 1));
            }
        }
        if lines.len() < self.shown.len() {
            text.push_str(&format!("\x1b[{};1H\x1b[J", lines.len() + 1));
        }
        self.shown = lines;
        if text.is_empty() { Ok(()) } else { put(&format!("\x1b[?2026h{text}\x1b[?2026l")) }
    }

    /// Forces the next frame to be written completely.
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

/// The terminal's columns and rows; 80 x 24 if they are unknown.
pub fn size() -> (usize, usize) {
    let reported = tcgetwinsize(io::stdout()).ok();
    let reported = reported.map(|size| (usize::from(size.ws_col), usize::from(size.ws_row)));
    reported.filter(|(columns, rows)| *columns > 0 && *rows > 0).unwrap_or((80, 24))
}

/// The keys pressed from now on, byte by byte. Without a keyboard, nothing arrives.
pub fn keys() -> io::Result<Receiver<u8>> {
    let (sender, receiver) = bounded(64);
    thread::spawn("keys", move || {
        let mut key = [0];
        while let Ok(1) = io::stdin().read(&mut key) {
            if sender.send(key[0]).is_err() {
                return;
            }
        }
        // Without a keyboard the channel must stay open, or its reader would spin.
        loop {
            std::thread::park();
        }
    })?;
    Ok(receiver)
}

/// Restores the terminal. A second call does nothing.
fn restore() {
    let before = lock(&BEFORE).take();
    let Some(before) = before else { return };
    if let Some(keyboard) = before.keyboard {
        // A terminal that is gone needs no restoring.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &keyboard);
    }
    // As above.
    let _ = put(LEAVE);
}

/// A panic message must be readable, and the shell after it usable.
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

fn put(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush())
}
