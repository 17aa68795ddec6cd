//! `synod queue reset`

use std::collections::BTreeMap;

use synod_wire::ErrorCode;

use crate::commands::group::args::ResetArgs;
use crate::commands::group::failures;
use crate::commands::group::reset::chosen;
use crate::reports::ResetPlan;
use crate::terminal::output::{Failure, all_well};
use crate::terminal::plan;
use crate::terminal::prompt::Confirmable;

pub(super) async fn run(Confirmable { yes, args }: Confirmable<ResetArgs>) -> Result<(), Failure> {
    let (admin, group) = (&args.admin.admin().await?, &args.group);
    let make = async |_: Option<&ResetPlan>| {
        match admin.share_group(group).await {
            Ok(found) if !found.members.is_empty() => {
                return Err(Failure::failed(format!("queue {group} has members: stop them first")));
            }
            Err(error) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => Err(error)?,
            _ => {}
        }
        let known = admin.share_group_offsets(group).await?;
        let partitions = chosen(admin, &args, known.keys()).await?.ok_or_else(|| {
            Failure::failed(format!(
                "queue {group} has no start offsets: specify topics with --topic"
            ))
        })?;
        let mut before = BTreeMap::new();
        for (partition, found) in known {
            before.extend(found?.start_offset.map(|offset| (partition, offset)));
        }
        ResetPlan::new(admin, &args.to, partitions, &before).await
    };
    if args.dry_run {
        return make(None).await?.show(&args);
    }
    let is_harmless = yes || admin.share_group_offsets(group).await?.is_empty();
    let plan = plan::agree(is_harmless, make).await?;
    all_well(failures(admin.alter_share_group_offsets(group, &plan.targets().collect()).await?))?;
    plan.show(&args)
}
