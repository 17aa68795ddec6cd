//! The parts of the server that the simulator runs.

pub use crate::clients::order::{RequestOrder, Running};
pub use crate::handles::image::{ImagePublisher, ImageReader};
pub use crate::memory::admission::{Admission, Ticket};
pub use crate::memory::request_budget::{Budget, BudgetShare};
pub use crate::node_identity::{id_of, membership_of, record_admission, sole_membership};
pub use crate::peers::{Introduction, Mismatch, Round, Tunnel};
pub use crate::routes::routes;
