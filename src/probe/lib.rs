pub mod client;
pub mod kinds;
pub mod settings;
