//! The numbers in a schema's keywords. A 64-bit integer keeps all its digits.

use serde_json::Value;

/// The nearest double, and what an integer has beyond that.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) struct Number(f64, i128);

impl Number {
    pub(super) fn of(value: &Value) -> Option<Number> {
        let nearest = value.as_f64()?;
        let exact = value.as_number()?.as_i128();
        Some(Number(nearest, exact.map_or(0, |exact| exact - nearest as i128)))
    }

    pub(super) fn of_count(count: usize) -> Number {
        Number(count as f64, 0)
    }

    /// `None` if only rounding could decide.
    pub(super) fn is_multiple_of(self, factor: Number) -> Option<bool> {
        if let Some((number, factor)) = self.integer().zip(factor.integer()) {
            return number.checked_rem(factor).map(|rest| rest == 0);
        }
        let quotient = self.0 / factor.0;
        let is_whole = (quotient - quotient.round()).abs() <= quotient.abs() * 4.0 * f64::EPSILON;
        (quotient.abs() < 1e12).then_some(is_whole)
    }

    fn integer(self) -> Option<i128> {
        (self.0.fract() == 0.0 && self.0.abs() < 1e20).then(|| self.0 as i128 + self.1)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Bound {
    pub(super) limit: Number,
    pub(super) is_lower: bool,
    pub(super) is_exclusive: bool,
}

impl Bound {
    pub(super) fn admits(self, number: Number) -> bool {
        let is_inside = if self.is_lower { number > self.limit } else { number < self.limit };
        is_inside || (number == self.limit && !self.is_exclusive)
    }

    pub(super) fn is_within(self, outer: Bound) -> bool {
        self.is_lower == outer.is_lower
            && (outer.admits(self.limit) || (self.limit == outer.limit && self.is_exclusive))
    }
}
