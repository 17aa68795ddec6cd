//! Share sessions (KIP-932): the partitions from which each member of a share group fetches here.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_cluster::text::shown;
use synod_replica::memory::{Budget, Charge};
use synod_wire::{ErrorCode, Uuid};

/// The session epoch of a request that opens a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a request that closes its session.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// Estimated heap use of a session, and of each of its partitions.
const SESSION_SIZE: usize = 512;
const PARTITION_SIZE: usize = 48;

/// A topic id and a partition index as a client sent them. The partition need not exist.
pub(crate) type PartitionId = (Uuid, i32);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Member {
    pub(crate) group: Arc<str>,
    pub(crate) id: Arc<str>,
}

/// All share sessions of a broker.
#[derive(Debug)]
pub(crate) struct ShareSessions {
    budget: Arc<Budget>,
    by_member: Mutex<HashMap<Member, Session>>,
}

#[derive(Debug)]
struct Session {
    /// The connection that opened it. The session ends with that connection.
    connection: u64,
    next_epoch: i32,
    fetch_count: usize,
    /// True until the first fetch from that partition.
    partitions: BTreeMap<PartitionId, bool>,
    charge: Charge,
}

impl ShareSessions {
    pub(crate) fn new(budget: &Arc<Budget>) -> ShareSessions {
        ShareSessions { budget: budget.clone(), by_member: Mutex::default() }
    }

    /// Replaces the member's session with an empty one that expects [`INITIAL_EPOCH`].
    pub(crate) fn open(
        &self,
        member: &Member,
        connection: u64,
        max_sessions: usize,
    ) -> Result<(), ErrorCode> {
        let mut sessions = self.lock();
        if sessions.len() >= max_sessions && !sessions.contains_key(member) {
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        let session = Session {
            connection,
            next_epoch: INITIAL_EPOCH,
            fetch_count: 0,
            partitions: BTreeMap::new(),
            charge: Charge::new(&self.budget),
        };
        sessions.insert(member.clone(), session);
        Ok(())
    }

    /// Checks the epoch of a request and applies its changes. A session that would exceed the
    /// memory budget is closed; the locks of its records then expire.
    pub(crate) fn advance(
        &self,
        member: &Member,
        epoch: i32,
        added: impl Iterator<Item = PartitionId>,
        forgotten: impl Iterator<Item = PartitionId>,
    ) -> Result<(), ErrorCode> {
        let mut sessions = self.lock();
        let session = sessions.get_mut(member).ok_or(ErrorCode::SHARE_SESSION_NOT_FOUND)?;
        if epoch == FINAL_EPOCH {
            return Ok(());
        }
        if epoch != session.next_epoch {
            return Err(ErrorCode::INVALID_SHARE_SESSION_EPOCH);
        }
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        for partition in added {
            session.partitions.entry(partition).or_insert(true);
        }
        for partition in forgotten {
            session.partitions.remove(&partition);
        }
        let size = SESSION_SIZE + member.group.len() + session.partitions.len() * PARTITION_SIZE;
        let (size, held) = (size as u64, session.charge.size());
        if !self.budget.admits(shown(&member.group), held, size.saturating_sub(held)) {
            sessions.remove(member);
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }
        session.charge.set(size);
        Ok(())
    }

    /// The number of earlier fetches, and the partitions, each with whether this is its first.
    pub(crate) fn next_fetch(&self, member: &Member) -> (usize, Vec<(PartitionId, bool)>) {
        let mut sessions = self.lock();
        let Some(session) = sessions.get_mut(member) else { return (0, Vec::new()) };
        session.fetch_count += 1;
        let partitions = session.partitions.iter_mut();
        let partitions = partitions.map(|(id, is_new)| (*id, std::mem::take(is_new)));
        (session.fetch_count - 1, partitions.collect())
    }

    /// Ends a session and returns its partitions.
    pub(crate) fn close(&self, member: &Member) -> Vec<PartitionId> {
        self.lock().remove(member).map(Session::into_partitions).unwrap_or_default()
    }

    /// Ends the sessions that a connection has opened.
    pub(crate) fn close_connection(&self, connection: u64) -> Vec<(Member, Vec<PartitionId>)> {
        let mut sessions = self.lock();
        let closed = sessions.extract_if(|_, session| session.connection == connection);
        closed.map(|(member, session)| (member, session.into_partitions())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Member, Session>> {
        self.by_member.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session {
    fn into_partitions(self) -> Vec<PartitionId> {
        self.partitions.into_keys().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;
    use std::ops::Range;

    use synod_cluster::config::{ByteSize, MemoryConfig};
    use synod_replica::memory::Budgets;

    use super::*;

    const FULL: Result<(), ErrorCode> = Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);

    fn sessions() -> ShareSessions {
        let config = MemoryConfig { members: ByteSize(10_000), ..MemoryConfig::default() };
        ShareSessions::new(&Budgets::new(&config).members)
    }

    fn member(id: &str) -> Member {
        Member { group: "group".into(), id: id.into() }
    }

    fn ids(indexes: Range<i32>) -> impl Iterator<Item = PartitionId> {
        indexes.map(|index| (Uuid::default(), index))
    }

    #[test]
    fn a_partition_is_new_until_its_first_fetch() {
        let (sessions, a) = (sessions(), &member("a"));
        let next = || -> Vec<_> {
            sessions.next_fetch(a).1.into_iter().map(|(id, is_new)| (id.1, is_new)).collect()
        };
        assert_eq!(sessions.open(a, 1, 1), Ok(()));
        assert_eq!(sessions.advance(a, 0, ids(0..2), empty()), Ok(()));
        assert_eq!(sessions.advance(a, 1, ids(0..1), empty()), Ok(()));
        assert_eq!(next(), [(0, true), (1, true)]);
        assert_eq!(sessions.advance(a, 2, ids(0..3), ids(0..1)), Ok(()));
        assert_eq!(next(), [(1, false), (2, true)]);
    }

    #[test]
    fn a_lost_connection_does_not_close_a_session_that_was_opened_again() {
        let sessions = sessions();
        for (id, connection) in [("a", 1), ("b", 1), ("a", 2)] {
            assert_eq!(sessions.open(&member(id), connection, 2), Ok(()));
        }
        assert_eq!(sessions.open(&member("c"), 3, 2), FULL);
        assert_eq!(sessions.close_connection(1), [(member("b"), Vec::new())]);
        assert_eq!(sessions.open(&member("c"), 3, 2), Ok(()));
    }

    #[test]
    fn a_session_that_outgrows_the_budget_is_closed_and_frees_its_memory() {
        let (sessions, a) = (sessions(), &member("a"));
        assert_eq!(sessions.open(a, 1, 1), Ok(()));
        assert_eq!(sessions.advance(a, 0, ids(0..60), empty()), Ok(()));
        assert_eq!(sessions.advance(a, 1, ids(60..120), empty()), FULL);
        assert_eq!((sessions.close(a), sessions.budget.used()), (Vec::new(), 0));
    }
}
