//! Raises the process's open file limit.

use synod_log::descriptors;

/// A smaller limit of open files is worth a warning.
const ENOUGH_DESCRIPTORS: u64 = 16 << 10;

/// Raises the limit of open files as far as the system allows, and says how far that is.
pub(super) fn raise() {
    if let Err(error) = descriptors::raise_limit() {
        tracing::warn!(%error, "cannot raise the open file limit; continuing with the current one");
    }
    let limit = descriptors::limit();
    if limit < ENOUGH_DESCRIPTORS {
        tracing::warn!(
            limit,
            "the open file limit is low: each active partition and each connection needs a file \
             descriptor; raise the hard limit (ulimit -Hn, LimitNOFILE)"
        );
    } else {
        tracing::info!(limit, "open file limit");
    }
}
