//! Converts a line of keepalived's `virtual_routes` into a route of a service. The line has the
//! keywords of ip-route(8) in any order, and may also use the older keywords `gw`, `or` and `to` of
//! keepalived.conf(5).

use quorate_settings::route::ServiceRoute;

/// The route keywords that prevent the conversion of a route. quorate does not support them, and
/// they cannot simply be dropped: without them, the route would be a different one, or the kernel
/// would reject it.
const ESSENTIAL: &str = "blackhole unreachable prohibit throw local broadcast anycast multicast nat \
    nexthop onlink from tos dsfield encap vrf as";

/// Returns the converted route, and the words of the line that had to be dropped.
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
                // Skip the address family in `via inet6 ADDRESS`.
                if key == "via" {
                    words.next_if(|it| ["inet", "inet6"].contains(it));
                }
                options += &format!(" {key} {}", words.next().unwrap_or_default());
            }
            // Drop these options and their values without a note. The scope of a route follows from
            // whether it has a gateway, and its protocol is only a label.
            "scope" | "protocol" | "proto" => drop(words.next()),
            // These words take no value, and do not change the route.
            "to" | "unicast" | "add" | "inet" => {}
            // These are other spellings of the default route.
            "any" | "all" if destination.is_none() => destination = Some("default"),
            "default6" => destination = Some("::/0"),
            "inet6" if words.next_if_eq(&"default").is_some() => destination = Some("::/0"),
            "inet6" => {}
            // `or ADDRESS` names an alternative gateway, which a `route` cannot have.
            "or" => lost.extend([word, words.next().unwrap_or_default()]),
            _ if ESSENTIAL.split(' ').any(|it| it == word) => {
                return Err(format!("a `route` cannot have `{word}`"));
            }
            // The first word that looks like an address is the destination.
            _ if destination.is_none() && (word == "default" || word.contains(['.', ':'])) => {
                destination = Some(word);
            }
            _ => lost.push(word),
        }
    }

    let route = format!("{}{options}", destination.ok_or("it has no destination")?).parse()?;
    Ok((route, lost))
}
