//! Unit tests that need the whole program: they cover the complete lists of commands, configuration
//! keys and codes, and the properties of the parsers. All other unit tests are in the `tests`
//! folder of their crate.

mod admission;
mod cli;
mod codes;
mod keys;
mod properties;
mod schema;
