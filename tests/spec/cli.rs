//! The command line with the commands of all crates: parsing, help and the reference.

mod aliases;
mod args;
mod changes;
mod reference;
