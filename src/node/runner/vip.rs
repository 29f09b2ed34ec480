//! The shipped hook `vip`: addresses for nodes that use hooks in place of a service file.
//!
//! Under a lease, `master` leaves a holder behind: a process that keeps the addresses as the runner
//! does, and removes them when it is asked to end. The supervisor of hooks kills it with everything
//! else, and the kernel then removes the addresses. Without a lease, as under keepalived, they are
//! permanent.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_config::settings::service::{Service, ServiceAddress};
use quorate_config::wire::environment;
use quorate_supervisor::signals::SignalFlags;
use quorate_system::clock;
use quorate_system::interfaces::AssignedAddress;
use quorate_system::pidfd::PidFd;
use quorate_system::poll::{Deadline, wait_for_either};
use quorate_system::procfs::Process;
use rustix::process::{Signal, geteuid};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::runner::addresses::{Addresses, Lifetime, reset_connections};
use crate::runner::helper::{self, HookFailure};
use crate::runner::{files, reserved};

const DEFAULT_FILE: &str = "/etc/quorate/vip.conf";
/// The name of the holder in the process list.
const HOLDER: &std::ffi::CStr = c"quorate-vip";
const NAME: &str = "vip";
/// How long a holder may take to remove its addresses.
const HOLDER_ENDS_WITHIN: Duration = Duration::from_millis(100);
const IDLE_MAX: Duration = Duration::from_secs(60);

struct Options {
    addresses: Vec<ServiceAddress>,
    /// For how many seconds a hook without a holder announces.
    announcements: u32,
    has_lifetime: bool,
}

/// `ADDRESS… dev INTERFACE [announce N] [lifetime off] EVENT …`, or `[from FILE] EVENT …`.
pub(super) fn hook(argv: &[&str]) -> Result<(), HookFailure> {
    let mut options = Options { addresses: Vec::new(), announcements: 3, has_lifetime: true };
    let rest = options.read(argv).map_err(HookFailure::Usage)?;
    let event = helper::event(rest)?;
    let is_hook = std::env::var_os(environment::EVENT).is_some_and(|it| it == "check")
        || rest.get(1) == Some(&"master");
    let mut addresses = open().map_err(HookFailure::Failed)?;
    let outcome = match event {
        "check" if is_hook => verify(&options, &addresses),
        "check" => describe(&options, &addresses),
        "master" => acquire(&options, &mut addresses).inspect_err(|_| {
            // The first failure is the one to report.
            drop(
                open()
                    .and_then(|mut addresses| release(&options, &mut addresses, Holders::OfThese)),
            );
        }),
        // A script may remove single addresses while this node stays master.
        _ if std::env::var_os(environment::ROLE).is_none_or(|it| it == "master") => {
            release(&options, &mut addresses, Holders::OfThese)
        }
        _ => release(&options, &mut addresses, Holders::All),
    };
    outcome.map_err(HookFailure::Failed)
}

impl Options {
    /// Returns the arguments that follow the options.
    fn read<'a>(&mut self, argv: &'a [&'a str]) -> Result<&'a [&'a str], String> {
        let rest = match argv {
            ["from", file, rest @ ..] => self.read_file(file).map(|()| rest)?,
            argv => self.read_options(argv)?,
        };
        if self.addresses.is_empty() && argv.first() != Some(&"from") {
            self.read_file(DEFAULT_FILE)?;
        }
        if self.addresses.is_empty() { Err("no address is given".into()) } else { Ok(rest) }
    }

    fn read_file(&mut self, file: &str) -> Result<(), String> {
        let text = fs::read(file).map_err(|error| format!("cannot read {file}: {error}"))?;
        for line in String::from_utf8_lossy(&text).lines() {
            let argv: Vec<_> =
                line.split('#').next().unwrap_or_default().split_whitespace().collect();
            if !self.read_options(&argv)?.is_empty() {
                return Err(format!("cannot understand: {line}"));
            }
        }
        Ok(())
    }

    fn read_options<'a>(&mut self, mut argv: &'a [&'a str]) -> Result<&'a [&'a str], String> {
        let mut waiting: Vec<&str> = Vec::new();
        while let Some(word) = argv.first() {
            let value = argv.get(1).copied().unwrap_or_default();
            match *word {
                "dev" if waiting.is_empty() || value.is_empty() => {
                    return Err("dev needs addresses before, a name after".into());
                }
                "dev" => {
                    for address in waiting.drain(..) {
                        self.addresses.push(
                            format!("{address} dev {value}")
                                .parse()
                                .map_err(|why| format!("{address}: {why}"))?,
                        );
                    }
                }
                "announce" => {
                    let count = value.parse().ok().filter(|count| (1..=99).contains(count));
                    self.announcements = count.ok_or("announce needs a number from 1 to 99")?;
                }
                "lifetime" if value == "off" => self.has_lifetime = false,
                _ if word.contains(['.', ':'])
                    && word.chars().all(|c| c.is_ascii_hexdigit() || ":./".contains(c)) =>
                {
                    waiting.push(word);
                    argv = &argv[1..];
                    continue;
                }
                _ => break,
            }
            argv = &argv[2..];
        }
        if waiting.is_empty() {
            Ok(argv)
        } else {
            Err(format!("no 'dev INTERFACE' after {}", waiting.join(" ")))
        }
    }
}

fn open() -> Result<Addresses, String> {
    Addresses::open().map_err(|error| format!("cannot see the addresses of this machine: {error}"))
}

fn interface(address: &ServiceAddress) -> &str {
    address.interface.as_deref().unwrap_or_default()
}

fn shown(address: &ServiceAddress) -> String {
    format!("{}/{}", address.ip, address.length)
}

/// It may be there with several lengths.
fn present(address: &ServiceAddress, addresses: &Addresses) -> Vec<AssignedAddress> {
    let index = addresses.view().named(interface(address)).map(|it| it.index);
    addresses
        .view()
        .addresses
        .iter()
        .filter(|it| (it.ip, Some(it.index)) == (address.ip, index))
        .copied()
        .collect()
}

fn usable(address: &ServiceAddress, addresses: &Addresses) -> Result<(), String> {
    addresses
        .interface_fault(interface(address))
        .map_or(Ok(()), |why| Err(format!("{}: {why}", shown(address))))
}

fn verify(options: &Options, addresses: &Addresses) -> Result<(), String> {
    options.addresses.iter().try_for_each(|address| {
        usable(address, addresses)?;
        let is_present = !present(address, addresses).is_empty();
        is_present
            .then_some(())
            .ok_or_else(|| format!("{} has gone from {}", shown(address), interface(address)))
    })
}

fn describe(options: &Options, addresses: &Addresses) -> Result<(), String> {
    for address in &options.addresses {
        let state = if present(address, addresses).is_empty() { "absent" } else { "present" };
        let line = usable(address, addresses)
            .err()
            .unwrap_or_else(|| format!("{} on {}: {state}", shown(address), interface(address)));
        writeln!(io::stdout(), "{line}")
            .map_err(|error| format!("cannot write the output: {error}"))?;
    }
    options.addresses.iter().try_for_each(|address| usable(address, addresses))
}

#[expect(clippy::disallowed_methods, reason = "the holder is started here only")]
fn acquire(options: &Options, addresses: &mut Addresses) -> Result<(), String> {
    options.addresses.iter().try_for_each(|address| usable(address, addresses))?;
    release(options, addresses, Holders::OfThese)?;
    let has_lease = std::env::var_os(environment::LEASE_MS).is_some_and(|it| !it.is_empty());
    if !has_lease || !options.has_lifetime {
        let service =
            Service { has_lifetime: false, ..Service::of_addresses(options.addresses.clone()) };
        let end = Deadline::after(
            Duration::from_secs(1) * (options.announcements - 1) + HOLDER_ENDS_WITHIN,
        );
        return hold_addresses(&service, Some(end), || Ok(()));
    }
    let argv = options.addresses.iter().map(|it| format!("{} dev {}", shown(it), interface(it)));
    let mut holder = Command::new(helper::PROGRAM);
    holder
        .arg0("quorate")
        .args([helper::NAME, "vip-holder"])
        .args(argv)
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let output = holder
        .spawn()
        .map_err(|error| format!("cannot start the holder of the addresses: {error}"))?
        .stdout;
    match output.and_then(|output| BufReader::new(output).lines().next()?.ok()) {
        Some(line) if line.is_empty() => Ok(()),
        Some(why) => Err(why),
        None => Err("the holder of the addresses has ended".into()),
    }
}

/// The holder. It prints one line: an empty one once the addresses are there, or why they are not.
pub(super) fn hold(argv: &[&str]) -> Result<(), HookFailure> {
    let addresses = argv
        .iter()
        .map(|word| word.parse())
        .collect::<Result<_, _>>()
        .map_err(HookFailure::Usage)?;
    let named = rustix::thread::set_name(HOLDER)
        .map_err(|error| format!("cannot name the holder: {error}"));
    let ready = || writeln!(io::stdout()).map_err(|error| format!("the hook has ended: {error}"));
    if let Err(why) =
        named.and_then(|()| hold_addresses(&Service::of_addresses(addresses), None, ready))
    {
        // Once the hook has ended, nothing reads this.
        let _ = writeln!(io::stdout(), "{why}");
    }
    Ok(())
}

/// Keeps the addresses until `end`, and leaves them there; or until a signal, and removes them.
fn hold_addresses(
    service: &Service,
    end: Option<Deadline>,
    ready: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    let signals = SignalFlags::signals(&[SIGTERM, SIGINT, SIGHUP])
        .map_err(|error| format!("cannot catch signals: {error}"))?;
    let mut addresses = open()?;
    let own = std::env::var(environment::MASTER)
        .ok()
        .zip(std::env::var(environment::MASTER_ADDRESS).ok());
    addresses.set_reserved(reserved(&own.into_iter().collect(), &files::gateways()));
    addresses.configure(NAME, Some(service));
    addresses.hold(NAME);
    let all = addresses.to_record();
    addresses.advance(Lifetime::Fixed, &all);
    let mut outcome = addresses.obstacle(NAME).map_or_else(ready, Err);
    while outcome.is_ok() {
        if end.is_some_and(Deadline::has_passed) {
            return Ok(());
        }
        let now = clock::now();
        let wake = Deadline::after(
            addresses.next_wake(now, Lifetime::Fixed).map_or(IDLE_MAX, |at| at.held_since(now)),
        );
        let woken = wait_for_either(
            [signals.as_fd(), addresses.as_fd()],
            end.map_or(wake, |end| end.min(wake)),
        );
        outcome = match woken {
            Ok([false, _]) => Ok(()),
            Ok([true, _]) => Err("ended by a signal".to_owned()),
            Err(error) => Err(format!("cannot wait: {error}")),
        };
        if outcome.is_ok() {
            addresses.read_events();
            addresses.advance(Lifetime::Fixed, &all);
        }
    }
    addresses.release(NAME);
    addresses.advance(Lifetime::Fixed, &all);
    outcome
}

/// Which holders of this node are ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Holders {
    OfThese,
    /// Also those of addresses that the configuration no longer names.
    All,
}

fn release(options: &Options, addresses: &mut Addresses, which: Holders) -> Result<(), String> {
    let is_meant = |held: &ServiceAddress| {
        which == Holders::All || options.addresses.iter().any(|it| it.is_same(held))
    };
    let mut all = options.addresses.clone();
    let found: Vec<_> = all.iter().flat_map(|address| present(address, addresses)).collect();
    addresses.prepare_removal(&found);
    let mut left = Vec::new();
    for (holder, held) in holders().into_iter().filter(|(_, held)| held.iter().any(is_meant)) {
        let signal =
            |signal| holder.signal(signal).map_err(|error| format!("cannot end {holder}: {error}"));
        signal(Signal::TERM)?;
        let deadline = Deadline::after(HOLDER_ENDS_WITHIN);
        while !holder.is_dead() && !deadline.has_passed() {
            clock::pause(Duration::from_micros(500));
        }
        if !holder.is_dead() {
            // It may have removed an address, and not yet restored what went with it.
            left.clone_from(&found);
        }
        signal(Signal::KILL)?;
        all.extend(held);
    }
    addresses.read_events();
    left.extend(all.iter().flat_map(|address| present(address, addresses)));
    reset_connections(&left);
    left.iter().try_for_each(|it| {
        addresses.unassign(it).map_err(|error| format!("cannot remove {}: {error}", it.ip))
    })?;
    for address in all.iter().filter(|it| it.ip.is_ipv4()) {
        if let Some(index) = addresses.view().named(interface(address)).map(|it| it.index) {
            addresses.restore_promotion(index);
        }
    }
    Ok(())
}

/// The holders of this node in this network namespace, each with its addresses.
fn holders() -> Vec<(PidFd, Vec<ServiceAddress>)> {
    let namespace = fs::read_link("/proc/self/ns/net").ok();
    let own = format!(
        "{}={}",
        environment::SOCKET,
        std::env::var(environment::SOCKET).unwrap_or_default()
    );
    let found = fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let path = entry.path();
        // The other files of a process that hangs in the kernel may block.
        fs::read(path.join("comm"))
            .ok()
            .filter(|name| name.trim_ascii_end() == HOLDER.to_bytes())?;
        let holder = PidFd::of(&Process::read(pid).ok()??)
            .ok()
            .filter(|it| it.user == geteuid().as_raw())?;
        let text = |file| fs::read_to_string(path.join(file)).ok();
        let is_ours = text("environ")?.split('\0').any(|it| it == own)
            && fs::read_link(path.join("ns/net")).ok() == namespace;
        let addresses = text("cmdline")?.split('\0').filter_map(|word| word.parse().ok()).collect();
        is_ours.then_some((holder, addresses))
    });
    found.collect()
}
