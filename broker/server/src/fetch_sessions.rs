//! Incremental fetch sessions (KIP-227): the broker remembers a client's partitions, so that
//! neither side repeats the list of partitions that did not change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use synod_cluster::metadata::{MetadataImage, TopicId, TopicImage};
use synod_replica::partition::PartitionView;
use synod_wire::{Str, Uuid};

/// A session that was not used for this long may be evicted for a new one (Kafka's default).
const EVICTION_AGE: Duration = Duration::from_secs(120);

/// A session that is unused for this long is dropped when another one opens. Many clients exit
/// without closing theirs.
const EXPIRATION: Duration = Duration::from_secs(600);

/// Session epoch of a request that closes its session or uses none.
const FINAL_EPOCH: i32 = -1;
/// Session epoch of a request that opens a session.
const INITIAL_EPOCH: i32 = 0;

/// How a client names a topic: by name, or by id from version 13 on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum TopicKey {
    Name(Str),
    Id(Uuid),
}

impl TopicKey {
    /// The topic, if it exists.
    pub(crate) fn find<'a>(&self, image: &'a MetadataImage) -> Option<&'a Arc<TopicImage>> {
        match self {
            TopicKey::Name(name) => image.topic(name),
            TopicKey::Id(id) => image.topic_by_id(TopicId::from_bytes(id.0)),
        }
    }
}

/// The session id and session epoch that a request carries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Whether the request identifies topics by id.
    pub(crate) uses_topic_ids: bool,
}

/// The fetch parameters for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) topic: TopicKey,
    pub(crate) partition: i32,
    pub(crate) fetch_offset: i64,
    pub(crate) max_size: i32,
    pub(crate) current_leader_epoch: i32,
    pub(crate) last_fetched_epoch: i32,
}

/// Caches the leader replica for a [`Wanted`] that was valid but returned no records. This applies
/// to most partitions of a tailing consumer, and saves their lookup and validation in each fetch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checked {
    view: Weak<PartitionView>,
    round: u32,
}

impl Checked {
    pub(crate) fn by(view: &Arc<PartitionView>, round: u32) -> Checked {
        Checked { view: Arc::downgrade(view), round }
    }

    /// The cached replica, if it still leads the same round. In that case its log can only have
    /// grown.
    pub(crate) fn view(&self) -> Option<Arc<PartitionView>> {
        self.view.upgrade().filter(|view| view.leading_round() == Some(self.round))
    }
}

/// The offsets last reported for a partition. An incremental response repeats them only if they
/// changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
}

impl Told {
    /// Differs from the offsets of every readable partition, so the next response reports those.
    pub(crate) const NOTHING: Told = Told { high_watermark: -1, log_start_offset: -1 };
}

/// One fetch request's view of its session: the partitions to read and the kind of response.
#[derive(Debug)]
pub(crate) struct Turn {
    session: Option<Arc<Mutex<Session>>>,
    /// Session id for the response; 0 is "no session".
    pub(crate) session_id: i32,
    /// Whether the response omits unchanged partitions.
    pub(crate) incremental: bool,
    /// Partitions to read, in response order.
    pub(crate) wanted: Vec<Wanted>,
    /// One entry for each element of `wanted`.
    pub(crate) checked: Vec<Checked>,
}

/// A mismatch between a request and its session. The client then opens a new session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionError {
    NotFound,
    InvalidEpoch,
    /// The request uses topic ids and the session uses names, or the reverse.
    OtherKeys,
}

/// All fetch sessions of a broker.
#[derive(Debug)]
pub(crate) struct Sessions {
    capacity: usize,
    by_id: Mutex<HashMap<i32, Arc<Mutex<Session>>>>,
}

#[derive(Debug)]
struct Session {
    /// The epoch that the next request must carry.
    next_epoch: i32,
    uses_topic_ids: bool,
    used: Instant,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    wanted: Wanted,
    told: Option<Told>,
    checked: Checked,
}

impl Entry {
    fn new(wanted: Wanted) -> Entry {
        Entry { wanted, told: None, checked: Checked::default() }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sessions {
    /// An empty table for at most `capacity` sessions.
    pub(crate) fn new(capacity: usize) -> Sessions {
        Sessions { capacity, by_id: Mutex::default() }
    }

    /// Opens, updates or closes the session of a request. `wanted` must have no duplicates.
    ///
    /// # Errors
    /// [`SessionError`] for an unknown session, an unexpected session epoch, or a switch between
    /// topic names and ids.
    pub(crate) fn begin(
        &self,
        claim: Claim,
        wanted: Vec<Wanted>,
        forgotten: &[(TopicKey, i32)],
        now: Instant,
    ) -> Result<Turn, SessionError> {
        let Claim { id: session_id, epoch: session_epoch, uses_topic_ids } = claim;
        if session_epoch == FINAL_EPOCH || session_epoch == INITIAL_EPOCH {
            self.close(session_id);
            let opened = if session_epoch == INITIAL_EPOCH {
                self.open(&wanted, uses_topic_ids, now)
            } else {
                None
            };
            let (session_id, session) = match opened {
                Some((id, session)) => (id, Some(session)),
                None => (0, None),
            };
            let checked = vec![Checked::default(); wanted.len()];
            return Ok(Turn { session, session_id, incremental: false, wanted, checked });
        }
        let session = lock(&self.by_id).get(&session_id).cloned().ok_or(SessionError::NotFound)?;
        let (wanted, checked) = {
            let mut session = lock(&session);
            if session.next_epoch != session_epoch {
                return Err(SessionError::InvalidEpoch);
            }
            if session.uses_topic_ids != uses_topic_ids {
                return Err(SessionError::OtherKeys);
            }
            session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
            session.used = now;
            session.update(&wanted, forgotten);
            session.entries.iter().map(|it| (it.wanted.clone(), it.checked.clone())).collect()
        };
        Ok(Turn { session: Some(session), session_id, incremental: true, wanted, checked })
    }

    pub(crate) fn close(&self, session_id: i32) {
        if session_id != 0 {
            lock(&self.by_id).remove(&session_id);
        }
    }

    fn open(
        &self,
        wanted: &[Wanted],
        uses_topic_ids: bool,
        now: Instant,
    ) -> Option<(i32, Arc<Mutex<Session>>)> {
        if wanted.is_empty() || self.capacity == 0 {
            return None;
        }
        let mut by_id = lock(&self.by_id);
        by_id.retain(|_, session| now.duration_since(lock(session).used) < EXPIRATION);
        if by_id.len() >= self.capacity {
            let oldest = by_id.iter().map(|(&id, session)| (lock(session).used, id)).min();
            match oldest {
                Some((used, id)) if now.duration_since(used) >= EVICTION_AGE => {
                    by_id.remove(&id);
                }
                _ => return None,
            }
        }
        let id = free_id(&by_id)?;
        let entries = wanted.iter().cloned().map(Entry::new).collect();
        let session =
            Arc::new(Mutex::new(Session { next_epoch: 1, uses_topic_ids, used: now, entries }));
        by_id.insert(id, session.clone());
        Some((id, session))
    }
}

/// Picks an unused session id. It is random, so that an id from another broker or from before a
/// restart does not match another client's session. `None` if the system's random source fails.
fn free_id<T>(by_id: &HashMap<i32, T>) -> Option<i32> {
    loop {
        let id = getrandom::u32().ok()?.cast_signed() & i32::MAX;
        if id != 0 && !by_id.contains_key(&id) {
            return Some(id);
        }
    }
}

impl Session {
    /// A request names few of a large session's partitions, so only those are indexed.
    fn update(&mut self, wanted: &[Wanted], forgotten: &[(TopicKey, i32)]) {
        let forgotten: BTreeSet<_> = forgotten.iter().map(|(topic, at)| (*at, topic)).collect();
        self.entries.retain(|it| !forgotten.contains(&(it.wanted.partition, &it.wanted.topic)));
        let places: BTreeMap<_, _> = wanted
            .iter()
            .enumerate()
            .map(|(place, it)| ((it.partition, &it.topic), place))
            .collect();
        let mut is_new = vec![true; wanted.len()];
        for entry in &mut self.entries {
            if let Some(&place) = places.get(&(entry.wanted.partition, &entry.wanted.topic)) {
                is_new[place] = false;
                entry.wanted = Wanted { topic: entry.wanted.topic.clone(), ..wanted[place] };
                entry.checked = Checked::default();
            }
        }
        let new = wanted.iter().zip(is_new).filter(|(_, is_new)| *is_new);
        self.entries.extend(new.map(|(wanted, _)| Entry::new(wanted.clone())));
    }
}

impl Turn {
    /// Records each partition's reported offsets, in the order of [`Turn::wanted`], and returns
    /// which partitions the response must include. The flag in `answers` is true for a partition
    /// with records, an error or a redirect.
    ///
    /// Flagged partitions move to the end of the session's list, so that one busy partition cannot
    /// starve the others.
    pub(crate) fn finish(&self, answers: &[(Told, bool)]) -> Vec<bool> {
        let Some(session) = &self.session else { return vec![true; answers.len()] };
        let mut session = lock(session);
        // If a later request has changed the session meanwhile, its changes take precedence.
        let unchanged = session.entries.len() == answers.len();
        let mut included = Vec::with_capacity(answers.len());
        for (place, &(told, news)) in answers.iter().enumerate() {
            let entry = session.entries.get_mut(place).filter(|_| unchanged);
            let moved = entry.as_ref().is_none_or(|entry| entry.told != Some(told));
            included.push(!self.incremental || news || moved);
            if let Some(entry) = entry {
                entry.told = Some(told);
                if entry.wanted == self.wanted[place] {
                    entry.checked.clone_from(&self.checked[place]);
                }
            }
        }
        if unchanged && answers.iter().any(|&(_, news)| news) {
            let mut news = answers.iter().map(|&(_, news)| news);
            let (busy, quiet): (Vec<Entry>, Vec<Entry>) = std::mem::take(&mut session.entries)
                .into_iter()
                .partition(|_| news.next().unwrap_or(false));
            session.entries = quiet;
            session.entries.extend(busy);
        }
        included
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(topic: &str) -> TopicKey {
        TopicKey::Name(Str::from(topic))
    }

    fn claim(id: i32, epoch: i32) -> Claim {
        Claim { id, epoch, uses_topic_ids: false }
    }

    fn wanted(topic: &'static str, partition: i32, fetch_offset: i64) -> Wanted {
        Wanted {
            topic: name(topic),
            partition,
            fetch_offset,
            max_size: 1000,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
        }
    }

    fn told(high_watermark: i64) -> Told {
        Told { high_watermark, log_start_offset: 0 }
    }

    fn places(turn: &Turn) -> Vec<(TopicKey, i32)> {
        turn.wanted.iter().map(|w| (w.topic.clone(), w.partition)).collect()
    }

    #[test]
    fn incremental_fetch_omits_unchanged_partitions_and_rotates_busy_ones() {
        let (sessions, now) = (Sessions::new(10), Instant::now());
        let all = vec![wanted("a", 0, 0), wanted("a", 1, 0), wanted("b", 0, 0)];
        let first = sessions.begin(claim(0, INITIAL_EPOCH), all, &[], now).expect("opens");
        assert!(first.session_id != 0 && !first.incremental);
        let included = first.finish(&[(told(1), true), (told(0), false), (told(0), false)]);
        assert_eq!(included, [true; 3]);

        let id = first.session_id;
        let second =
            sessions.begin(claim(id, 1), vec![wanted("a", 0, 1)], &[], now).expect("goes on");
        assert_eq!(places(&second), [(name("a"), 1), (name("b"), 0), (name("a"), 0)]);
        assert_eq!(second.wanted[2].fetch_offset, 1);
        let included = second.finish(&[(told(0), false), (told(5), false), (told(1), false)]);
        assert_eq!(included, [false, true, false], "only the moved high watermark");

        let gone = [(name("a"), 1)];
        let third =
            sessions.begin(claim(id, 2), vec![wanted("c", 7, 0)], &gone, now).expect("goes on");
        assert_eq!(places(&third), [(name("b"), 0), (name("a"), 0), (name("c"), 7)]);
    }

    #[test]
    fn cached_check_is_kept_until_the_fetch_parameters_change() {
        let (sessions, now) = (Sessions::new(10), Instant::now());
        let begin = |id, epoch, wanted| sessions.begin(claim(id, epoch), wanted, &[], now);
        let check = |mut turn: Turn, round| {
            turn.checked.iter_mut().for_each(|checked| checked.round = round);
            turn.finish(&[(told(0), false); 2]);
        };
        let rounds = |turn: &Turn| turn.checked.iter().map(|it| it.round).collect::<Vec<_>>();
        let first = begin(0, 0, vec![wanted("a", 0, 0), wanted("a", 1, 0)]).expect("opens");
        let id = first.session_id;
        check(first, 7);
        let second = begin(id, 1, vec![wanted("a", 1, 5)]).expect("goes on");
        assert_eq!(rounds(&second), [7, 0]);
        // The second request is still waiting when the third arrives.
        begin(id, 2, vec![wanted("a", 0, 9)]).expect("goes on");
        check(second, 8);
        assert_eq!(rounds(&begin(id, 3, Vec::new()).expect("goes on")), [0, 8]);
    }

    #[test]
    fn wrong_session_id_or_epoch_is_rejected_and_the_final_epoch_closes_the_session() {
        let (sessions, now) = (Sessions::new(10), Instant::now());
        let begin = |id, epoch| sessions.begin(claim(id, epoch), vec![wanted("a", 0, 0)], &[], now);
        assert_eq!(begin(77, 1).expect_err("unknown"), SessionError::NotFound);
        let id = begin(0, INITIAL_EPOCH).expect("opens").session_id;
        assert_eq!(begin(id, 2).expect_err("skips one"), SessionError::InvalidEpoch);
        assert!(begin(id, 1).is_ok());
        assert_eq!(begin(id, 1).expect_err("repeats"), SessionError::InvalidEpoch);
        let by_id = Claim { uses_topic_ids: true, ..claim(id, 2) };
        let mixed = sessions.begin(by_id, Vec::new(), &[], now);
        assert_eq!(mixed.expect_err("names and ids"), SessionError::OtherKeys);
        let closing = begin(id, FINAL_EPOCH).expect("closes");
        assert_eq!((closing.session_id, closing.incremental), (0, false));
        assert_eq!(begin(id, 2).expect_err("closed"), SessionError::NotFound);
    }

    #[test]
    fn session_ids_differ_between_brokers() {
        let open = || {
            let wanted = vec![wanted("a", 0, 0)];
            Sessions::new(1)
                .begin(claim(0, INITIAL_EPOCH), wanted, &[], Instant::now())
                .expect("opens")
        };
        let ids = [open().session_id, open().session_id];
        assert!(ids[0] > 0 && ids[1] > 0 && ids[0] != ids[1], "{ids:?}");
    }

    #[test]
    fn abandoned_session_expires_and_a_used_one_stays() {
        let (sessions, now) = (Sessions::new(9), Instant::now());
        let fetch = |id, epoch, at| {
            sessions
                .begin(claim(id, epoch), vec![wanted("a", 0, 0)], &[], at)
                .map(|it| it.session_id)
        };
        let [abandoned, used] = [(); 2].map(|()| fetch(0, INITIAL_EPOCH, now).unwrap());
        fetch(used, 1, now + EXPIRATION / 2).unwrap();
        fetch(0, INITIAL_EPOCH, now + EXPIRATION).unwrap();
        assert_eq!(fetch(abandoned, 1, now + EXPIRATION), Err(SessionError::NotFound));
        assert_eq!(fetch(used, 2, now + EXPIRATION), Ok(used));
    }

    #[test]
    fn full_table_opens_no_session_until_one_can_be_evicted() {
        let (sessions, now) = (Sessions::new(1), Instant::now());
        let open = |at| {
            let wanted = vec![wanted("a", 0, 0)];
            sessions.begin(claim(0, INITIAL_EPOCH), wanted, &[], at).expect("answers").session_id
        };
        let first = open(now);
        assert_ne!(first, 0);
        assert_eq!(open(now), 0);
        let second = open(now + EVICTION_AGE);
        assert!(second != 0 && second != first);
    }
}
