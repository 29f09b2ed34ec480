//! The simulated network between the machines. It never inspects a message.
//!
//! Each direction of a link can independently be cut, or can delay, lose or duplicate messages.
//! Across a NAT, only the machine on the inside can dial. Messages from the outside then travel
//! over a *callback*, a connection that the inside machine opens for that purpose.

use core::time::Duration;

use super::random::Draw;
use crate::tests::sim::clock::TrueTime;

/// The delays, losses and duplicates on links that are not cut.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weather {
    /// The minimum delay of a message.
    pub(crate) delay_min: Duration,
    /// The maximum delay of a message that is not `late`.
    pub(crate) delay_max: Duration,
    /// The percentage of messages that are lost.
    pub(crate) loss: u64,
    /// The percentage of messages that are delivered twice.
    pub(crate) repeat: u64,
    /// The percentage of messages that get an extra delay of up to `lateness`.
    pub(crate) late: u64,
    /// The maximum extra delay of a late message.
    pub(crate) lateness: Duration,
    /// Whether a message may overtake another on its link.
    pub(crate) overtaking: bool,
}

impl Weather {
    /// A healthy local network.
    pub(crate) const FAIR: Self = Self {
        delay_min: Duration::from_micros(100),
        delay_max: Duration::from_millis(3),
        loss: 0,
        repeat: 0,
        late: 0,
        lateness: Duration::ZERO,
        overtaking: false,
    };
}

/// One direction of the connection between two machines.
struct Link {
    /// The link's own random number generator.
    draw: Draw,
    /// The number of active faults that cut this link.
    cuts: u32,
    /// Whether the receiver is behind a NAT, so that it has to open this connection itself.
    is_callback: bool,
    /// The time at which the callback connection opens. Messages that are sent earlier are lost.
    opens: TrueTime,
    /// The arrival time of the most recent message. It keeps messages in order if overtaking is
    /// off.
    last: TrueTime,
}

/// The links between all pairs of machines.
pub(crate) struct Network {
    /// The number of machines.
    size: usize,
    links: Vec<Link>,
    /// The current delays and loss rates, which apply to all links.
    pub(crate) weather: Weather,
}

impl Network {
    /// Creates a network of `size` machines in which no link is cut.
    pub(crate) fn new(size: usize, weather: Weather, draw: &mut Draw) -> Self {
        let link = |_| Link {
            draw: draw.fork(),
            cuts: 0,
            is_callback: false,
            opens: TrueTime::default(),
            last: TrueTime::default(),
        };
        Self { size, links: (0..size * size).map(link).collect(), weather }
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.size + to]
    }

    /// Puts these machines behind one NAT, and all others outside.
    pub(crate) fn with_nat(mut self, inside: &[usize]) -> Self {
        for from in (0..self.size).filter(|machine| !inside.contains(machine)) {
            for to in inside {
                self.link(from, *to).is_callback = true;
            }
        }
        self
    }

    /// Returns whether `from` cannot dial `to`, because only `to` is behind the NAT.
    fn is_callback(&self, from: usize, to: usize) -> bool {
        self.links[from * self.size + to].is_callback
    }

    /// Returns whether `from` cannot reach `to`. If `to` is behind a NAT and has to open the
    /// connection itself (a callback), a cut in either direction is enough.
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        let has_cuts = |from: usize, to: usize| self.links[from * self.size + to].cuts > 0;
        has_cuts(from, to) || self.is_callback(from, to) && has_cuts(to, from)
    }

    /// Handles a new connection from `from` to `to`.
    ///
    /// If `from` is behind a NAT, `to` cannot connect back. So `from` also opens a second
    /// connection for the replies (the *callback*), which replaces any earlier one. Returns when
    /// the new callback opens, or `None` if none is needed.
    pub(crate) fn replace_callback(
        &mut self,
        now: TrueTime,
        from: usize,
        to: usize,
    ) -> Option<TrueTime> {
        if !self.is_callback(to, from) {
            return None;
        }

        let opens = now.after(self.opening(to, from));
        self.link(to, from).opens = opens;
        Some(opens)
    }

    /// Adds a fault that cuts the direction from `from` to `to`.
    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        self.link(from, to).cuts += 1;
    }

    /// Removes one fault from this direction. Returns whether it was the last one, so that the
    /// direction works again.
    pub(crate) fn mend(&mut self, from: usize, to: usize) -> bool {
        let link = self.link(from, to);
        let was_cut = link.cuts > 0;
        link.cuts = link.cuts.saturating_sub(1);
        was_cut && link.cuts == 0
    }

    /// Removes all faults from this direction. Returns whether there were any.
    pub(crate) fn mend_wholly(&mut self, from: usize, to: usize) -> bool {
        core::mem::take(&mut self.link(from, to).cuts) > 0
    }

    /// Switches to a healthy network. The caller must drop the messages in flight that would arrive
    /// after the time `soon`.
    ///
    /// A link keeps messages in order by delivering none before the previous one, whose arrival
    /// time is `last`. That time is capped at `soon` here, so that new messages do not wait for the
    /// dropped ones.
    pub(crate) fn clear_up(&mut self, soon: TrueTime) {
        self.weather = Weather::FAIR;
        for link in &mut self.links {
            link.last = link.last.min(soon);
        }
    }

    /// Returns the arrival times of a message that is sent at `now`: none if it is lost, and two if
    /// it is duplicated.
    pub(crate) fn carry(&mut self, now: TrueTime, from: usize, to: usize) -> [Option<TrueTime>; 2] {
        let weather = self.weather;
        let is_cut = self.is_cut(from, to);
        let link = self.link(from, to);
        let draw = &mut link.draw;

        let lost = is_cut || now < link.opens || draw.percent(weather.loss);
        let mut first = (!lost).then(|| {
            let extra_max =
                if draw.percent(weather.late) { weather.lateness } else { Duration::ZERO };
            let delay = draw.skewed(weather.delay_min, weather.delay_max);
            let extra_delay = draw.skewed(Duration::ZERO, extra_max);
            now.after(delay + extra_delay)
        });

        // A duplicate travels independently, and may arrive before or long after the original.
        let repeated = !lost && draw.percent(weather.repeat);
        let second = repeated.then(|| {
            now.after(draw.between(weather.delay_min, weather.delay_max * 2 + weather.lateness))
        });

        // Without overtaking, a message cannot arrive before the previous one on its link.
        if !weather.overtaking
            && let Some(arrival) = first.as_mut()
        {
            *arrival = (*arrival).max(link.last);
            link.last = *arrival;
        }
        [first, second]
    }

    /// Draws the time that the next session in this direction takes to open.
    pub(crate) fn opening(&mut self, from: usize, to: usize) -> Duration {
        self.link(from, to).draw.skewed(Duration::from_micros(200), Duration::from_millis(50))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_direction_stays_cut_until_all_of_its_faults_are_removed() {
        let mut network = Network::new(2, Weather::FAIR, &mut Draw::new(4));
        network.cut(0, 1);
        network.cut(0, 1);

        assert!(!network.mend(0, 1));
        assert!(network.is_cut(0, 1) && !network.is_cut(1, 0));
        assert!(network.mend(0, 1));
    }

    #[test]
    fn a_callback_delivers_only_while_the_dialed_session_is_open() {
        let mut network = Network::new(2, Weather::FAIR, &mut Draw::new(4)).with_nat(&[0]);
        let arrives = |network: &mut Network, now| network.carry(now, 1, 0)[0].is_some();

        assert_eq!(network.replace_callback(TrueTime(0), 1, 0), None);
        let opens = network.replace_callback(TrueTime(0), 0, 1).unwrap();
        assert!(!arrives(&mut network, TrueTime(0)) && arrives(&mut network, opens));

        network.cut(0, 1);
        assert!(!arrives(&mut network, opens));
    }

    #[test]
    fn after_clear_up_new_messages_do_not_queue_behind_dropped_ones() {
        let hour = Duration::from_hours(1);
        let slow = Weather { delay_min: hour, delay_max: hour * 2, ..Weather::FAIR };
        let mut network = Network::new(2, slow, &mut Draw::new(4));
        network.carry(TrueTime(0), 0, 1);

        let soon = TrueTime(0).after(Weather::FAIR.delay_max);
        network.clear_up(soon);

        let [first, second] = network.carry(soon, 0, 1);
        assert!(first.is_some_and(|at| at <= soon.after(Weather::FAIR.delay_max)), "{first:?}");
        assert_eq!(second, None);
    }

    #[test]
    fn messages_of_one_link_keep_their_order_unless_overtaking_is_on() {
        let mut network = Network::new(2, Weather::FAIR, &mut Draw::new(4));
        let mut arrivals = Vec::new();
        for sent in 0..200 {
            arrivals.extend(network.carry(TrueTime(sent * 1000), 0, 1).into_iter().flatten());
        }

        assert_eq!(arrivals.len(), 200);
        assert!(arrivals.is_sorted());
    }
}
