//! Converts a line of `virtual_routes`. Its words are those of ip-route(8) in any order, and the
//! older ones of keepalived.conf(5): `gw`, `or`, `to`.

use quorate_config::settings::route::ServiceRoute;

/// With one of these, the rest of the line would be another route, or none that the kernel accepts.
const ESSENTIAL: &str = "blackhole unreachable prohibit throw local broadcast anycast multicast nat \
    nexthop onlink from tos dsfield encap vrf as";

/// The route, and the words that it does without.
pub(super) fn convert(words: &[String]) -> Result<(ServiceRoute, Vec<&str>), String> {
    let mut destination = None;
    let mut options = String::new();
    let mut lost = Vec::new();
    let mut words = words.iter().map(String::as_str).peekable();
    while let Some(word) = words.next() {
        match word {
            "via" | "gw" | "dev" | "oif" | "src" | "metric" | "priority" | "preference"
            | "table" => {
                let key = match word {
                    "gw" => "via",
                    "oif" => "dev",
                    "priority" | "preference" => "metric",
                    same => same,
                };
                words.next_if(|it| key == "via" && ["inet", "inet6"].contains(it));
                options += &format!(" {key} {}", words.next().unwrap_or_default());
            }
            // The scope follows from the gateway, and the protocol is a label.
            "scope" | "protocol" | "proto" => drop(words.next()),
            "to" | "unicast" | "add" | "inet" => {}
            "any" | "all" if destination.is_none() => destination = Some("default"),
            "default6" => destination = Some("::/0"),
            "inet6" if words.next_if_eq(&"default").is_some() => destination = Some("::/0"),
            "inet6" => {}
            "or" => lost.extend([word, words.next().unwrap_or_default()]),
            _ if ESSENTIAL.split(' ').any(|it| it == word) => {
                return Err(format!("a `route` cannot have `{word}`"));
            }
            _ if destination.is_none() && (word == "default" || word.contains(['.', ':'])) => {
                destination = Some(word);
            }
            _ => lost.push(word),
        }
    }
    let route = format!("{}{options}", destination.ok_or("it has no destination")?).parse()?;
    Ok((route, lost))
}
