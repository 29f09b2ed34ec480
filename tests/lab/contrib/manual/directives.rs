//! The hidden lines of played documents: what happens to the machines, and what must hold.

use std::fs;

use rustix::process::Signal;

use super::lab::Lab;
use crate::lab::support::stub_site::StubSite;
use crate::support::cluster::unused_address;
use crate::support::command::must;
use crate::support::node::Node;
use crate::support::polling::eventually;
use crate::support::rejoining::told;

impl Lab {
    /// What happens, or has to be so.
    pub(super) fn scene(&mut self, words: &[&str]) {
        match words {
            ["wipe", name] => self.wipe(name),
            ["lose", names @ ..] => names.iter().for_each(|name| self.wipe(name)),
            ["stop", names @ ..] => {
                names.iter().for_each(|name| self.stop(name, Signal::KILL));
            }
            ["start", names @ ..] => names.iter().for_each(|name| self.start(name)),
            ["damage", name] => {
                self.stop(name, Signal::KILL);
                let file = self.node(name).state().join("state");
                let mut bytes = fs::read(&file).unwrap();
                bytes[100] ^= 1;
                fs::write(&file, bytes).unwrap();
                self.node(name).fail_to_start().refused(65, &["checksum", "init --renew"]);
            }
            ["rollback", name] => self.roll_back(name),
            ["clone", name] => self.clone(name),
            ["backup", name] => {
                self.types(name, "quorate backup shop.backup", &[]);
            }
            ["voters", names @ ..] => self.has_voters(names),
            ["told", name, words @ ..] => {
                let words = words.join(" ");
                eventually("it is told", || {
                    let report = told(self.node(name))?;
                    report
                        .identity_problems
                        .iter()
                        .any(|doubt| doubt.contains("created by a forced recovery"))
                        .then_some(())
                });
                let events = self.node(name).ask(&["events"]).printed();
                assert!(events.contains(&words), "{events}");
            }
            ["site", "start"] => self.site = Some(StubSite::start()),
            ["site", "fail"] => self.site.as_ref().unwrap().fail(),
            ["site", "recover"] => self.site.as_ref().unwrap().recover(),
            ["site", "received", words @ ..] => eventually(&format!("{words:?} arrives"), || {
                (self.site.as_ref()?.received(words) > 0).then_some(())
            }),
            ["leads", name] => self.leads(name),
            ["machine", name] => self.add(name),
            ["freeze", name] => self.node(name).signal(Signal::STOP),
            ["thaw", name] => self.node(name).signal(Signal::CONT),
            ["unforced", name] => {
                let report = told(self.node(name)).unwrap();
                assert_eq!((report.forced, report.generation), (None, 2));
            }
            _ => panic!("the page has an unknown hidden line: {words:?}"),
        }
    }

    fn wipe(&mut self, name: &str) {
        self.stop(name, Signal::KILL);
        fs::remove_dir_all(self.node(name).state()).unwrap();
    }

    fn roll_back(&mut self, name: &str) {
        let file = self.node(name).state().join("state");
        let snapshot = self.home(name).join("snapshot");
        fs::copy(&file, &snapshot).unwrap();
        // Each new term is a write on every voter, and each start tells the others of all writes.
        for _ in 0..2 {
            eventually("another node is ready to take over", || {
                (self.node(name).ask(&["transfer"]).code == 0).then_some(())
            });
            self.has_master();
            self.stop(name, Signal::TERM);
            self.start(name);
            self.has_master();
        }
        let others: Vec<String> = self.running.iter().filter(|n| *n != name).cloned().collect();
        eventually("the others have heard it", || {
            // What they say of it may be of the time before its last start until its promises of
            // that time are over.
            told(self.node(name)).filter(|report| report.quiet_left_ms.is_none())?;
            let hears = |other: &String| {
                let report = told(self.cluster.nodes.iter().find(|n| n.name == *other)?)?;
                let peer = report.peers.into_iter().find(|peer| peer.id == name)?;
                // It was heard since its last start if it may vote: that takes a while.
                (peer.vote_ready == Some(true)).then_some(())
            };
            others.iter().all(|other| hears(other).is_some()).then_some(())
        });
        self.stop(name, Signal::KILL);
        must(&[], &format!("mv {} {}", snapshot.display(), file.display()));
        self.start(name);
        eventually("it knows that it was rolled back", || {
            let report = told(self.node(name))?;
            report
                .identity_problems
                .iter()
                .any(|doubt| doubt.contains("was rolled back"))
                .then_some(())
        });
    }

    /// A copy that runs beside what it was copied from.
    fn clone(&mut self, name: &str) {
        let copy = self.home("copy");
        let home = self.home(name);
        must(&[], &format!("cp -a {} {}", home.display(), copy.display()));
        let address = unused_address();
        let settings = format!("id: {name}\nlisten: \"{address}\"\nmay_move: true\n");
        fs::write(copy.join("node.yaml"), settings).unwrap();
        self.cluster.nodes.push(Node::new(name, &address, &copy, &[]));
        self.start("copy");
        let other = self.running.iter().find(|n| *n != name && *n != "copy").unwrap().clone();
        eventually("the others name both", || {
            let report = told(self.node(&other))?;
            report
                .identity_problems
                .iter()
                .any(|doubt| doubt.contains("two processes"))
                .then_some(())
        });
    }

    /// Exactly these vote, all are heard, and there is a master.
    fn has_voters(&mut self, names: &[&str]) {
        self.has_master();
        let need = names.len() / 2 + 1;
        for name in names {
            eventually(&format!("{name} hears all voters, {need} are needed"), || {
                let report = told(self.node(name))?;
                let (have, needed) = (report.quorum.have, report.quorum.need);
                let mut voters = report.peers.iter().filter(|peer| peer.role.as_str() == "voter");
                let is_well =
                    report.identity_problems.is_empty() && (have, needed) == (names.len(), need);
                (is_well && voters.all(|peer| peer.vote_ready == Some(true))).then_some(())
            });
        }
    }
}
