//! A strict parser of the Prometheus text format 0.0.4. It rejects everything that the format does
//! not describe.

use std::collections::{BTreeMap, BTreeSet};

/// One sample line of the exposition.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Sample {
    pub(super) name: String,
    /// The unparsed text between the braces. It is empty if the sample has no labels.
    pub(super) labels: String,
    pub(super) value: f64,
}

/// A metric family: the samples that follow one pair of `# HELP` and `# TYPE` lines.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Family {
    /// The metric type, such as `counter` or `gauge`.
    pub(super) kind: String,
    pub(super) samples: Vec<Sample>,
}

/// Parses `text`, and returns its metric families by name.
///
/// # Errors
/// Returns a message that describes the first invalid line or inconsistent histogram.
pub(super) fn read(text: &str) -> Result<BTreeMap<String, Family>, String> {
    let mut families: BTreeMap<String, Family> = BTreeMap::new();
    let mut current_family: Option<String> = None;
    // The name and labels of each sample so far, to detect duplicates.
    let mut seen_series = BTreeSet::new();

    let text = text.strip_suffix('\n').ok_or("no newline at the end")?;
    let mut lines = text.split('\n');
    while let Some(line) = lines.next() {
        let reject = |why: &str| Err(format!("{why}: {line:?}"));

        // A `# HELP` line and the `# TYPE` line after it begin a new family.
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let Some((name, help)) = rest.split_once(' ') else { return reject("no help") };
            let kind = lines.next().and_then(|next| next.strip_prefix(&format!("# TYPE {name} ")));
            let Some(kind) = kind else { return reject("no type follows") };
            if !["counter", "gauge", "histogram", "summary"].contains(&kind) || help.is_empty() {
                return reject("no such type, or no help");
            }

            let family = Family { kind: kind.to_owned(), samples: Vec::new() };
            if !is_name(name) || families.insert(name.to_owned(), family).is_some() {
                return reject("no name, or told twice");
            }
            current_family = Some(name.to_owned());
            continue;
        }

        // Every other line must be a sample of the current family.
        let Some(family_name) = &current_family else { return reject("before any family") };
        let family = families.get_mut(family_name).expect("the current family was inserted");
        let sample = parse_sample(line)?;

        if !fits_family(&sample.name, family_name, &family.kind) {
            return reject("not of this family, or of another type than its name says");
        }
        if !seen_series.insert((sample.name.clone(), sample.labels.clone())) {
            return reject("told twice");
        }
        if family.kind != "gauge" && (sample.value < 0.0 || sample.value.is_nan()) {
            return reject("below zero");
        }

        family.samples.push(sample);
    }

    for (name, family) in families.iter().filter(|(_, family)| family.kind == "histogram") {
        check_histogram(name, family)?;
    }
    Ok(families)
}

/// Returns whether a sample named `sample_name` is valid in the family `family_name`, whose metric
/// type is `kind`.
///
/// A sample has the name of its family, plus a suffix in a histogram or summary. The name of a
/// counter must end in `_total`, and the name of a gauge must not.
fn fits_family(sample_name: &str, family_name: &str, kind: &str) -> bool {
    let Some(suffix) = sample_name.strip_prefix(family_name) else { return false };
    match kind {
        "histogram" => ["_bucket", "_sum", "_count"].contains(&suffix),
        "summary" => ["_sum", "_count"].contains(&suffix),
        "counter" => suffix.is_empty() && family_name.ends_with("_total"),
        _ => suffix.is_empty() && !family_name.ends_with("_total"),
    }
}

/// Parses a line of the form `name value` or `name{labels} value`.
fn parse_sample(line: &str) -> Result<Sample, String> {
    let error = |why: &str| format!("{why}: {line:?}");
    let end = line.find(['{', ' ']).ok_or_else(|| error("no value"))?;
    let (name, rest) = line.split_at(end);
    let (labels, value) = match rest.strip_prefix('{') {
        Some(rest) => {
            let end = labels_end(rest).ok_or_else(|| error("labels without an end"))?;
            let (labels, rest) = rest.split_at(end);
            (labels, rest.strip_prefix("} ").ok_or_else(|| error("no space"))?)
        }
        // There are no labels. Skip the space after the name.
        None => ("", &rest[1..]),
    };

    let number = match value {
        "NaN" => f64::NAN,
        "+Inf" => f64::INFINITY,
        _ if value.bytes().all(|byte| byte.is_ascii_digit() || b".-".contains(&byte)) => {
            value.parse().map_err(|_| error("no number"))?
        }
        _ => return Err(error("no number")),
    };

    if !is_name(name) {
        return Err(error("no name"));
    }
    Ok(Sample { name: name.to_owned(), labels: labels.to_owned(), value: number })
}

/// Returns the offset of the `}` that ends the label list at the start of `text`, or `None` if the
/// list is malformed. A list has the form `a="b",c="d"`. The only valid escapes in a value are
/// `\\`, `\"` and `\n`.
fn labels_end(text: &str) -> Option<usize> {
    let mut offset = 0;
    loop {
        // Skip the label's name and the `="` after it.
        let name_length = text[offset..].find("=\"")?;
        if !is_name(&text[offset..offset + name_length]) {
            return None;
        }
        offset += name_length + 2;

        // Skip the quoted value.
        loop {
            let found = offset + text[offset..].find(['"', '\\', '\n'])?;
            offset = found + 1;
            match text.as_bytes()[found] {
                b'"' => break,
                b'\\' if br#"\"n"#.contains(text.as_bytes().get(offset)?) => offset += 1,
                _ => return None,
            }
        }

        match text.as_bytes().get(offset)? {
            b',' => offset += 1,
            b'}' => return Some(offset),
            _ => return None,
        }
    }
}

/// Returns whether `name` is a valid metric or label name. Only lower-case snake case is accepted.
fn is_name(name: &str) -> bool {
    let starts_with_letter = name.starts_with(|c: char| c.is_ascii_lowercase());
    starts_with_letter
        && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
}

/// Checks that a histogram is consistent. Its bucket bounds must increase, its bucket counts must
/// not decrease, and its last bucket must be `+Inf` and equal `_count`.
fn check_histogram(name: &str, family: &Family) -> Result<(), String> {
    let with_suffix = |suffix: &str| -> Vec<&Sample> {
        family.samples.iter().filter(|sample| sample.name == format!("{name}{suffix}")).collect()
    };
    let buckets = with_suffix("_bucket");
    let counts = with_suffix("_count");

    // An invalid bound becomes NaN, which fails every comparison below.
    let upper_bound = |sample: &Sample| -> f64 {
        let bound = sample.labels.trim_start_matches("le=\"").trim_end_matches('"');
        if bound == "+Inf" { f64::INFINITY } else { bound.parse().unwrap_or(f64::NAN) }
    };

    let is_ascending = buckets
        .windows(2)
        .all(|pair| upper_bound(pair[0]) < upper_bound(pair[1]) && pair[0].value <= pair[1].value);
    let has_one_count_and_sum = counts.len() == 1 && with_suffix("_sum").len() == 1;
    let covers_everything =
        |bucket: &Sample| upper_bound(bucket) == f64::INFINITY && bucket.value == counts[0].value;
    let is_complete =
        has_one_count_and_sum && buckets.last().is_some_and(|last| covers_everything(last));

    if is_ascending && is_complete {
        Ok(())
    } else {
        Err(format!("{name} is no histogram: {family:?}"))
    }
}

#[test]
fn the_parser_rejects_malformed_input() {
    let valid =
        "# HELP a_total b\n# TYPE a_total counter\na_total{x=\"\\\\\\\"\\n}\",y=\"\"} 1.5\n";
    assert_eq!(read(valid).unwrap()["a_total"].samples[0].labels, "x=\"\\\\\\\"\\n}\",y=\"\"");

    let gauge = "# HELP a b\n# TYPE a gauge\n";
    for malformed in [
        "a 1\n",
        "# HELP a b\na 1\n",
        "# HELP a \n# TYPE a gauge\na 1\n",
        "# HELP a b\n# TYPE a counter\na 1\n",
        "# HELP a_total b\n# TYPE a_total gauge\nb_total 1\n",
        "# HELP a_total b\n# TYPE a_total counter\na_total -1\n",
        &format!("{gauge}a 1"),
        &format!("{gauge}a 1\na 2\n"),
        &format!("{gauge}a one\n"),
        &format!("{gauge}a  1\n"),
        &format!("{gauge}a{{x=\"\\t\"}} 1\n"),
        &format!("{gauge}a{{x=\"\"y=\"\"}} 1\n"),
        &format!("{gauge}a{{X=\"\"}} 1\n"),
        &format!("{gauge}\na 1\n"),
        "# HELP h b\n# TYPE h histogram\nh_bucket{le=\"1\"} 2\nh_bucket{le=\"+Inf\"} 1\nh_sum 1\n\
         h_count 1\n",
        "# HELP h b\n# TYPE h histogram\nh_bucket{le=\"1\"} 1\nh_sum 1\nh_count 1\n",
    ] {
        assert!(read(malformed).is_err(), "{malformed}");
    }
}
