//! A file system that can be frozen: a process that writes to it blocks in the kernel, and no
//! signal ends it.
//!
//! It exists only in the test's own mount namespace, and is thawed when the test ends.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::fs::symlink;
use tempfile::TempDir;

use super::network::Holder;
use crate::support::command::{Running, must, run};
use crate::support::polling::eventually;
use crate::support::skipping::skip;

/// The size of the file system image: 16 MiB, which is enough for `mkfs`.
const BYTES: u64 = 16 << 20;

/// A freezable file system. Only programs that are started through `prefix` see the mount.
pub(crate) struct FreezableMount {
    /// The command prefix that starts a program in the mount namespace of the file system.
    pub(crate) prefix: Vec<String>,
    mount: PathBuf,
    /// A process that thaws the file system if the test process is killed. It runs in the mount
    /// namespace of `_holder`, and is declared first so that it is dropped before `_holder`.
    _thawer: Running,
    /// The process that keeps the mount namespace alive.
    _holder: Holder,
    /// The temporary directory that holds the image and the mount point. It is separate from the
    /// test's other directories, so that their cleanup cannot delete the mount point. A frozen file
    /// system can no longer be thawed once its mount point is gone.
    _home: TempDir,
}

impl FreezableMount {
    /// Creates the file system, and a symbolic link `frost` in `place` that points to it. Skips the
    /// test and returns `None` if this machine does not allow that.
    pub(crate) fn in_place(place: &Path) -> Option<Self> {
        let holder = Holder::try_new(&["--mount"])?;
        let home = tempfile::tempdir().unwrap();
        let image = home.path().join("image");
        let mount = home.path().join("mount");
        symlink(&mount, place.join("frost")).unwrap();
        fs::create_dir(&mount).unwrap();
        fs::File::create(&image).unwrap().set_len(BYTES).unwrap();

        // Create and mount the file system, and check that it can be frozen.
        let image = image.to_str().unwrap();
        let mount_point = mount.to_str().unwrap().to_owned();
        let make = format!(
            "mkfs.ext4 -q -F {image} && mount -o loop {image} {mount_point} && \
             chmod 777 {mount_point} && \
             fsfreeze --freeze {mount_point} && fsfreeze --unfreeze {mount_point}"
        );
        let made = run(&holder.prefix, ["sh", "-c", &make]);
        if made.code != 0 {
            skip(&format!("no file system can be frozen here ({})", made.stderr.trim()));
            return None;
        }

        let test_pid = std::process::id();
        let watch = format!(
            "while kill -0 {test_pid}; do sleep 1; done; fsfreeze --unfreeze {mount_point}"
        );
        let nowhere = fs::File::create("/dev/null").unwrap();
        let thawer = Running::start(&holder.prefix, ["sh", "-c", &watch], nowhere);

        let prefix = holder.prefix.clone();
        Some(Self { prefix, mount, _thawer: thawer, _holder: holder, _home: home })
    }

    /// Returns the path of the file `name` in this file system.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.mount.join(name)
    }

    /// Returns the contents of the file `name`, or an empty string if it does not exist.
    pub(crate) fn text(&self, name: &str) -> String {
        run(&self.prefix, ["cat", self.file(name).to_str().unwrap()]).stdout
    }

    /// Freezes the file system. Every write blocks until `thaw` is called.
    pub(crate) fn freeze(&self) {
        must(&self.prefix, &format!("fsfreeze --freeze {}", self.mount.display()));
    }

    pub(crate) fn thaw(&self) {
        must(&self.prefix, &format!("fsfreeze --unfreeze {}", self.mount.display()));
    }
}

impl Drop for FreezableMount {
    fn drop(&mut self) {
        // The result is ignored, because `fsfreeze` fails if the file system is not frozen.
        let _ = run(&self.prefix, ["fsfreeze", "--unfreeze", self.mount.to_str().unwrap()]);
        let _ = run(&self.prefix, ["umount", "--lazy", self.mount.to_str().unwrap()]);
    }
}

/// Waits until exactly `count` of the processes that `candidates` returns are blocked in the
/// kernel. Returns their PIDs.
pub(crate) fn hanging(count: usize, candidates: impl Fn() -> Vec<i32>) -> Vec<i32> {
    eventually("the processes are blocked in the kernel", || {
        let found: Vec<i32> = candidates().into_iter().filter(|pid| hangs(*pid)).collect();
        (found.len() == count).then_some(found)
    })
}

/// Returns whether the process is in uninterruptible sleep (state `D`), which no signal ends.
pub(crate) fn hangs(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state follows the parenthesized process name. Split at the last parenthesis, because the
    // name may contain parentheses too.
    stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('D'))
}
