pub mod commands;
pub mod http;
pub mod contact;
pub mod formats;
pub mod history;
pub mod daemon;
pub mod settings;
