//! A minimal broker that acknowledges produce requests. It discards the batches, or only verifies,
//! [writes and syncs](crate::store) them. A client's throughput against it is an upper bound for
//! any real broker.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicI32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use bytes::Bytes;
use clap::Args;
use rustix::buffer::spare_capacity;
use rustix::net::{RecvFlags, recv};
use synod_client::wire::batch::Batch;
use synod_client::wire::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse,
};
use synod_client::wire::messages::create_topics::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use synod_client::wire::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse,
};
use synod_client::wire::messages::init_producer_id::{
    InitProducerIdRequest, InitProducerIdResponse,
};
use synod_client::wire::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use synod_client::wire::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};
use synod_client::wire::messages::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use synod_client::wire::{
    ApiKey, Frame, LENGTH_SIZE, Message, Reader, RequestHeader, Str, body_size, decode_body,
    encode_response,
};

use crate::store::{Change, Layout, Store};

const NODE_ID: i32 = 1;

/// Largest request, as brokers have it by default.
const MOST_SIZE: usize = 100 << 20;

/// The timestamp by which ListOffsets asks for the first offset.
const EARLIEST: i64 = -2;

/// Where a batch tells how many offsets follow its first one.
const LAST_OFFSET_DELTA: std::ops::Range<usize> = 23..27;

/// Arguments of `synod-ceiling sink`.
#[derive(Debug, Args)]
pub(crate) struct SinkArgs {
    /// Address to listen on
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    /// Number of partitions of every topic, until a client creates a topic with another
    #[arg(long, value_name = "N", default_value_t = 1,
        value_parser = clap::value_parser!(i32).range(1..=10_000))]
    partitions: i32,
    /// Write the batches in this layout, and sync them before the response
    #[arg(long, requires = "dir")]
    store: Option<Layout>,
    /// Directory for the files of --store
    #[arg(long, value_name = "DIR", requires = "store")]
    dir: Option<PathBuf>,
    /// Number of copies that --store writes; the response waits for a majority
    #[arg(long, value_name = "N", default_value_t = 1,
        value_parser = clap::value_parser!(u8).range(1..=7))]
    replicas: u8,
}

/// What all connections share.
struct Sink {
    address: SocketAddr,
    partitions: AtomicI32,
    /// Next offset of each partition.
    ends: Mutex<HashMap<(Str, i32), i64>>,
    store: Option<Store>,
}

/// Serves until the process is ended.
pub(crate) fn run(args: &SinkArgs) -> io::Result<()> {
    let start = |(layout, dir): (_, &PathBuf)| Store::start(layout, dir, args.replicas.into());
    let store = args.store.zip(args.dir.as_ref()).map(start).transpose()?;
    let listener = TcpListener::bind(args.listen)?;
    let address = listener.local_addr()?;
    writeln!(io::stdout(), "listening on {address}")?;
    let partitions = args.partitions.into();
    let sink = Arc::new(Sink { address, partitions, ends: Mutex::default(), store });
    for socket in listener.incoming() {
        let (socket, sink) = (Arc::new(socket?), sink.clone());
        thread::spawn(move || {
            if let Err(error) = sink.serve(&socket) {
                let _ = writeln!(io::stderr(), "synod-ceiling: a connection ended: {error}");
            }
        });
    }
    Ok(())
}

impl Sink {
    fn serve(&self, socket: &Arc<TcpStream>) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let mut stream = &**socket;
        loop {
            let mut length = [0; LENGTH_SIZE];
            match stream.read_exact(&mut length) {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                read => read?,
            }
            let size = body_size(length, MOST_SIZE).map_err(io::Error::other)?;
            let mut request = Vec::with_capacity(size);
            while request.len() < size {
                if recv(stream, spare_capacity(&mut request), RecvFlags::WAITALL)?.0 == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            let mut change = Change::Append(Vec::new());
            let frame = self.respond(request.into(), &mut change);
            let frame = frame.map_err(io::Error::other)?;
            let response = frame.map(|it| it.into_segments().concat()).unwrap_or_default();
            match &self.store {
                Some(store) => store.submit(change, socket.clone(), response),
                None => stream.write_all(&response)?,
            }
        }
    }

    fn respond(
        &self,
        request: Bytes,
        change: &mut Change,
    ) -> Result<Option<Frame>, Box<dyn std::error::Error + Send + Sync>> {
        let mut body = Reader::new(request);
        let header = RequestHeader::decode(&mut body)?;
        let (id, version) = (header.correlation_id, header.api_version);
        let frame = match header.key() {
            ApiKey::PRODUCE => {
                let request: ProduceRequest = decode_body(&mut body, version)?;
                let partitions = request.topic_data.iter().flat_map(|it| &it.partition_data);
                let batches = partitions.filter_map(|it| Some((it.index, it.records.clone()?)));
                let batches: Vec<_> = batches.collect();
                for (_, batch) in batches.iter().filter(|_| self.store.is_some()) {
                    Batch::split_from(&mut batch.clone())?.verify_crc()?;
                }
                *change = Change::Append(batches);
                if request.acks == 0 {
                    return Ok(None);
                }
                encode_response(id, version, &self.produce(request))?
            }
            ApiKey::METADATA => {
                let request: MetadataRequest = decode_body(&mut body, version)?;
                encode_response(id, version, &self.metadata(request))?
            }
            ApiKey::LIST_OFFSETS => {
                let request: ListOffsetsRequest = decode_body(&mut body, version)?;
                encode_response(id, version, &self.offsets(request))?
            }
            ApiKey::CREATE_TOPICS => {
                let request: CreateTopicsRequest = decode_body(&mut body, version)?;
                let topics = request.topics.into_iter().map(|topic| {
                    self.partitions.store(topic.num_partitions.clamp(1, 10_000), Relaxed);
                    CreatableTopicResult { name: topic.name, ..Default::default() }
                });
                let topics = topics.collect();
                encode_response(
                    id,
                    version,
                    &CreateTopicsResponse { topics, ..Default::default() },
                )?
            }
            ApiKey::DELETE_TOPICS => {
                let request: DeleteTopicsRequest = decode_body(&mut body, version)?;
                *change = Change::DeleteAll;
                let names = request.topics.into_iter().map(|it| it.name);
                let names = names.chain(request.topic_names.into_iter().map(Some));
                let responses =
                    names.map(|name| DeletableTopicResult { name, ..Default::default() });
                let responses = responses.collect();
                encode_response(
                    id,
                    version,
                    &DeleteTopicsResponse { responses, ..Default::default() },
                )?
            }
            ApiKey::API_VERSIONS => {
                let is_known = ApiVersionsRequest::VERSIONS.contains(&version);
                encode_response(id, if is_known { version } else { 0 }, &api_versions())?
            }
            ApiKey::INIT_PRODUCER_ID => {
                let response = InitProducerIdResponse { producer_id: 1, ..Default::default() };
                encode_response(id, version, &response)?
            }
            other => {
                return Err(format!("only produce requests are supported, not {other:?}").into());
            }
        };
        Ok(Some(frame))
    }

    fn produce(&self, request: ProduceRequest) -> ProduceResponse {
        let mut ends = self.ends.lock().unwrap_or_else(PoisonError::into_inner);
        let mut responses = Vec::new();
        for topic in request.topic_data {
            let mut partition_responses = Vec::new();
            for partition in topic.partition_data {
                let end = ends.entry((topic.name.clone(), partition.index)).or_default();
                let base_offset = *end;
                let batch = partition.records.unwrap_or_default();
                let delta = batch.get(LAST_OFFSET_DELTA).and_then(|it| it.try_into().ok());
                *end += i64::from(delta.map_or(0, i32::from_be_bytes)) + 1;
                let index = partition.index;
                partition_responses.push(PartitionProduceResponse {
                    index,
                    base_offset,
                    log_start_offset: 0,
                    ..Default::default()
                });
            }
            responses.push(TopicProduceResponse {
                name: topic.name,
                partition_responses,
                ..Default::default()
            });
        }
        ProduceResponse { responses, ..Default::default() }
    }

    /// Where partitions end, or 0 for whoever asks where they begin.
    fn offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let ends = self.ends.lock().unwrap_or_else(PoisonError::into_inner);
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|asked| {
                let end = ends.get(&(topic.name.clone(), asked.partition_index));
                ListOffsetsPartitionResponse {
                    partition_index: asked.partition_index,
                    offset: end.filter(|_| asked.timestamp != EARLIEST).copied().unwrap_or(0),
                    ..Default::default()
                }
            });
            let partitions = partitions.collect();
            ListOffsetsTopicResponse { name: topic.name.clone(), partitions }
        });
        ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: NODE_ID,
            leader_epoch: 1,
            replica_nodes: vec![NODE_ID],
            isr_nodes: vec![NODE_ID],
            ..Default::default()
        };
        let topics =
            request.topics.unwrap_or_default().into_iter().map(|topic| MetadataResponseTopic {
                name: topic.name,
                partitions: (0..self.partitions.load(Relaxed)).map(partition).collect(),
                ..Default::default()
            });
        let broker = MetadataResponseBroker {
            node_id: NODE_ID,
            host: self.address.ip().to_string().into(),
            port: self.address.port().into(),
            rack: None,
        };
        MetadataResponse {
            brokers: vec![broker],
            cluster_id: Some("sink".into()),
            controller_id: NODE_ID,
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

fn api_versions() -> ApiVersionsResponse {
    fn of<M: Message>() -> ApiVersion {
        let (min_version, max_version) = M::VERSIONS.into_inner();
        ApiVersion { api_key: M::KEY.0, min_version, max_version }
    }
    let api_keys = vec![
        // Later versions name topics by id.
        ApiVersion { max_version: 12, ..of::<ProduceRequest>() },
        of::<ListOffsetsRequest>(),
        of::<MetadataRequest>(),
        of::<ApiVersionsRequest>(),
        of::<CreateTopicsRequest>(),
        of::<DeleteTopicsRequest>(),
        of::<InitProducerIdRequest>(),
    ];
    ApiVersionsResponse { api_keys, ..Default::default() }
}
