//! Validates the output of a command or an HTTP path against its definition in the JSON Schema.

use std::path::Path;
use std::sync::OnceLock;

pub(crate) use test_common::schema::{Validator, schema};

/// The page that says which output is which definition.
pub(crate) const PAGE: &str = "contrib/doc/http.md";

/// What is asked, in words, and the definition of what comes: the rows under "JSON outputs".
pub(crate) fn rows() -> &'static [(Vec<String>, String)] {
    static ROWS: OnceLock<Vec<(Vec<String>, String)>> = OnceLock::new();
    ROWS.get_or_init(|| {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join(PAGE);
        let page = std::fs::read_to_string(page).expect("the page is there");
        let (_, rest) = page.split_once("\n### JSON outputs\n").expect("the section is there");
        let section = rest.lines().take_while(|line| !line.starts_with('#'));
        let row = |line: &str| {
            let (asked, told) = line.strip_prefix("| `")?.split_once("` | ")?;
            let definition = told.split('`').nth(1)?.to_owned();
            let asked = asked.strip_prefix("quorate ").unwrap_or(asked);
            let words = asked.split(' ').filter(|word| !["--json", "…"].contains(word));
            Some((regular(&words.collect::<Vec<_>>()), definition))
        };
        section.filter_map(row).collect()
    })
}

/// `words` with the regular name of their command. `NOUN show` has the JSON of `NOUN list`.
pub(crate) fn regular(words: &[&str]) -> Vec<String> {
    use quorate_cli::alias::{NOUNS, resolve};

    let arguments: Vec<_> = words.iter().map(std::ffi::OsString::from).collect();
    let (name, count) = resolve(&arguments).map(|it| (it.name, it.words)).unwrap_or_default();
    let noun = name.strip_suffix(" show").filter(|noun| NOUNS.contains(noun));
    let name = noun.map_or(name.clone(), |noun| format!("{noun} list"));
    let rest = words[count..].iter().copied().filter(|word| *word != "--now");
    name.split_whitespace().chain(rest).map(str::to_owned).collect()
}

/// The definition of what comes for `asked`: that of the row with the most words of it.
pub(crate) fn definition(asked: &[&str]) -> Option<&'static str> {
    let asked = regular(asked);
    let asked: Vec<&str> = asked.iter().map(String::as_str).collect();
    let is_flag = |word: &&&str| word.starts_with("--");
    let given: Vec<&str> = asked.iter().filter(|word| !is_flag(word)).copied().collect();
    let stands_for_any = |word: &str| word.chars().all(|letter| letter.is_ascii_uppercase());
    let fits = |words: &[String]| {
        let (flags, plain): (Vec<&str>, Vec<&str>) =
            words.iter().map(String::as_str).partition(|word| word.starts_with("--"));
        let is_same = |(word, given): (&&str, &&str)| {
            word == given || (stands_for_any(word) && *word != "GET")
        };
        plain.len() <= given.len()
            && plain.iter().zip(&given).all(is_same)
            && flags.iter().all(|flag| asked.contains(flag))
    };
    let fitting = rows().iter().filter(|(words, _)| fits(words));
    fitting.max_by_key(|(words, _)| words.len()).map(|(_, definition)| definition.as_str())
}

/// Validates the output for `asked`, one value a line.
pub(crate) fn validate_lines(validator: &mut Validator<'_>, asked: &[&str], told: &str) {
    let definition = definition(asked).unwrap_or_else(|| panic!("{PAGE} has no row of {asked:?}"));
    for line in told.lines() {
        let value = serde_json::from_str(line).unwrap_or_else(|why| panic!("{why}: {line}"));
        validator.validate(definition, &value);
    }
}

/// That what came for `asked` is what the schema describes.
#[track_caller]
pub(crate) fn assert_described(asked: &[&str], told: &str) {
    let mut validator = Validator::by(schema());
    validate_lines(&mut validator, asked, told);
    assert!(validator.wrong.is_empty(), "{asked:?}: {:#?}\n{told}", validator.wrong);
}
