//! Admits a broker with an empty data directory to the cluster, under an id never used before.

use super::ControllerContext;
use super::operations::refused;
use crate::config::HostPort;
use crate::controller::request::Admit;
use crate::metadata::cordon::{REBALANCING, flag};
use crate::metadata::membership::Member;
use crate::metadata::record::ConfigScope;
use crate::metadata::{AdminError, BrokerId, Membership, MetadataImage, MetadataRecord};

/// Most brokers of a cluster.
const MOST_MEMBERS: usize = 4096;

/// Admits a directory. One that asks again gets the same place.
pub fn admit(
    image: &MetadataImage,
    request: &Admit,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Result<Membership, AdminError>) {
    let known = context.membership(image);
    let id = match place(image, known, request) {
        Ok(id) => id,
        Err(error) => return (Vec::new(), Err(error)),
    };
    let Admit { directory, address, .. } = request.clone();
    let before = known.member(id);
    let member =
        Member { id, directory: Some(directory), address, votes: before.and_then(|it| it.votes) };
    if before == Some(&member) && known.version > 0 {
        return (Vec::new(), Ok(known.clone()));
    }
    let mut membership = known.next();
    membership.put(member);
    let mut records = vec![membership.clone().into()];
    if context.rebalances {
        records.push(flag(ConfigScope::Broker(id), REBALANCING, true));
    }
    (records, Ok(membership))
}

fn place(
    image: &MetadataImage,
    membership: &Membership,
    request: &Admit,
) -> Result<BrokerId, AdminError> {
    let find = |is: &dyn Fn(&Member) -> bool| membership.members.iter().find(|it| is(it));
    if let Some(hidden) =
        find(&|it| it.address.parse().is_ok_and(|it: HostPort| it.is_unspecified()))
    {
        return Err(refused(format!(
            "broker {} does not know its own address: set its peer_advertise",
            hidden.id
        )));
    }
    let own = find(&|it| it.directory.as_ref() == Some(&request.directory));
    let neighbour = find(&|it| it.address == request.address);
    let meant = own.or_else(|| match request.number {
        Some(number) => membership.numbered(number.cast_signed()),
        None => neighbour.or_else(|| find(&|it| it.directory.is_none())),
    });
    let was_member = membership.released.iter().any(|id| Some(id.number()) == request.number);
    match (meant, neighbour) {
        // Once it is registered, whoever asks in its name is a copy from before that.
        (Some(it), _)
            if it.directory.is_none() || own.is_some() && image.broker(it.id).is_none() =>
        {
            Ok(it.id)
        }
        (Some(Member { id, .. }), _) => Err(refused(format!(
            "broker {id} is registered with another data directory; restore that directory or, if \
             it is lost, run: synod cluster replace {id}"
        ))),
        (None, Some(it)) => {
            Err(refused(format!("{} is already the address of broker {}", it.address, it.id)))
        }
        _ if request.only_replaces && !was_member => {
            Err(refused("the cluster has no broker with this id: start it with --join"))
        }
        _ if membership.members.len() >= MOST_MEMBERS => {
            Err(refused(format!("a cluster has at most {MOST_MEMBERS} brokers")))
        }
        _ => unused_id(membership, request.number)
            .ok_or_else(|| refused("this id cannot be used: choose another node_id")),
    }
}

fn unused_id(membership: &Membership, number: Option<u32>) -> Option<BrokerId> {
    let ever = || membership.ids().chain(membership.released.iter().copied());
    let number = number.or_else(|| ever().map(|id| id.number() + 1).max())?;
    i32::try_from(number).ok()?;
    ever()
        .filter(|id| id.number() == number)
        .max()
        .map_or(Some(BrokerId(number)), BrokerId::successor)
}
