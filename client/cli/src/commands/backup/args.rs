//! The arguments of `synod backup …`.

use clap::{Args, Subcommand};

use crate::access::admin_args::AdminArgs;

/// What to do with the backups in the object store.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum BackupCommand {
    /// Back up the whole cluster while it runs, uploading only what is new
    Create(CreateArgs),
    /// List the backups in the object store, including those of other clusters
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// List the topics of a backup
    Topics(VerifyArgs),
    /// Show the running backup or restore, the latest ones, and the tiered topics
    Status(AdminArgs),
    /// Read all objects of a backup, and name those that are missing or corrupt
    Verify(VerifyArgs),
    /// Restore one topic into this cluster; `synod serve --restore` restores a whole cluster
    Restore(RestoreArgs),
    /// Cancel the running backup or restore
    Cancel(AdminArgs),
    /// Delete backups, and then the objects that nothing else needs
    Delete(DeleteArgs),
    /// Take over the backups and objects of a cluster that no longer exists
    Adopt(AdoptArgs),
    /// Make this copy of a cloned or rolled-back cluster the one that writes to the object store
    TakeOver(TakeOverArgs),
    /// Search for unused objects now, and delete those whose grace period has passed
    Cleanup(CleanupArgs),
    /// Resume the retention that the restore of this cluster has paused
    ResumeRetention(ResumeArgs),
}

/// Names an object store to read without a cluster.
#[derive(Clone, Debug, Args)]
pub struct StoreArgs {
    /// Read this object store directly; SYNOD_OBJECT_STORE_… variables give its other settings
    #[arg(long, value_name = "URL")]
    pub store: Option<String>,
    /// Read the object store of this broker configuration directly
    #[arg(long, value_name = "FILE")]
    pub store_config: Option<String>,
}

/// Arguments of `backup list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub(super) store: StoreArgs,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Name of the new backup
    pub(super) name: String,
    /// Wait until the backup is complete, and fail if it fails
    #[arg(long)]
    pub(super) wait: bool,
    /// Upload everything again; read the objects of tiered topics, and replace the corrupt ones
    #[arg(long)]
    pub(super) full: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup topics` and `backup verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// Name of the backup, or NAME@CLUSTER
    pub(super) name: String,
    #[command(flatten)]
    pub(super) store: StoreArgs,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Name of the backup, or NAME@CLUSTER
    pub(super) name: String,
    /// Topic in the backup
    #[arg(long)]
    pub(super) topic: String,
    /// Name of the restored topic, which must not exist [default: the same]
    #[arg(long = "as", value_name = "NEW")]
    pub(super) new_name: Option<String>,
    /// Return once the restore has begun
    #[arg(long)]
    pub(super) no_wait: bool,
    /// Also restore where its consumer groups and queues stood; stop their consumers first
    #[arg(long, conflicts_with = "no_wait")]
    pub(super) with_offsets: bool,
    /// Restore without the records of missing or corrupt objects, and name their offsets
    #[arg(long)]
    pub(super) skip_corrupt: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Names of the backups, or NAME@CLUSTER
    #[arg(required = true, value_name = "NAME")]
    pub(super) names: Vec<String>,
    /// Delete a backup even if a restored cluster reads its tiered topics from it
    #[arg(long)]
    pub(super) force: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup adopt`.
#[derive(Debug, Args)]
pub struct AdoptArgs {
    /// Id of the old cluster, as `backup list` shows it
    #[arg(allow_hyphen_values = true)]
    pub(super) cluster: String,
    /// Do not prompt for confirmation
    #[arg(long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup take-over`.
#[derive(Debug, Args)]
pub struct TakeOverArgs {
    /// Do not ask for confirmation; required if there is no terminal
    #[arg(short, long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup cleanup`.
#[derive(Debug, Args)]
pub struct CleanupArgs {
    /// Show what would be deleted, and change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Also search the partitions that have not changed since the last cleanup
    #[arg(long)]
    pub(super) full: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}

/// Arguments of `backup resume-retention`.
#[derive(Debug, Args)]
pub struct ResumeArgs {
    /// Show what retention would delete, and keep it paused
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) admin: AdminArgs,
}
