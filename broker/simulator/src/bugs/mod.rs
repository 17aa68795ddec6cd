//! Planted bugs, and the search for runs that detect them.

pub(crate) mod bug;
pub(crate) mod search;
pub(crate) mod table;
