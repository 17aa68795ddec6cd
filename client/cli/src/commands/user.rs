//! `synod user …`

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;
use synod_client::admin::{Admin, ConfigResource, User};
use synod_client::security::{random, scram};
use synod_wire::ErrorCode;
use synod_wire::security::{Escaped, ScramCredential, ScramMechanism};

use crate::access::admin_args::AdminArgs;
use crate::access::settings::{Source, secret};
use crate::files::atomic_file::replace_file;
use crate::files::owner::create_files_as_broker;
use crate::reports::{Credential, ListedUser};
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, complain, print, print_table};
use crate::terminal::{embedded, prompt};

/// The file in a data directory from which a broker takes users when it starts.
const NEW_USERS: &str = "new-users";

const DENIED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;

const EXAMPLES: &str = "\
Examples:
  # Create the first user before the broker starts.
  synod user create admin --data-dir /var/lib/synod
  # Prompt for both passwords.
  synod user create alice --user admin --tls
  synod user create bob --new-password-file bob.txt --profile prod";

/// What to do with users.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum UserCommand {
    /// Create a user, or change a user's password
    Create(CreateArgs),
    /// List the users that have a password
    #[command(visible_alias = "ls")]
    List(AdminArgs),
    /// Delete users and their access keys; their ACLs and quotas are kept
    Delete(DeleteArgs),
}

/// Arguments of `user create`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CreateArgs {
    /// User name; its principal in ACLs is User:NAME
    #[arg(value_parser = parse_name)]
    name: String,
    /// Read the new password from this file instead of standard input or a prompt
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    /// Number of SCRAM iterations, 4096 to 16384
    #[arg(long, value_name = "N", default_value = "4096",
        value_parser = clap::value_parser!(u16).range(4096..=16384))]
    iterations: u16,
    /// Succeed and keep the password if the user already exists
    #[arg(long, conflicts_with = "data_dir")]
    if_not_exists: bool,
    /// Replace the password of an existing user without asking, even on a terminal
    #[arg(short, long)]
    yes: bool,
    /// Write the user to this data directory for the broker's next startup, without connecting
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `user delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// User names
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Succeed if a user does not exist
    #[arg(long)]
    if_exists: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Create(args) => create(args).await,
        UserCommand::List(args) => list(args).await,
        UserCommand::Delete(args) => delete(args).await,
    }
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let name = &args.name;
    let password = new_password(&args).map_err(Failure::Usage)?;
    let (result, text) = if let Some(dir) = &args.data_dir {
        let failed = |error| Failure::failed(format!("{}: {error}", dir.join(NEW_USERS).display()));
        leave(dir, name, &password, args.iterations.into()).map_err(failed)?;
        let text =
            "will have this password from the broker's next startup, replacing any earlier one";
        (json!({ "name": name, "outcome": "pending" }), text)
    } else {
        let admin = args.admin.admin().await?;
        // `None`: this client may change users but not list them.
        let exists = match admin.users().await {
            Err(error) if args.if_not_exists || error.code() != Some(DENIED) => Err(error)?,
            users => users.ok().map(|users| users.iter().any(|user| user.name == *name)),
        };
        if exists == Some(true) && args.if_not_exists {
            (json!({ "name": name, "outcome": "exists" }), "already exists and keeps its password")
        } else {
            if exists == Some(true) {
                confirm(
                    &format!("user {name} already exists; this replaces its password"),
                    args.yes,
                )?;
            }
            admin.set_password(name, &password, args.iterations).await?;
            (json!({ "name": name, "outcome": "set", "replaced": exists }), "now has this password")
        }
    };
    args.admin.show(&result, |_| print(&format!("user {name} {text}\n")))
}

/// Warns, and on a terminal asks whether to go on.
fn confirm(warning: &str, is_agreed: bool) -> Result<(), Failure> {
    complain(&format!("warning: {warning}"));
    prompt::confirm_if_possible(is_agreed, "This cannot be undone.")
}

fn new_password(args: &CreateArgs) -> Result<String, String> {
    if let Some(path) = &args.new_password_file {
        return Source::File(path.clone()).secret();
    }
    if prompt::is_possible() {
        let password = prompt::secret(&format!("New password for {}", args.name))?;
        let is_same = prompt::secret("Repeat the password")? == password;
        return is_same.then_some(password).ok_or_else(|| "the passwords do not match".into());
    }
    let read = embedded::read_input(1 << 20).map_err(|it| it.to_string());
    read.and_then(|bytes| secret(&bytes))
        .map_err(|why| format!("invalid password on standard input: {why}"))
}

/// Adds a user to those that wait in a data directory, in place of one with the same name.
fn leave(dir: &Path, name: &str, password: &str, iterations: u32) -> io::Result<()> {
    dir.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    // Two commands at once must not lose a user.
    let lock = File::open(dir)?;
    lock.lock()?;
    let path = dir.join(NEW_USERS);
    let old = if path.try_exists()? { fs::read(&path)? } else { Vec::new() };
    let mut users: Vec<(String, ScramCredential)> =
        serde_json::Deserializer::from_slice(&old).into_iter().collect::<Result<_, _>>()?;
    users.retain(|(other, _)| other != name);
    for mechanism in ScramMechanism::ALL {
        let salt = random().map_err(io::Error::other)?;
        let salted = scram::salted(mechanism, password.as_bytes(), &salt, iterations);
        users.push((name.to_owned(), scram::credential(mechanism, &salted, &salt, iterations)));
    }
    let lines: String = users.iter().map(|user| format!("{}\n", json!(user))).collect();
    // On a thread of its own, so that the caller keeps its user id.
    std::thread::scope(|scope| {
        let writer = std::thread::Builder::new().spawn_scoped(scope, || {
            create_files_as_broker(dir);
            replace_file(&path, lines.as_bytes(), 0o600)
        })?;
        writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

async fn list(args: AdminArgs) -> Result<(), Failure> {
    let users = args.admin().await?.users().await?;
    let listed = users.iter().map(|user| {
        let each = user.iterations.iter();
        let each = each.map(|(it, &iterations)| Credential { iterations, mechanism: it.name() });
        ListedUser { credentials: each.collect(), name: user.name.clone() }
    });
    let row = |user: &User| {
        let names: Vec<_> = user.iterations.keys().map(|mechanism| mechanism.name()).collect();
        [user.name.clone(), names.join(",")]
    };
    let rows: Vec<_> = users.iter().map(row).collect();
    args.report(listed.collect::<Vec<_>>(), |_| print_table(["USER", "MECHANISMS"], &rows))
}

async fn delete(args: DeleteArgs) -> Result<(), Failure> {
    let admin = &args.admin.admin().await?;
    if let Some(last) = last_deleted(admin, &args.names).await {
        let remedy =
            "to regain access, run synod user create NAME --data-dir DIR and restart that broker";
        confirm(&format!("this deletes the last {last} with a password; {remedy}"), args.yes)?;
    } else {
        let consequence = format!("This deletes the credentials of {}.", args.names.join(", "));
        prompt::confirm_on_terminal(args.yes, &consequence)?;
    }
    let delete = |name: String| async move {
        match admin.delete_user(&name).await {
            Err(error) if args.if_exists && error.code() == Some(ErrorCode::RESOURCE_NOT_FOUND) => {
                Ok(Outcome::Missing)
            }
            result => result.map(|()| Outcome::Deleted),
        }
    };
    for_each(args.admin.json, "user", &args.names, delete).await
}

/// The kind of user that no longer exists once these are deleted, as far as this client may know.
async fn last_deleted(admin: &Admin, names: &[String]) -> Option<&'static str> {
    let users = admin.users().await.ok()?;
    let (deleted, left): (Vec<_>, Vec<_>) = users.iter().partition(|it| names.contains(&it.name));
    let super_users = super_users(admin).await.unwrap_or_default();
    let is_super =
        |user: &&User| super_users.split(';').any(|it| it == format!("User:{}", user.name));
    if deleted.iter().any(is_super) && !left.iter().any(is_super) {
        return Some("super user");
    }
    (!deleted.is_empty() && left.is_empty()).then_some("user")
}

/// The setting `super.users` of the controller, which is alive if users can be deleted.
pub(crate) async fn super_users(admin: &Admin) -> Option<String> {
    let broker = ConfigResource::Broker(admin.describe_cluster().await.ok()?.controller?);
    let entries = admin.describe_config(&broker).await.ok()?;
    entries.into_iter().find(|entry| entry.name == "super.users")?.value
}

/// The name of a user, also where it is written as a principal.
pub(crate) fn parse_name(text: &str) -> Result<String, &'static str> {
    let name = text.strip_prefix("User:").unwrap_or(text);
    let is_bad = name.is_empty() || name == "*" || name.contains(Escaped::is_needed);
    if is_bad {
        Err("expected one name that consists of visible characters")
    } else {
        Ok(name.to_owned())
    }
}
