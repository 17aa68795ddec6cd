//! Administrative operations on brokers. Each only records the desired state, which the controller
//! reaches step by step, even if the client disconnects or the controller changes.

use std::fmt::Display;

use synod_wire::messages::operate_cluster::{ClusterOperation as Operation, Outlook};

use super::ControllerContext;
use super::draft::Draft;
use super::minorities::{is_whole, losses};
use super::upgrade::upgrade;
use super::voters::LEAST_VOTERS;
use crate::controller::plan::outlook;
use crate::controller::request::Operate;
use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::cordon::{DRAINED, MAINTENANCE, REBALANCING, flag};
use crate::metadata::membership::{MOST_VOTERS, Member};
use crate::metadata::record::ConfigScope;
use crate::metadata::{
    AdminError, AdminErrorKind as Kind, BrokerId, Membership, MetadataImage, MetadataRecord, named,
    named_all,
};
use crate::planted::{PlantedBug, is_planted};

type Records = Result<Vec<MetadataRecord>, AdminError>;

/// Makes an operation's records, and tells what follows from them.
pub fn operate(
    image: &MetadataImage,
    request: &Operate,
    context: &ControllerContext,
    connectivity: &Connectivity,
) -> (Vec<MetadataRecord>, Result<Outlook, AdminError>) {
    let mut draft = Draft::new(image);
    let done =
        records(image, request, context, connectivity).and_then(|records| draft.add(records));
    let outlook = done.map(|()| Outlook {
        losses: losses(draft.image()).into_iter().map(|(_, loss)| loss).collect(),
        ..outlook(draft.image(), &request.survey)
    });
    (draft.finish(request.dry_run), outlook)
}

fn records(
    image: &MetadataImage,
    request: &Operate,
    context: &ControllerContext,
    connectivity: &Connectivity,
) -> Records {
    let operation = &request.operation;
    let membership = context.membership(image);
    let member = |number: i32| {
        let unknown =
            || AdminError::new(Kind::UnknownBroker, format!("No broker {number} is registered."));
        membership.numbered(number).ok_or_else(unknown)
    };
    let set = |number, name, is_set| {
        member(number).map(|it| flag(ConfigScope::Broker(it.id), name, is_set))
    };
    Ok(match *operation {
        Operation::Look => Vec::new(),
        Operation::Drain(id) => vec![set(id, DRAINED, true)?],
        Operation::Undrain(id) => {
            vec![set(id, DRAINED, false)?, set(id, REBALANCING, context.rebalances)?]
        }
        Operation::Rebalance => {
            image.unpinning().chain([flag(ConfigScope::AllBrokers, REBALANCING, true)]).collect()
        }
        Operation::EndMaintenance(id) => vec![set(id, MAINTENANCE, false)?],
        Operation::BeginMaintenance(id) => {
            check_sole_maintenance(image, membership, id)?;
            vec![set(id, MAINTENANCE, true)?]
        }
        Operation::Replace(id) => replace(image, membership, member(id)?, request)?,
        Operation::Remove(id) => remove(image, membership, member(id)?.id, request.dry_run)?,
        Operation::Vote(id, votes) => vote(image, membership, member(id)?, votes)?,
        Operation::Upgrade(version) => {
            upgrade(image, membership, version.unwrap_or(context.level), connectivity)?
        }
        Operation::UnsafeRecover(ref numbers) => {
            let mut next = membership.next();
            for number in numbers {
                check_down(image, member(*number)?.id)?;
                next.write_off(*number);
            }
            vec![next.into()]
        }
    })
}

fn replace(
    image: &MetadataImage,
    membership: &Membership,
    member: &Member,
    request: &Operate,
) -> Records {
    let id = member.id;
    if member.directory.is_none() {
        return Ok(Vec::new());
    }
    check_down(image, id)?;
    check_majority(image, membership)?;
    let needed =
        image.partitions().filter(|(_, it)| it.established().contains(&id) && !is_whole(image, it));
    let needed: Vec<_> = needed.map(|(key, _)| key).collect();
    if !needed.is_empty() {
        return Err(refused(format!(
            "Broker {id} may have the last copy of records of {}. Start the other brokers that \
             have replicas; if their disks are lost too, see synod cluster unsafe-recover.",
            named_all(needed)
        )));
    }
    let is_shared = |(topic, index, _): &&_| {
        image.partition(*topic, *index).is_some_and(|it| it.established().contains(&id))
    };
    if let Some((topic, index, other)) = request.unverified.iter().find(is_shared) {
        return Err(refused(format!(
            "{} is corrupt or offline on broker {other}, so broker {id} may have its last intact \
             copy. Wait for the repair, or see synod cluster unsafe-recover.",
            named(topic.partition(*index))
        )));
    }
    let mut next = membership.next();
    match is_planted(PlantedBug::IdInherited) {
        true => next.put(Member { directory: None, ..member.clone() }),
        false => next.replace(member),
    }
    Ok(vec![next.into()])
}

/// A dry run tells of the drain that comes first, and of what no drain would change.
fn remove(image: &MetadataImage, membership: &Membership, id: BrokerId, dry_run: bool) -> Records {
    check_majority(image, membership)?;
    let count = image.partitions().filter(|(_, it)| it.is_hosted_by(id)).count();
    let votes = membership.is_voter(id) && image.is_live(id);
    let may_vote =
        |it: &&Member| it.id != id && it.votes != Some(false) && !image.is_drained(it.id);
    if votes && membership.members.iter().filter(may_vote).count() < LEAST_VOTERS {
        return Err(refused(format!(
            "Broker {id} is a metadata voter, and the cluster needs three. Add a broker, or stop \
             this one."
        )));
    }
    if dry_run && (count > 0 || votes) {
        return Ok(vec![flag(ConfigScope::Broker(id), DRAINED, true)]);
    }
    if count > 0 {
        return Err(refused(format!(
            "Broker {id} has {count} replicas; synod cluster decommission {id} reassigns them \
             first."
        )));
    }
    if votes {
        return Err(refused(format!(
            "Broker {id} is a metadata voter. Stop it, or drain it so that another broker becomes \
             a voter."
        )));
    }
    let mut next = membership.next();
    next.release(id);
    Ok(vec![next.into()])
}

fn vote(image: &MetadataImage, membership: &Membership, member: &Member, votes: bool) -> Records {
    let id = member.id;
    match (votes, membership.voters.contains(&id)) {
        (true, true) => {
            return Err(AdminError::new(
                Kind::DuplicateVoter,
                format!("Broker {id} is already a voter."),
            ));
        }
        (false, false) if member.votes == Some(false) => {
            return Err(AdminError::new(Kind::NoVoter, format!("Broker {id} is not a voter.")));
        }
        _ => {}
    }
    if !membership.old_voters.is_empty() || votes && !image.is_live(id) {
        let message = format!("Broker {id} is down, or a change of voters is in progress.");
        return Err(AdminError::new(Kind::OutcomeUnknown, message));
    }
    let mut next = membership.next();
    next.put(Member { votes: Some(votes), ..member.clone() });
    let count = |desired| {
        next.members.iter().filter(|it| it.votes == desired && !image.is_drained(it.id)).count()
    };
    let (wanted, willing) = (count(Some(true)), count(Some(true)) + count(None));
    let seats = if willing >= MOST_VOTERS { MOST_VOTERS } else { LEAST_VOTERS };
    if willing < seats || wanted > seats || votes && image.is_drained(id) {
        return Err(refused(
            "A cluster must have 3 or 5 voters, and a drained broker cannot be a voter.",
        ));
    }
    // Each membership takes a round, which would only delay the change that is requested again.
    Ok(if member.votes == Some(votes) { Vec::new() } else { vec![next.into()] })
}

/// A voter that counts as lost may yet help to decide its own release, and be missed after that.
fn check_majority(image: &MetadataImage, membership: &Membership) -> Result<(), AdminError> {
    let mut sets = [&membership.voters, &membership.old_voters].into_iter();
    match sets.all(|it| it.is_empty() || image.has_live_majority(it)) {
        true => Ok(()),
        false => Err(refused("Too few metadata voters are running; start them first.")),
    }
}

/// Only one broker is in maintenance at a time.
pub(super) fn check_sole_maintenance(
    image: &MetadataImage,
    membership: &Membership,
    number: i32,
) -> Result<(), AdminError> {
    match membership.ids().find(|it| image.is_in_maintenance(*it) && it.as_wire() != number) {
        Some(other) => {
            Err(refused(format!("Broker {other} is in maintenance; end its maintenance first.")))
        }
        None => Ok(()),
    }
}

fn check_down(image: &MetadataImage, id: BrokerId) -> Result<(), AdminError> {
    match image.is_live(id) {
        true => Err(refused(format!(
            "Broker {id} is still running with its data directory; stop it first, or drain it."
        ))),
        false => Ok(()),
    }
}

pub(super) fn refused(message: impl Display) -> AdminError {
    AdminError::new(Kind::InvalidRequest, message)
}
