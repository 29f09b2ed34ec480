//! Code shared by the `list [NAME]` and `show NAME` subcommands, such as `node list` and `check
//! show`. Both print the same report. In text output, `show` also prints the entry's settings.

use quorate_settings::YamlText;
use quorate_settings::spans::Step;
use quorate_settings::suggest::{did_you_mean, meant};
use quorate_settings::yaml::YamlNode;
use quorate_settings::yaml_edit::YamlValue;
use quorate_system::failure::{Exit, Failure};

use crate::args::{Args, UsageError};
use crate::command::{DENIED, NO_ANSWER, OUTPUT_FAILED, UNREACHABLE};
use crate::terminal::console::{Console, Format};

/// The exit codes of the `list` and `show` commands, for their help pages.
pub const SELECTING: &[(u8, &str)] =
    &[(1, "nothing has that name"), UNREACHABLE, OUTPUT_FAILED, NO_ANSWER, DENIED];

/// The entries that a `list` or `show` command should print.
#[derive(Debug)]
pub struct Selection {
    /// The kind of entry, such as `node` or `check`.
    noun: &'static str,
    /// The name of the selected entry, or `None` to select all entries.
    pub name: Option<String>,
    /// Whether `name` is the word `list`, which may be meant as a subcommand instead of a name. For
    /// example, `jobs list` selects all jobs, unless a job is actually called `list`.
    pub may_be_verb: bool,
    /// Whether to print the entry's settings as well.
    has_settings: bool,
}

impl Selection {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
        // The command's name consists of the noun and the verb, as in `node show`.
        let (noun, verb) = args.command.and_then(|name| name.split_once(' ')).unwrap_or_default();
        let name = args.operand()?;
        if verb == "show" && name.is_none() {
            return Err(
                args.error(format!("the {noun}'s name is missing: see quorate {noun} list"))
            );
        }

        let may_be_verb = verb == "list" && name.as_deref() == Some(verb);
        Ok(Self {
            noun,
            name,
            may_be_verb,
            has_settings: verb == "show" && args.format() == Format::Text,
        })
    }

    /// Removes all but the selected entry from `entries`, and corrects the letter case of the
    /// selected name to match that entry. Fails if no entry has that name.
    pub fn retain<T>(
        &mut self,
        entries: &mut Vec<T>,
        name_of: fn(&T) -> &str,
    ) -> Result<(), Failure> {
        let names: Vec<&str> = entries.iter().map(name_of).collect();
        if self.may_be_verb && !names.contains(&"list") {
            self.name = None;
        }

        // Without a name, all entries are selected.
        let Self { noun, name: Some(name), .. } = self else { return Ok(()) };
        *name = meant(name, &names).to_owned();
        if !names.contains(&name.as_str()) {
            let mut hint = did_you_mean(name, &names);
            if hint.is_empty() {
                hint = format!(": see quorate {noun} list");
            }
            let message = format!("there is no {noun} `{}`{hint}", name.escape_debug());
            return Err(Failure::new(Exit::No, message));
        }

        entries.retain(|entry| name_of(entry) == name);
        Ok(())
    }

    /// Returns the name of the selected entry if that entry's settings should be printed along with
    /// its state, and otherwise `None`.
    pub fn detailed(&self) -> Option<&str> {
        if self.has_settings { self.name.as_deref() } else { None }
    }

    /// For `show`, prints the selected entry's settings from `body`, the text of cluster.yaml.
    /// Secrets are masked.
    pub fn print_settings(
        &self,
        body: &YamlText,
        console: &mut Console<'_>,
    ) -> Result<(), Failure> {
        let Some(name) = self.detailed() else { return Ok(()) };
        let entry = body.masked().and_then(|masked| self.entry(masked.tree(), name));
        let Some(YamlValue::Table(keys)) = entry else {
            console.note(&format!("for the settings of {name}, see quorate show"));
            return Ok(());
        };

        console.print("\nSettings in cluster.yaml\n")?;
        keys.iter()
            .try_for_each(|(key, value)| console.print(&format!("  {key}: {}\n", value.to_yaml())))
    }

    /// Looks up the entry called `name` in `tree`, the parsed cluster.yaml.
    fn entry(&self, tree: &YamlNode, name: &str) -> Option<YamlValue> {
        // The key of the list is the plural of the noun, such as `nodes`.
        let YamlNode::List(entries) = tree.at(&[Step::Key(format!("{}s", self.noun))])? else {
            return None;
        };

        // A node is identified by its `id`, and every other entry by its `name`.
        let key = [Step::Key(if self.noun == "node" { "id" } else { "name" }.to_owned())];
        let name = YamlNode::Text(name.to_owned());
        let entry = entries.iter().find(|entry| entry.at(&key) == Some(&name))?;
        YamlValue::of(entry).map(YamlValue::without_needless_quotes)
    }
}
