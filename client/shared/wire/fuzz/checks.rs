//! What the targets for requests and responses assert.

use std::fmt::Debug;

/// Asserts that a message has not changed in a round trip through the encoder and the decoder.
///
/// A quota can be NaN, and such a message differs from itself. It is compared by its text.
#[expect(clippy::eq_op, reason = "that is how a NaN shows")]
pub(crate) fn assert_unchanged<T: PartialEq + Debug>(before: T, after: T) {
    if before == before {
        assert_eq!(before, after);
    } else {
        assert_eq!(format!("{before:?}"), format!("{after:?}"));
    }
}
