//! Tests of the HTTP server that need no socket: the allowed `Host` names, and the yes-or-no
//! endpoints for load balancers.

mod hosts;
mod role_check;
