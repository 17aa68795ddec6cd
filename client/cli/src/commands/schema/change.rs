//! The commands that change a subject's settings, and delete its versions.

use clap::Args;
use serde_json::{Value, json};
use synod_schemas::api::{Compatibility, Config, Mode, Policy};

use super::{connect, parse_subject, subject_path};
use crate::access::admin_args::AdminArgs;
use crate::registry::{Api, RequestError, segment};
use crate::reports::SchemaSettings;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, print, print_table};
use crate::terminal::plan::{self, Exact};
use crate::terminal::prompt;

/// Arguments of `schema config`.
#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// Subject [default: the whole registry]
    #[arg(value_parser = parse_subject)]
    subject: Option<String>,
    /// Set the level: none, backward, forward or full; the last three also with -transitive
    #[arg(long, value_name = "LEVEL")]
    compatibility: Option<Compatibility>,
    /// Set the policy for JSON Schema: strict, or lenient to let optional properties come and go
    #[arg(long, value_name = "POLICY")]
    policy: Option<Policy>,
    /// Set whether schemas are normalized before they are compared and stored
    #[arg(long, value_name = "BOOL")]
    normalize: Option<bool>,
    /// Set the mode: readwrite, readonly or import
    #[arg(long, value_name = "MODE")]
    mode: Option<Mode>,
    /// Remove the own settings first, so that the defaults apply
    #[arg(long)]
    reset: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `schema delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Subject, such as orders-value
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Delete only this version
    #[arg(id = "number", value_name = "VERSION")]
    version: Option<u32>,
    /// Remove what is soft-deleted already, so that its records can no longer be decoded
    #[arg(long)]
    permanent: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn config(args: ConfigArgs) -> Result<(), Failure> {
    let api = connect(&args.admin).await?;
    let scope =
        args.subject.as_deref().map(|name| format!("/{}", segment(name))).unwrap_or_default();
    let [config_path, mode_path] = ["config", "mode"].map(|kind| format!("/{kind}{scope}"));
    // The mode READONLY would reject the other changes.
    let set_mode = async |is_due: bool| match args.mode.filter(|_| is_due) {
        Some(mode) => api.send::<Value>("PUT", &mode_path, &json!({"mode": mode})).await.map(drop),
        None => Ok(()),
    };
    if args.reset {
        remove(&api, &mode_path).await?;
    }
    set_mode(!args.mode.is_some_and(Mode::is_read_only)).await?;
    if args.reset {
        remove(&api, &config_path).await?;
    }
    let change = Config {
        compatibility_level: args.compatibility,
        compatibility_policy: args.policy,
        normalize: args.normalize,
    };
    if change != Config::default() {
        api.send::<Value>("PUT", &config_path, &change).await?;
    }
    set_mode(args.mode.is_some_and(Mode::is_read_only)).await?;
    let config: Config = api.read(&format!("{config_path}?defaultToGlobal=true")).await?;
    let mode: Value = api.read(&format!("{mode_path}?defaultToGlobal=true")).await?;
    let settings = SchemaSettings {
        subject: args.subject,
        compatibility: config.compatibility_level.unwrap_or_default().to_string(),
        policy: config.compatibility_policy.unwrap_or_default().to_string(),
        normalize: config.normalize.unwrap_or_default(),
        mode: mode["mode"].as_str().unwrap_or_default().into(),
    };
    args.admin.report(
        settings,
        |SchemaSettings { compatibility, policy, normalize, mode, .. }| {
            let row = [compatibility.clone(), policy.clone(), normalize.to_string(), mode.clone()];
            print_table(["COMPATIBILITY", "POLICY", "NORMALIZE", "MODE"], &[row])
        },
    )
}

async fn remove(api: &Api, path: &str) -> Result<(), RequestError> {
    match api.send::<Value>("DELETE", path, &Value::Null).await {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

pub(super) async fn delete(args: DeleteArgs) -> Result<(), Failure> {
    let api = connect(&args.admin).await?;
    let subject = &args.subject;
    let (path, name) = match args.version {
        Some(number) => (
            format!("{}/versions/{number}", subject_path(subject)),
            format!("version {number} of {subject}"),
        ),
        None => (subject_path(subject), format!("all versions of {subject}")),
    };
    if args.permanent {
        let consequence = format!(
            "This permanently deletes {name}. Records that use them may no longer be decoded."
        );
        prompt::confirm(args.yes, &consequence)?;
    } else if plan::is_shown(args.yes) {
        let make = async |_: Option<&_>| {
            let mut facts: Vec<u32> =
                api.read(&format!("{}/versions", subject_path(subject))).await?;
            facts.retain(|number| args.version.is_none_or(|chosen| chosen == *number));
            let consequence = format!(
                "This hides {} of {subject} from serializers: {facts:?}. Existing records can still \
                 be decoded.",
                counted(facts.len(), "version")
            );
            Ok(Exact { facts, consequence, conflict: "the subject's versions have changed" })
        };
        plan::agree(args.yes, make).await?;
    }
    let deleted: Value =
        api.send("DELETE", &format!("{path}?permanent={}", args.permanent), &Value::Null).await?;
    let versions = if deleted.is_array() { deleted } else { json!([deleted]) };
    let report = json!({"subject": subject, "versions": versions, "permanent": args.permanent});
    let how = if args.permanent { "permanently deleted" } else { "soft-deleted" };
    args.admin.show(&report, |_| print(&format!("{how} {name}\n")))
}
