//! Detection of the init system: systemd, OpenRC or runit.

use std::path::Path;

/// The directories in which packages and administrators install systemd units (systemd.unit(5)).
pub const UNIT_DIRECTORIES: [&str; 4] = [
    "/etc/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Init {
    Systemd,
    OpenRc,
    Runit,
}

impl Init {
    /// Returns the init system that is running. Several may be installed, but only the running one
    /// creates its runtime directory (sd_booted(3); `RC_SVCDIR` of librc).
    pub fn running() -> Option<Self> {
        let directories = [
            ("/run/systemd/system", Self::Systemd),
            ("/run/openrc", Self::OpenRc),
            ("/run/runit", Self::Runit),
            ("/etc/runit/runsvdir", Self::Runit),
        ];
        directories
            .into_iter()
            .find(|(directory, _)| Path::new(directory).is_dir())
            .map(|(_, init)| init)
    }

    /// Returns the name of the init system in lower case.
    pub fn word(self) -> &'static str {
        match self {
            Self::Systemd => "systemd",
            Self::OpenRc => "openrc",
            Self::Runit => "runit",
        }
    }

    /// Parses a name that `word` returns.
    pub fn named(word: &str) -> Option<Self> {
        [Self::Systemd, Self::OpenRc, Self::Runit].into_iter().find(|init| init.word() == word)
    }
}
