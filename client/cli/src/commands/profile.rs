//! `synod profile …`

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::json;

use crate::access::profiles::Profiles;
use crate::access::settings::Settings;
use crate::terminal::output::{Failure, print, print_json, print_table, shown};

const EXAMPLES: &str = "\
Examples:
  synod profile set prod -b mq1.lan:9093 --tls-ca ca.pem \\
    --user alice --password-file pw
  synod topic list --profile prod
  synod profile use prod

Profiles are stored in ~/.config/synod/profiles.toml, or in the file named by
SYNOD_PROFILES. They contain only the paths of passwords and private keys.";

/// Arguments of `profile`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ProfileArgs {
    #[command(subcommand)]
    action: Action,
    /// Print JSON
    #[arg(short = 'J', long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a profile, or update the specified settings of an existing one
    #[command(after_help = "Only flags are stored; environment variables are not.")]
    Set {
        /// Profile name
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
        /// Comma-separated bootstrap brokers
        #[arg(short, long, alias = "bootstrap-server", value_name = "HOST:PORT")]
        #[arg(value_delimiter = ',')]
        brokers: Option<Vec<String>>,
        #[command(flatten)]
        settings: Box<Settings>,
    },
    /// List all profiles
    #[command(visible_alias = "ls")]
    List,
    /// Show a profile
    Show {
        /// Profile name [default: the active profile]
        name: Option<String>,
    },
    /// Set the default profile, for commands that specify no profile and no other brokers
    Use {
        /// Profile name
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Clear the default profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile
    Delete {
        /// Profile name
        name: String,
    },
}

#[derive(Serialize)]
struct Listed<'a> {
    name: &'a str,
    in_use: bool,
    #[serde(flatten)]
    settings: &'a Settings,
}

pub(crate) fn run(ProfileArgs { action, json }: ProfileArgs) -> Result<(), Failure> {
    let mut profiles = Profiles::load().map_err(Failure::Usage)?;
    let (outcome, name) = match action {
        Action::List => return list(&profiles, json),
        Action::Show { name } => return show(&profiles, name, json),
        Action::Set { name, brokers, mut settings } => {
            settings.brokers = brokers;
            let here = std::env::current_dir().map_err(Failure::failed)?;
            let old = profiles.all.remove(&name).unwrap_or_default();
            profiles.all.insert(name.clone(), settings.within(&here).over(old));
            ("saved", Some(name))
        }
        Action::Use { name, .. } => {
            name.as_ref().map(|it| profiles.settings(it)).transpose().map_err(Failure::Failed)?;
            profiles.used.clone_from(&name);
            ("using", name)
        }
        Action::Delete { name } => {
            profiles.settings(&name).map_err(Failure::Failed)?;
            profiles.all.remove(&name);
            profiles.used.take_if(|used| *used == name);
            ("deleted", Some(name))
        }
    };
    profiles.save().map_err(Failure::Failed)?;
    let file = profiles.path.display().to_string();
    match name {
        _ if json => print_json(&json!({ "name": name, "outcome": outcome, "file": file })),
        Some(name) => print(&format!("{outcome} profile {name} in {file}\n")),
        None => print("using no profile\n"),
    }
}

fn list(profiles: &Profiles, json: bool) -> Result<(), Failure> {
    let all: Vec<_> = profiles.all.iter().map(|(name, it)| listed(profiles, name, it)).collect();
    if json {
        return print_json(&all);
    }
    let row = |&Listed { name, in_use, settings }: &Listed<'_>| {
        let yes = |is: bool| shown(is.then_some("yes"));
        let brokers = shown(settings.brokers.as_ref().map(|brokers| brokers.join(",")));
        let tls = yes(settings.wants_tls() == Some(true));
        [name.to_owned(), yes(in_use), brokers, tls, shown(settings.user.as_ref())]
    };
    let rows: Vec<_> = all.iter().map(row).collect();
    print_table(["PROFILE", "IN-USE", "BROKERS", "TLS", "USER"], &rows)
}

fn show(profiles: &Profiles, name: Option<String>, json: bool) -> Result<(), Failure> {
    let name = name.or_else(|| profiles.used.clone());
    let name =
        name.ok_or_else(|| Failure::usage("no profile is in use: specify a profile name"))?;
    let settings = profiles.settings(&name).map_err(Failure::Failed)?;
    match json {
        true => print_json(&listed(profiles, &name, &settings)),
        false => print(&toml::to_string(&settings).map_err(Failure::failed)?),
    }
}

fn listed<'a>(profiles: &Profiles, name: &'a str, settings: &'a Settings) -> Listed<'a> {
    Listed { name, in_use: profiles.used.as_deref() == Some(name), settings }
}
