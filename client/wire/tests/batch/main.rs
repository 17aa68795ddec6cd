//! Record batches, sound and corrupt.

mod corrupt;
mod oracle;
