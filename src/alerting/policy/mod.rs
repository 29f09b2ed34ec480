//! The rules that apply to every incident, whatever its subject.

pub(crate) mod silences;
pub mod noise;
pub(crate) mod causes;
pub mod retention;
