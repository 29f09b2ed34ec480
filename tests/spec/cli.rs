//! The command line: parsing, output and exit codes.

mod aliases;
mod args;
mod assessment;
mod timing;
mod changes;
mod width;
mod conclusions;
mod commands;
mod diff;
mod doctor;
mod merge;
mod fence;
mod history;
mod monitoring;
mod plan;
mod reference;
mod render;
mod reports;
mod screens;
mod trust;
