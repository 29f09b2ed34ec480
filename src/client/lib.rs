//! The client side of the control protocol: connects to the local daemon or to a remote node, and
//! sends it requests.
//!
//! Begin reading at [`client`].

pub mod client;
pub mod input;
mod named_node;
pub mod remote;
mod trust;

#[cfg(test)]
extern crate self as quorate_client;
#[cfg(test)]
mod tests;
