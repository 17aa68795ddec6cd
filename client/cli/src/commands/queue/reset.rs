//! `synod queue reset`

use std::collections::BTreeMap;

use synod_client::consumer::CommittedOffset;
use synod_wire::ErrorCode;

use crate::commands::group::args::ResetArgs;
use crate::commands::group::{failures, named, show_reset, targets};
use crate::terminal::output::{Failure, all_well};
use crate::terminal::prompt::{self, Confirmable};

pub(super) async fn run(Confirmable { yes, args }: Confirmable<ResetArgs>) -> Result<(), Failure> {
    let (admin, group) = (args.admin.admin().await?, &args.group);
    match admin.share_group(group).await {
        Ok(found) if !found.members.is_empty() => {
            return Err(Failure::failed(format!("queue {group} has members: stop them first")));
        }
        Err(error) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => Err(error)?,
        _ => {}
    }
    let known = admin.share_group_offsets(group).await?;
    let topics = [&args.topics[..], &args.topic_list].concat();
    let partitions = match topics.is_empty() {
        false => named(&admin, &topics).await?,
        true if known.is_empty() => {
            let reason = format!("queue {group} has no start offsets: specify topics with --topic");
            return Err(Failure::failed(reason));
        }
        true => known.keys().cloned().collect(),
    };
    let mut before = BTreeMap::new();
    for (partition, found) in known {
        before.extend(found?.start_offset.map(|offset| (partition, CommittedOffset::new(offset))));
    }
    let after = targets(&admin, &args.to, &partitions, &before).await?;
    if !args.dry_run {
        let consequence = format!("This discards the job states and delivery counts of {group}.");
        prompt::confirm_on_terminal(yes || before.is_empty(), &consequence)?;
        all_well(failures(admin.alter_share_group_offsets(group, &after).await?))?;
    }
    show_reset(&args.admin, args.dry_run, &before, &after)
}
