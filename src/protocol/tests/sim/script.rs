//! A text format that records a run: its seed, and one line for each injected fault.
//!
//! A script can be replayed, and can be minimized to the faults that cause a failure. A replay
//! injects only the faults in the script and draws no others.
//!
//! ```text
//! # P6 does not hold: no vote breaks a running promise: b votes for c ...
//! seed 102377
//! without StopBeforeExpiry
//! strike 1234567890 Crash b 88172645463325252
//! quiet network
//! ```
//!
//! A `strike` line is one fault. It gives the simulated time in nanoseconds, the kind of fault, the
//! target node or `-`, and the seed for the fault's own random choices. A `quiet` line removes the
//! random variation of the network, the disks, the timers or the child processes.

use std::fmt::{self, Write as _};

use super::random::Draw;
use crate::tests::sim::clock::TrueTime;
use crate::tests::sim::configs;
use crate::tests::sim::faults::{Kind, Strike};
use crate::tests::sim::guard::ExitSpeed;
use crate::tests::sim::missing::Missing;
use crate::tests::sim::network::Weather;
use crate::tests::sim::plan::Plan;
use crate::tests::sim::run::CALM_DISK;
use crate::tests::sim::trace::Detail;
use crate::tests::sim::world::{Due, World};

/// A source of random variation that can be removed from a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Noise {
    Network,
    Disks,
    Timers,
    Children,
}

impl Noise {
    const ALL: [Self; 4] = [Self::Network, Self::Disks, Self::Timers, Self::Children];

    fn word(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Disks => "disks",
            Self::Timers => "timers",
            Self::Children => "children",
        }
    }
}

/// A recorded run that can be replayed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Script {
    pub(crate) seed: u64,
    pub(crate) missing: Option<Missing>,
    /// The injected faults, each with its time.
    pub(crate) strikes: Vec<(TrueTime, Strike)>,
    /// The sources of variation that are switched off.
    pub(crate) quiet: Vec<Noise>,
}

impl Script {
    /// Records the finished run of `seed` as a script.
    pub(crate) fn of(seed: u64, world: &World) -> Self {
        let strikes = world.struck.iter().filter(|(at, _)| *at <= world.now).copied().collect();
        Self { seed, missing: world.missing, strikes, quiet: Vec::new() }
    }

    /// Replays the script, and returns the final state of the simulation.
    pub(crate) fn run(&self, detail: Detail) -> World {
        let mut draw = Draw::new(self.seed);
        let mut plan = Plan::draw(&mut draw);
        for noise in &self.quiet {
            match noise {
                Noise::Network => plan.weather = Weather::FAIR,
                Noise::Disks => plan.disk = CALM_DISK,
                Noise::Timers => plan.oversleep = core::time::Duration::from_nanos(1),
                // Remove the randomness from the child processes: with `Stubborn`, they always exit
                // at the last allowed moment.
                Noise::Children => plan.temper = ExitSpeed::Stubborn,
            }
        }

        let mut world = World::new(plan, draw, self.missing, detail);
        world.is_scripted = true;
        for (at, strike) in &self.strikes {
            world.queue.put(*at, Due::Strike { epoch: world.epoch, strike: *strike });
        }

        world.run_all_phases();
        world
    }

    /// Minimizes the script. `breaks` returns whether a candidate script still fails in the same
    /// way.
    pub(crate) fn reduced(&self, breaks: impl Fn(&Self) -> bool) -> Self {
        let mut best = self.clone();

        // Try to remove chunks of faults, halving the chunk size down to a single fault.
        let mut chunk = best.strikes.len().div_ceil(2);
        while chunk > 0 {
            let mut start = 0;
            while start < best.strikes.len() {
                let mut smaller = best.clone();
                smaller.strikes.drain(start..(start + chunk).min(best.strikes.len()));
                if breaks(&smaller) {
                    best = smaller;
                } else {
                    start += chunk;
                }
            }
            chunk = if chunk == 1 { 0 } else { chunk.div_ceil(2) };
        }

        // Try to switch off each source of random variation. Leave it off if the run still fails.
        for noise in Noise::ALL {
            let mut quieter = best.clone();
            quieter.quiet.push(noise);
            if !best.quiet.contains(&noise) && breaks(&quieter) {
                best = quieter;
            }
        }
        best
    }

    /// Parses the format that `Display` writes.
    ///
    /// # Errors
    /// Returns a message that names the first invalid line, or reports that the `seed` line is
    /// missing.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut seed = None;
        let mut script = Self { seed: 0, missing: None, strikes: Vec::new(), quiet: Vec::new() };

        for (index, line) in text.lines().enumerate() {
            // `#` begins a comment.
            let line = line.split('#').next().unwrap_or_default();
            let words: Vec<&str> = line.split_whitespace().collect();
            let invalid = || format!("line {}: cannot read `{line}`", index + 1);

            match words.as_slice() {
                [] => {}
                ["seed", number] => seed = Some(number.parse::<u64>().map_err(|_| invalid())?),
                ["without", name] => {
                    script.missing = Some(Missing::named(name).ok_or_else(invalid)?)
                }
                ["quiet", word] => {
                    let noise = Noise::ALL.into_iter().find(|noise| noise.word() == *word);
                    script.quiet.push(noise.ok_or_else(invalid)?);
                }
                ["strike", fields @ ..] => {
                    script.strikes.push(parse_strike(fields).ok_or_else(invalid)?)
                }
                _ => return Err(invalid()),
            }
        }

        script.seed = seed.ok_or("no line `seed NUMBER`")?;
        Ok(script)
    }
}

/// Parses the fields of a `strike` line.
fn parse_strike(words: &[&str]) -> Option<(TrueTime, Strike)> {
    let [at, kind, node, dice] = words else { return None };
    let kind = Kind::ALL.into_iter().find(|known| format!("{known:?}") == **kind)?;
    let node = match *node {
        "-" => None,
        name => Some(configs::NAMES.iter().position(|known| *known == name)?),
    };
    Some((TrueTime(at.parse().ok()?), Strike { kind, at: node, dice: dice.parse().ok()? }))
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        if let Some(missing) = self.missing {
            writeln!(f, "without {missing}")?;
        }
        for noise in &self.quiet {
            writeln!(f, "quiet {}", noise.word())?;
        }
        for (at, Strike { kind, at: node, dice }) in &self.strikes {
            let node = node.map_or("-", |node| configs::NAMES[node]);
            writeln!(f, "strike {} {kind:?} {node} {dice}", at.0)?;
        }
        Ok(())
    }
}

/// Formats `script` with `verdict` as a comment at the top.
pub(crate) fn with_verdict(script: &Script, verdict: &str) -> String {
    let mut text = String::new();
    for line in verdict.lines() {
        writeln!(text, "# {line}").expect("writing to a String cannot fail");
    }
    write!(text, "{script}").expect("writing to a String cannot fail");
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutant::Rule;
    use crate::tests::sim::run::run_seed;

    #[test]
    fn replaying_a_recorded_script_produces_the_same_trace() {
        for seed in 1..=30 {
            let world = run_seed(seed, None, Detail::Kept);
            let text = Script::of(seed, &world).to_string();
            let script = Script::parse(&text).expect("a formatted script can be parsed");
            assert_eq!(script.to_string(), text);
            assert_eq!(script.run(Detail::Kept).trace.digest(), world.trace.digest(), "{seed}");
        }
    }

    #[test]
    fn a_failing_script_is_reduced_to_fewer_faults_with_the_same_failure() {
        let missing = Some(Missing::Rule(Rule::StopBeforeExpiry));
        let broken = |script: &Script| script.run(Detail::Silent).broken.map(|b| b.sentence);
        let (seed, world) = (1..200)
            .map(|seed| (seed, run_seed(seed, missing, Detail::Silent)))
            .find(|(_, world)| world.broken.is_some() && world.struck.len() > 4)
            .expect("some seed detects the mutant");
        let script = Script::of(seed, &world);
        let sentence = broken(&script);

        let small = script.reduced(|script| broken(script) == sentence);
        assert_eq!(broken(&small), sentence);
        assert!(
            small.strikes.len() < script.strikes.len(),
            "{small} has no fewer faults than {script}"
        );
    }

    #[test]
    fn parse_errors_name_the_invalid_or_missing_line() {
        let invalid = "seed 4\nstrike soon Crash b 3\n";
        assert_eq!(
            Script::parse(invalid),
            Err("line 2: cannot read `strike soon Crash b 3`".into())
        );
        assert_eq!(Script::parse("quiet disks"), Err("no line `seed NUMBER`".into()));
    }
}
