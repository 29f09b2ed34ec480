//! HAProxy's agent-check: sends one line that states whether this node is master, to any client that
//! connects. It never sends `drain`: a planned handover ends mastership at once, and sessions that
//! continue on a node that is not master are what this check has to prevent.

use crate::http::role_check::{ProbeQuestion, ProbeSnapshot};

/// The line for this state. It never contains `ready`, which would cancel a maintenance or drain
/// that an operator set in HAProxy. HAProxy shows the text after `#` on its statistics page.
pub(crate) fn line(probe_snapshot: &ProbeSnapshot) -> String {
    let verdict = probe_snapshot.answer(ProbeQuestion::Master);
    if verdict.is_yes { "up\n".to_owned() } else { format!("down #{}\n", verdict.reason) }
}
