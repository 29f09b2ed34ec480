//! Text output of the status and of the history, once or continuously.

pub mod masterships;
pub(crate) mod peers;
pub mod render;
mod causes;
pub mod watch;
pub mod selection;
