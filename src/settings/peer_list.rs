//! The value of `quorate serve --peers`: the names and addresses of the nodes that found a cluster
//! together, such as `a=10.0.0.1,b=10.0.0.2:9911`.
//!
//! The secret may be on the same line as the list, so an error gives the position of an invalid
//! entry, and never its text.

use std::fmt;

use quorate_protocol::membership::{ClusterConfig, VOTERS_MAX};
use quorate_protocol::types::NodeId;

use super::address::{Address, with_default_port};
use super::node::{NAME_RULE, PORT_DEFAULT};

/// Variables whose assignment, on the line of the list, would pass for an entry.
const SECRET_VARIABLES: [&str; 2] = ["QUORATE_SECRET", "QUORATE_JOIN"];

/// Between two and `VOTERS_MAX` nodes with distinct names and addresses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerList(Vec<ListedPeer>);

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedPeer {
    pub name: NodeId,
    /// The address at which the other nodes reach this node, as `host:port`.
    pub address: String,
}

impl PeerList {
    /// Parses entries of the form `NAME=HOST[:PORT]`, separated by commas or white space.
    pub fn parse(text: &str) -> Result<Self, String> {
        let entries = text.split(',').flat_map(str::split_whitespace);
        let mut peers: Vec<ListedPeer> = Vec::new();
        for entry in entries {
            if peers.len() == VOTERS_MAX {
                return Err(format!("at most {VOTERS_MAX} nodes can vote: list fewer"));
            }
            let peer = ListedPeer::parse(entry).map_err(|why| {
                format!(
                    "entry {} {why}. Write NAME=HOST[:PORT],... as in \
                     alpha=10.0.0.1,bravo=10.0.0.2:9911, and nothing else on that line",
                    peers.len() + 1
                )
            })?;
            peers.iter().try_for_each(|earlier| peer.check_beside(earlier))?;
            peers.push(peer);
        }

        if peers.len() < 2 {
            return Err(
                "list at least two nodes, including this node. For a cluster of one node, \
                        use --cluster NAME without a secret"
                    .to_owned(),
            );
        }
        Ok(Self(peers))
    }

    /// Returns the first node of the list, which creates the cluster.
    pub fn founder(&self) -> &NodeId {
        &self.0[0].name
    }

    pub fn find(&self, name: &NodeId) -> Option<&ListedPeer> {
        self.0.iter().find(|peer| peer.name == *name)
    }

    /// Returns the position, counted from 1, of the first entry whose name or host is `wanted`.
    pub fn position_of(&self, wanted: impl Fn(&str) -> bool) -> Option<usize> {
        let has =
            |peer: &ListedPeer| wanted(peer.name.as_str()) || wanted(peer.parsed_address().host);
        self.0.iter().position(has).map(|index| index + 1)
    }

    /// Returns all entries except that of `name`.
    pub fn without(&self, name: &NodeId) -> impl Iterator<Item = &ListedPeer> {
        self.0.iter().filter(move |peer| peer.name != *name)
    }

    /// Returns whether the list consists of the members of `config`, with their addresses, and of
    /// nodes that are still invited.
    pub fn describes(&self, config: &ClusterConfig, is_invited: impl Fn(&NodeId) -> bool) -> bool {
        let is_current = |peer: &ListedPeer| match config.members.find(&peer.name) {
            Some(member) => *member.address == peer.address,
            None => is_invited(&peer.name),
        };
        self.0.iter().all(is_current) && config.members.all().all(|it| self.find(&it.id).is_some())
    }
}

impl fmt::Display for PeerList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries: Vec<_> =
            self.0.iter().map(|it| format!("{}={}", it.name, it.address)).collect();
        f.write_str(&entries.join(","))
    }
}

impl ListedPeer {
    fn parse(entry: &str) -> Result<Self, String> {
        let Some((name, address)) = entry.split_once('=') else {
            return Err("has no `=` between a name and a host".to_owned());
        };
        if SECRET_VARIABLES.contains(&name) {
            return Err(format!("is the variable {name}, which needs a line of its own"));
        }
        let name = NodeId::new(name).ok_or_else(|| format!("has an invalid name ({NAME_RULE})"))?;

        let address = with_default_port(address, PORT_DEFAULT);
        match Address::parse(&address) {
            Ok(parsed) if parsed.is_for_others() => Ok(Self { name, address }),
            Ok(_) => Err("has an address to which other nodes cannot connect".to_owned()),
            Err(error) => Err(format!("has an invalid address: {error}")),
        }
    }

    /// Fails if this node and `other` cannot be members of one cluster.
    fn check_beside(&self, other: &Self) -> Result<(), String> {
        let both = format!("{} and {}", other.name, self.name);
        if self.name == other.name {
            Err(format!("{} is listed twice", self.name))
        } else if self.address.eq_ignore_ascii_case(&other.address) {
            Err(format!("{both} have the same address, {}: give each its own port", self.address))
        } else if self.is_loopback() != other.is_loopback() {
            Err(format!(
                "only one of {both} has a loopback address, which no other machine reaches"
            ))
        } else {
            Ok(())
        }
    }

    /// Returns whether only programs on the same machine can reach this node.
    pub fn is_loopback(&self) -> bool {
        super::address::is_loopback_address(&self.address)
    }

    /// Returns the default for `listen` in this node's node.yaml.
    pub fn listen_address(&self) -> String {
        if self.is_loopback() {
            self.address.clone()
        } else {
            format!("[::]:{}", self.parsed_address().port)
        }
    }

    fn parsed_address(&self) -> Address<'_> {
        Address::parse(&self.address).expect("`parse` has checked the address")
    }
}
