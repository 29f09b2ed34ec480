//! The bundled `vip` hook, which manages floating IP addresses on nodes that use hooks instead of a
//! service file.
//!
//! If the hook runs under quorate's lease, the `master` event starts a background process, the
//! *renewer*. The renewer adds the addresses with a short lifetime and keeps renewing them, as the
//! service runner does. It removes them when it receives SIGTERM. If the renewer is killed, the
//! addresses expire and the kernel removes them.
//!
//! Without a lease, for example under keepalived, the addresses are added permanently.
//!
//! | event | action |
//! |---|---|
//! | `master` | `acquire` adds the addresses |
//! | `check`, run by quorate | `verify` fails if an address is gone |
//! | `check`, run by hand | `describe` prints the state of each address |
//! | any other | `release` removes the addresses |

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_settings::service::{Service, ServiceAddress};
use quorate_supervisor::signals::SignalFlags;
use quorate_system::clock;
use quorate_system::interfaces::AssignedAddress;
use quorate_system::pidfd::PidFd;
use quorate_system::poll::{Deadline, wait_for_either};
use quorate_system::procfs::Process;
use quorate_wire::environment;
use rustix::process::{Signal, geteuid};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

use crate::addresses::{Addresses, Lifetime, reset_connections};
use crate::helper::{self, HookFailure};
use crate::{files, reserved};

/// The file that lists the addresses if the hook's arguments name none.
const DEFAULT_FILE: &str = "/etc/quorate/vip.conf";
/// The process name of the renewer, the background process that maintains the addresses.
const RENEWER: &std::ffi::CStr = c"quorate-vip";
/// The service name under which the addresses are registered in `Addresses`.
const NAME: &str = "vip";
/// How long a renewer process may take to remove its addresses after SIGTERM.
const RENEWER_ENDS_WITHIN: Duration = Duration::from_millis(100);
/// After the last announcement of permanent addresses is due, the hook waits this much longer
/// before it exits, so that the announcement is sure to be sent.
const ANNOUNCEMENT_SLACK: Duration = Duration::from_millis(100);
/// The longest time for which `hold_addresses` sleeps.
const IDLE_MAX: Duration = Duration::from_mins(1);

/// The hook's options, from its arguments or from a file.
struct Options {
    addresses: Vec<ServiceAddress>,
    /// The `N` of the option `announce N`. The hook announces the addresses to the network, and
    /// then keeps running for `N - 1` seconds to repeat that. The option is ignored if a background
    /// process maintains the addresses.
    announcements: u32,
    /// Whether the addresses expire unless a background process (the renewer) renews them. The
    /// option `lifetime off` sets this to false.
    has_lifetime: bool,
}

/// Runs the `vip` hook. The arguments are `ADDRESS… dev INTERFACE [announce N] [lifetime off] EVENT
/// …`, or `[from FILE] EVENT …`.
pub(super) fn hook(argv: &[&str]) -> Result<(), HookFailure> {
    let mut options = Options { addresses: Vec::new(), announcements: 3, has_lifetime: true };
    let rest = options.read(argv).map_err(HookFailure::Usage)?;
    let event = helper::event(rest)?;

    let mut addresses = open().map_err(HookFailure::Failed)?;
    let outcome = match event {
        "check" if is_run_by_quorate(rest) => verify(&options, &addresses),
        "check" => describe(&options, &addresses),
        "master" => acquire(&options, &mut addresses).inspect_err(|_| roll_back(&options)),
        _ => release(&options, &mut addresses, renewers_to_end()),
    };
    outcome.map_err(HookFailure::Failed)
}

/// Returns whether this `check` event comes from quorate, rather than from an operator who runs the
/// hook by hand. Quorate either passes the arguments `check master …`, or sets the variable
/// `environment::EVENT` to `check`. `event_argv` holds the arguments, starting with the event.
fn is_run_by_quorate(event_argv: &[&str]) -> bool {
    std::env::var_os(environment::EVENT).is_some_and(|it| it == "check")
        || event_argv.get(1) == Some(&"master")
}

/// Decides which renewers to terminate when the hook is asked to remove addresses.
///
/// If the environment says that this node is not master, no address may stay, so all renewers are
/// terminated. Otherwise a script is presumably removing individual addresses, so only the renewers
/// of those addresses are terminated.
fn renewers_to_end() -> Renewers {
    let may_be_master = std::env::var_os(environment::ROLE).is_none_or(|it| it == "master");
    if may_be_master { Renewers::OfThese } else { Renewers::All }
}

/// Removes the addresses after a failed `acquire`. Errors are ignored, so that the original error
/// is the one that is reported.
fn roll_back(options: &Options) {
    drop(open().and_then(|mut addresses| release(options, &mut addresses, Renewers::OfThese)));
}

impl Options {
    /// Parses the options in `argv`, and returns the remaining arguments. If `argv` names neither
    /// addresses nor a file, the addresses are read from `DEFAULT_FILE`.
    fn read<'a>(&mut self, argv: &'a [&'a str]) -> Result<&'a [&'a str], String> {
        let rest = match argv {
            ["from", file, rest @ ..] => {
                self.read_file(file)?;
                rest
            }
            argv => self.read_options(argv)?,
        };

        if self.addresses.is_empty() && argv.first() != Some(&"from") {
            self.read_file(DEFAULT_FILE)?;
        }
        if self.addresses.is_empty() { Err("no address is given".into()) } else { Ok(rest) }
    }

    /// Parses each line of `file` as a list of options. `#` starts a comment.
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

    /// Parses the options at the start of `argv`, and returns the remaining arguments.
    fn read_options<'a>(&mut self, mut argv: &'a [&'a str]) -> Result<&'a [&'a str], String> {
        // The addresses that are still waiting for the `dev INTERFACE` that follows them.
        let mut without_device: Vec<&str> = Vec::new();
        while let Some(word) = argv.first() {
            let value = argv.get(1).copied().unwrap_or_default();
            match *word {
                "dev" if without_device.is_empty() || value.is_empty() => {
                    return Err("dev needs addresses before, a name after".into());
                }
                "dev" => {
                    for address in without_device.drain(..) {
                        let text = format!("{address} dev {value}");
                        let parsed: ServiceAddress =
                            text.parse().map_err(|why| format!("{address}: {why}"))?;
                        self.addresses.push(parsed);
                    }
                }
                "announce" => {
                    let count = value.parse().ok().filter(|count| (1..=99).contains(count));
                    self.announcements = count.ok_or("announce needs a number from 1 to 99")?;
                }
                "lifetime" if value == "off" => self.has_lifetime = false,
                _ if looks_like_address(word) => {
                    without_device.push(word);
                    argv = &argv[1..];
                    continue;
                }
                _ => break,
            }

            // Skip the option and its value.
            argv = &argv[2..];
        }

        if without_device.is_empty() {
            Ok(argv)
        } else {
            Err(format!("no 'dev INTERFACE' after {}", without_device.join(" ")))
        }
    }
}

/// Returns whether `word` consists of the characters of an IP address with an optional prefix
/// length, such as `192.0.2.10/24`.
fn looks_like_address(word: &str) -> bool {
    word.contains(['.', ':']) && word.chars().all(|c| c.is_ascii_hexdigit() || ":./".contains(c))
}

fn open() -> Result<Addresses, String> {
    Addresses::open().map_err(|error| format!("cannot see the addresses of this machine: {error}"))
}

/// Returns the name of the address's interface. `read_options` ensures that there is one.
fn interface(address: &ServiceAddress) -> &str {
    address.interface.as_deref().unwrap_or_default()
}

fn in_cidr_notation(address: &ServiceAddress) -> String {
    format!("{}/{}", address.ip, address.length)
}

/// Returns the assignments of `address` that exist on its interface. There can be several, with
/// different prefix lengths.
fn present(address: &ServiceAddress, addresses: &Addresses) -> Vec<AssignedAddress> {
    let index = addresses.view().named(interface(address)).map(|it| it.index);
    addresses
        .view()
        .addresses
        .iter()
        .filter(|it| it.ip == address.ip && Some(it.index) == index)
        .copied()
        .collect()
}

/// Returns an error if the interface of `address` cannot be used, for example because it is
/// missing.
fn check_interface(address: &ServiceAddress, addresses: &Addresses) -> Result<(), String> {
    match addresses.interface_fault(interface(address)) {
        Some(why) => Err(format!("{}: {why}", in_cidr_notation(address))),
        None => Ok(()),
    }
}

/// Returns an error unless every address is assigned to its interface, and that interface works.
fn verify(options: &Options, addresses: &Addresses) -> Result<(), String> {
    for address in &options.addresses {
        check_interface(address, addresses)?;
        if present(address, addresses).is_empty() {
            return Err(format!(
                "{} has gone from {}",
                in_cidr_notation(address),
                interface(address)
            ));
        }
    }
    Ok(())
}

/// Prints the state of each address. Only an unusable interface is an error, not an absent address.
fn describe(options: &Options, addresses: &Addresses) -> Result<(), String> {
    for address in &options.addresses {
        let state = if present(address, addresses).is_empty() { "absent" } else { "present" };
        let line = match check_interface(address, addresses) {
            Ok(()) => format!("{} on {}: {state}", in_cidr_notation(address), interface(address)),
            Err(why) => why,
        };

        writeln!(io::stdout(), "{line}")
            .map_err(|error| format!("cannot write the output: {error}"))?;
    }

    options.addresses.iter().try_for_each(|address| check_interface(address, addresses))
}

/// Adds the addresses, either permanently or through a renewer process that keeps running after the
/// hook has exited.
fn acquire(options: &Options, addresses: &mut Addresses) -> Result<(), String> {
    options.addresses.iter().try_for_each(|address| check_interface(address, addresses))?;

    // Start from a clean state, because an earlier run may have left a renewer or an address.
    release(options, addresses, Renewers::OfThese)?;

    let has_lease = std::env::var_os(environment::LEASE_MS).is_some_and(|it| !it.is_empty());
    if has_lease && options.has_lifetime {
        start_renewer(options)
    } else {
        add_permanently(options)
    }
}

/// Adds the addresses without a lifetime, and announces them from this process.
fn add_permanently(options: &Options) -> Result<(), String> {
    let service =
        Service { has_lifetime: false, ..Service::of_addresses(options.addresses.clone()) };

    // Keep running for `announcements - 1` seconds. The first announcement is sent at once, and
    // `hold_addresses` repeats it during that time.
    let until_last = Duration::from_secs(1) * (options.announcements - 1);
    let end = Deadline::after(until_last + ANNOUNCEMENT_SLACK);
    hold_addresses(&service, Some(end), || Ok(()))
}

/// Starts a renewer process, and waits until it has added the addresses.
#[expect(clippy::disallowed_methods, reason = "the renewer is started here only")]
fn start_renewer(options: &Options) -> Result<(), String> {
    let argv = options
        .addresses
        .iter()
        .map(|it| format!("{} dev {}", in_cidr_notation(it), interface(it)));
    let mut renewer = Command::new(helper::PROGRAM);
    renewer
        .arg0("quorate")
        .args([helper::NAME, "vip-holder"])
        .args(argv)
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let output = renewer
        .spawn()
        .map_err(|error| format!("cannot start the renewer of the addresses: {error}"))?
        .stdout;

    // The renewer prints an empty line on success, and an error message otherwise.
    match output.and_then(|output| BufReader::new(output).lines().next()?.ok()) {
        Some(line) if line.is_empty() => Ok(()),
        Some(why) => Err(why),
        None => Err("the renewer of the addresses has ended".into()),
    }
}

/// The main function of the renewer, the background process that maintains the addresses. It prints
/// one line: an empty line once the addresses are added, or an error message.
pub(super) fn hold(argv: &[&str]) -> Result<(), HookFailure> {
    let addresses = argv
        .iter()
        .map(|word| word.parse())
        .collect::<Result<_, _>>()
        .map_err(HookFailure::Usage)?;

    let ready = || writeln!(io::stdout()).map_err(|error| format!("the hook has ended: {error}"));

    // A later run of the hook finds this process by its name.
    let outcome = match rustix::thread::set_name(RENEWER) {
        Ok(()) => hold_addresses(&Service::of_addresses(addresses), None, ready),
        Err(error) => Err(format!("cannot name the renewer: {error}")),
    };
    if let Err(why) = outcome {
        // The write fails if the hook, which reads this output, has already exited.
        let _ = writeln!(io::stdout(), "{why}");
    }
    Ok(())
}

/// Adds the addresses of `service`, calls `ready`, and then keeps renewing and announcing the
/// addresses. At the deadline `end`, returns and leaves the addresses in place. On a signal or an
/// error, removes them.
fn hold_addresses(
    service: &Service,
    end: Option<Deadline>,
    ready: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    let signals = SignalFlags::signals(&[SIGTERM, SIGINT, SIGHUP])
        .map_err(|error| format!("cannot catch signals: {error}"))?;

    // Refuse to add the master's own address or a gateway's address as a floating address.
    let mut addresses = open()?;
    let master = std::env::var(environment::MASTER)
        .ok()
        .zip(std::env::var(environment::MASTER_ADDRESS).ok());
    addresses.set_reserved(reserved(&master.into_iter().collect(), &files::gateways()));

    addresses.configure(NAME, Some(service));
    addresses.hold(NAME);

    // `advance` adds only the addresses in the list that it is given. The service runner uses that
    // list to hold back addresses until they are recorded on disk. This hook keeps no such record,
    // so it lists all of its addresses.
    let all = addresses.to_record();
    addresses.advance(Lifetime::Fixed, &all);
    let mut outcome = match addresses.obstacle(NAME) {
        Some(why) => Err(why),
        None => ready(),
    };

    while outcome.is_ok() {
        if end.is_some_and(Deadline::has_passed) {
            return Ok(());
        }

        outcome = await_work(&signals, &addresses, end);
        if outcome.is_ok() {
            addresses.read_events();
            addresses.advance(Lifetime::Fixed, &all);
        }
    }

    addresses.release(NAME);
    addresses.advance(Lifetime::Fixed, &all);
    outcome
}

/// Sleeps until a renewal or announcement is due, the network changes, or `end` is reached. Returns
/// an error if a signal arrives.
fn await_work(
    signals: &SignalFlags,
    addresses: &Addresses,
    end: Option<Deadline>,
) -> Result<(), String> {
    let now = clock::now();
    let pause = addresses.next_wake(now, Lifetime::Fixed).map_or(IDLE_MAX, |at| at.held_since(now));
    let due = Deadline::after(pause);
    let wake = end.map_or(due, |end| end.min(due));

    let [has_signal, _has_network_event] =
        wait_for_either([signals.as_fd(), addresses.as_fd()], wake)
            .map_err(|error| format!("cannot wait: {error}"))?;
    if has_signal { Err("ended by a signal".to_owned()) } else { Ok(()) }
}

/// Selects which of this node's renewer processes `release` terminates.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Renewers {
    /// Only the renewer processes that maintain an address named in the hook's options.
    OfThese,
    /// All processes that hold addresses for this node, even if their addresses have been removed
    /// from the configuration.
    All,
}

/// Terminates the selected renewer processes, and then removes any addresses that are still
/// assigned.
fn release(options: &Options, addresses: &mut Addresses, which: Renewers) -> Result<(), String> {
    let is_selected = |held: &ServiceAddress| {
        which == Renewers::All || options.addresses.iter().any(|it| it.is_same(held))
    };

    // Save the routes that the kernel would delete together with the addresses.
    let assigned_before: Vec<_> =
        options.addresses.iter().flat_map(|address| present(address, addresses)).collect();
    addresses.prepare_removal(&assigned_before);

    // Terminate the background processes that maintain the selected addresses. Such a process may
    // also maintain addresses that `options` does not list. Those have to be removed too.
    let mut to_remove = options.addresses.clone();
    let mut has_killed_renewer = false;
    for (renewer, held) in renewers().into_iter().filter(|(_, held)| held.iter().any(is_selected)) {
        has_killed_renewer |= end_renewer(&renewer)? == RenewerEnd::Killed;
        to_remove.extend(held);
    }

    // Remove the addresses that are still assigned.
    //
    // If a background process had to be killed above, it may have removed an address without
    // restoring the machine's routes. `unassign` restores them, so in that case also call it for
    // the addresses that are already gone (`assigned_before`).
    addresses.read_events();
    let mut remaining = if has_killed_renewer { assigned_before } else { Vec::new() };
    remaining.extend(to_remove.iter().flat_map(|address| present(address, addresses)));
    reset_connections(&remaining);
    remaining.iter().try_for_each(|address| {
        addresses
            .unassign(address)
            .map_err(|error| format!("cannot remove {}: {error}", address.ip))
    })?;

    // Removing an IPv4 address temporarily enables the sysctl `promote_secondaries`. Restore its
    // original value.
    for address in to_remove.iter().filter(|it| it.ip.is_ipv4()) {
        if let Some(index) = addresses.view().named(interface(address)).map(|it| it.index) {
            addresses.restore_promotion(index);
        }
    }
    Ok(())
}

/// How a renewer process has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RenewerEnd {
    /// The renewer exited within `RENEWER_ENDS_WITHIN`.
    Exited,
    /// The renewer process did not exit in time after SIGTERM, and was killed.
    Killed,
}

/// Sends SIGTERM to `renewer`, so that it removes its own addresses, and then SIGKILL.
fn end_renewer(renewer: &PidFd) -> Result<RenewerEnd, String> {
    let signal =
        |signal| renewer.signal(signal).map_err(|error| format!("cannot end {renewer}: {error}"));

    signal(Signal::TERM)?;
    let deadline = Deadline::after(RENEWER_ENDS_WITHIN);
    while !renewer.is_dead() && !deadline.has_passed() {
        clock::pause(Duration::from_micros(500));
    }

    let end = if renewer.is_dead() { RenewerEnd::Exited } else { RenewerEnd::Killed };
    signal(Signal::KILL)?;
    Ok(end)
}

/// Returns this node's renewer processes in the current network namespace, each with its addresses.
fn renewers() -> Vec<(PidFd, Vec<ServiceAddress>)> {
    let namespace = fs::read_link("/proc/self/ns/net").ok();
    // Several nodes can share a machine. The path of the control socket identifies this node.
    let socket_variable = format!(
        "{}={}",
        environment::SOCKET,
        std::env::var(environment::SOCKET).unwrap_or_default()
    );

    let found = fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let path = entry.path();

        // Check the process name first. Reading the other /proc files can block if a process is
        // stuck in the kernel.
        let name = fs::read(path.join("comm")).ok()?;
        if name.trim_ascii_end() != RENEWER.to_bytes() {
            return None;
        }

        // Skip a process that has exited in the meantime, or that belongs to another user.
        let Ok(Some(process)) = Process::read(pid) else { return None };
        let renewer = PidFd::of(&process).ok()?;
        if renewer.user != geteuid().as_raw() {
            return None;
        }

        let text = |file| fs::read_to_string(path.join(file)).ok();
        let is_ours = text("environ")?.split('\0').any(|it| it == socket_variable)
            && fs::read_link(path.join("ns/net")).ok() == namespace;
        // Read the renewer's addresses from its command line. Arguments that do not parse as an
        // address are skipped.
        let addresses = text("cmdline")?.split('\0').filter_map(|word| word.parse().ok()).collect();
        is_ours.then_some((renewer, addresses))
    });
    found.collect()
}
