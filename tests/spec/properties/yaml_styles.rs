//! Generates random cluster.yaml files in all the styles that people use: block or flow style,
//! unusual indentation, every kind of quoting, comments anywhere, and LF or CRLF line endings.
//!
//! Every generated file is valid. The choices come from `Any`: `pick(N)` returns a number below N,
//! and `is_so()` returns a random boolean.

use quorate_protocol::membership::{Member, MemberRole};
use quorate_protocol::types::{Pin, StorageId};
use quorate_settings::names;

use super::any::Any;
use super::sample::id;

/// The text of a generated cluster.yaml, and the members that it lists.
pub(super) struct GeneratedYaml {
    pub(super) text: String,
    pub(super) members: Vec<Member>,
    /// Whether the text may contain a `{…}` mapping that spans several lines. An automatic edit is
    /// allowed to fail on such a text, because there may be comments inside the braces.
    pub(super) is_hard: bool,
}

/// Returns a member with a random role and priority. Its name, address, key and storage id are
/// derived from `number`.
pub(super) fn member(number: u8, any: &mut Any<'_>) -> Member {
    let roles = [MemberRole::Voter, MemberRole::Witness, MemberRole::Observer];
    Member {
        id: id(&format!("node{number}")),
        address: format!("10.0.0.{number}:9901").into(),
        role: any.choose(&roles).unwrap(),
        priority: [100, 100, 7, 4_000_000_000][any.pick(4) as usize],
        pin: Pin([number; 32]),
        storage: StorageId([number; 16]),
        next_pin: None,
        is_in_sync: true,
        standby: None,
    }
}

/// Generates a valid cluster.yaml with one to four members, in a random style.
pub(super) fn generate(any: &mut Any<'_>) -> GeneratedYaml {
    let count = 1 + any.pick(4) as u8;
    let mut members: Vec<Member> = (1..=count).map(|number| member(number, any)).collect();
    // A valid cluster needs at least one voter.
    members[0].role = MemberRole::Voter;

    let mut writer = YamlWriter { any, text: String::new(), remarks: 0, is_hard: false };
    writer.head();
    writer.nodes(&members);
    writer.tail();

    let is_hard = writer.is_hard;
    let is_crlf = writer.any.is_so();
    let text = if is_crlf { writer.text.replace('\n', "\r\n") } else { writer.text };
    GeneratedYaml { text, members, is_hard }
}

/// Writes the text of a cluster.yaml, and makes a random choice wherever the style can vary.
struct YamlWriter<'a, 'b> {
    any: &'a mut Any<'b>,
    text: String,
    /// The number of comments written so far.
    remarks: usize,
    /// Whether the text may be hard to edit automatically. This is set by `flow_mapping`, which may
    /// spread a mapping over several lines.
    is_hard: bool,
}

impl YamlWriter<'_, '_> {
    fn put(&mut self, text: &str) {
        self.text.push_str(text);
    }

    /// Appends `prefix` and a comment about the node `subject`, with a probability of one in three.
    /// Each comment has a unique number, so that a test can tell whether an edit has kept it.
    fn maybe_comment(&mut self, subject: &str, prefix: &str) {
        if self.any.pick(3) == 0 {
            self.remarks += 1;
            // The text of each comment looks like YAML syntax, in order to mislead editing code
            // that parses carelessly.
            let words = ["{", "}", "'", "it's \"so\", no: - 1", "- {id: x}", "é", ""];
            let words = self.any.choose(&words).unwrap();
            let number = self.remarks;
            self.put(&format!("{prefix}# remark {number} on {subject}: {words} ."));
        }
    }

    /// Ends the current line, possibly after a comment about the node `subject`.
    fn line_end(&mut self, subject: &str) {
        self.maybe_comment(subject, "  ");
        self.put("\n");
    }

    /// Appends up to two lines, each either blank or a comment.
    fn filler_lines(&mut self) {
        for _ in 0..self.any.pick(3) {
            let indent = ["", "  ", "        "][self.any.pick(3) as usize];
            self.maybe_comment("all", indent);
            self.put("\n");
        }
    }

    /// Returns `text` in double quotes, in single quotes or unquoted, at random.
    fn quoted(&mut self, text: &str) -> String {
        match self.any.pick(3) {
            0 => format!("\"{text}\""),
            1 => format!("'{text}'"),
            _ => text.to_owned(),
        }
    }

    /// Writes the keys that precede `nodes`.
    fn head(&mut self) {
        self.filler_lines();
        if self.any.pick(4) == 0 {
            self.put("---\n");
        }

        let name = self.quoted("shop");
        self.put(&format!("cluster: {name}"));
        self.line_end("all");
        self.filler_lines();
        self.put("id: \"7d1c0000000000000000000000000001\"\n");
        if self.any.is_so() {
            self.put("generation:   1");
            self.line_end("all");
        }

        match self.any.pick(4) {
            0 => self.put("timing: wan"),
            1 => self.put("timing: {dead_after: 4s, stop : 500ms }"),
            2 => self.put("timing:\n    dead_after: \"5s\" # why\n    drift: 1%"),
            _ => (),
        }
        self.put("\n");

        match self.any.pick(3) {
            0 => self.put("election: {failback: 2m}"),
            1 => self.put("election:\n  # slowly\n  failback: 7m"),
            _ => (),
        }
        self.put("\n");
        self.filler_lines();
    }

    /// Writes the list `nodes`. Each member is a flow mapping on one line, a flow mapping that may
    /// span lines, or a block mapping.
    fn nodes(&mut self, members: &[Member]) {
        self.put("nodes:");
        self.line_end("all");
        let indent = ["", "  ", "    "][self.any.pick(3) as usize];

        for member in members {
            self.filler_lines();
            let dash = ["- ", "-   "][self.any.pick(2) as usize];
            self.put(&format!("{indent}{dash}"));
            // Find the length of the current, unfinished line. The member's mapping starts in that
            // column.
            let column = self.text.rfind('\n').map_or(0, |at| self.text.len() - at - 1);

            let entries = self.entries(member);
            let subject = member.id.to_string();
            match self.any.pick(3) {
                0 => self.put(&format!("{{{}}}", entries.join(", "))),
                1 => self.flow_mapping(&entries, column, &subject),
                _ => self.block_mapping(&entries, column, &subject),
            }
            self.line_end(&subject);
        }
    }

    /// Writes `entries` in braces, with random line breaks. `column` is the column of the opening
    /// brace.
    fn flow_mapping(&mut self, entries: &[String], column: usize, subject: &str) {
        self.is_hard = true;
        self.put("{ ");
        for (at, entry) in entries.iter().enumerate() {
            self.put(entry);
            // The comma after the last entry is optional.
            if at + 1 < entries.len() || self.any.is_so() {
                let comma = [",", " ,"][self.any.pick(2) as usize];
                self.put(comma);
            }

            if self.any.is_so() {
                self.line_end(subject);
                self.put(&" ".repeat(column + 1));
            } else {
                self.put(" ");
            }
        }
        self.put("}");
    }

    /// Writes `entries` one per line, each starting at `column`.
    fn block_mapping(&mut self, entries: &[String], column: usize, subject: &str) {
        for (at, entry) in entries.iter().enumerate() {
            if at > 0 {
                self.line_end(subject);
                self.put(&" ".repeat(column));
            }
            self.put(entry);
        }
    }

    /// Returns the `key: value` entries of `member` in random order. Keys that have their default
    /// value are sometimes omitted.
    fn entries(&mut self, member: &Member) -> Vec<String> {
        let Member { id, address, role, priority, pin, storage, .. } = member;
        let id = self.quoted(id.as_str());
        let mut entries = vec![
            format!("id: {id}"),
            format!("address: \"{address}\""),
            format!("key: 'SHA256:{pin}'"),
            format!("storage: \"{storage}\""),
        ];

        let role = names::of_role(*role);
        if role != "voter" || self.any.is_so() {
            entries.push(format!("role: {}", self.quoted(role)));
        }
        if *priority != 100 || self.any.is_so() {
            entries.push(format!("priority: {priority}"));
        }

        // Fisher-Yates shuffle.
        for last in (1..entries.len()).rev() {
            entries.swap(last, self.any.below(last + 1));
        }
        entries
    }

    /// Ends the file, with or without a final newline.
    fn tail(&mut self) {
        self.filler_lines();
        if self.any.is_so() {
            let end = self.text.trim_end_matches('\n').len();
            self.text.truncate(end);
        }
    }
}
