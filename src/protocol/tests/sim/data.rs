//! Simulates a database with synchronous replication, and the `position` command of each machine.
//!
//! The master writes for as long as its programs are alive. A write is confirmed once a majority of
//! the machines has it. Replicas stall and catch up all the time, independently of the network
//! links between the daemons.
//!
//! A data position consists of the term of the last write in the high bits, and a write count in
//! the low bits. A sample is one run of the `position` command.

use core::time::Duration;
use std::sync::Arc;

use super::random::Draw;
use crate::effects::{Fitness, Input};
use crate::fitness::Unfitness;
use crate::outlook::MasterPosition;
use crate::outlook::PrintedPosition;
use crate::tests::sim::configs;
use crate::tests::sim::world::{Due, World};
use crate::types::{Moment, Term};

const WRITE_INTERVAL: Duration = Duration::from_millis(5);
/// The default of `position.interval`.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of low bits in a data position that hold the write count.
const COUNT_BITS: u32 = 32;

/// A scheduled event of the simulated database.
pub(crate) enum DataEvent {
    /// The acting master, if there is one, performs its next write.
    Write,
    /// The next periodic run of the `position` command on `node` is due. `run` identifies the run
    /// that scheduled this event. If a newer run has started since, the event is ignored.
    SampleDue { node: usize, run: u64 },
    /// A run of the `position` command has ended. `value` is `None` if the command failed.
    SampleDone { node: usize, run: u64, began: Moment, value: Option<u64> },
}

/// One machine's copy of the database, and the state of its `position` command.
#[derive(Clone, Default)]
pub(crate) struct Replica {
    /// The data position of the last write that this replica has received.
    pub(crate) position: u64,
    /// Whether the replica currently receives no writes.
    pub(crate) is_stalled: bool,
    /// How long the `position` command takes.
    pub(crate) sample_time: Duration,
    /// Whether the `position` command fails.
    pub(crate) is_failing: bool,
    pub(crate) is_unhealthy: bool,
    /// The last master's data position, as the daemon has stored it for its next start. The `u32`
    /// counts how often the stored value has changed.
    pub(crate) stored: (Option<MasterPosition>, u32),
    /// The number of the latest run of the `position` command.
    run: u64,
    /// Whether the `position` command is running.
    is_running: bool,
    /// Whether another run was requested while the command was running.
    is_requested: bool,
}

/// The replicas of all machines, and the settings of the simulated database.
pub(crate) struct Database {
    pub(crate) replicas: Vec<Replica>,
    /// The position of the last confirmed write.
    pub(crate) confirmed: u64,
    /// The random source that picks the stalled replicas and the duration of each `position`
    /// command. If it is `None`, each `Replica` keeps the values that the test has set.
    pub(crate) chance: Option<Draw>,
    /// Whether the run fails if a new master lacks a confirmed write.
    pub(crate) is_lossless: bool,
    /// An offset that is added to the data position of each write. A test raises it to simulate a
    /// new epoch of the database.
    pub(crate) offset: u64,
    /// How far below its position each `position` command puts the floor, if it prints one.
    pub(crate) floor_distance: Option<u64>,
    /// Whether each run of a `position` command prints a higher number than any before, as with
    /// replicas of a database outside the cluster.
    pub(crate) is_always_rising: bool,
    /// The term of the master that made the last write.
    writer: Option<Term>,
}

impl World {
    /// Adds the database to the simulation. From then on, the master writes, and every daemon has a
    /// `position` command.
    pub(crate) fn add_database(&mut self) {
        let replica = Replica { sample_time: Duration::from_millis(10), ..Replica::default() };
        let replicas = vec![replica; self.plan.size];
        self.database = Some(Database {
            replicas,
            confirmed: 0,
            chance: None,
            is_lossless: true,
            offset: 0,
            floor_distance: None,
            is_always_rising: false,
            writer: None,
        });

        self.queue.put(self.now, Due::Data(DataEvent::Write));
        for node in 0..self.plan.size {
            self.attach_replica(node);
        }
    }

    /// Sets up the database support of the daemon that has just started on `node`. The daemon gets
    /// a `position` command, and loads the stored data position of the last master.
    pub(crate) fn attach_replica(&mut self, node: usize) {
        let (Some(database), Some(running)) = (&mut self.database, &mut self.machines[node].node)
        else {
            return;
        };

        let replica = &mut database.replicas[node];
        let (stored_position, _writes) = &replica.stored;
        let started = (**running).clone().with_last_master(stored_position.clone());
        *running = Arc::new(started.with_position_command());

        replica.is_running = false;
        replica.is_requested = false;
        self.request_sample(node);
    }

    /// Applies the effects of a protocol step of `node`: stores the last master's position if it
    /// has changed, and runs the `position` command if the step requested a sample.
    pub(crate) fn serve_replica(&mut self, node: usize, is_sample_requested: bool) {
        let (Some(database), Some(running)) = (&mut self.database, &self.machines[node].node)
        else {
            return;
        };

        let (stored, writes) = &mut database.replicas[node].stored;
        if running.stored_last_master() != stored.as_ref() {
            *stored = running.stored_last_master().cloned();
            *writes += 1;
        }

        if is_sample_requested {
            self.request_sample(node);
        }
    }

    /// Starts the `position` command on `node`. If the command is already running, schedules
    /// another run to follow it.
    ///
    /// The command reads the position at its very start. That is the worst case, because the value
    /// is then as stale as possible when the command ends.
    fn request_sample(&mut self, node: usize) {
        let Some(Database { replicas, chance, is_always_rising, .. }) = &mut self.database else {
            return;
        };
        if *is_always_rising {
            replicas[node].position = replicas.iter().map(|it| it.position + 1).max().unwrap();
        }
        let replica = &mut replicas[node];
        if replica.is_running {
            replica.is_requested = true;
            return;
        }

        replica.run += 1;
        replica.is_running = true;
        replica.is_requested = false;
        let takes = match chance {
            Some(draw) => draw.skewed(WRITE_INTERVAL, Duration::from_millis(600)),
            None => replica.sample_time,
        };

        let began = self.machines[node].clocks.read(self.now);
        let value = if replica.is_failing { None } else { Some(replica.position) };
        let done = DataEvent::SampleDone { node, run: replica.run, began, value };
        self.queue.put(self.now.after(takes), Due::Data(done));
    }

    /// Handles a scheduled event of the database.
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
                // Schedule the next run, which follows immediately if it has already been
                // requested.
                let replica = &mut database.replicas[node];
                replica.is_running = false;
                let pause = if replica.is_requested { Duration::ZERO } else { SAMPLE_INTERVAL };
                self.queue
                    .put(self.now.after(pause), Due::Data(DataEvent::SampleDue { node, run }));

                // Report the result to the daemon.
                let floor = value
                    .zip(database.floor_distance)
                    .map(|(value, distance)| value.saturating_sub(distance));
                let unfitness = database.replicas[node].is_unhealthy.then_some(Unfitness::Broken);
                let position = value.map(|value| PrintedPosition { floor, ..value.into() });
                let fitness = Fitness { unfitness, position, ..Fitness::default() };
                self.feed(node, Input::Condition(fitness));
                self.feed(node, Input::Sampled { began });
            }
            // The event is stale: a newer run of the `position` command has started since it was
            // scheduled.
            DataEvent::SampleDue { .. } | DataEvent::SampleDone { .. } => {}
        }
    }

    /// Performs one write on the acting master, replicates it, and schedules the next write.
    fn write(&mut self) {
        self.queue.put(self.now.after(WRITE_INTERVAL), Due::Data(DataEvent::Write));

        let Some(master) = self.acting() else { return };
        let Some(term) = self.machines[master].acting() else { return };
        let Some(database) = &mut self.database else { return };
        let Database { replicas, confirmed, chance, is_lossless, offset, writer, .. } = database;

        // At the first write of a term, check that the new master has every confirmed write.
        let master_position = replicas[master].position;
        let is_first_write = *writer != Some(term);
        *writer = Some(term);
        if is_first_write && *is_lossless && master_position < *confirmed {
            let detail = format!(
                "{} is at {master_position:x}, {confirmed:x} was confirmed",
                configs::name(master)
            );
            return self.fail("P8", "a master has every confirmed write", detail);
        }

        let write_count = master_position % (1 << COUNT_BITS) + 1;
        let position = *offset + (term.0 << COUNT_BITS) + write_count;

        // Copy the write to every replica that keeps up.
        let mut copies = 0;
        for (node, replica) in replicas.iter_mut().enumerate() {
            // In a random run, a replica stalls or resumes once in 40 writes on average.
            if chance.as_mut().is_some_and(|draw| draw.one_in(40)) {
                replica.is_stalled = !replica.is_stalled;
            }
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
