//! What holds only for the assembled program: the lists of all commands, keys and codes, and the
//! properties of its parsers. Every other unit test is in the `tests` folder of its crate.

mod cli;
mod codes;
mod keys;
mod properties;
mod schema;
