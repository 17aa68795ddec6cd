//! Faults that Synod's brokers report, and that its tools display in the same words.

use std::fmt;

use serde::{Deserialize, Serialize};

/// So many brokers of a cluster cannot be reached that it takes no records.
///
/// ```
/// use synod_wire::health::MajorityLost;
/// assert_eq!(MajorityLost::of(&[3], 3), None);
/// assert_eq!(
///     MajorityLost::of(&[2, 3], 3).expect("one of three is left").to_string(),
///     "2 of 3 brokers are gone (2, 3): nothing can be written until one is back"
/// );
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MajorityLost {
    /// The brokers that cannot be reached.
    pub gone: Vec<i32>,
    /// How many brokers the cluster has.
    pub total: usize,
}

impl MajorityLost {
    /// Judges by the brokers that cannot be reached, of so many in all.
    pub fn of(gone: &[i32], total: usize) -> Option<Self> {
        (2 * gone.len() >= total && !gone.is_empty()).then(|| Self { gone: gone.into(), total })
    }
}

impl fmt::Display for MajorityLost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { gone, total } = self;
        let ids = gone.iter().map(i32::to_string).collect::<Vec<_>>().join(", ");
        let are = if gone.len() == 1 { "is" } else { "are" };
        write!(f, "{} of {total} brokers {are} gone ({ids}): nothing can be written", gone.len())?;
        match total / 2 + 1 + gone.len() - total {
            1 => f.write_str(" until one is back"),
            missing => write!(f, " until {missing} are back"),
        }
    }
}

/// Why a running broker does not take its full part in the cluster's metadata.
///
/// ```
/// use synod_wire::health::MetadataFault;
/// assert!(MetadataFault::Stale.to_string().contains("controller"));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum MetadataFault {
    /// It has no connection to the controller, or lags behind the metadata log.
    Stale,
    /// The cluster needs its vote, and it is not a voter yet.
    NotVoting,
    /// The metadata lists tiered topics, and it has no object store.
    NoObjectStore,
    /// Something that this version does not know.
    #[serde(other)]
    Other,
}

impl fmt::Display for MetadataFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stale => {
                "this broker is cut off from the controller and serves stale metadata; check the \
                 network between the brokers"
            }
            Self::NotVoting => {
                "this broker does not vote on the metadata yet; stop no other broker until it does"
            }
            Self::NoObjectStore => {
                "the cluster has tiered topics, but object_store.url is not set on this broker, so \
                 it can neither read nor upload their records; set it and restart the broker"
            }
            Self::Other => "this broker reports a metadata fault that this version does not know",
        })
    }
}
