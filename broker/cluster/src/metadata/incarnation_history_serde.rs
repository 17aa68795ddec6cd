//! Serialization of a data directory's incarnation history for messages between brokers.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use synod_log::identity::{IncarnationHistory, Start};

pub fn serialize<S: Serializer>(
    incarnation_history: &IncarnationHistory,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let starts = incarnation_history.starts.iter().map(|start| (start.number, start.random));
    (incarnation_history.since, starts.collect::<Vec<_>>()).serialize(serializer)
}

pub fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<IncarnationHistory, D::Error> {
    let (since, starts) = <(u64, Vec<(u64, [u8; 16])>)>::deserialize(deserializer)?;
    let starts = starts.into_iter().map(|(number, random)| Start { number, random });
    Ok(IncarnationHistory { since, starts: starts.collect() })
}
