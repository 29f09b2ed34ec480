//! The server side of HAProxy's agent-check protocol. Every client that connects gets one line,
//! `up` or `down`, depending on whether this node is master.
//!
//! The line is never `drain`, with which HAProxy would let existing sessions continue. Even a
//! planned handover ends mastership immediately, and no session may continue on a node that is not
//! master.

use crate::http::role_check::{ProbeQuestion, ProbeSnapshot};

/// Returns the agent-check line for the node's current state. HAProxy shows the text after `#` on
/// its statistics page.
///
/// The line never contains `ready`, because that would cancel a maintenance or drain that an
/// operator has set in HAProxy.
pub(crate) fn line(probe_snapshot: &ProbeSnapshot) -> String {
    let verdict = probe_snapshot.answer(ProbeQuestion::Master);
    if verdict.is_yes { "up\n".to_owned() } else { format!("down #{}\n", verdict.reason) }
}
