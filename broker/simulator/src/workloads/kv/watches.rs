//! Watch clients that stall, request progress and switch brokers. The brokers' feeds also stall.

use std::cell::RefCell;
use std::rc::Rc;
use std::task::Waker;

use synod_etcd::KeyRange;
use synod_etcd::messages::{WatchCreateRequest, WatchResponse};

use super::client::Client;
use crate::checks::violation::Checked;
use crate::invariants::s24_keys::Fact;
use synod_kv::watch::{Step, StreamId, Watches};
use synod_kv::{Changes, ChangesRequest};

/// The watches of the brokers that clients connect to.
pub(super) type Brokers = [RefCell<Watches>; 2];

pub(super) async fn feed(client: Client, brokers: Rc<Brokers>, index: usize) -> Checked {
    while client.rest(pause_ms(&client)).await {
        let Some(request) = brokers[index].borrow().feed() else { continue };
        if let Ok(page) = client.ask(request).await {
            brokers[index].borrow_mut().handle_feed(page);
        }
    }
    Ok(())
}

pub(super) async fn watch(client: Client, brokers: Rc<Brokers>) -> Checked {
    let range = KeyRange::prefixed(["", "register/", "l"][client.below(3) as usize].as_bytes());
    let mut next = 1;
    while client.rest(50).await {
        let Ok(store) = client.ask::<Changes>(ChangesRequest::default()).await else { continue };
        if next < store.compacted || client.chance(30) {
            next = store.compacted.max(1);
        }
        let broker = &brokers[client.below(2) as usize];
        let stream = broker.borrow_mut().open(Waker::noop().clone());
        let KeyRange { key, end: range_end } = range.clone();
        let request =
            WatchCreateRequest { key, range_end, start_revision: next, ..Default::default() };
        let mut responses = broker.borrow_mut().create(stream, &request, &store);
        while !responses.iter().any(|it| it.canceled)
            && !client.chance(4)
            && client.rest(pause_ms(&client)).await
        {
            responses = receive(&client, broker, stream).await;
            for WatchResponse { header, events, .. } in responses.iter().filter(|it| !it.canceled) {
                let versions = events.iter().map(|event| event.kv.clone()).collect();
                let fact = Fact::Watched(range.clone(), next, versions);
                client.stage().told.note(next - 1, header.revision, fact);
                next = header.revision + 1;
            }
        }
        broker.borrow_mut().close(stream);
    }
    Ok(())
}

async fn receive(
    client: &Client,
    broker: &RefCell<Watches>,
    stream: StreamId,
) -> Vec<WatchResponse> {
    if client.chance(10) {
        broker.borrow_mut().request_progress(stream, 1);
    }
    let step = broker.borrow_mut().poll(stream);
    match step {
        Some(Step::Send(responses)) => responses,
        Some(Step::Read(id, request)) => {
            let page = client.ask(request).await;
            page.map(|page| broker.borrow_mut().handle_read(stream, id, page)).unwrap_or_default()
        }
        None => Vec::new(),
    }
}

fn pause_ms(client: &Client) -> u64 {
    if client.chance(1) { 4_000 } else { 30 }
}
