//! State that only a busy replica needs.

use std::cell::OnceCell;
use std::ops::{Deref, DerefMut};

/// A value that takes one pointer until it is first used, when it is allocated with its default.
#[derive(Debug, Default)]
pub(super) struct OnDemand<T>(OnceCell<Box<T>>);

impl<T: Default> Deref for OnDemand<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        self.0.get_or_init(Box::default)
    }
}

impl<T: Default> DerefMut for OnDemand<T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_init(Box::default);
        self.0.get_mut().unwrap_or_else(|| unreachable!("it was just allocated"))
    }
}
