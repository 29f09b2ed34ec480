//! What `NOUN list [NAME]` and `NOUN show NAME` share. Both print the same report, and `show` adds
//! the settings of the entry to the text.

use quorate_config::settings::masks;
use quorate_config::settings::spans::Step;
use quorate_config::settings::suggest::{did_you_mean, meant};
use quorate_config::settings::yaml::{self, YamlNode};
use quorate_config::settings::yaml_edit::YamlValue;
use quorate_system::failure::{Exit, Failure};

use crate::args::{Args, UsageError};
use crate::command::{DENIED, NO_ANSWER, OUTPUT_FAILED, UNREACHABLE};
use crate::input::invalid;
use crate::terminal::console::{Console, Format};

pub const SELECTING: &[(u8, &str)] =
    &[(1, "nothing has that name"), UNREACHABLE, OUTPUT_FAILED, NO_ANSWER, DENIED];

/// The entries that a command is about.
#[derive(Debug)]
pub struct Selection {
    noun: &'static str,
    /// None selects all entries.
    pub name: Option<String>,
    /// `jobs list` selects all jobs, unless a job is called `list`.
    pub may_be_verb: bool,
    has_settings: bool,
}

impl Selection {
    pub fn parse(args: &mut Args) -> Result<Self, UsageError> {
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

    /// Keeps the selected `entries`, and corrects the case of the name.
    pub fn retain<T>(
        &mut self,
        entries: &mut Vec<T>,
        name_of: fn(&T) -> &str,
    ) -> Result<(), Failure> {
        let known: Vec<&str> = entries.iter().map(name_of).collect();
        if self.may_be_verb && !known.contains(&"list") {
            self.name = None;
        }
        let Self { noun, name: Some(name), .. } = self else { return Ok(()) };
        *name = meant(name, &known).to_owned();
        if !known.contains(&name.as_str()) {
            let hint = Some(did_you_mean(name, &known)).filter(|hint| !hint.is_empty());
            let hint = hint.unwrap_or_else(|| format!(": see quorate {noun} list"));
            let message = format!("there is no {noun} `{}`{hint}", name.escape_debug());
            return Err(Failure::new(Exit::No, message));
        }
        entries.retain(|entry| name_of(entry) == name);
        Ok(())
    }

    /// The name of the entry whose settings are to be printed.
    pub fn detailed(&self) -> Option<&str> {
        if self.has_settings { self.name.as_deref() } else { None }
    }

    /// For `show`, prints the entry as `body`, a cluster.yaml, has it. Secrets are masked.
    pub fn print_settings(&self, body: &str, console: &mut Console<'_>) -> Result<(), Failure> {
        let Some(name) = self.detailed() else { return Ok(()) };
        let tree = yaml::read(&masks::masked(body), "cluster.yaml").map_err(invalid)?;
        let Some(YamlValue::Table(keys)) = self.entry(&tree, name) else {
            console.note(&format!("for the settings of {name}, see quorate show"));
            return Ok(());
        };
        console.print("\nSettings in cluster.yaml\n")?;
        keys.iter()
            .try_for_each(|(key, value)| console.print(&format!("  {key}: {}\n", value.to_yaml())))
    }

    fn entry(&self, tree: &YamlNode, name: &str) -> Option<YamlValue> {
        let YamlNode::List(entries) = tree.at(&[Step::Key(format!("{}s", self.noun))])? else {
            return None;
        };
        let key = [Step::Key(if self.noun == "node" { "id" } else { "name" }.to_owned())];
        let name = YamlNode::Text(name.to_owned());
        let entry = entries.iter().find(|entry| entry.at(&key) == Some(&name))?;
        YamlValue::of(entry).map(YamlValue::without_needless_quotes)
    }
}
