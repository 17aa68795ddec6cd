//! The regions of a throwaway cluster's brokers, and the round trips between them.

use std::time::Duration;

use synod_cluster::limits::MAX_ROUND_TRIP_MS;

use crate::local_cluster::proxy::Link;

/// The value of `--round-trip`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RoundTrip {
    between: [String; 2],
    ms: u64,
}

impl RoundTrip {
    pub(crate) fn parse(text: &str) -> Result<RoundTrip, String> {
        let parse = || {
            let (names, time) = text.split_once('=')?;
            let (one, other) = names.split_once(':')?;
            let ms = time.strip_suffix("ms")?.parse().ok()?;
            (ms <= MAX_ROUND_TRIP_MS).then(|| RoundTrip { between: [one.into(), other.into()], ms })
        };
        parse().ok_or_else(|| {
            format!("expected two regions and at most {MAX_ROUND_TRIP_MS}ms, such as eu:us=70ms")
        })
    }

    fn joins(&self, one: &str, other: &str) -> bool {
        self.between == [one, other] || self.between == [other, one]
    }
}

/// Without names, all brokers are on one site and have no rack.
#[derive(Debug, Default)]
pub(crate) struct Regions {
    /// One for each broker.
    names: Vec<String>,
    round_trips: Vec<RoundTrip>,
}

impl Regions {
    /// # Errors
    /// A round trip is missing, or names a region without a broker.
    pub(crate) fn new(names: Vec<String>, round_trips: Vec<RoundTrip>) -> Result<Regions, String> {
        let mut named = round_trips.iter().flat_map(|round_trip| &round_trip.between);
        if let Some(unknown) = named.find(|name| !names.contains(name)) {
            return Err(format!("--round-trip names '{unknown}', which is not in --regions"));
        }
        let regions = Regions { names, round_trips };
        for (index, one) in regions.names.iter().enumerate() {
            let mut others = regions.names[..index].iter().filter(|other| *other != one);
            if let Some(other) = others.find(|other| regions.round_trip_ms(one, other).is_none()) {
                return Err(format!(
                    "a round trip is missing; add --round-trip {other}:{one}=70ms, for example"
                ));
            }
        }
        Ok(regions)
    }

    pub(crate) fn broker_count(&self) -> usize {
        self.names.len()
    }

    pub(super) fn of_broker(&self, id: u32) -> Option<&str> {
        self.names.get(id as usize - 1).map(String::as_str)
    }

    /// The link between two brokers while it has no fault.
    pub(super) fn link(&self, one: u32, other: u32) -> Link {
        let names = self.of_broker(one).zip(self.of_broker(other));
        match names.and_then(|(one, other)| self.round_trip_ms(one, other)) {
            None | Some(0) => Link::Open,
            // A round trip passes the link twice.
            Some(ms) => Link::Slow(Duration::from_millis(ms) / 2),
        }
    }

    /// The last one that was given.
    fn round_trip_ms(&self, one: &str, other: &str) -> Option<u64> {
        self.round_trips.iter().rfind(|given| given.joins(one, other)).map(|given| given.ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn regions(names: &str, round_trips: &str) -> Result<Regions, String> {
        let round_trips = round_trips.split_whitespace().map(RoundTrip::parse);
        Regions::new(
            names.split(',').map(Into::into).collect(),
            round_trips.collect::<Result<_, _>>()?,
        )
    }

    #[test]
    fn link_has_half_the_round_trip_in_each_direction_and_none_within_a_region() {
        let regions = regions("eu-1,eu-1,us", "us:eu-1=70ms").unwrap();
        assert_eq!(
            [regions.link(1, 3), regions.link(3, 2)],
            [Link::Slow(Duration::from_millis(35)); 2]
        );
        assert_eq!([regions.link(1, 2), Regions::default().link(1, 2)], [Link::Open; 2]);
    }

    #[test]
    fn incomplete_or_malformed_round_trips_are_rejected() {
        for (round_trips, reason) in [
            ("a:b=1ms a:c=1ms", "--round-trip b:c="),
            ("a:b=1ms a:d=1ms", "'d'"),
            ("a:b=70", "such as"),
            ("a:b=401ms", "at most 400ms"),
            ("a-b=1ms", "such as"),
        ] {
            assert!(regions("a,b,c", round_trips).unwrap_err().contains(reason), "{round_trips}");
        }
    }
}
