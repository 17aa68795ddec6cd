//! Creates the users that `synod user create --data-dir` has stored for the next startup: the first
//! administrator, or one who is locked out.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use synod_cluster::controller::request::SecurityItem;
use synod_cluster::security::Change;
use synod_log::data_dir::NEW_USERS;

use crate::broker::Broker;
use crate::limits::RELOAD_INTERVAL;
use crate::security::audit::{AUDIT, field};

#[derive(Debug)]
pub(super) struct NewUsers(Vec<Change>);

impl NewUsers {
    pub(super) fn read(data_dir: &Path) -> Result<NewUsers, String> {
        let path = data_dir.join(NEW_USERS);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(format!("{}: {error}; chown it to the broker's user", path.display()));
            }
            read => read.map_err(|error| format!("{}: {error}", path.display()))?,
        };
        let users = serde_json::Deserializer::from_slice(&bytes).into_iter();
        let users =
            users.map(|it| it.map(|(user, credential)| Change::CredentialSet { user, credential }));
        users.collect::<Result<_, _>>().map(NewUsers).map_err(|error| {
            let (path, line) = (path.display(), error.line());
            format!("{path}:{line} is corrupt; remove the file and create the users again")
        })
    }

    /// Has them decided. Then the file goes, so that no later start brings an old password back.
    pub(super) async fn create(self, broker: &Broker) -> Result<(), String> {
        if self.0.is_empty() {
            return Ok(());
        }
        let data_dir = &broker.config().data_dir;
        let path = data_dir.join(NEW_USERS);
        let ask = || broker.controller().alter_security(vec![SecurityItem::Make(self.0.clone())]);
        while let Some(Err(error)) = ask().await.pop() {
            tracing::warn!(%error, "cannot create the users in {} yet; retrying", path.display());
            tokio::time::sleep(RELOAD_INTERVAL).await;
        }
        for change in &self.0 {
            tracing::info!(target: AUDIT, change = field(&change.to_string()), "changed offline");
        }
        let removed = fs::remove_file(&path).and_then(|()| File::open(data_dir)?.sync_all());
        removed.map_err(|error| format!("cannot remove {}: {error}", path.display()))
    }
}
