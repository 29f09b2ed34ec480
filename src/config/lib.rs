pub mod assessment;
pub mod settings;
pub mod wire;
