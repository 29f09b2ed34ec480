//! Reads the small files that probes need.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use rustix::fs::{Mode, OFlags};

use super::ClientError;

/// The maximum size of a file that a probe's settings name. 512 KiB is enough for a bundle of CA
/// certificates.
const FILE_BYTES_MAX: u64 = 512 << 10;

/// Reads an optional system file as text. A missing file is treated as empty.
pub fn system_file(path: &Path) -> Result<String, ClientError> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => {
            let what = format!("cannot read {}", path.display());
            // A failed read is always a problem of this node, even if `ClientError::io` attributes
            // the error code to the network.
            Err(ClientError { is_local: true, ..ClientError::io(&what, &error) })
        }
    }
}

/// Reads a small regular file that the settings refer to, as text. `path` must not be a symbolic
/// link.
pub(super) fn read_text(path: &Path) -> io::Result<String> {
    // Without `NONBLOCK`, opening a FIFO would block.
    let flags = OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    read_open_text(rustix::fs::open(path, flags, Mode::empty())?.into())
}

/// Like `read_text`, for a file that is already open.
pub fn read_open_text(file: File) -> io::Result<String> {
    let meta = file.metadata()?;
    if !meta.is_file() || meta.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("not a file of at most {FILE_BYTES_MAX} bytes")));
    }

    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    // Discard the decoder's error message, because it could quote a byte of a secret.
    quorate_settings::decoded(bytes, "")
        .map_err(|_| io::Error::other("it is not UTF-8 or UTF-16 text"))
}
