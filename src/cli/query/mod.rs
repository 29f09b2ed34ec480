//! Text output of a node's status and history, printed once or refreshed continuously.

pub mod masterships;
pub(crate) mod peers;
pub mod render;
mod causes;
pub mod watch;
pub mod selection;
