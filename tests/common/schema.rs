//! The published JSON Schema of all machine-readable output, and a validator for it.
//!
//! `tests/schema.rs` generates the file from the types.

mod validator;

use std::fs;
use std::sync::OnceLock;

use serde_json::Value;

pub use validator::Validator;

use crate::root;

/// The path of the schema in the repository.
pub const FILE: &str = "contrib/doc/quorate.schema.json";

/// Returns the parsed schema. The file is read only once.
pub fn schema() -> &'static Value {
    static SCHEMA: OnceLock<Value> = OnceLock::new();
    SCHEMA.get_or_init(|| serde_json::from_slice(&fs::read(root().join(FILE)).unwrap()).unwrap())
}
