//! Operators' mirror commands. The source is contacted here, and the controller decides.

use std::rc::Rc;

use bytes::Bytes;
use synod_cluster::controller::mirrors::MirrorRequest;
use synod_cluster::metadata::{AdminError, AdminErrorKind};
use synod_server::random_topic_id;
use synod_wire::mirror::{MirrorOperation, MirrorSettings};

use super::host::Host;
use super::link::Link;
use super::supervisor::{Selection, check, check_enforcement};

/// Most bytes in the addresses, the expressions and the file name of one mirror.
const SETTINGS_SIZE: usize = 64 << 10;

/// Below this, fetching one batch could use up the budget of hours.
const LEAST_BYTES_PER_SECOND: u64 = 1024;

pub(super) async fn operate(
    host: &Rc<Host>,
    name: String,
    operation: MirrorOperation,
) -> Result<Bytes, AdminError> {
    let invalid = |reason: String| AdminError::new(AdminErrorKind::InvalidRequest, reason);
    let source_cluster_id = match &operation {
        MirrorOperation::Check(settings) => {
            validate(settings).map_err(invalid)?;
            let link = Rc::new(Link::new(host, settings.clone(), None));
            let found = check(host, &link).await.map_err(|it| invalid(it.reason))?;
            return Ok(serde_json::to_vec(&found).unwrap_or_default().into());
        }
        MirrorOperation::Create(settings) | MirrorOperation::Alter(settings) => {
            validate(settings).map_err(invalid)?;
            let id = source_cluster_id(host, &name, settings).await.map_err(invalid)?;
            if matches!(operation, MirrorOperation::Create(_)) {
                let link = Link::new(host, settings.clone(), None);
                check_enforcement(host, &link).await.map_err(|fault| invalid(fault.reason))?;
            }
            id
        }
        MirrorOperation::Rewind(topic) => {
            let image = host.image();
            let topics = image
                .mirrors()
                .iter()
                .filter(|it| it.name == name)
                .flat_map(|it| image.mirrored_topics(it.id));
            let old = topics.into_iter().find(|it| *it.0.name == **topic).map(|it| it.0.id);
            let old = old.ok_or_else(|| invalid("the mirror has no such topic".into()))?;
            host.change(MirrorRequest::Rewind { old, new: random_topic_id()? }).await?;
            return Ok("null".into());
        }
        _ => String::new(),
    };
    host.change(MirrorRequest::Operate(name, operation, source_cluster_id)).await?;
    Ok("null".into())
}

fn validate(settings: &MirrorSettings) -> Result<(), String> {
    let MirrorSettings { source, credentials, topics, groups, .. } = settings;
    let texts = source.iter().chain(credentials).chain(topics).chain(groups);
    if texts.map(|it| it.len() + 1).sum::<usize>() > SETTINGS_SIZE {
        return Err(format!("the settings of a mirror must have at most {SETTINGS_SIZE} bytes"));
    }
    if settings.bytes_per_second.is_some_and(|it| it < LEAST_BYTES_PER_SECOND) {
        return Err(format!("the rate must be at least {LEAST_BYTES_PER_SECOND} bytes per second"));
    }
    if settings.replication_factor.is_some_and(|it| it < 1) {
        return Err("the replication factor must be at least 1".into());
    }
    Selection::new(settings).map(drop)
}

/// A mirror's other settings can be changed while its source is down.
async fn source_cluster_id(
    host: &Host,
    name: &str,
    settings: &MirrorSettings,
) -> Result<String, String> {
    let image = host.image();
    let known = image.mirrors().iter().find(|it| {
        let MirrorSettings { source, credentials, .. } = &it.settings;
        it.name == name && *source == settings.source && *credentials == settings.credentials
    });
    if let Some(mirror) = known {
        return Ok(mirror.source_cluster_id.clone());
    }
    let metadata = Link::new(host, settings.clone(), None).describe(&[]).await;
    let id =
        metadata.map_err(|it| it.reason)?.cluster_id.filter(|it| (1..=256).contains(&it.len()));
    id.map(Into::into).ok_or_else(|| "the source reports no cluster id".into())
}
