//! Finds the calls of `quorate` in shell command lines.
//!
//! The parser supports only the shell syntax that the manual uses.

/// Shell keywords and wrapper commands that may precede the program in a command, each with the
/// number of arguments that it takes.
const RUNNERS: [(&str, usize); 10] = [
    ("if", 0),
    ("while", 0),
    ("until", 0),
    ("then", 0),
    ("do", 0),
    ("!", 0),
    ("exec", 0),
    ("sudo", 0),
    ("timeout", 1),
    ("ssh", 1),
];

/// Returns the arguments of every call of `quorate` in the shell script `text`.
pub(crate) fn calls(text: &str) -> Vec<Vec<String>> {
    let mut calls = Vec::new();
    for command in commands(text) {
        for word in command.iter().filter(|word| word.contains("quorate ")) {
            // The word is a quoted script, such as the argument of `sh -c`.
            calls.extend(self::calls(word));
        }

        let command = without_runners(&command);
        // The program may be given with its directory.
        if let Some((program, words)) = command.split_first()
            && program.rsplit('/').next() == Some("quorate")
        {
            calls.push(words.to_vec());
        }
    }
    calls
}

/// Strips everything that precedes the program from `command`: the words in `RUNNERS`, variable
/// assignments and the time fields of a crontab line.
fn without_runners(command: &[String]) -> &[String] {
    let mut rest = command;
    while let Some((first, others)) = rest.split_first() {
        let is_assignment = first.split_once('=').is_some_and(|(name, _)| {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_')
        });
        // A time field of a crontab line, such as `*/5`.
        let is_cron = first.bytes().all(|byte| byte.is_ascii_digit() || b"*/,-".contains(&byte));

        let argument_count = match RUNNERS.iter().find(|(word, _)| word == first) {
            Some((_, argument_count)) => *argument_count,
            None if is_assignment || is_cron => 0,
            None => return rest,
        };
        rest = others.get(argument_count..).unwrap_or_default();
    }
    rest
}

/// Splits the shell script `text` into simple commands, each a list of words. Redirections and
/// comments are dropped.
fn commands(text: &str) -> Vec<Vec<String>> {
    let mut reader = Reader { commands: vec![Vec::new()], word: None, is_target: false };
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        // Each arm returns the number of bytes that it has consumed.
        let consumed = match c {
            '\\' => {
                let escaped = rest[1..].chars().next().unwrap_or_default();
                // A backslash before a newline joins the two lines.
                1 + if escaped == '\n' { 1 } else { reader.push(escaped) }
            }
            // Quoted text is added to the word as it is. Escapes within quotes are not supported.
            '\'' | '"' => {
                let inside = &rest[1..];
                let end = inside.find(c).unwrap_or(inside.len());
                reader.word.get_or_insert_default().push_str(&inside[..end]);
                end + 2
            }
            // A `#` starts a comment only at the start of a word.
            '#' if reader.word.is_none() => rest.find('\n').unwrap_or(rest.len()),
            ' ' | '\t' => reader.end_word(),
            // `<(` and `>(` are not redirections. They begin a process substitution, which is a
            // command of its own.
            '>' | '<' if !rest[1..].starts_with('(') => reader.redirect(),
            '\n' | ';' | '|' | '&' | '(' | ')' | '<' | '>' => reader.end_command(),
            c => reader.push(c),
        };
        rest = rest.get(consumed..).unwrap_or_default();
    }

    reader.end_command();
    reader.commands
}

/// The state of the shell tokenizer. Each method handles one character, and returns the number of
/// bytes that it consumed.
struct Reader {
    /// The commands so far. The last one is still being read.
    commands: Vec<Vec<String>>,
    /// The word that is being read, or `None` between words.
    word: Option<String>,
    /// Whether the next word is the target of a redirection, and must be dropped.
    is_target: bool,
}

impl Reader {
    fn push(&mut self, c: char) -> usize {
        self.word.get_or_insert_default().push(c);
        c.len_utf8()
    }

    fn end_word(&mut self) -> usize {
        if let Some(word) = self.word.take() {
            if self.is_target {
                self.is_target = false;
            } else {
                self.commands.last_mut().expect("there is a current command").push(word);
            }
        }
        1
    }

    fn redirect(&mut self) -> usize {
        // Drop a file descriptor number, such as the 2 in `2>file`.
        self.word.take_if(|word| word.bytes().all(|byte| byte.is_ascii_digit()));
        self.end_word();
        self.is_target = true;
        1
    }

    fn end_command(&mut self) -> usize {
        self.end_word();
        self.is_target = false;
        self.commands.push(Vec::new());
        1
    }
}
