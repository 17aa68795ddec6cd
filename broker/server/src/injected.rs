//! The faults of single requests, which only the brokers of a throwaway cluster obey.
//!
//! Each fault is a file in a directory that these brokers share. The one that deletes the file
//! carries the fault out, so it happens once, whichever broker gets the request.

use std::path::PathBuf;
use std::sync::OnceLock;
use std::{fs, io};

use serde::{Deserialize, Serialize};

static OBEYED: OnceLock<Faults> = OnceLock::new();

/// The listener whose requests can have faults. The cluster's supervisor uses another.
pub const LISTENER: &str = "CLIENT";

/// What happens to the next request of a kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The kind of the request.
    pub request: Kind,
    /// Only a request for this topic or group, or this operation of SQS, has the fault.
    pub only: Option<String>,
    /// What happens.
    pub effect: Effect,
}

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[allow(missing_docs)]
pub enum Kind {
    Produce,
    Fetch,
    /// Of offsets, also in a transaction.
    Commit,
    Join,
    Heartbeat,
    /// Its commit or abort.
    Transaction,
    Sqs,
    Registry,
}

/// What a fault does to its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// It is carried out, and its connection ends instead of the response.
    DropResponse,
    /// It is not carried out, and gets this error code of Kafka, or this HTTP status.
    Fail(i16),
    /// Its consumer loses its partitions first.
    RejectCommit,
}

/// The faults that wait for their request.
#[derive(Debug)]
pub struct Faults {
    directory: PathBuf,
}

impl Faults {
    /// Those in a directory, which it creates.
    ///
    /// # Errors
    /// Those of the file system, as for all that follows.
    pub fn open(directory: PathBuf) -> io::Result<Faults> {
        fs::create_dir_all(&directory).map(|()| Faults { directory })
    }

    /// Makes the broker that this process is about to run obey them.
    pub fn obey(self) {
        OBEYED.get_or_init(|| self);
    }

    /// Adds a fault several times, after those that wait. Only one process may add any.
    #[allow(clippy::missing_errors_doc)]
    pub fn add(&self, fault: &Fault, count: u64) -> io::Result<()> {
        let first = self.numbered().last().map_or(0, |(number, _)| number + 1);
        let json = serde_json::to_vec(fault)?;
        (first..first + count).try_for_each(|number| fs::write(self.path(number), &json))
    }

    /// In their order.
    pub fn pending(&self) -> Vec<Fault> {
        self.numbered().into_iter().map(|(_, fault)| fault).collect()
    }

    /// Ends all.
    pub fn clear(&self) {
        self.numbered().into_iter().for_each(|(number, _)| _ = self.remove(number));
    }

    fn take<T>(&self, kind: Kind, name: &str, effect: impl Fn(Effect) -> Option<T>) -> Option<T> {
        self.numbered().into_iter().find_map(|(number, fault)| {
            let applies = fault.request == kind && fault.only.is_none_or(|only| only == name);
            effect(fault.effect).filter(|_| applies && self.remove(number))
        })
    }

    /// Skips a file that is being written, or that another broker has just deleted.
    fn numbered(&self) -> Vec<(u64, Fault)> {
        let files = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let mut faults = Vec::from_iter(files.filter_map(|file| {
            let fault = serde_json::from_slice(&fs::read(file.path()).ok()?).ok()?;
            Some((file.file_name().to_str()?.parse().ok()?, fault))
        }));
        faults.sort_by_key(|(number, _)| *number);
        faults
    }

    fn remove(&self, number: u64) -> bool {
        fs::remove_file(self.path(number)).is_ok()
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(number.to_string())
    }
}

/// Whether this broker obeys faults.
pub(crate) fn are_obeyed() -> bool {
    OBEYED.get().is_some()
}

/// Whether this request has a fault with the effect.
pub(crate) fn take(kind: Kind, name: &str, effect: Effect) -> bool {
    let is_wanted = |other| (other == effect).then_some(());
    OBEYED.get().and_then(|faults| faults.take(kind, name, is_wanted)).is_some()
}

/// The code or the status with which this request must fail.
pub(crate) fn take_failure(kind: Kind, name: &str) -> Option<i16> {
    let code = |effect| if let Effect::Fail(code) = effect { Some(code) } else { None };
    OBEYED.get()?.take(kind, name, code)
}

#[test]
fn each_fault_happens_once_to_the_first_request_that_it_names() {
    let directory = tempfile::tempdir().unwrap();
    let [one, other] = [(); 2].map(|()| Faults::open(directory.path().into()).unwrap());
    let fault = |only: Option<&str>, code| Fault {
        request: Kind::Produce,
        only: only.map(Into::into),
        effect: Effect::Fail(code),
    };
    one.add(&fault(Some("a"), 1), 11).unwrap();
    one.add(&fault(None, 2), 1).unwrap();
    assert_eq!(other.take(Kind::Fetch, "a", Some), None);
    let taken = ["a", "b", "b"].map(|topic| other.take(Kind::Produce, topic, Some));
    assert_eq!(taken, [Some(Effect::Fail(1)), Some(Effect::Fail(2)), None]);
    assert_eq!(one.pending().len(), 10);
    one.clear();
    assert_eq!(other.pending(), []);
}
