//! Names that earlier releases exported, kept as aliases of today's names.

#![allow(deprecated)]
#![cfg_attr(feature = "planted-bugs", allow(non_upper_case_globals))]

pub use self::in_journal::*;

/// Re-exported by [`crate::journal`].
pub(crate) mod in_journal {
    /// Former name of [`PersistedPromise`](crate::journal::PersistedPromise).
    #[deprecated(since = "0.2.0", note = "renamed to `PersistedPromise`")]
    pub type Vow = crate::journal::PersistedPromise;
}
