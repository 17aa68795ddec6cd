//! The simulated network. Each directed link can delay, lose, duplicate and reorder messages,
//! stall, be long or narrow, drop large packets, or be cut.

use crate::agenda::{MS, Micros, SECOND};
use crate::cluster::bandwidth::Bandwidth;
use crate::cluster::process::Packet;
use crate::options::Options;
use synod_log::random::Random;
use synod_replica::messages::ControlMessage;
use synod_server::simulation::Tunnel;

/// How bad the links are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Weather {
    /// Least and greatest delay.
    pub(crate) delay: (Micros, Micros),
    pub(crate) loss_percent: u64,
    /// How often a packet arrives again, and how much later at most.
    pub(crate) replay_percent: u64,
    pub(crate) replay_delay: Micros,
    /// Packets overtake each other.
    pub(crate) reorders: bool,
}

impl Weather {
    /// What a healthy local network does.
    pub(crate) const FAIR: Weather = Weather {
        delay: (100, 400),
        loss_percent: 0,
        replay_percent: 0,
        replay_delay: 0,
        reorders: false,
    };
}

pub(crate) const REGION_COUNT: usize = 3;

/// Two regions, and the round trip between them.
pub(crate) const ROUND_TRIPS: [(usize, usize, Micros); 3] =
    [(0, 1, 70 * MS), (1, 2, 140 * MS), (0, 2, 200 * MS)];

/// What a spoiled link loses.
const SPOILED_LOSS_PERCENT: u64 = 50;

/// The largest packet that passes a link with a wrong MTU.
const MTU: u64 = 1_400;

/// A connection passes nothing after such a loss, until the server replaces it.
const RECONNECT: Micros = 5 * SECOND;

/// TCP repeats a packet after a round trip and this time, in which a later one shows the loss.
const LOSS_DETECTION: Micros = 100 * MS;

/// A reader reports a transfer that takes longer than this, the interval of its keepalives.
const SLOW_TRANSFER: Micros = 300 * MS;

#[derive(Debug, Default)]
struct Link {
    /// The time that distance adds in this direction.
    distance: Micros,
    /// How many packets TCP has to repeat, which holds up those after them.
    repeated_percent: u64,
    /// When the last slow transfer ends.
    transfers_until: Micros,
    bandwidth: Bandwidth,
    drops_large_until: Micros,
    /// The connection of the shards waits for a dropped packet until then.
    stuck_until: Micros,
    /// Its TLS, if it has been used since it was cut.
    tunnel: Option<Box<Tunnel>>,
    /// How many faults cut it at the moment.
    cuts: u32,
    /// Nothing arrives before.
    clogged_until: Micros,
    /// When the packet sent last arrives.
    last_arrival: Micros,
    /// Loses about every second packet until then.
    spoiled_until: Micros,
}

/// What a broker knows about its links at one tick.
#[derive(Debug)]
pub(crate) struct Measured {
    /// To the farthest broker.
    pub(crate) round_trip_ms: u64,
    /// The brokers to or from which a slow transfer makes progress.
    pub(crate) transferring: Vec<usize>,
}

/// All directed links of a cluster.
#[derive(Debug)]
pub(crate) struct Network {
    count: usize,
    links: Vec<Link>,
    weather: Weather,
}

impl Network {
    pub(crate) fn new(count: usize, weather: Weather) -> Network {
        Network { count, links: (0..count * count).map(|_| Link::default()).collect(), weather }
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.count + to]
    }

    /// When the last byte of a packet leaves, if it does. Only the connection of the shards sends
    /// enough for that to matter.
    pub(crate) fn transmit(
        &mut self,
        from: usize,
        to: usize,
        packet: &Packet,
        now: Micros,
    ) -> Option<Micros> {
        let Packet::Messages(messages) = packet else { return Some(now) };
        let size = messages.iter().map(|message| message.payload_size() as u64).sum();
        let link = self.link(from, to);
        if size > MTU && now >= link.stuck_until {
            link.stuck_until = link.drops_large_until.min(now + RECONNECT);
        }
        if now < link.stuck_until {
            return None;
        }
        let began = link.bandwidth.pass(0, now);
        let sent = link.bandwidth.pass(size, now);
        if sent - began > SLOW_TRANSFER {
            link.transfers_until = sent;
        }
        Some(sent + link.distance)
    }

    pub(crate) fn of(options: &Options) -> Network {
        let mut network = Network::new(options.broker_count, options.weather);
        if options.workload.regions {
            network.spread_over_regions();
        }
        network
    }

    /// Puts the brokers into the regions in turn. One packet in a hundred is lost between them.
    fn spread_over_regions(&mut self) {
        for (one_region, other_region, round_trip) in ROUND_TRIPS {
            for one in (one_region..self.count).step_by(REGION_COUNT) {
                for other in (other_region..self.count).step_by(REGION_COUNT) {
                    self.separate(one, other, round_trip, 1);
                }
            }
        }
    }

    /// Puts two brokers into different regions.
    pub(crate) fn separate(
        &mut self,
        one: usize,
        other: usize,
        round_trip: Micros,
        loss_percent: u64,
    ) {
        for (from, to) in [(one, other), (other, one)] {
            let link = self.link(from, to);
            link.distance = round_trip / 2;
            link.repeated_percent = loss_percent;
        }
    }

    /// What a broker's connections measure.
    pub(crate) fn measure(&self, broker: usize, now: Micros) -> Measured {
        let link = |from: usize, to: usize| &self.links[from * self.count + to];
        let is_transferring = |other: &usize| {
            self.connects(broker, *other)
                && now
                    < link(broker, *other).transfers_until.max(link(*other, broker).transfers_until)
        };
        let distance = (0..self.count).map(|other| link(broker, other).distance).max();
        Measured {
            round_trip_ms: 2 * distance.unwrap_or(0) / MS,
            transferring: (0..self.count).filter(is_transferring).collect(),
        }
    }

    pub(crate) fn narrow(&mut self, links: &[(usize, usize)], rate: u64, until: Micros) {
        for (from, to) in links {
            self.link(*from, *to).bandwidth.limit(rate, until);
        }
    }

    pub(crate) fn drop_large_packets(&mut self, links: &[(usize, usize)], until: Micros) {
        for (from, to) in links {
            self.link(*from, *to).drops_large_until = until;
        }
    }

    /// When a packet sent now arrives: not at all, once, or more often.
    pub(crate) fn arrivals(
        &mut self,
        from: usize,
        to: usize,
        now: Micros,
        random: &mut Random,
    ) -> [Option<Micros>; 2] {
        let Weather { delay, loss_percent, replay_percent, replay_delay, reorders } = self.weather;
        let spoiled = now < self.link(from, to).spoiled_until;
        let loss_percent = if spoiled { SPOILED_LOSS_PERCENT } else { loss_percent };
        if self.is_cut(from, to) || random.chance(loss_percent) {
            return [None, None];
        }
        let sent = now + random.range(delay.0, delay.1);
        let link = self.link(from, to);
        let mut at = (sent + link.distance).max(link.clogged_until);
        while link.repeated_percent > 0 && random.chance(link.repeated_percent) {
            at += LOSS_DETECTION + 2 * link.distance;
        }
        if !reorders {
            at = at.max(link.last_arrival);
            link.last_arrival = at;
        }
        let again = random.chance(replay_percent).then(|| at + random.range(0, replay_delay));
        [Some(at), again]
    }

    /// A packet after its way through frames and TLS.
    pub(crate) fn through_tls(&mut self, from: usize, to: usize, packet: Packet) -> Packet {
        let dial =
            || Tunnel::dial(from as u32 + 1, to as u32 + 1).expect("brokers trust each other");
        let tunnel = self.link(from, to).tunnel.get_or_insert_with(|| Box::new(dial()));
        let mut send = |messages| tunnel.send(messages).expect("brokers understand each other");
        match packet {
            Packet::Heartbeat => packet,
            Packet::Call(message) => Packet::Call(send(vec![message]).remove(0)),
            Packet::Control(messages) => Packet::Control(send(messages)),
            Packet::Messages(messages) => {
                let arrived = send(messages.into_iter().map(ControlMessage::Partition).collect());
                let arrived = arrived.into_iter().map(|message| match message {
                    ControlMessage::Partition(message) => message,
                    other => panic!("{other:?} was not sent"),
                });
                Packet::Messages(arrived.collect())
            }
        }
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.links[from * self.count + to].cuts > 0
    }

    /// Whether packets pass both ways.
    pub(crate) fn connects(&self, one: usize, other: usize) -> bool {
        one == other || !self.is_cut(one, other) && !self.is_cut(other, one)
    }

    pub(crate) fn cut(&mut self, links: &[(usize, usize)]) {
        for (from, to) in links {
            let link = self.link(*from, *to);
            (link.cuts, link.tunnel) = (link.cuts + 1, None);
        }
    }

    pub(crate) fn restore(&mut self, links: &[(usize, usize)]) {
        for (from, to) in links {
            let link = self.link(*from, *to);
            link.cuts = link.cuts.saturating_sub(1);
        }
    }

    pub(crate) fn clog(&mut self, links: &[(usize, usize)], until: Micros) {
        for (from, to) in links {
            let link = self.link(*from, *to);
            link.clogged_until = link.clogged_until.max(until);
        }
    }

    pub(crate) fn spoil(&mut self, links: &[(usize, usize)], until: Micros) {
        for (from, to) in links {
            self.link(*from, *to).spoiled_until = until;
        }
    }

    /// No more faults.
    pub(crate) fn heal(&mut self, now: Micros) {
        self.weather = Weather::FAIR;
        for link in &mut self.links {
            link.cuts = 0;
            link.clogged_until = link.clogged_until.min(now);
            link.spoiled_until = 0;
            link.bandwidth = Bandwidth::default();
            link.drops_large_until = 0;
            link.stuck_until = 0;
            link.transfers_until = 0;
            link.last_arrival = link.last_arrival.min(now);
        }
    }
}
