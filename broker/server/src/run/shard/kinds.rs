//! The kinds of replicated and attached services that a shard runs.

use std::sync::Arc;

use synod_groups::groups::{Coordinator, OFFSETS_TOPIC};
use synod_groups::transactions::{self, TRANSACTIONS_TOPIC};
use synod_kv::{KV_TOPIC, KvService};
use synod_log::key::PartitionKey;
use synod_queues::{deduplication, queues, schedule};
use synod_replica::attached::AttachedKind;
use synod_replica::host::Kind;

use crate::broker::Broker;
use crate::clock::DELAY_SWITCH;

/// The replicated services, each of which stores its state in an internal topic.
pub(super) fn kinds(broker: &Broker) -> Vec<Kind> {
    let config = Arc::new(broker.config().groups.clone());
    let (counters, shown) = (broker.group_counters().clone(), broker.group_overviews().clone());
    let budgets = broker.state_budgets().clone();
    let (statics, id) = (broker.statics().clone(), broker.id());
    let coordinate = move |key: PartitionKey, log| {
        Coordinator::new(log, config.clone(), counters.clone(), shown.of(key.partition))
            .with_budgets(&budgets)
            .with_statics(statics.clone(), id)
    };
    let config = Arc::new(broker.config().transactions.clone());
    let budgets = broker.state_budgets().clone();
    let coordinate_transactions = move |_: PartitionKey, log| {
        transactions::Coordinator::new(log, config.clone()).with_budgets(&budgets)
    };
    let (config, usage) = (broker.config().kv.clone(), broker.metrics().kv.usage.clone());
    let serve_keys = move |_: PartitionKey, log| KvService::new(log, &config, usage.clone());
    vec![
        Kind::new(OFFSETS_TOPIC, coordinate),
        Kind::new(TRANSACTIONS_TOPIC, coordinate_transactions),
        Kind::new(KV_TOPIC, serve_keys).with_standbys(),
        synod_registry::kind(broker.registry_hub().clone(), broker.state_budgets().schemas.clone()),
    ]
}

/// Every kind of service that runs beside a user partition.
pub(super) fn attached(broker: &Broker) -> Vec<AttachedKind> {
    let budgets = broker.state_budgets();
    vec![
        queues::kind(
            broker.id(),
            broker.statics().clone(),
            budgets.queues.clone(),
            queues::PAGE_SIZE,
        ),
        deduplication::kind(budgets.queues.clone()),
        schedule::kind(budgets.schedules.clone(), DELAY_SWITCH.get()),
        synod_mirror::kind(broker.mirrors().clone()),
    ]
}
