//! A store in memory whose requests complete at once, and values for unit tests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, ok};
use synod_cluster::config::StoreAccess;
use synod_cluster::metadata::TopicId;
use synod_cluster::metadata::archive::{Extent, ObjectRef};
use synod_cluster::state_log::Now;
use synod_log::Batch;
use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

use crate::fault::Result;
use crate::limits::Limits;
use crate::manifest::Editor;
use crate::objects::{Host, Objects};
use crate::store::{Store, StoreResult};

#[derive(Default)]
pub(crate) struct State {
    pub(crate) objects: BTreeMap<String, Bytes>,
    pub(crate) lists_nothing: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Memory(Arc<Mutex<State>>);

impl Memory {
    pub(crate) fn new() -> (Memory, Objects) {
        let memory = Memory::default();
        let store = Box::new(memory.clone());
        let limits = Limits { manifest_length: 3, ..Limits::default() };
        (memory, Objects::new(store.clone(), store, Arc::default(), StoreAccess::Full, limits, 0))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl Store for Memory {
    fn put(&self, name: &str, parts: Vec<Bytes>) -> StoreResult<()> {
        self.state().objects.insert(name.into(), parts.concat().into());
        Box::pin(ok(()))
    }

    fn get(&self, name: &str, _: u64) -> StoreResult<Option<Bytes>> {
        Box::pin(ok(self.state().objects.get(name).cloned()))
    }

    fn list(&self, directory: &str) -> StoreResult<Vec<String>> {
        let state = self.state();
        let prefix = format!("{directory}/");
        let names = state.objects.keys().filter(|_| !state.lists_nothing);
        let files = names.filter_map(|name| name.strip_prefix(&prefix)?.split('/').next());
        Box::pin(ok(BTreeSet::from_iter(files).into_iter().map(Into::into).collect()))
    }

    fn delete(&self, name: &str) -> StoreResult<()> {
        self.state().objects.remove(name);
        Box::pin(ok(()))
    }
}

impl Host for Memory {
    fn now(&self) -> Now {
        Now::default()
    }

    fn sleep(&self, _: u64) -> LocalBoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

/// Polls a future that waits for nothing, although it may yield.
pub(crate) fn ready<T>(future: impl Future<Output = T>) -> T {
    let mut future = Box::pin(future);
    (0..1000).find_map(|_| future.as_mut().now_or_never()).expect("the future waits")
}

#[track_caller]
pub(crate) fn done<T>(future: impl Future<Output = Result<T>>) -> T {
    ready(future).unwrap()
}

pub(crate) fn topic(number: u8) -> TopicId {
    TopicId::from_bytes([number; 16])
}

/// A data object that is named after its offsets, with one byte for each. It is not stored.
pub(crate) fn leaf(Range { start, end }: Range<u64>) -> Extent {
    let object = ObjectRef { name: format!("{start}..{end}"), ..ObjectRef::default() };
    let max_timestamp = end as i64;
    Extent { object, start, end, size: end - start, max_timestamp, ..Extent::default() }
}

/// Stores the manifests of these data objects, and returns the root.
pub(crate) fn tree(objects: &Objects, leaves: Vec<Extent>) -> Extent {
    let mut editor = done(Editor::open(objects, "manifests/", None));
    leaves.into_iter().for_each(|leaf| done(editor.push(leaf)));
    done(editor.finish()).unwrap()
}

/// One batch for each offset.
pub(crate) fn records(offsets: Range<u64>, value: &str) -> Vec<Bytes> {
    let batch = |offset| {
        let mut builder = BatchBuilder::new();
        builder
            .append(&NewRecord { value: Some(value.as_bytes()), ..NewRecord::default() })
            .unwrap();
        let bytes = builder.build(Compression::None, ProducerStamp::NONE).unwrap();
        let mut batch = Batch::parse(bytes).unwrap().0;
        batch.stamp(offset, 1);
        batch.to_bytes()
    };
    offsets.map(batch).collect()
}
