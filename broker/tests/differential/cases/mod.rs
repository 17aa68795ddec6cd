//! The cases, by kind of request.

mod alter_configs;
mod committed;
mod consoles;
mod create_topics;
mod describe;
mod entrances;
mod fetch;
mod frames;
mod group_configs;
mod groups;
mod hanging;
mod idempotence;
mod members;
mod metadata;
mod modern_groups;
mod offsets;
mod produce;
mod quorum;
mod reassign;
mod share_fetch;
pub(super) mod share_offsets;
mod stored;
mod topic_ids;
mod topics;
mod transaction_versions;
mod transactions;
mod twice;

use crate::differential::run::Run;

pub(crate) fn run_all(run: &mut Run) {
    create_topics::run(run);
    topics::run(run);
    alter_configs::run(run);
    describe::run(run);
    metadata::run(run);
    quorum::run(run);
    reassign::run(run);
    run_of_leaders(run);
    transactions::run(run);
    transaction_versions::run(run);
    hanging::run(run);
    groups::run(run);
    committed::run(run);
    modern_groups::run(run);
    topic_ids::run(run);
    twice::run(run);
    entrances::run(run);
    consoles::run(run);
    group_configs::run(run);
    share_offsets::run(run);
    frames::run(run);
    share_fetch::run(run);
}

/// What only a partition's leader answers.
pub(crate) fn run_of_leaders(run: &mut Run) {
    produce::run(run);
    idempotence::run(run);
    stored::run(run);
    fetch::run(run);
    offsets::run(run);
}
