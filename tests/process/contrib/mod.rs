//! What is shipped beside the binary and needs no init: the installer.

pub(crate) mod install;
