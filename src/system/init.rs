//! Detection of the init system: systemd, OpenRC or runit.

use std::path::Path;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Init {
    Systemd,
    OpenRc,
    Runit,
}

impl Init {
    /// The init that is running. A machine may have the programs of several, but only the running
    /// one creates its directory (sd_booted(3); `RC_SVCDIR` of librc).
    pub fn running() -> Option<Self> {
        let marks = [
            ("/run/systemd/system", Self::Systemd),
            ("/run/openrc", Self::OpenRc),
            ("/run/runit", Self::Runit),
            ("/etc/runit/runsvdir", Self::Runit),
        ];
        marks.into_iter().find(|(mark, _)| Path::new(mark).is_dir()).map(|(_, init)| init)
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::Systemd => "systemd",
            Self::OpenRc => "openrc",
            Self::Runit => "runit",
        }
    }

    pub fn named(word: &str) -> Option<Self> {
        [Self::Systemd, Self::OpenRc, Self::Runit].into_iter().find(|init| init.word() == word)
    }
}
