//! A database with synchronous replication, and the `position` command of each machine.
//!
//! Whoever acts writes, until its programs are dead. A write is confirmed once a majority of the
//! machines has it. Which replicas keep up changes all the time, and does not depend on the links
//! between the daemons. A position is the term of the last write, followed by a count.

use core::time::Duration;
use std::sync::Arc;

use super::random::Draw;
use crate::effects::{Fitness, Input};
use crate::outlook::MasterPosition;
use crate::tests::sim::configs;
use crate::tests::sim::world::{Due, World};
use crate::types::{Moment, Term};

const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// The default of `position.interval`.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const COUNT_BITS: u32 = 32;

/// An event of the database.
pub(crate) enum DataEvent {
    Write,
    /// A run is due, unless `run` is not the newest one.
    SampleDue {
        node: usize,
        run: u64,
    },
    SampleDone {
        node: usize,
        run: u64,
        began: Moment,
        value: Option<u64>,
    },
}

/// The data of one machine.
#[derive(Clone, Default)]
pub(crate) struct Replica {
    pub(crate) position: u64,
    /// Whether it receives no writes at present.
    pub(crate) is_stalled: bool,
    /// How long its command takes.
    pub(crate) sample_time: Duration,
    /// Whether its command fails.
    pub(crate) is_failing: bool,
    /// What its daemon has stored for the next one, and how often that changed.
    pub(crate) stored: (Option<MasterPosition>, u32),
    run: u64,
    is_running: bool,
    is_requested: bool,
}

pub(crate) struct Database {
    pub(crate) replicas: Vec<Replica>,
    /// The position of the last confirmed write.
    pub(crate) confirmed: u64,
    /// If set, it chooses the stalled replicas and the time of each run.
    pub(crate) chance: Option<Draw>,
    /// Whether a master has to have every confirmed write.
    pub(crate) is_lossless: bool,
    /// What is added to the position of each write.
    pub(crate) offset: u64,
    writer: Option<Term>,
}

impl World {
    /// From now on the master writes, and every daemon has a `position` command.
    pub(crate) fn add_database(&mut self) {
        let replica = Replica { sample_time: Duration::from_millis(10), ..Replica::default() };
        let replicas = vec![replica; self.plan.size];
        self.database = Some(Database {
            replicas,
            confirmed: 0,
            chance: None,
            is_lossless: true,
            offset: 0,
            writer: None,
        });
        self.queue.put(self.now, Due::Data(DataEvent::Write));
        (0..self.plan.size).for_each(|node| self.attach_replica(node));
    }

    /// Gives the daemon that has just started its command, and what its predecessor stored.
    pub(crate) fn attach_replica(&mut self, node: usize) {
        let (Some(database), Some(running)) = (&mut self.database, &mut self.machines[node].node)
        else {
            return;
        };
        let replica = &mut database.replicas[node];
        let started = (**running).clone().with_last_master(replica.stored.0.clone());
        *running = Arc::new(started.with_position_command());
        (replica.is_running, replica.is_requested) = (false, false);
        self.request_sample(node);
    }

    /// Carries out what a step asks of the command and of the disk.
    pub(crate) fn serve_replica(&mut self, node: usize, is_sample_requested: bool) {
        let (Some(database), Some(running)) = (&mut self.database, &self.machines[node].node)
        else {
            return;
        };
        let (stored, writes) = &mut database.replicas[node].stored;
        if running.stored_last_master() != stored.as_ref() {
            (*stored, *writes) = (running.stored_last_master().cloned(), *writes + 1);
        }
        if is_sample_requested {
            self.request_sample(node);
        }
    }

    /// Runs never overlap. A run reads the position at its very start, which is the worst case.
    fn request_sample(&mut self, node: usize) {
        let Some(Database { replicas, chance, .. }) = &mut self.database else { return };
        let replica = &mut replicas[node];
        replica.is_requested = replica.is_running;
        if replica.is_running {
            return;
        }
        (replica.run, replica.is_running) = (replica.run + 1, true);
        let drawn = |draw: &mut Draw| draw.skewed(WRITE_INTERVAL, Duration::from_millis(600));
        let takes = chance.as_mut().map_or(replica.sample_time, drawn);
        let began = self.machines[node].clocks.read(self.now);
        let value = (!replica.is_failing).then_some(replica.position);
        let done = DataEvent::SampleDone { node, run: replica.run, began, value };
        self.queue.put(self.now.after(takes), Due::Data(done));
    }

    pub(crate) fn data_event(&mut self, event: &DataEvent) {
        let Some(database) = &mut self.database else { return };
        match *event {
            DataEvent::Write => self.write(),
            DataEvent::SampleDue { node, run } if database.replicas[node].run == run => {
                self.request_sample(node);
            }
            DataEvent::SampleDone { node, run, began, value }
                if database.replicas[node].run == run =>
            {
                let replica = &mut database.replicas[node];
                replica.is_running = false;
                let pause = if replica.is_requested { Duration::ZERO } else { SAMPLE_INTERVAL };
                self.queue
                    .put(self.now.after(pause), Due::Data(DataEvent::SampleDue { node, run }));
                self.feed(
                    node,
                    Input::Condition(Fitness { freshness: value, ..Fitness::default() }),
                );
                self.feed(node, Input::Sampled { began });
            }
            DataEvent::SampleDue { .. } | DataEvent::SampleDone { .. } => {}
        }
    }

    fn write(&mut self) {
        self.queue.put(self.now.after(WRITE_INTERVAL), Due::Data(DataEvent::Write));
        let acting = self.acting().and_then(|node| Some((node, self.machines[node].acting()?)));
        let (Some(database), Some((master, term))) = (&mut self.database, acting) else { return };
        let Database { replicas, confirmed, chance, is_lossless, offset, writer } = database;
        let own = replicas[master].position;
        if writer.replace(term) != Some(term) && own < *confirmed && *is_lossless {
            let detail =
                format!("{} is at {own:x}, {confirmed:x} was confirmed", configs::name(master));
            return self.fail("P8", "a master has every confirmed write", detail);
        }
        let position = *offset + (term.0 << COUNT_BITS) + own % (1 << COUNT_BITS) + 1;
        let mut copies = 0;
        for (node, replica) in replicas.iter_mut().enumerate() {
            replica.is_stalled ^= chance.as_mut().is_some_and(|draw| draw.one_in(40));
            if node == master || !replica.is_stalled {
                replica.position = position;
                copies += 1;
            }
        }
        if copies > replicas.len() / 2 {
            *confirmed = position;
        }
    }
}
