//! The attached services of one shard: starts and stops them, and steps those that need it.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::metadata::MetadataImage;
use synod_cluster::state_log::{Now, Request, Unserved};
use synod_log::key::PartitionKey;

use super::{AttachedKind, Context, Next, Running};
use crate::calls::{Port, ServiceId};
use crate::partition::{PartitionView, Registration};

/// What all services of a shard see in one turn.
#[derive(Clone, Copy, Debug)]
pub struct Surroundings<'a> {
    pub image: &'a Arc<MetadataImage>,
    pub now: Now,
}

impl<'a> Surroundings<'a> {
    fn of(self, view: &'a Arc<PartitionView>) -> Context<'a> {
        Context { view, image: self.image, round: view.leading_round(), now: self.now }
    }
}

#[derive(Debug)]
pub struct Attachments {
    kinds: Vec<AttachedKind>,
    port: Port,
    slots: BTreeMap<ServiceId, Slot>,
    /// Services to be started, stepped or stopped in this turn.
    due: BTreeSet<ServiceId>,
    timers: BTreeSet<(u64, ServiceId)>,
}

#[derive(Debug)]
struct Slot {
    service: Box<dyn Running>,
    view: Arc<PartitionView>,
    /// The round in which the service started.
    round: Option<u32>,
    /// The end of the last image that the service saw.
    image_end: u64,
    timer_ms: Option<u64>,
    /// Wakes the service when the high watermark or the round changes, or the replica closes.
    _registration: Registration,
}

impl Attachments {
    pub fn new(kinds: Vec<AttachedKind>, port: Port) -> Attachments {
        let (slots, due, timers) = Default::default();
        Attachments { kinds, port, slots, due, timers }
    }

    /// A replica was opened, or its settings may have changed.
    pub fn follow(&mut self, view: &PartitionView) {
        for (index, kind) in self.kinds.iter().enumerate() {
            if kind.is_wanted.is_some_and(|is_wanted| is_wanted(&view.config())) {
                view.set_retention_floor(0);
                self.due.insert((view.key(), index));
            }
        }
    }

    /// The metadata has changed.
    pub fn handle_image(&mut self) {
        self.due.extend(self.slots.keys());
    }

    /// The index of the kind that takes this request.
    pub fn kind_of(&self, request: &dyn Request) -> Option<usize> {
        let request: &dyn Any = request;
        self.kinds.iter().position(|kind| kind.request == request.type_id())
    }

    /// Hands a request to its service, which starts if necessary.
    pub fn handle(
        &mut self,
        id: ServiceId,
        request: Box<dyn Request>,
        view: Option<&Arc<PartitionView>>,
        around: Surroundings<'_>,
    ) {
        let Some(context) = view.map(|view| around.of(view)).filter(|it| it.round.is_some()) else {
            return request.refuse(Unserved::NotLeading);
        };
        match self.update(id, &context, true) {
            Some(slot) => slot.service.handle(request, &context),
            None => request.refuse(Unserved::NotLeading),
        }
        self.due.insert(id);
    }

    pub fn next_timer_ms(&self) -> Option<u64> {
        self.timers.first().map(|(at_ms, _)| *at_ms)
    }

    /// Whether a service wants the next turn at once.
    pub fn has_more(&self) -> bool {
        !self.due.is_empty()
    }

    /// Steps the services that were woken, or are due for another reason.
    pub fn step<'a>(
        &mut self,
        mut due: BTreeSet<ServiceId>,
        views: impl Fn(PartitionKey) -> Option<&'a Arc<PartitionView>>,
        around: Surroundings<'a>,
    ) {
        due.append(&mut self.due);
        let expired = self.timers.iter().take_while(|(at_ms, _)| *at_ms <= around.now.mono_ms);
        due.extend(expired.map(|(_, id)| *id));
        for id @ (key, _) in due {
            let Some(view) = views(key) else {
                self.stop(id);
                continue;
            };
            self.step_one(id, &around.of(view));
            let all = self.slots.range((key, 0)..(key, usize::MAX));
            let floor = all.map(|(_, slot)| slot.service.retention_floor()).min();
            view.set_retention_floor(floor.unwrap_or(u64::MAX));
        }
    }

    fn step_one(&mut self, id: ServiceId, context: &Context<'_>) {
        let Some(slot) = self.update(id, context, false) else { return };
        let next = slot.service.step(context);
        let timer_ms = if let Next::At(at_ms) = next { Some(at_ms) } else { None };
        let before = std::mem::replace(&mut slot.timer_ms, timer_ms);
        if before != timer_ms {
            before.inspect(|at_ms| _ = self.timers.remove(&(*at_ms, id)));
            self.timers.extend(timer_ms.map(|at_ms| (at_ms, id)));
        }
        if timer_ms.is_some_and(|at_ms| at_ms <= context.now.mono_ms) {
            self.due.insert(id);
        }
        if next == Next::Stop && self.kinds[id.1].is_wanted.is_none() {
            self.stop(id);
        }
    }

    /// Stops a service that is outdated, starts one that is wanted, and shows it a new image.
    fn update(
        &mut self,
        id: ServiceId,
        context: &Context<'_>,
        has_request: bool,
    ) -> Option<&mut Slot> {
        let Context { view, image, round, .. } = *context;
        let config = view.config();
        let is_wanted = match config.is_deleted {
            true => Some(false),
            false => self.kinds[id.1].is_wanted.map(|is_wanted| is_wanted(&config)),
        };
        let goes_on =
            |slot: &Slot| Arc::ptr_eq(&slot.view, view) && is_wanted.unwrap_or(slot.round == round);
        if !self.slots.get(&id).is_some_and(goes_on) {
            self.stop(id);
            if !is_wanted.unwrap_or(has_request) {
                return None;
            }
            let port = self.port.of(id);
            let waker = Arc::new(port.clone()).into();
            let slot = Slot {
                _registration: Registration::new(view.waiters().clone(), waker),
                service: (self.kinds[id.1].start)(port, context),
                view: view.clone(),
                round,
                image_end: image.end(),
                timer_ms: None,
            };
            self.slots.insert(id, slot);
        }
        let slot = self.slots.get_mut(&id)?;
        if std::mem::replace(&mut slot.image_end, image.end()) != image.end() {
            slot.service.handle_image(context);
        }
        Some(slot)
    }

    fn stop(&mut self, id: ServiceId) {
        let Some(slot) = self.slots.remove(&id) else { return };
        if let Some(at_ms) = slot.timer_ms {
            self.timers.remove(&(at_ms, id));
        }
        slot.service.stop(Unserved::NotLeading);
    }
}
