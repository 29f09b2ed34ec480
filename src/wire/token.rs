//! The join token, which encodes an invitation as a single word that a user can copy. It contains
//! the cluster id, the invitation's id and secret, and the addresses and keys of some members.
//! Whether the invitation is still valid depends on cluster.yaml, not on the token.
//!
//! ```text
//! qj1_  cluster 16 · invitation 4 · secret 16 · name · members (key 16, address) · checksum 4
//!       └────────────────────────── base64url, without padding ──────────────────────────────┘
//! ```
//!
//! The numbers are sizes in bytes. A name or an address is stored as its length followed by its
//! bytes. Only the first half of each member's key fingerprint is stored: 16 bytes are enough to
//! prevent forgery, and keep the token short. If the token has an address for the new node, that
//! address comes last, encoded like a member whose key is all zeros.

use std::fmt;
use std::path::PathBuf;

use aws_lc_rs::digest::{SHA256, digest};
use base64ct::{Base64UrlUnpadded, Encoding};
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::{ClusterId, NodeId, Pin};

/// Prefix of every token of this version. It has no characters that a shell would interpret, or
/// that would stop a double click from selecting the whole token.
const PREFIX: &str = "qj1_";
/// Prefix of tokens of all versions.
const FAMILY: &str = "qj";
/// The maximum length of a token, in characters. It is enough to list nine members with long host
/// names.
pub const TOKEN_MAX: usize = 4_096;
/// The maximum number of members in a token.
pub const SEEDS_MAX: usize = 9;
/// The placeholder key that marks the new node's own address in a token, where that address is
/// an entry in the list of members.
const NO_KEY: [u8; 16] = [0; 16];
/// Length of the checksum at the end, in bytes.
const CHECKSUM: usize = 4;

/// The public id of an invitation. It appears in both the token and cluster.yaml.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct InviteId(pub [u8; 4]);

impl InviteId {
    /// Parses the eight hexadecimal digits that `Display` writes.
    pub fn from_hex(text: &str) -> Option<Self> {
        let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        if text.len() != 8 || !text.bytes().all(is_hex) {
            return None;
        }
        let number = u32::from_str_radix(text, 16).ok()?;
        Some(Self(number.to_be_bytes()))
    }
}

impl fmt::Display for InviteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", u32::from_be_bytes(self.0))
    }
}

impl fmt::Debug for InviteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The secret of a token. Debug output hides it, and it is overwritten when dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub [u8; 16]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Drop for Secret {
    fn drop(&mut self) {
        wipe(&mut self.0);
    }
}

/// Overwrites secret bytes.
pub fn wipe(bytes: &mut [u8]) {
    bytes.fill(0);
    // Keeps the compiler from removing the write.
    std::hint::black_box(bytes);
}

/// A member that a joining node can contact.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seed {
    /// The first half of the fingerprint of the member's key.
    pub pin: [u8; 16],
    /// The member's address, as `host:port`.
    pub address: String,
}

impl Seed {
    /// Creates the entry for a member with the key fingerprint `pin` and the given address.
    pub fn new(pin: &Pin, address: &str) -> Self {
        Self { pin: half(pin), address: address.to_owned() }
    }

    /// Whether `pin` matches this member's key.
    pub fn is(&self, pin: &Pin) -> bool {
        self.pin == half(pin)
    }
}

/// Returns the first half of a key fingerprint.
fn half(pin: &Pin) -> [u8; 16] {
    std::array::from_fn(|at| pin.0[at])
}

/// A decoded token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Token {
    pub cluster: ClusterId,
    pub invite: InviteId,
    /// The secret that proves possession of the token.
    pub secret: Secret,
    /// The name that the node must use, if one was set.
    pub name: Option<NodeId>,
    /// Members to contact, at least one.
    pub seeds: Vec<Seed>,
    /// The address at which the members connect to the new node, or `None` if the new node connects
    /// to them.
    pub address: Option<String>,
}

/// Where the token comes from.
#[derive(Clone, PartialEq, Eq)]
pub enum TokenFrom {
    /// The token was given on the command line.
    Word(String),
    /// The token is read from this file; `-` means stdin.
    File(PathBuf),
}

impl fmt::Debug for TokenFrom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(_) => f.write_str("Word"),
            Self::File(file) => f.debug_tuple("File").field(file).finish(),
        }
    }
}

/// The reason why a text is not a valid token. The error message never quotes the text, which may
/// contain a secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenError {
    /// The text is empty.
    Empty,
    /// The text does not begin with the prefix of a token.
    NotAToken,
    /// The token has a version that this release does not know.
    OtherVersion,
    /// The text is longer than any token.
    TooLong,
    /// Part of the token is missing or was changed.
    Damaged,
}

impl fmt::Display for TokenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "no token given: copy the one word that `quorate invite` printed",
            Self::NotAToken => {
                "not a token: a token is one word that begins with qj1_, as `quorate invite` \
                 prints it"
            }
            Self::OtherVersion => {
                "this token has another version: run the release that created it on this node too"
            }
            Self::TooLong => "too long for a token: copy one word only",
            Self::Damaged => {
                "this token is damaged: part of it was lost or changed; copy it again, to its last \
                 character"
            }
        })
    }
}

impl std::error::Error for TokenError {}

impl Token {
    /// Creates a token for the cluster of `config`. If `names` has exactly one entry, the token
    /// contains that node name. The invitation's id and secret are taken from the bytes of
    /// `random`.
    pub fn new(config: &ClusterConfig, names: &[NodeId], random: [u8; 20]) -> Self {
        let [a, b, c, d, secret @ ..] = random;

        // List the voters first, because they usually remain in the cluster longest.
        let (voters, others): (Vec<_>, Vec<_>) =
            config.members.all().partition(|member| member.votes());
        let members = voters.into_iter().chain(others).take(SEEDS_MAX);

        Self {
            cluster: config.cluster,
            invite: InviteId([a, b, c, d]),
            secret: Secret(secret),
            name: if let [only] = names { Some(only.clone()) } else { None },
            seeds: members.map(|member| Seed::new(&member.pin, &member.address)).collect(),
            address: None,
        }
    }

    /// Adds the `address` at which the members will connect to the new node. A token has room for
    /// `SEEDS_MAX` addresses in total, so the last member's address is dropped if necessary.
    pub fn dialed_at(mut self, address: &str) -> Self {
        self.seeds.truncate(SEEDS_MAX - 1);
        Self { address: Some(address.to_owned()), ..self }
    }

    /// Encodes the token as one word.
    ///
    /// # Panics
    /// Panics if the token lists no member or too many, or if a name or address is longer than 64
    /// KiB. A valid cluster.yaml never produces such a token.
    pub fn spell(&self) -> String {
        assert!((1..=SEEDS_MAX).contains(&self.seeds.len()), "a token names some members");

        let mut bytes = [&self.cluster.0[..], &self.invite.0, &self.secret.0].concat();
        put(&mut bytes, self.name.as_ref().map_or("", NodeId::as_str));
        let new_node = self.address.clone().map(|address| Seed { pin: NO_KEY, address });
        for seed in self.seeds.iter().chain(&new_node) {
            bytes.extend(seed.pin);
            put(&mut bytes, &seed.address);
        }
        bytes.extend(checksum(&bytes));

        let text = format!("{PREFIX}{}", Base64UrlUnpadded::encode_string(&bytes));
        wipe(&mut bytes);
        text
    }

    /// Parses a token. White space, invisible characters and quotes are ignored wherever they
    /// occur, because a terminal, a chat program or an editor may have added them.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        // This is only a rough limit, which leaves room for white space and other ignored
        // characters. `read` applies the exact limit once they are removed.
        if text.len() > 2 * TOKEN_MAX {
            return Err(TokenError::TooLong);
        }

        let is_ignored = |c: char| {
            let is_invisible = matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
            c.is_whitespace() || is_invisible || matches!(c, '"' | '\'' | '`')
        };

        // Reserve the full capacity up front. A reallocation would leave a copy of the secret in
        // freed memory.
        let mut word = String::with_capacity(text.len());
        word.extend(text.chars().filter(|c| !is_ignored(*c)));
        let mut word = word.into_bytes();

        let token = Self::read(&word);
        wipe(&mut word);
        token
    }

    /// Decodes a token from which white space has been removed: checks its prefix, and decodes the
    /// rest.
    fn read(word: &[u8]) -> Result<Self, TokenError> {
        if word.is_empty() {
            return Err(TokenError::Empty);
        }

        let Some(rest) = word.strip_prefix(PREFIX.as_bytes()) else {
            // A token of another version begins like `qj2_`.
            let version = word.strip_prefix(FAMILY.as_bytes()).unwrap_or_default();
            let is_other_version =
                version.first().is_some_and(u8::is_ascii_digit) && version.contains(&b'_');
            return Err(if is_other_version {
                TokenError::OtherVersion
            } else {
                TokenError::NotAToken
            });
        };
        if word.len() > TOKEN_MAX {
            return Err(TokenError::TooLong);
        }

        let rest = std::str::from_utf8(rest).map_err(|_| TokenError::Damaged)?;
        let mut bytes = Base64UrlUnpadded::decode_vec(rest).map_err(|_| TokenError::Damaged)?;
        let token = Self::from_bytes(&bytes).ok_or(TokenError::Damaged);
        wipe(&mut bytes);
        token
    }

    /// Decodes the binary form of a token. Returns `None` if it is malformed or its checksum is
    /// wrong.
    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (body, sum) = bytes.split_last_chunk::<CHECKSUM>()?;
        if *sum != checksum(body) {
            return None;
        }

        // Each call of `take` or `take_text` consumes the start of `rest`.
        let rest = &mut &*body;
        let cluster = ClusterId(take(rest)?);
        let invite = InviteId(take(rest)?);
        let secret = Secret(take(rest)?);
        let name = match take_text(rest)? {
            "" => None,
            name => Some(NodeId::new(name)?),
        };

        let mut seeds = Vec::new();
        while !rest.is_empty() {
            let pin = take(rest)?;
            seeds.push(Seed { pin, address: take_text(rest)?.to_owned() });
        }

        if seeds.len() > SEEDS_MAX {
            return None;
        }

        // If the last entry has the placeholder key `NO_KEY`, it is not a member. It holds the
        // address of the new node.
        let address = seeds.pop_if(|last| last.pin == NO_KEY).map(|last| last.address);
        if seeds.is_empty() {
            return None;
        }
        Some(Self { cluster, invite, secret, name, seeds, address })
    }
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM] {
    let sum = digest(&SHA256, &[PREFIX.as_bytes(), body].concat());
    std::array::from_fn(|at| sum.as_ref()[at])
}

/// Appends `text` with a two-byte length prefix.
fn put(bytes: &mut Vec<u8>, text: &str) {
    let length = u16::try_from(text.len()).expect("names and addresses are short");
    bytes.extend(length.to_be_bytes());
    bytes.extend(text.as_bytes());
}

/// Removes the first `N` bytes from `rest`, and returns them.
fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, others) = rest.split_first_chunk()?;
    *rest = others;
    Some(*first)
}

/// Reads a length-prefixed string from the start of `rest`. Only printable ASCII is accepted,
/// because the addresses are shown to users.
fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::from(u16::from_be_bytes(take(rest)?));
    let (text, others) = rest.split_at_checked(length)?;
    *rest = others;
    std::str::from_utf8(text).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_graphic()))
}
