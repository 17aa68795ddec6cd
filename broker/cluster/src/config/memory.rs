//! Memory limits, and the defaults that follow from the memory of the broker.

use synod_log::wal::MAX_MEMORY_SIZE;

use super::{ByteSize, Config, MIB};

/// The memory that defaults assume when the real amount is unknown.
const ASSUMED_TOTAL: ByteSize = ByteSize(8 << 30);

/// Most memory for the key table of one compaction, as in Kafka.
const COMPACTION_SIZE: u64 = 128 * MIB;

/// Limits on state that clients create, each for one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryConfig {
    /// Memory that the process may use. `None`: unknown.
    pub total: Option<ByteSize>,
    pub producers: ByteSize,
    pub schedules: ByteSize,
    pub offsets: ByteSize,
    pub members: ByteSize,
    pub transactional_ids: ByteSize,
    pub open_transactions: ByteSize,
    pub queues: ByteSize,
    pub schemas: ByteSize,
    pub acls: ByteSize,
    /// Series of topics, partitions and groups in one `/metrics` response.
    pub metrics: ByteSize,
}

impl MemoryConfig {
    fn of(total: Option<ByteSize>) -> MemoryConfig {
        let share = |divisor| ByteSize(total.unwrap_or(ASSUMED_TOTAL).0 / divisor);
        MemoryConfig {
            total,
            producers: share(8),
            schedules: share(8),
            offsets: share(8),
            members: share(16),
            transactional_ids: share(8),
            open_transactions: share(32),
            queues: share(16),
            schemas: share(8),
            acls: share(32),
            metrics: share(32).min(ByteSize(32 * MIB)),
        }
    }

    /// The default of `log.cleaner.dedupe.buffer.size`.
    pub fn compaction_size(&self) -> u64 {
        self.total.map_or(COMPACTION_SIZE, |total| COMPACTION_SIZE.min(total.0 / 32))
    }
}

impl Default for MemoryConfig {
    fn default() -> MemoryConfig {
        MemoryConfig::of(None)
    }
}

impl Config {
    /// Most bytes of WAL frames that one shard keeps in memory.
    pub fn wal_memory_size(&self) -> usize {
        let total = self.memory.total.unwrap_or(ASSUMED_TOTAL);
        (total.bytes() / 16 / self.shards.max(1)).min(MAX_MEMORY_SIZE)
    }

    /// Fits the settings that are not set to `memory.total`.
    pub(super) fn fit_memory(&mut self, is_set: impl Fn(&str) -> bool) {
        let Some(total) = self.memory.total else { return };
        let (memory, limits) = (&mut self.memory, &mut self.limits);
        let shares = MemoryConfig::of(Some(total));
        if !is_set("limits.frame_size") {
            limits.frame_size = limits.frame_size.min(ByteSize(total.0 / 8));
        }
        let in_flight = limits.in_flight_size.min(limits.frame_size.max(ByteSize(total.0 / 4)));
        for (key, size, default) in [
            ("limits.in_flight_size", &mut limits.in_flight_size, in_flight),
            ("memory.producers", &mut memory.producers, shares.producers),
            ("memory.schedules", &mut memory.schedules, shares.schedules),
            ("memory.offsets", &mut memory.offsets, shares.offsets),
            ("memory.members", &mut memory.members, shares.members),
            ("memory.transactional_ids", &mut memory.transactional_ids, shares.transactional_ids),
            ("memory.open_transactions", &mut memory.open_transactions, shares.open_transactions),
            ("memory.queues", &mut memory.queues, shares.queues),
            ("memory.schemas", &mut memory.schemas, shares.schemas),
            ("memory.acls", &mut memory.acls, shares.acls),
            ("memory.metrics", &mut memory.metrics, shares.metrics),
        ] {
            if !is_set(key) {
                *size = default;
            }
        }
        for (key, count, total_per_item) in [
            ("shards", &mut self.shards, 128 << 20),
            ("limits.connections", &mut limits.connections, 128 << 10),
            ("limits.partitions", &mut limits.partitions, 40 << 10),
        ] {
            if !is_set(key) {
                *count = (total.bytes() / total_per_item).clamp(1, *count);
            }
        }
    }
}
