//! Join token: an invitation as one word that a person can copy. It contains the cluster, the
//! invitation, its secret, and the addresses and keys of members.
//! Whether an invitation is still valid is up to the cluster's document.
//!
//! ```text
//! qj1_  cluster 16 · invitation 4 · secret 16 · name · members (key 16, address) · checksum 4
//!       └────────────────────────── base64url, without padding ──────────────────────────────┘
//! ```
//!
//! A name or address is stored as its length and its bytes. Of a member's key, only the first half
//! of the fingerprint is stored: 16 bytes are enough against a forged key, and the token stays
//! short. The address of the new node, if there is one, follows as a member with a key of zeros.

use std::fmt;
use std::path::PathBuf;

use base64ct::{Base64UrlUnpadded, Encoding};
use quorate_protocol::membership::ClusterConfig;
use quorate_protocol::types::{ClusterId, NodeId, Pin};
use ring::digest::{SHA256, digest};

/// Prefix of every token of this version. Shells do not interpret it, and a double click selects
/// the whole token.
const PREFIX: &str = "qj1_";
/// Prefix of tokens of all versions.
const FAMILY: &str = "qj";
/// Longest token, in characters: nine members with long names fit.
pub const TOKEN_MAX: usize = 4_096;
/// Most members in a token.
pub const SEEDS_MAX: usize = 9;
/// Marks the address of the new node. Earlier releases dial it in vain, as that of a member.
const NO_KEY: [u8; 16] = [0; 16];
/// Length of the checksum at the end, in bytes.
const CHECKSUM: usize = 4;

/// Public id of an invitation, in its token and in the document.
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
    /// The first half of its key's fingerprint.
    pub pin: [u8; 16],
    /// Where it listens, as `host:port`.
    pub address: String,
}

impl Seed {
    /// The member with that key at that address.
    pub fn new(pin: &Pin, address: &str) -> Self {
        Self { pin: half(pin), address: address.to_owned() }
    }

    /// Whether `pin` matches this member's key.
    pub fn is(&self, pin: &Pin) -> bool {
        self.pin == half(pin)
    }
}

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
    /// The address at which the members dial the new node, if they do.
    pub address: Option<String>,
}

/// Where the token comes from.
#[derive(Clone, PartialEq, Eq)]
pub enum TokenFrom {
    /// The command line.
    Word(String),
    /// A file; `-` is stdin.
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

/// Why a text is not a valid token. The message does not repeat any of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TokenError {
    /// Nothing was given.
    Empty,
    /// It is something else.
    NotAToken,
    /// It has a version that this release does not know.
    OtherVersion,
    /// Longer than any token.
    TooLong,
    /// Part of it is missing, or was changed.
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
    /// A token for the cluster of `config`, for the nodes `names` or, if there are none, for any.
    /// Its id and secret are made of `random`.
    pub fn new(config: &ClusterConfig, names: &[NodeId], random: [u8; 20]) -> Self {
        let [a, b, c, d, secret @ ..] = random;
        // Voters first: they usually stay longest.
        let (voters, others): (Vec<_>, Vec<_>) = config.members.all().partition(|it| it.votes());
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

    /// The same token for a node that the members dial at `address`.
    pub fn dialed_at(mut self, address: &str) -> Self {
        self.seeds.truncate(SEEDS_MAX - 1);
        Self { address: Some(address.to_owned()), ..self }
    }

    /// Encodes the token as one word.
    ///
    /// # Panics
    /// If it names no member or too many, or has a name or address beyond 64 KiB. No document leads
    /// to such a token.
    pub fn spell(&self) -> String {
        assert!((1..=SEEDS_MAX).contains(&self.seeds.len()), "a token names some members");
        let mut bytes = [&self.cluster.0[..], &self.invite.0, &self.secret.0].concat();
        put(&mut bytes, self.name.as_ref().map_or("", NodeId::as_str));
        let own = self.address.clone().map(|address| Seed { pin: NO_KEY, address });
        for seed in self.seeds.iter().chain(&own) {
            bytes.extend(seed.pin);
            put(&mut bytes, &seed.address);
        }
        bytes.extend(checksum(&bytes));
        let text = format!("{PREFIX}{}", Base64UrlUnpadded::encode_string(&bytes));
        wipe(&mut bytes);
        text
    }

    /// Parses a token, ignoring white space, invisible characters and quotes anywhere in it: a
    /// terminal, a chat or an editor may have added them.
    pub fn parse(text: &str) -> Result<Self, TokenError> {
        if text.len() > 2 * TOKEN_MAX {
            return Err(TokenError::TooLong);
        }
        let is_added = |c: char| {
            let is_unseen = matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
            c.is_whitespace() || is_unseen || matches!(c, '"' | '\'' | '`')
        };
        // With all its room from the start, no part of the secret is left behind by a move.
        let mut word = String::with_capacity(text.len());
        word.extend(text.chars().filter(|c| !is_added(*c)));
        let mut word = word.into_bytes();
        let token = Self::read(&word);
        wipe(&mut word);
        token
    }

    fn read(word: &[u8]) -> Result<Self, TokenError> {
        if word.is_empty() {
            return Err(TokenError::Empty);
        }
        let Some(rest) = word.strip_prefix(PREFIX.as_bytes()) else {
            let digits = word.strip_prefix(FAMILY.as_bytes()).unwrap_or_default();
            let is_other = digits.first().is_some_and(u8::is_ascii_digit) && digits.contains(&b'_');
            return Err(if is_other { TokenError::OtherVersion } else { TokenError::NotAToken });
        };
        if word.len() > TOKEN_MAX {
            return Err(TokenError::TooLong);
        }
        let rest = std::str::from_utf8(rest).map_err(|_| TokenError::Damaged)?;
        let mut bytes = Base64UrlUnpadded::decode_vec(rest).map_err(|_| TokenError::Damaged)?;
        let token = Self::of(&bytes).ok_or(TokenError::Damaged);
        wipe(&mut bytes);
        token
    }

    fn of(bytes: &[u8]) -> Option<Self> {
        let (body, sum) = bytes.split_last_chunk::<CHECKSUM>()?;
        if *sum != checksum(body) {
            return None;
        }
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
        let fits = seeds.len() <= SEEDS_MAX;
        let address = seeds.pop_if(|last| last.pin == NO_KEY).map(|last| last.address);
        (fits && !seeds.is_empty()).then_some(Self {
            cluster,
            invite,
            secret,
            name,
            seeds,
            address,
        })
    }
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM] {
    let sum = digest(&SHA256, &[PREFIX.as_bytes(), body].concat());
    std::array::from_fn(|at| sum.as_ref()[at])
}

fn put(bytes: &mut Vec<u8>, text: &str) {
    let length = u16::try_from(text.len()).expect("names and addresses are short");
    bytes.extend(length.to_be_bytes());
    bytes.extend(text.as_bytes());
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, others) = rest.split_first_chunk()?;
    *rest = others;
    Some(*first)
}

/// Printable text only: addresses are shown to people.
fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let length = usize::from(u16::from_be_bytes(take(rest)?));
    let (text, others) = rest.split_at_checked(length)?;
    *rest = others;
    std::str::from_utf8(text).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_graphic()))
}
