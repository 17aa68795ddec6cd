//! Record batches, intact and corrupt.

mod corrupt;
mod oracle;
