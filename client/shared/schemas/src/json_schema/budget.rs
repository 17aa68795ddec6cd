//! Bounds the work of the validation library, which has no limit of its own and cannot be
//! interrupted. Each of its looks at the record is a step, and the last step unwinds its stack.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

thread_local! {
    static STEPS_LEFT: Cell<u64> = const { Cell::new(u64::MAX) };
}

struct Exhausted;

/// `None` if `work` needs more steps.
pub(super) fn within<T>(step_count: u64, work: impl FnOnce() -> T) -> Option<T> {
    STEPS_LEFT.set(step_count);
    let outcome = catch_unwind(AssertUnwindSafe(work));
    STEPS_LEFT.set(u64::MAX);
    match outcome {
        Ok(value) => Some(value),
        Err(reason) if reason.is::<Exhausted>() => None,
        Err(panic) => resume_unwind(panic),
    }
}

#[inline]
pub(super) fn step() {
    match STEPS_LEFT.get().checked_sub(1) {
        Some(left) => STEPS_LEFT.set(left),
        // Unlike a panic, this calls no hook.
        None => resume_unwind(Box::new(Exhausted)),
    }
}
