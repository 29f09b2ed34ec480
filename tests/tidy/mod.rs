//! Tests of the repository itself: its documentation, the evidence for its rules, its imports, its
//! layout, and forbidden words.

mod building;
mod commands;
mod evidence;
mod imports;
mod manifests;
mod parsers;
mod pointers;
mod promises;
mod quotes;
mod rules;
mod samples;
mod seeds;
mod shape;
mod skips;
mod snapshots;
mod stages;
mod words;

use crate::support::{pages, shell, source};
