//! Merging of the `KEY=VALUE` arguments of a `set` command into a stored mapping.
//!
//! A short form is a single value that stands for a mapping, such as `expect: ok`. Before merging,
//! short forms are expanded in both the stored value and the argument. The argument then changes
//! only the nested keys that it stands for:
//!
//! ```text
//! stored  expect: ok  ─►  expect: {body: ok}     ─┐
//! typed   expect=200  ─►  expect: {status: 200}  ─┴─►  expect: {body: ok, status: 200}
//! ```
//!
//! Two kinds of value are not merged, but replace the stored value: a mapping in braces, and a
//! keyword as in `timing=lan`. An empty value removes the key.
//!
//! `assign` applies one argument. The first row that matches decides how:
//!
//! | argument | effect |
//! |---|---|
//! | `token.file=PATH` | replaces the value of `token` by `{file: PATH}` |
//! | `expect.status=200` | sets one nested key, and keeps the others |
//! | a short form, if the key is stored | sets the nested keys that it stands for |
//! | anything else | replaces or removes the whole value |

use super::assignment;
use super::destination::{refuse_exposed_secrets, refuse_moved_secrets};
use super::keys::{Key, Mapping, Shape, ValueType};
use super::spelling::{self, Entries, index};
use super::yaml::YamlNode;

/// Applies the (key, value) `pairs` to `entries`. `mapping` declares the valid keys.
///
/// A pair may change the kind of a check or contact. For example, setting `tcp` on an `http` check
/// removes the key `http`. The result is validated later, by the parser of the settings file.
pub(super) fn merge(
    mapping: &Mapping,
    entries: &mut Entries,
    pairs: &[(String, String)],
) -> Result<(), String> {
    let before = entries.clone();
    let mut explicit_keys = Vec::new();

    let stored_kind = spelling::kind(mapping, entries);
    let selected_kind =
        pairs.iter().find_map(|(key, text)| assignment::kind_of(mapping, key, text));
    if selected_kind != stored_kind
        && let Some(kind) = selected_kind
    {
        entries.retain(|(name, _)| mapping.kinds.iter().all(|it| it.key.name != name));
        // The arguments change the kind of check. Insert the new kind's key now, with a placeholder
        // value, because the kind determines how the other arguments are read. For example, in
        // `expect=200 http=URL`, `expect` comes first but must be read as an HTTP status.
        entries.push((kind.to_owned(), YamlNode::Nothing));
    }

    for (key, text) in pairs {
        let key = assignment::usual(mapping, selected_kind.or(stored_kind), key);
        let (path, value) =
            assignment::parse(mapping, &key, text).map_err(|why| format!("{key} {why}"))?;
        let value = if text.is_empty() { None } else { Some(value.tree()) };

        if path == ["notify"] {
            refuse_signs(get(entries, "notify"), text)?;
        }

        let is_about_records =
            path == ["expect"] && means_records(mapping, entries, value.as_ref())?;
        let path = if is_about_records { vec!["dns", "expect"] } else { path };

        explicit_keys.extend(explicit_key(mapping, &path, value.as_ref()));
        assign(Some(mapping), entries, &path, value)?;
    }

    refuse_moved_secrets(mapping, [&before, entries], &explicit_keys)?;
    refuse_exposed_secrets(mapping, [&before, entries], pairs)
}

/// Returns the dotted key whose whole value is replaced by the argument `path=value`. Any secret
/// under that key then comes from the user and not from the stored file, so it may be sent to a new
/// host.
///
/// Returns `None` for a short form such as `ntfy=URL`, which replaces only the URL and keeps the
/// stored secrets under `ntfy`.
fn explicit_key(mapping: &Mapping, path: &[&str], value: Option<&YamlNode>) -> Option<String> {
    let named = path.trim_suffix(&["file"]);
    let is_short_form = has_nested_keys(mapping, named) && !value.is_some_and(is_long);
    if is_short_form { None } else { Some(named.join(".")) }
}

/// Returns whether `mapping` declares the nested key `path` as a mapping with keys of its own.
fn has_nested_keys(mapping: &Mapping, path: &[&str]) -> bool {
    path.iter().try_fold(mapping, |it, name| it.get(name)?.mapping).is_some()
}

/// Returns the value of the key `name`, or `None` if the key is missing or null.
pub(super) fn get<'a>(entries: &'a Entries, name: &str) -> Option<&'a YamlNode> {
    let (_, value) = &entries[index(entries, name)?];
    if *value == YamlNode::Nothing { None } else { Some(value) }
}

/// Sets the key `name` to `value`, or removes the key if `value` is `None`.
pub(super) fn put(entries: &mut Entries, name: &str, value: Option<YamlNode>) {
    match (index(entries, name), value) {
        (Some(at), Some(value)) => entries[at] = (name.to_owned(), value),
        (None, Some(value)) => entries.push((name.to_owned(), value)),
        (_, None) => entries.retain(|(key, _)| key != name),
    }
}

/// Sets the nested key `path` in `entries` to `value`, or removes the key if `value` is `None`.
///
/// `mapping` declares the keys of `entries`. It is `None` if any key is allowed, as for HTTP
/// headers.
fn assign(
    mapping: Option<&Mapping>,
    entries: &mut Entries,
    path: &[&str],
    value: Option<YamlNode>,
) -> Result<(), String> {
    let (&name, rest) = path.split_first().expect("a key has at least one part");
    let key = mapping.and_then(|it| it.get(name));

    // Removing a key that is neither declared nor stored is probably a typo.
    let is_unknown = key.is_none() && index(entries, name).is_none();
    if is_unknown
        && value.is_none()
        && let Some(mapping) = mapping
    {
        return Err(format!("`{name}` is not a key; valid keys: {}", mapping.names().join(", ")));
    }

    // An argument such as `token.file=PATH` means `token: {file: PATH}`, which reads the value from
    // that file. It replaces the whole stored value instead of being merged into it.
    if let (["file"], Some(file)) = (rest, &value)
        && key.is_none_or(|it| it.shape != Shape::Pairs)
    {
        let secret = YamlNode::Table(vec![("file".to_owned(), file.clone())]);
        return assign(mapping, entries, &[name], Some(secret));
    }

    // If the path continues below this key, assign the value within the nested keys.
    if let [first, below @ ..] = rest {
        let Some(mut keys) = nested_keys(key, get(entries, name)) else {
            return Err(format!("`{name}` has no keys: write {name}=VALUE"));
        };

        let inner = key.and_then(|it| it.mapping);
        let first = if name == "headers" { header_name(&keys, first) } else { (*first).to_owned() };
        assign(inner, &mut keys, &[&[first.as_str()], below].concat(), value)?;
        put(entries, name, collapsed(keys, None));
        return Ok(());
    }

    let short_form = match (mapping, &value) {
        (Some(mapping), Some(typed)) => ShortForm::of(mapping, entries, name, typed),
        (None, _) | (_, None) => None,
    };
    let value = match short_form {
        Some(short_form) => short_form.merged()?,
        None => value,
    };
    put(entries, name, value);
    Ok(())
}

/// An argument that gives a single value for a key that holds a mapping. For example, `expect=200`
/// is short for `expect.status=200`. The other keys of the stored mapping are kept.
struct ShortForm<'a> {
    /// The key that the argument sets, such as `expect` in `expect=200`.
    name: &'a str,
    /// The declarations of the keys nested under `name`.
    inner: &'static Mapping,
    /// The nested keys of the stored value.
    stored_keys: Entries,
    /// Whether the stored value is written as a mapping with explicit keys, rather than as a single
    /// value.
    is_stored_long: bool,
    /// The nested keys and values that the argument expands to, such as `status: 200` for
    /// `expect=200`. `None` if it is unclear which nested key is meant.
    typed_keys: Option<Entries>,
}

impl<'a> ShortForm<'a> {
    /// Parses the argument `name=typed` as a short form, such as `expect=200`. `entries` holds the
    /// stored keys, and `mapping` declares them.
    ///
    /// Returns `None` if the argument should replace the stored value of `name` instead of being
    /// merged into it.
    fn of(mapping: &Mapping, entries: &Entries, name: &'a str, typed: &YamlNode) -> Option<Self> {
        let key = mapping.get(name)?;
        let inner = key.mapping?;
        let stored = get(entries, name)?;
        if is_long(typed) || takes_keywords(key) || is_retyped(stored, typed) {
            return None;
        }

        Some(Self {
            name,
            inner,
            stored_keys: spelling::expanded(inner, stored)?,
            is_stored_long: is_long(stored),
            typed_keys: spelling::long_form(mapping, entries, name, typed.clone()),
        })
    }

    /// Returns the stored value with the keys of the argument merged into it.
    fn merged(self) -> Result<Option<YamlNode>, String> {
        let Self { name, inner, stored_keys: mut keys, is_stored_long, typed_keys } = self;
        let Some(typed_keys) = typed_keys else {
            let valid_keys = inner.names().join(", ");
            return Err(format!(
                "`{name}` has several keys: write {name}.KEY=VALUE with one of {valid_keys}"
            ));
        };

        for (key, value) in typed_keys {
            refuse_one_of_several(inner, &keys, [name, &key], &value)?;
            put(&mut keys, &key, Some(value));
        }

        // If the value was stored as a mapping with explicit keys, do not abbreviate it to a single
        // value.
        let shorthand = if is_stored_long { None } else { inner.shorthand };
        Ok(collapsed(keys, shorthand))
    }
}

/// Expands the `stored` value of `key` into its nested keys. Returns `None` if the value cannot
/// have nested keys.
fn nested_keys(key: Option<&Key>, stored: Option<&YamlNode>) -> Option<Entries> {
    let inner = key.and_then(|it| it.mapping);
    match (stored, inner) {
        (None, _) => Some(Entries::new()),
        (Some(stored), Some(inner)) if key.is_some_and(takes_keywords) => {
            keys_of_keyword(inner, stored)
        }
        (Some(stored), Some(inner)) => spelling::expanded(inner, stored),
        (Some(YamlNode::Table(keys)), None) => Some(keys.clone()),
        (Some(_), None) => None,
    }
}

/// Converts the nested `keys` back into a single YAML value. If the only key is the one named by
/// `shorthand`, returns just its value: `{name: haproxy}` becomes `haproxy`. Returns `None` if
/// `keys` is empty.
fn collapsed(keys: Entries, shorthand: Option<&str>) -> Option<YamlNode> {
    match keys.as_slice() {
        [] => None,
        [(only, value)] if Some(only.as_str()) == shorthand => Some(value.clone()),
        _ => Some(YamlNode::Table(keys)),
    }
}

/// Returns whether `key` takes a keyword, such as `true` or `lan`.
fn takes_keywords(key: &Key) -> bool {
    matches!(key.value, ValueType::Switch | ValueType::Choice)
}

/// Returns the header name `typed` as it is spelled in the stored `headers`, because header names
/// are case-insensitive. The name of a new header is returned unchanged.
fn header_name(headers: &Entries, typed: &str) -> String {
    match headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(typed)) {
        Some((name, _)) => name.clone(),
        None => typed.to_owned(),
    }
}

/// Some keys accept a short form: `timing: lan` stands for `timing: {preset: lan}`, and `true`
/// stands for an empty mapping. Returns the long form of the value `stored`. The argument `mapping`
/// declares the keys of the long form.
fn keys_of_keyword(mapping: &Mapping, stored: &YamlNode) -> Option<Entries> {
    if mapping.has("preset") && !is_long(stored) {
        return Some(vec![("preset".to_owned(), stored.clone())]);
    }
    let is_on = spelling::scalar(stored) == "true";
    spelling::expanded(mapping, stored).or_else(|| is_on.then(Entries::new))
}

/// Returns whether the argument `typed` has the same text as the `stored` string. The user can then
/// only mean to change the value's type, so the caller replaces the stored value instead of merging
/// the two.
///
/// For example, the stored string `expect: "200"` searches the response body for "200". The
/// argument `expect=200` replaces it with a number, which means an HTTP status.
fn is_retyped(stored: &YamlNode, typed: &YamlNode) -> bool {
    *stored == YamlNode::Text(spelling::scalar(typed))
}

/// Returns whether `node` is in the long form, a mapping with explicit keys. A short form is a
/// single value, and `{file: PATH}` counts as a single value too.
pub(super) fn is_long(node: &YamlNode) -> bool {
    matches!(node, YamlNode::Table(keys) if index(keys, "file").is_none())
}

/// Fails if the single `value` would overwrite a list of several values, because the user may have
/// meant to replace only one of them.
///
/// That list is stored under the key `name` in `stored`. `owner` is the name of the parent key, for
/// the error message.
fn refuse_one_of_several(
    mapping: &Mapping,
    stored: &Entries,
    [owner, name]: [&str; 2],
    value: &YamlNode,
) -> Result<(), String> {
    if let Some(YamlNode::List(items)) = get(stored, name)
        && items.len() > 1
        && !matches!(value, YamlNode::List(_))
        && mapping.get(name).is_some_and(|it| it.shape == Shape::OneOrMore)
    {
        return Err(format!(
            "`{owner}.{name}` has {} values: list all that it should have, as in \
             {owner}.{name}='[\"FIRST\", \"SECOND\"]'",
            items.len()
        ));
    }
    Ok(())
}

/// Fails if the argument `notify=+NAME` or `notify=-NAME` would discard contacts from a check's
/// stored list.
///
/// A user may expect `+NAME` to add to the stored list. In fact it replaces that list with the
/// default contacts plus NAME. Likewise, `-NAME` means the default contacts without NAME.
///
/// So the argument is accepted only if every stored item has a sign and is named again in the
/// argument. For example, `notify=-ann` may replace a stored `+ann`, but not `+bob` or `ann`.
fn refuse_signs(stored: Option<&YamlNode>, typed: &str) -> Result<(), String> {
    const SIGNS: [char; 2] = ['+', '-'];
    if !typed.starts_with(SIGNS) {
        return Ok(());
    }
    let Some(stored) = stored else { return Ok(()) };

    let stored: Vec<_> = items(stored).iter().map(spelling::scalar).collect();
    let named: Vec<_> = typed.split(',').filter_map(|it| it.trim().strip_prefix(SIGNS)).collect();
    let is_named = |it: &String| it.strip_prefix(SIGNS).is_some_and(|name| named.contains(&name));
    if !stored.is_empty() && stored.iter().all(is_named) {
        return Ok(());
    }

    Err(format!(
        "a sign refers to the default contacts, but this check has its own list\n  \
         to change that list, edit this: notify='[{}]'\n  \
         to start from the default contacts: notify='[{typed}]'",
        stored.join(", ")
    ))
}

/// Returns the items of a list. A value that is not a list counts as a single item.
pub(super) fn items(value: &YamlNode) -> &[YamlNode] {
    if let YamlNode::List(items) = value { items } else { std::slice::from_ref(value) }
}

/// Returns whether the argument `expect=VALUE` sets `dns.expect`, the expected DNS records. If not,
/// it sets `expect.body`, a text to search for in the response. `value` is `None` if the argument
/// removes the key.
fn means_records(
    mapping: &Mapping,
    entries: &Entries,
    value: Option<&YamlNode>,
) -> Result<bool, String> {
    let Some(dns) = get(entries, "dns") else { return Ok(false) };
    // `has` tests whether the check sets the nested key `owner.key`, either explicitly or through a
    // short form such as `expect: ok`.
    let has = |owner: &str, key: &str| {
        let keys = || spelling::expanded(mapping.get(owner)?.mapping?, get(entries, owner)?);
        keys().is_some_and(|it| get(&it, key).is_some())
    };

    let has_records = has("dns", "expect");
    let has_text = has("expect", "body");

    // `expect=` without a value removes a key. It removes `dns.expect` only if that key is set and
    // the check has no top-level `expect`.
    let Some(value) = value else {
        return Ok(has_records && get(entries, "expect").is_none());
    };
    if is_long(value) {
        return Ok(false);
    }

    match (has_records, has_text) {
        (true, true) => Err("this check expects both records and text: write dns.expect=RECORD \
                             or expect.body=TEXT"
            .into()),
        // The DNS check has no expectation yet, so `expect=VALUE` could mean a DNS record or a text
        // to search for. Take it as a record only if it is an IP address.
        (false, false) => {
            let mut typed = vec![("dns".into(), dns.clone()), ("expect".into(), value.clone())];
            Ok(spelling::address_record(mapping, &mut typed).is_some())
        }
        (true, false) => Ok(true),
        (false, true) => Ok(false),
    }
}
