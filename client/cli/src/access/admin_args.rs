//! The options that all administrative commands share.

use clap::Args;
use serde::Serialize;
use synod_client::admin::Admin;

use super::Access;
use super::connect::Connect;
use crate::terminal::output::{Failure, print_json, publish};

/// Options of every command that looks at the cluster or changes it.
#[derive(Debug, Clone, Args)]
pub struct AdminArgs {
    /// Print JSON
    #[arg(short = 'J', long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) access: Access,
    #[command(flatten)]
    pub(crate) connect: Connect,
    /// Set when several commands of one process share their connections.
    #[arg(skip)]
    pub(crate) connected: Option<Admin>,
}

impl AdminArgs {
    /// Finds the cluster.
    pub(crate) async fn admin(&self) -> Result<Admin, Failure> {
        let admin = match self.connected.clone().or_else(crate::terminal::embedded::admin) {
            Some(admin) => admin,
            None => Admin::new(self.access.cluster(&self.connect).await?),
        };
        // The previous command may have changed something over another connection.
        admin.cluster().prefer_controller();
        Ok(admin)
    }

    /// Prints a result: as JSON if that is asked for, else as `plain` does.
    pub(crate) fn show<T: Serialize>(
        &self,
        result: &T,
        plain: impl FnOnce(&T) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if self.json { print_json(result) } else { plain(result) }
    }

    /// Prints a result like [`Self::show`], and passes it to the program that embeds the command.
    pub(crate) fn report<T: Serialize + Send + Sync + 'static>(
        &self,
        report: T,
        plain: impl FnOnce(&T) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.show(&report, plain)?;
        publish(report);
        Ok(())
    }
}
