//! Copies partitions of another cluster with their offsets. Like `synod-replica`, this package has
//! no IO and reads no clock: the program supplies a [`Source`], and the simulator a model of one.
//!
//! | module | owns |
//! |---|---|
//! | `source` | the two requests to a source, and their responses |
//! | `batches` | checking fetched batches, and closing the holes between them |
//! | `copier` | one partition's leader: locating, fetching, appending, sealing |
//! | `lag` | how far a partition is behind |
//! | `hub` | state shared by a broker's copiers |
//! | `status` | the status of whole mirrors |

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

mod batches;
mod copier;
mod hub;
mod lag;
mod source;
mod status;

pub use batches::parse;
pub use copier::kind;
pub use hub::{Findings, Hub, Status};
pub use source::{Fault, Fetched, Located, Operator, Place, Read, Source};
pub use status::describe;
