//! Which host names HTTP requests may use, and the yes-or-no endpoints, without a socket.

mod hosts;
mod role_check;
