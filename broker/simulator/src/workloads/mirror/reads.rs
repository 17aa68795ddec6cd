//! The network between brokers and a mirror's source. It delays requests and responses, and loses
//! some.

use std::sync::{Arc, mpsc};

use synod_cluster::reply::Reply;
use synod_mirror::{Fault, Fetched, Hub, Place, Read, Source};

use crate::agenda::{MS, Micros};
use crate::cluster::process::Input;
use crate::world::{Event, World};

/// How long the source holds a fetch that finds no records.
const WAIT: Micros = 250 * MS;

/// A broker, a partition and what it asks.
type Sent = (usize, usize, Read);

/// The reads that brokers have sent since the source last looked.
#[derive(Debug)]
pub(crate) struct Reads(mpsc::Sender<Sent>, mpsc::Receiver<Sent>);

#[derive(Debug)]
struct Sender(usize, mpsc::Sender<Sent>);

impl Source for Sender {
    fn read(&self, place: Place, read: Read) {
        drop(self.1.send((self.0, place.partition as usize, read)));
    }
}

impl Default for Reads {
    fn default() -> Reads {
        let (sender, receiver) = mpsc::channel();
        Reads(sender, receiver)
    }
}

impl Reads {
    /// The hub of a new process.
    pub(crate) fn hub(&self, broker: usize) -> Arc<Hub> {
        let hub = Hub::default();
        drop(hub.source.set(Arc::new(Sender(broker, self.0.clone()))));
        Arc::new(hub)
    }
}

/// A read at the source, and when it arrived.
pub(super) type Held = (Sent, Micros);

impl World {
    pub(super) fn serve_reads(&mut self) {
        let arrived = self.setting.mirror_reads.1.try_iter().map(|it| (it, self.now));
        let all: Vec<_> =
            std::mem::take(&mut self.mirror.held).into_iter().chain(arrived).collect();
        for ((broker, partition, read), since) in all {
            let mirror = &mut self.mirror;
            let (log, random) = (&mirror.logs[partition], &mut mirror.random);
            let is_faulty = self.healed_at.is_none() && random.chance(3);
            let respond: Box<dyn FnOnce() + Send> = match read {
                read if mirror.is_replaced => {
                    Box::new(|| read.fail(Fault::lasting("another topic")))
                }
                read if is_faulty && random.chance(50) => Box::new(|| drop(read)),
                Read::Locate { epoch, reply } => {
                    let located = log.locate(epoch);
                    Box::new(move || reply.send(Ok(located)))
                }
                Read::Fetch { leader_epoch, offset, reply } => {
                    let batches = log.fetch(leader_epoch, offset, random.pick(&[1, 5, 50]));
                    if batches.as_ref().is_ok_and(Vec::is_empty) && self.now < since + WAIT {
                        let read = Read::Fetch { leader_epoch, offset, reply };
                        mirror.held.push(((broker, partition, read), since));
                        continue;
                    }
                    let (start, high_watermark, share) = (log.start, log.end(), Arc::new(()));
                    let fetched =
                        batches.map(|batches| Fetched { start, high_watermark, batches, share });
                    Box::new(move || reply.send(fetched))
                }
            };
            let at = self.now + random.range(100, if is_faulty { 1500 * MS } else { 10 * MS });
            let input = Input::Call(Reply::new(move |_| respond()));
            self.agenda.add(at, Event::Input { broker, pid: None, input });
        }
    }
}
