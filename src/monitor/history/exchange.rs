//! How nodes fill each other's gaps. The request `list` is answered with the clock in seconds, and
//! a line `NAME DIGEST` for each file; the name of a file with its content; anything else with
//! nothing.

use quorate_protocol::time::WallTime;

use crate::history::UptimeHistory;
use crate::history::block::{Block, BlockId};
use crate::history::incident_log::INCIDENTS_FILE;

const LIST: &str = "list";
/// Most files that are fetched from one peer in one round: all that a node keeps.
const FILES_MAX: usize = 400;

/// Sends a request to a peer, and returns its answer.
pub type AskPeer<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<u8>, String>;

/// The files of a peer.
#[derive(Debug)]
pub struct PeerListing {
    /// The peer's clock.
    pub now: WallTime,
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
    /// Answers the request of a peer.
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

    /// Fetches and merges the files of a peer that differ from those here.
    pub fn fill(&self, peer: &PeerListing, ask: AskPeer<'_>) -> Result<(), String> {
        let own = self.listing();
        let differing = peer.files.lines().filter(|line| !own.lines().any(|it| it == *line));
        for (name, _) in differing.filter_map(|line| line.split_once(' ')).take(FILES_MAX) {
            if name == INCIDENTS_FILE {
                let bytes = ask(name.as_bytes())?;
                self.store().incidents.merge(&bytes);
            }
            let Some(id) = BlockId::parse(name) else { continue };
            let age = id.tier.at(peer.now.0 / 1000).period.checked_sub(id.period);
            let Some(age) = age.filter(|age| *age <= id.tier.past().into()) else { continue };
            let (block, _) = Block::decode(id, ask(name.as_bytes())?);
            self.store().change(id, &mut |own| own.merge(&block));
            drop(block);
            // Only a few blocks fit into memory. The current ones are saved at their usual time.
            if age > 0 {
                self.save_blocks(id.tier, &|it| it == id).map_err(|it| self.refusal(&it))?;
            }
        }
        Ok(())
    }

    fn listing(&self) -> String {
        let mut store = self.settled();
        store.minutes.reindex();
        let mut text = format!("{INCIDENTS_FILE} {}\n", store.incidents.digest());
        // The oldest days are last: a peer that keeps fewer must not spend its round on them.
        for (id, digest) in store.minutes.digests().chain(store.hours.digests()) {
            text += &format!("{} {digest}\n", id.name());
        }
        text
    }
}
