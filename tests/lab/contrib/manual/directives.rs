//! Executes the `<!-- lab: … -->` directives in the manual, which inject faults into the test
//! machines or verify the state of the cluster.

use std::fs;

use rustix::process::Signal;

use super::lab::Lab;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::unused_address;
use crate::support::command::must;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::try_status;

impl Lab {
    /// Executes one directive, such as `wipe bravo` or `voters alpha bravo`.
    pub(super) fn scene(&mut self, words: &[&str]) {
        match words {
            ["wipe", name] => self.wipe(name),
            ["lose", names @ ..] => names.iter().for_each(|name| self.wipe(name)),
            ["stop", names @ ..] => {
                names.iter().for_each(|name| self.stop(name, Signal::KILL));
            }
            ["start", names @ ..] => names.iter().for_each(|name| self.start(name)),
            // `damage NAME`: flip one bit of the node's state file. The node must then refuse to
            // start.
            ["damage", name] => {
                self.stop(name, Signal::KILL);
                let file = self.node(name).state().join("state");
                let mut bytes = fs::read(&file).unwrap();
                bytes[100] ^= 1;
                fs::write(&file, bytes).unwrap();
                self.node(name).fail_to_start().refused(65, &["checksum", "init --renew"]);
            }
            ["rollback", name] => self.roll_back(name),
            ["clone", name] => self.start_copy(name),
            ["backup", name] => {
                self.run_command(name, "quorate backup shop.backup", &[]);
            }
            ["voters", names @ ..] => self.await_voters(names),
            // `told NAME WORDS`: check that the node `NAME` finds out about a forced recovery of
            // its cluster, and logs an event that contains `WORDS`.
            ["told", name, words @ ..] => {
                let words = words.join(" ");
                self.await_identity_problem(
                    "the node reports the forced recovery",
                    name,
                    "created by a forced recovery",
                );
                let events = self.node(name).ask(&["events"]).printed();
                assert!(events.contains(&words), "{events}");
            }
            ["site", "start"] => self.site = Some(StubSite::start()),
            ["site", "fail"] => self.site.as_ref().unwrap().fail(),
            ["site", "recover"] => self.site.as_ref().unwrap().recover(),
            ["site", "received", words @ ..] => eventually(&format!("{words:?} arrives"), || {
                (self.site.as_ref()?.received(words) > 0).then_some(())
            }),
            ["leads", name] => self.make_master(name),
            ["machine", name] => self.add(name),
            ["freeze", name] => self.node(name).signal(Signal::STOP),
            ["thaw", name] => self.node(name).signal(Signal::CONT),
            // `unforced NAME`: check that the cluster is back to normal after one forced recovery.
            // The recovery has raised the cluster's generation to 2, and the node `NAME` must have
            // cleared its warning about it (`forced`).
            ["unforced", name] => {
                let report = try_status(self.node(name)).unwrap();
                assert_eq!((report.forced, report.generation), (None, 2));
            }
            _ => panic!("the page has an unknown hidden line: {words:?}"),
        }
    }

    /// Simulates the loss of a disk: kills the node, and deletes its state directory.
    fn wipe(&mut self, name: &str) {
        self.stop(name, Signal::KILL);
        fs::remove_dir_all(self.node(name).state()).unwrap();
    }

    /// Simulates restoring a node from an old snapshot of its disk, and waits until the node
    /// detects that.
    fn roll_back(&mut self, name: &str) {
        let file = self.node(name).state().join("state");
        let snapshot = self.home(name).join("snapshot");
        fs::copy(&file, &snapshot).unwrap();

        // The peers can detect an old snapshot because a node tells them at each start how often it
        // has written its state file. So raise that count and restart the node. Transferring the
        // master role causes a write, since it starts a new term.
        for _ in 0..2 {
            eventually("another node is ready to take over", || {
                (self.node(name).ask(&["transfer"]).code == 0).then_some(())
            });
            self.await_master();
            self.stop(name, Signal::TERM);
            self.start(name);
            self.await_master();
        }

        let others: Vec<String> = self.running.iter().filter(|n| *n != name).cloned().collect();
        eventually("the peers have seen the restarted node", || {
            // First wait until the restarted node has left its quiet period, the time after a start
            // in which it does not vote. Before that, the peers' reports may still describe the
            // node's previous process.
            try_status(self.node(name)).filter(|report| report.quiet_left_ms.is_none())?;

            // Then wait until each peer reports the restarted node as ready to vote. A freshly
            // started node is not ready at first, so such a report shows that the peer has heard
            // from the new process.
            for other in &others {
                let report = try_status(self.cluster.nodes.iter().find(|n| n.name == *other)?)?;
                let peer = report.peers.into_iter().find(|peer| peer.id == name)?;
                if peer.vote_ready != Some(true) {
                    return None;
                }
            }
            Some(())
        });

        self.stop(name, Signal::KILL);
        must(&[], &format!("mv {} {}", snapshot.display(), file.display()));
        self.start(name);
        self.await_identity_problem(
            "the node reports that it was rolled back",
            name,
            "was rolled back",
        );
    }

    /// Waits until the status of `machine` lists an identity problem that contains `text`. `what`
    /// describes the wait if it times out.
    fn await_identity_problem(&mut self, what: &str, machine: &str, text: &str) {
        eventually(what, || {
            let report = try_status(self.node(machine))?;
            report.identity_problems.iter().any(|problem| problem.contains(text)).then_some(())
        });
    }

    /// Copies a node's directory and starts the copy while the original still runs. Waits until a
    /// peer reports the duplicate.
    fn start_copy(&mut self, name: &str) {
        let copy = self.home("copy");
        let home = self.home(name);
        must(&[], &format!("cp -a {} {}", home.display(), copy.display()));
        let address = unused_address();
        let settings = format!("id: {name}\nlisten: \"{address}\"\nmay_move: true\n");
        fs::write(copy.join("node.yaml"), settings).unwrap();
        self.cluster.nodes.push(Node::new(name, &address, &copy, &[]));
        self.start("copy");

        let other = self.running.iter().find(|n| *n != name && *n != "copy").unwrap().clone();
        self.await_identity_problem(
            "a peer reports two processes for one node",
            &other,
            "two processes",
        );
    }

    /// Waits until there is a master, `names` are exactly the voters, and all of them reach each
    /// other.
    fn await_voters(&mut self, names: &[&str]) {
        self.await_master();

        let need = names.len() / 2 + 1;
        for name in names {
            eventually(&format!("{name} reaches all voters, {need} are needed"), || {
                let report = try_status(self.node(name))?;
                let has_full_quorum =
                    report.quorum.have == names.len() && report.quorum.need == need;
                let is_healthy = report.identity_problems.is_empty() && has_full_quorum;
                let mut voters = report.peers.iter().filter(|peer| peer.role.as_str() == "voter");
                (is_healthy && voters.all(|peer| peer.vote_ready == Some(true))).then_some(())
            });
        }
    }
}
