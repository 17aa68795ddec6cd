//! A command's connection and credential settings, from flags, environment variables, profiles and
//! Kafka properties files.

pub(crate) mod admin_args;
pub(crate) mod connect;
pub(crate) mod http;
mod oauth;
pub(crate) mod profiles;
mod properties;
pub(crate) mod settings;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use connect::{BROKERS, Connect, with_port};
use profiles::Profiles;
use settings::{Settings, Source, variable};
use synod_client::{ClientConfig, Cluster, Error};

use crate::terminal::output::{Failure, LAST_DENIAL, complain};

/// Options for a cluster with TLS or SASL. They go with [`Connect`], and are flattened before it.
#[derive(Debug, Clone, Default, Args)]
pub struct Access {
    /// Use the brokers and credentials of this profile; see synod profile [env: SYNOD_PROFILE]
    #[arg(long, value_name = "NAME", help_heading = "Security")]
    profile: Option<String>,
    /// Read connection settings from a Kafka or kcat properties file [env: SYNOD_CLIENT_CONFIG]
    #[arg(long, value_name = "FILE", help_heading = "Security")]
    command_config: Option<PathBuf>,
    #[command(flatten)]
    flags: Box<Settings>,
    #[command(flatten)]
    brokers: BrokersFrom,
    /// Whether nobody may be asked for a password.
    #[arg(skip)]
    pub(crate) is_unattended: bool,
    /// A pipe can be read only once, and a person is asked only once.
    #[arg(skip)]
    found: Arc<OnceLock<Result<ClientConfig, Error>>>,
}

impl Access {
    /// Settings of a client that reaches the cluster. Only the first call works them out.
    ///
    /// # Errors
    /// [`Error::Config`] when a file cannot be read, or settings do not go together.
    pub fn client_config(&self, connect: &Connect) -> Result<ClientConfig, Error> {
        let find = || {
            let settings = self.settings(&connect.brokers)?;
            let brokers = settings.brokers.as_ref().unwrap_or(&connect.brokers).clone();
            let mut config = Connect { brokers, timeout: connect.timeout }.client_config();
            config.tls = settings.load_tls()?;
            config.sasl = settings.load_sasl(!self.is_unattended)?;
            config.last_denial = LAST_DENIAL.clone();
            Ok::<_, String>(config)
        };
        self.found.get_or_init(|| find().map_err(Error::config)).clone()
    }

    /// For addresses that another option than `--brokers` names.
    pub(crate) fn with_named_brokers(&self) -> Access {
        Access { brokers: BrokersFrom(Some(ValueSource::CommandLine)), ..self.clone() }
    }

    /// Finds the cluster.
    pub(crate) async fn cluster(&self, connect: &Connect) -> Result<Cluster, Failure> {
        Ok(Cluster::connect(self.client_config(connect)?).await?)
    }

    /// Flags, the files that they name, variables, the files that they name: the first one counts.
    fn settings(&self, brokers: &[String]) -> Result<Settings, String> {
        let source = self.brokers.0.unwrap_or(ValueSource::CommandLine);
        let brokers = |from| (source == from).then(|| brokers.to_vec());
        let flags = Settings { brokers: brokers(ValueSource::CommandLine), ..*self.flags.clone() };
        let variables =
            Settings { brokers: brokers(ValueSource::EnvVariable), ..Settings::of_variables()? };
        let path = self.command_config.as_deref();
        if let Some(files) = files(path, self.profile.clone())? {
            self.check_brokers(path, &files, [&flags, &variables])?;
            return Ok(flags.over(files).over(variables));
        }
        let given = flags.over(variables);
        let path = variable::<PathBuf>("SYNOD_CLIENT_CONFIG")?;
        if let Some(files) = files(path.as_deref(), variable("SYNOD_PROFILE")?)? {
            self.check_brokers(path.as_deref(), &files, [&given])?;
            return Ok(given.over(files));
        }
        // A profile that nobody has named does not carry its password to another cluster.
        let in_use = Profiles::in_use()?.filter(|profile| {
            let Some(own) = &profile.brokers else { return true };
            let is_own = |it: &String| own.iter().any(|own| with_port(own) == with_port(it));
            given.brokers.iter().flatten().all(is_own)
        });
        Ok(given.over(in_use.unwrap_or_default()))
    }

    /// A properties file must not lead to the default broker unnoticed.
    fn check_brokers<const N: usize>(
        &self,
        path: Option<&Path>,
        files: &Settings,
        others: [&Settings; N],
    ) -> Result<(), String> {
        let is_default = others.iter().chain([&files]).all(|it| it.brokers.is_none());
        let Some(path) = path.filter(|_| is_default).map(Path::display) else { return Ok(()) };
        if *files == Settings::default() {
            return Err(format!(
                "{path} has neither bootstrap.servers nor security.protocol; add them, or pass \
                 --brokers"
            ));
        }
        if !self.is_unattended {
            complain(&format!("warning: {path} has no bootstrap.servers; using {BROKERS}"));
        }
        Ok(())
    }
}

/// The configuration of a client that reaches `brokers` with the credentials in a properties file.
/// Paths in the file are relative to it.
///
/// # Errors
/// The file is unusable, or names other brokers: its password must not be sent to these.
pub fn config_from_file(path: &Path, brokers: &[String]) -> Result<ClientConfig, String> {
    let settings = files(Some(path), None)?.unwrap_or_default();
    let settings = settings.within(path.parent().unwrap_or(Path::new("")));
    let is_foreign = |broker: &&String| {
        settings.brokers.as_ref().is_some_and(|own| !own.iter().any(|it| with_port(it) == **broker))
    };
    if let Some(broker) = brokers.iter().find(is_foreign) {
        return Err(format!("the bootstrap.servers in {} do not include {broker}", path.display()));
    }
    let in_file = |reason| format!("{}: {reason}", path.display());
    let mut config = ClientConfig::new(brokers);
    config.tls = settings.load_tls().map_err(in_file)?;
    config.sasl = settings.load_sasl(false).map_err(in_file)?;
    Ok(config)
}

/// What a file of properties and a profile say, if either is named.
fn files(path: Option<&Path>, profile: Option<String>) -> Result<Option<Settings>, String> {
    let properties = path.map(|path| {
        let file = Source::File(path.into());
        properties::settings(&file.read()?).map_err(|reason| format!("{file}: {reason}"))
    });
    let profile = profile.map(|name| Profiles::load()?.settings(&name));
    Ok(properties.transpose()?.into_iter().chain(profile.transpose()?).reduce(Settings::over))
}

/// Where the brokers of [`Connect`] come from, which it cannot tell itself.
#[derive(Debug, Clone, Default)]
struct BrokersFrom(Option<ValueSource>);

impl FromArgMatches for BrokersFrom {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.value_source("brokers")))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|new| *self = new)
    }
}

impl Args for BrokersFrom {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_properties_file_is_an_error_unless_brokers_are_given() {
        let settings = |from| {
            let (command_config, brokers) = (Some("/dev/null".into()), BrokersFrom(Some(from)));
            Access { command_config, brokers, ..Access::default() }.settings(&["a:1".into()])
        };
        let error = settings(ValueSource::DefaultValue).unwrap_err();
        assert!(error.starts_with("/dev/null has neither bootstrap.servers"), "{error}");
        for from in [ValueSource::CommandLine, ValueSource::EnvVariable] {
            assert_eq!(settings(from).unwrap().brokers, Some(vec!["a:1".into()]));
        }
    }
}
