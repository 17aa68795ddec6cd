//! Incremental fetch sessions (KIP-227): the broker remembers what a client wants, so that neither
//! side repeats the list of partitions that did not change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use synod_node::metadata::{MetadataImage, TopicId, TopicImage};
use synod_node::partition::PartitionView;
use synod_wire::{Str, Uuid};

/// A session that was not used for this long may be evicted for a new one (Kafka's default).
const EVICTION_AGE: Duration = Duration::from_secs(120);

/// Session epoch of a request that ends its session, or wants none.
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

/// The session that a request says it belongs to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Whether it names topics by their ids.
    pub(crate) uses_topic_ids: bool,
}

/// What a client wants from one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) topic: TopicKey,
    pub(crate) partition: i32,
    pub(crate) fetch_offset: i64,
    pub(crate) max_size: i32,
    pub(crate) current_leader_epoch: i32,
    pub(crate) last_fetched_epoch: i32,
}

/// The leader that had no records for a [`Wanted`], and no objection to it. Most partitions of a
/// tailing consumer are like that, and need not be looked up and checked again with each fetch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checked {
    view: Weak<PartitionView>,
    round: u32,
}

impl Checked {
    pub(crate) fn by(view: &Arc<PartitionView>, round: u32) -> Checked {
        Checked { view: Arc::downgrade(view), round }
    }

    /// The leader, as long as it leads the same round. Its log can only have grown then.
    pub(crate) fn view(&self) -> Option<Arc<PartitionView>> {
        self.view.upgrade().filter(|view| view.leading_round() == Some(self.round))
    }
}

/// The views of a partition that an incremental response repeats only when they moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Told {
    pub(crate) high_watermark: i64,
    pub(crate) log_start_offset: i64,
}

/// One fetch request's part of a session: what to read, and how to answer.
#[derive(Debug)]
pub(crate) struct Turn {
    session: Option<Arc<Mutex<Session>>>,
    /// Session id for the response; 0 is "no session".
    pub(crate) session_id: i32,
    /// Whether partitions without news are left out of the response.
    pub(crate) incremental: bool,
    /// Partitions to read, in the order in which they are answered.
    pub(crate) wanted: Vec<Wanted>,
    /// One for each of them.
    pub(crate) checked: Vec<Checked>,
}

/// Why a request does not fit its session; all make the client start over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionError {
    NotFound,
    InvalidEpoch,
    /// It names topics by id, and the session by name, or the other way round.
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
    fn new(mut wanted: Wanted) -> Entry {
        // A name in a request refers to the connection's whole read buffer.
        if let TopicKey::Name(name) = &mut wanted.topic {
            *name = name.detached();
        }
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

    /// Takes one request into its session. `wanted` has each partition once.
    ///
    /// # Errors
    /// [`SessionError`] for an unknown session, an epoch that is not the next one, or topics that
    /// are named otherwise than before.
    pub(crate) fn begin(
        &self,
        claim: Claim,
        wanted: Vec<Wanted>,
        forgotten: &[(TopicKey, i32)],
        now: Instant,
    ) -> Result<Turn, SessionError> {
        let Claim { id: session_id, epoch: session_epoch, uses_topic_ids } = claim;
        if session_epoch == FINAL_EPOCH || session_epoch == INITIAL_EPOCH {
            if session_id != 0 {
                lock(&self.by_id).remove(&session_id);
            }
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

/// An id at random, so that a client that comes from another broker, or from before a restart,
/// does not happen upon another's session. `None` where there is nothing random.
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
    /// Notes what the response tells of each partition, in the order of [`Turn::wanted`], and says
    /// which of them it has to contain. `news` is true where there are records or an error.
    ///
    /// Partitions with news go to the end of the session's list, so that one busy partition cannot
    /// starve those behind it.
    pub(crate) fn finish(&self, answers: &[(Told, bool)]) -> Vec<bool> {
        let Some(session) = &self.session else { return vec![true; answers.len()] };
        let mut session = lock(session);
        // A request that changed the session meanwhile has the later word on its partitions.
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
    fn session_does_not_keep_the_buffer_of_a_request() {
        let (sessions, buffer) = (Sessions::new(1), bytes::Bytes::from(b"orders".to_vec()));
        let begin = |claim| {
            let topic = TopicKey::Name(Str::from_utf8(buffer.clone()).unwrap());
            let all = vec![Wanted { topic, ..wanted("", 0, 0) }];
            sessions.begin(claim, all, &[], Instant::now()).unwrap().session_id
        };
        let id = begin(claim(0, INITIAL_EPOCH));
        assert!(buffer.is_unique());
        begin(claim(id, 1));
        assert!(buffer.is_unique());
    }

    #[test]
    fn a_session_repeats_only_what_moved_and_rotates_busy_partitions() {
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
    fn a_check_is_kept_until_the_client_wants_something_else() {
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
        // The second request is still parked when the third one comes.
        begin(id, 2, vec![wanted("a", 0, 9)]).expect("goes on");
        check(second, 8);
        assert_eq!(rounds(&begin(id, 3, Vec::new()).expect("goes on")), [0, 8]);
    }

    #[test]
    fn wrong_ids_and_epochs_are_refused_and_a_final_epoch_closes() {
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
    fn ids_of_one_broker_are_not_those_of_another() {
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
    fn a_full_table_gives_no_session_until_one_is_old() {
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
