//! The protocol by which nodes copy missing uptime history from each other.
//!
//! | request | response |
//! |---|---|
//! | `list` | the node's Unix time in seconds, then a line `NAME DIGEST` for each file |
//! | the name of a file | the content of that file |
//! | anything else | empty |

use quorate_protocol::time::WallTime;

use crate::history::UptimeHistory;
use crate::history::block::{Block, BlockId};
use crate::history::incident_log::INCIDENTS_FILE;

const LIST: &str = "list";
/// The maximum number of files to fetch from one peer in one round. This is enough for all the
/// files that a node keeps.
const FILES_MAX: usize = 400;

/// A function that sends a request to a peer, and returns the response.
pub type AskPeer<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>, String>;

/// A peer's response to the `list` request.
#[derive(Debug)]
pub struct PeerListing {
    /// The time on the peer's clock.
    pub now: WallTime,
    /// A line `NAME DIGEST` for each history file of the peer.
    files: String,
}

impl PeerListing {
    pub fn fetch(ask: AskPeer<'_>) -> Result<Self, String> {
        let answer = ask(LIST.as_bytes())?;
        let answer = String::from_utf8_lossy(&answer);
        let (now, files) = answer.split_once('\n').unwrap_or_default();
        let now: u64 = now.parse().map_err(|_| "it keeps no uptime history")?;
        Ok(Self { now: WallTime(now.saturating_mul(1000)), files: files.to_owned() })
    }
}

impl UptimeHistory {
    /// Returns the response to a peer's `request`.
    pub fn answer(&self, request: &[u8], now: WallTime) -> Vec<u8> {
        match &*String::from_utf8_lossy(request) {
            LIST => {
                let files = self.listing();
                format!("{}\n{files}", now.0 / 1000).into_bytes()
            }
            INCIDENTS_FILE => self.store().incidents.encode(),
            name => BlockId::parse(name).map_or_else(Vec::new, |id| self.encoded(id)),
        }
    }

    /// Fetches the peer's files whose digests differ from the local ones, and merges them into the
    /// local history.
    pub fn fill(&self, peer: &PeerListing, ask: AskPeer<'_>) -> Result<(), String> {
        let own = self.listing();
        let differing = peer.files.lines().filter(|line| !own.lines().any(|it| it == *line));

        for (name, _) in differing.filter_map(|line| line.split_once(' ')).take(FILES_MAX) {
            if name == INCIDENTS_FILE {
                let bytes = ask(name.as_bytes())?;
                self.store().incidents.merge(&bytes);
            }

            // Skip unknown files, and blocks that are in the future or have expired according to
            // the peer's clock.
            let Some(id) = BlockId::parse(name) else { continue };
            let current = id.tier.at(peer.now.0 / 1000).period;
            let Some(age) = current.checked_sub(id.period) else { continue };
            if age > u64::from(id.tier.past()) {
                continue;
            }

            // Damaged rows are skipped, and the intact ones are merged.
            let (block, _) = Block::decode(id, ask(name.as_bytes())?);
            self.store().change(id, &mut |own| own.merge(&block));
            drop(block);

            // If the block covers a past hour or day, save it right away, because only a saved
            // block can leave the small cache. The block for the current time is left to the next
            // periodic save.
            if age > 0 {
                self.save_blocks(id.tier, &|it| it == id)
                    .map_err(|it| self.write_error_message(&it))?;
            }
        }
        Ok(())
    }

    /// Returns a line `NAME DIGEST` for each local history file.
    fn listing(&self) -> String {
        let mut store = self.summed_store();
        store.minutes.reindex();

        let mut text = format!("{INCIDENTS_FILE} {}\n", store.incidents.digest());
        // List the blocks of each tier newest first. A peer considers only the first `FILES_MAX`
        // listed files that differ from its own. Old blocks that the peer has already deleted count
        // as different, and would crowd out the recent ones if they came first.
        for (id, digest) in store.minutes.digests().chain(store.hours.digests()) {
            text += &format!("{} {digest}\n", id.name());
        }
        text
    }
}
