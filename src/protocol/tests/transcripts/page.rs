//! Parses and writes transcript files. A file consists of prose, blocks of steps, and a log after
//! each block.

/// The line that opens a block of steps.
const STEPS: &str = "```steps";
/// The line that opens the log of the preceding steps.
const LOG: &str = "```log";
/// The line that closes a block of steps or a log.
const FENCE: &str = "```";

/// A section of a transcript file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Piece {
    /// Lines of prose, which are preserved unchanged.
    Prose(Vec<String>),
    /// A block of steps and its log. The log is empty if none has been recorded yet.
    Scene { steps: Vec<String>, log: Vec<String> },
}

/// Parses a transcript file into its sections. An error message includes the line number.
pub(super) fn read(text: &str) -> Result<Vec<Piece>, String> {
    let mut pieces: Vec<Piece> = Vec::new();
    let mut lines = text.lines().enumerate();
    // The lines of prose since the last block.
    let mut prose = Vec::new();

    while let Some((number, line)) = lines.next() {
        if line != STEPS && line != LOG {
            prose.push(line.to_owned());
            continue;
        }

        // Read the block up to its closing fence.
        let mut body = Vec::new();
        loop {
            match lines.next() {
                Some((_, FENCE)) => break,
                Some((_, line)) => body.push(line.to_owned()),
                None => return Err(format!("line {}: the block never ends", number + 1)),
            }
        }

        if line == STEPS {
            pieces.push(Piece::Prose(core::mem::take(&mut prose)));
            pieces.push(Piece::Scene { steps: body, log: Vec::new() });
            continue;
        }

        // The block is a log. Only blank lines may separate it from its steps.
        match pieces.last_mut() {
            Some(Piece::Scene { log, .. }) if log.is_empty() && is_blank(&prose) => {
                *log = body;
                prose.clear();
            }
            _ => return Err(format!("line {}: a log without steps before it", number + 1)),
        }
    }

    pieces.push(Piece::Prose(prose));
    Ok(pieces)
}

fn is_blank(lines: &[String]) -> bool {
    lines.iter().all(|line| line.trim().is_empty())
}

/// Formats `pieces` as a transcript file. This is the inverse of `read`.
pub(super) fn write(pieces: &[Piece]) -> String {
    let mut lines: Vec<&str> = Vec::new();
    for piece in pieces {
        match piece {
            Piece::Prose(prose) => lines.extend(prose.iter().map(String::as_str)),
            Piece::Scene { steps, log } => {
                for (fence, body) in [(STEPS, steps), (LOG, log)] {
                    lines.push(fence);
                    lines.extend(body.iter().map(String::as_str));
                    lines.push(FENCE);
                }
            }
        }
    }
    lines.join("\n") + "\n"
}

/// Returns a short diff of two logs: the lines between their common prefix and their common suffix,
/// preceded by a few lines of context.
pub(super) fn difference(written: &[String], happened: &[String]) -> String {
    const CONTEXT_LINES: usize = 2;
    const CHANGED_LINES_MAX: usize = 12;

    // `head` and `tail` are the lengths of the common prefix and suffix. They must not overlap.
    let head = written.iter().zip(happened).take_while(|(a, b)| a == b).count();
    let tail_max = written.len().min(happened.len()) - head;
    let pairs_from_end = written.iter().rev().zip(happened.iter().rev());
    let tail = pairs_from_end.take(tail_max).take_while(|(a, b)| a == b).count();

    let mut shown: Vec<String> = written[head.saturating_sub(CONTEXT_LINES)..head]
        .iter()
        .map(|line| format!("  {line}"))
        .collect();
    for (mark, lines) in [('-', written), ('+', happened)] {
        let changed = &lines[head..lines.len() - tail];
        shown.extend(changed.iter().take(CHANGED_LINES_MAX).map(|line| format!("{mark} {line}")));
        if changed.len() > CHANGED_LINES_MAX {
            shown.push(format!("{mark} … and {} lines more", changed.len() - CHANGED_LINES_MAX));
        }
    }
    shown.join("\n")
}
