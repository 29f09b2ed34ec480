//! Injects disk and clock faults into daemons, through an `LD_PRELOAD` library that intercepts
//! their system calls.
//!
//! A test writes the faults to a file of orders, one per line, and the library reads that file.
//! `tests/tools/chaos/shim/faults.c` documents the syntax.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::TempDir;

use super::cluster::Cluster;
use super::cluster_builder::ClusterBuilder;
use super::command::run;
use super::growing_file::whole_lines;
use super::skipping::skip;

/// Controls the faults that are injected into one daemon.
#[derive(Debug)]
pub(crate) struct Faults {
    /// The directory that contains the list of faults to inject, and the log of the preloaded
    /// library.
    place: TempDir,
    library: PathBuf,
    /// How many times the list of faults to inject has been replaced. The preloaded library logs
    /// this number once it has applied the latest list.
    order_count: AtomicU32,
}

impl Faults {
    /// Returns one injector for each of `count` daemons. If this machine cannot build the library,
    /// reports the test as skipped and returns `None`.
    pub(crate) fn for_each_of(count: usize) -> Option<Vec<Self>> {
        static LIBRARY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
        let library = match LIBRARY.get_or_init(build) {
            Ok(library) => library,
            Err(reason) => {
                skip(&format!("no faults to order here: {reason}"));
                return None;
            }
        };

        let new_injector = |_| Self {
            place: tempfile::tempdir().expect("a temporary directory can be made"),
            library: library.clone(),
            order_count: AtomicU32::new(0),
        };
        Some((0..count).map(new_injector).collect())
    }

    /// Returns the wrapper command that runs a program with the fault injection library preloaded.
    pub(crate) fn prefix(&self) -> Vec<String> {
        let library = format!("LD_PRELOAD={}", self.library.display());
        let orders = format!("FAULTS={}", self.file().display());
        vec!["env".to_owned(), library, orders]
    }

    /// Replaces all injected faults by those in `lines`. An empty string removes all faults. If the
    /// daemon is not running, the faults apply from its next start.
    pub(crate) fn set_orders(&self, lines: &str) {
        let number = self.order_count.fetch_add(1, Ordering::Relaxed) + 1;
        // Replace the file by renaming, so that the library never reads half of it.
        let next = self.place.path().join("next");
        std::fs::write(&next, format!("{lines}\norder {number}\n"))
            .expect("the orders can be written");
        std::fs::rename(next, self.file()).expect("both files are in one directory");
    }

    /// Returns whether the library has applied the faults from the last call of `set_orders`.
    pub(crate) fn are_applied(&self) -> bool {
        self.has_logged(&format!("order {}", self.order_count.load(Ordering::Relaxed)))
    }

    /// Returns whether the library has logged `line`, such as `hit fsync fail`, in any daemon that
    /// was started with this injector.
    pub(crate) fn has_logged(&self, line: &str) -> bool {
        self.log().lines().any(|logged| logged == line)
    }

    /// Returns the log of the preloaded library. It has one line for each list of faults that the
    /// library has applied, and one for each fault that was triggered.
    pub(crate) fn log(&self) -> String {
        whole_lines(self.place.path().join("orders.log")).unwrap_or_default()
    }

    /// Returns the path of the file that lists the faults to inject.
    fn file(&self) -> PathBuf {
        self.place.path().join("orders")
    }
}

/// Compiles the fault injection library, and returns its path. Compiling is fast, so an existing
/// build is never reused. Returns the reason as an error if this machine cannot use the library.
fn build() -> Result<PathBuf, String> {
    if !cfg!(all(target_arch = "x86_64", target_env = "gnu")) {
        return Err("only a dynamically linked daemon for x86-64 can have them".to_owned());
    }
    if run(&[], ["sh", "-c", "command -v cc"]).code != 0 {
        return Err("there is no C compiler, `cc`".to_owned());
    }

    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/tools/chaos/shim/faults.c");
    let place = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let built = place.join(format!("faults-{}.so", std::process::id()));
    let library = place.join("faults.so");
    let source = source.to_str().expect("the repository's path is text");
    let target = built.to_str().expect("the repository's path is text");

    let compile = ["cc", "-shared", "-fPIC", "-O2", "-Wall", "-Werror", "-o", target, source];
    let outcome = run(&[], compile);
    assert_eq!(outcome.code, 0, "{}", outcome.stderr);

    // Replace the library by renaming, so that processes that have loaded an older build can keep
    // using it.
    std::fs::rename(built, &library).expect("both files are in one directory");
    Ok(library)
}

/// A cluster on the loopback network in which faults can be injected into every daemon.
#[derive(Debug)]
pub(crate) struct FaultyCluster {
    pub(crate) cluster: Cluster,
    /// The fault injector of each node, in the order of `cluster.nodes`.
    pub(crate) faults: Vec<Faults>,
}

impl FaultyCluster {
    /// Initializes a cluster of `count` nodes without starting the daemons. Returns `None` if fault
    /// injection is unavailable.
    pub(crate) fn founded(count: usize) -> Option<Self> {
        Self::made(count, |prefixes| ClusterBuilder::of(count).prefixes(prefixes).found())
    }

    /// Creates a cluster of `count` nodes with fault injection. Returns `None` if fault injection
    /// is unavailable.
    ///
    /// The callback `found` must initialize the nodes. It receives each node's wrapper command,
    /// which preloads the fault library.
    pub(crate) fn made(
        count: usize,
        found: impl FnOnce(&[Vec<String>]) -> Cluster,
    ) -> Option<Self> {
        let faults = Faults::for_each_of(count)?;
        let prefixes: Vec<_> = faults.iter().map(Faults::prefix).collect();
        Some(Self { cluster: found(&prefixes), faults })
    }

    /// Starts a cluster of `count` nodes and waits for a master. Returns the cluster, the master's
    /// name and its term.
    pub(crate) fn settled(count: usize) -> Option<(Self, String, u64)> {
        let mut faulty = Self::founded(count)?;
        faulty.cluster.start();
        let (master, term) = faulty.cluster.await_settled();
        Some((faulty, master, term))
    }

    /// Returns the log of the daemon of `name` so far.
    pub(crate) fn log(&self, name: &str) -> String {
        let node = self.cluster.nodes.iter().find(|node| node.name == name);
        node.expect("the test names a node of its cluster").log()
    }

    /// Returns the fault injector of the node `name`.
    pub(crate) fn faults(&self, name: &str) -> &Faults {
        let index = self.cluster.nodes.iter().position(|node| node.name == name);
        &self.faults[index.expect("the test names a node of its cluster")]
    }

    /// Injects the faults in `lines` into the running daemon of `name`, and waits until they are
    /// active.
    pub(crate) fn order(&self, name: &str, lines: &str) {
        let faults = self.faults(name);
        faults.set_orders(lines);
        self.cluster
            .until("the injected faults are active", |_| faults.are_applied().then_some(()));
    }

    /// Injects disk faults into the state directory of the node `name`, and waits until they are
    /// active. Each of `lines` begins with `disk`.
    pub(crate) fn order_disk(&self, name: &str, lines: &str) {
        self.order(name, &self.disk_lines(name, lines));
    }

    /// Returns the disk faults in `lines`, restricted to the state directory of the node `name`.
    ///
    /// history.log is excluded. A separate thread writes that file, which would disturb faults that
    /// count system calls, such as "fail the third write".
    pub(crate) fn disk_lines(&self, name: &str, lines: &str) -> String {
        let node = self.cluster.nodes.iter().find(|node| node.name == name);
        let state = node.expect("the test names a node of its cluster").state();
        let state = state.display();
        format!("under {state}\nexcept {state}/history.log\n{lines}")
    }

    /// Returns the names of all nodes except `name`.
    pub(crate) fn others(&self, name: &str) -> Vec<String> {
        let names = self.cluster.nodes.iter().map(|node| node.name.clone());
        names.filter(|other| other != name).collect()
    }

    /// Crashes a daemon and starts it again without faults.
    pub(crate) fn restart_without_faults(&mut self, name: &str) {
        self.cluster.crash(name);
        self.faults(name).set_orders("");
        self.cluster.node(name).start();
    }
}
