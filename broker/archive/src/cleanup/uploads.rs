//! Decides without a clock whether an object that nothing refers to may still be decided.

use serde::Serialize;
use synod_cluster::metadata::{MetadataImage, TopicId};

use crate::format::names::Upload;

/// What an image says about a partition's uploads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Pointer {
    At {
        round: u32,
        version: u64,
    },
    Purged,
    /// It may have been created later, or its metadata may be lost.
    Unknown,
}

impl Pointer {
    pub(super) fn of(image: &MetadataImage, topic: TopicId, index: u32) -> Pointer {
        match image.partition(topic, index) {
            Some(partition) => Pointer::At {
                round: partition.round,
                version: partition.archived.as_ref().map_or(0, |archived| archived.version),
            },
            None if image.has_deleted(topic) => Pointer::Purged,
            None => Pointer::Unknown,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UploadState {
    MayStillBeDecided,
    /// It was decided before the pass began, or never will be.
    Settled,
    NewerThanMetadata,
}

/// `at_start` is from the image that gave the roots, and `latest` from one after the listing.
pub(super) fn upload_state(upload: Upload, at_start: Pointer, latest: Pointer) -> UploadState {
    if let Pointer::At { round, version } = latest
        && (upload.round > round || upload.version > version + 1)
    {
        return UploadState::NewerThanMetadata;
    }
    match at_start {
        Pointer::At { round, version } if upload.round < round || upload.version <= version => {
            UploadState::Settled
        }
        Pointer::Purged => UploadState::Settled,
        Pointer::At { .. } | Pointer::Unknown => UploadState::MayStillBeDecided,
    }
}

#[cfg(test)]
mod tests {
    use super::Pointer::{Purged, Unknown};
    use super::UploadState::*;
    use super::*;

    #[test]
    fn only_an_upload_that_the_roots_account_for_is_settled() {
        let upload =
            Upload { topic: crate::testing::topic(1), round: 3, version: 8, uploader: None };
        let at = |round, version| Pointer::At { round, version };
        for (case, at_start, latest, expected) in [
            ("its version is decided", at(3, 8), at(3, 8), Settled),
            ("a later version is decided", at(3, 9), at(3, 9), Settled),
            ("late, from an old leader", at(4, 7), at(4, 7), Settled),
            ("of a purged topic", Purged, Purged, Settled),
            ("pending", at(3, 7), at(3, 7), MayStillBeDecided),
            ("decided during the pass", at(3, 5), at(3, 9), MayStillBeDecided),
            ("by a leader of during the pass", at(2, 7), at(3, 7), MayStillBeDecided),
            ("backed up and purged during the pass", at(3, 7), Purged, MayStillBeDecided),
            ("of a new topic", Unknown, at(3, 8), MayStillBeDecided),
            ("of a topic that the metadata has lost", Unknown, Unknown, MayStillBeDecided),
            ("of a lost version", at(4, 6), at(4, 6), NewerThanMetadata),
            ("of a lost round", at(2, 9), at(2, 9), NewerThanMetadata),
        ] {
            assert_eq!(upload_state(upload, at_start, latest), expected, "{case}");
        }
    }
}
