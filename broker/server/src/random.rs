//! Random ids that are unique in practice.

use std::io;

use synod_cluster::metadata::TopicId;

/// One random id from the operating system, for topics, clusters and incarnations.
///
/// # Errors
/// The operating system's random source failed.
pub fn random_id() -> io::Result<[u8; 16]> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes)
}

/// The id of a new topic, or of anything else that is named like one.
///
/// # Errors
/// As [`random_id`].
pub fn random_topic_id() -> io::Result<TopicId> {
    loop {
        if let Some(id) = TopicId::new(random_id()?) {
            return Ok(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_ids_differ() {
        assert_ne!(random_id().expect("randomness"), random_id().expect("randomness"));
    }
}
