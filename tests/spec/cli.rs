//! Tests of the command line with the commands of all crates: parsing, help texts and the command
//! reference.

mod aliases;
mod args;
mod changes;
mod reference;
