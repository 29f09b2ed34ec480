//! When programs are stopped and killed, without any process.

pub(crate) mod kill_backoff;
pub(crate) mod stop_schedule;
