//! The arguments of `synod doctor`, and how it reaches the brokers' HTTP ports.

use clap::Args;
use synod_client::ClientConfig;
use synod_client::admin::RegisteredBroker;

use crate::access::admin_args::AdminArgs;
use crate::access::http::Http;
use crate::access::settings::{Source, trusting};

/// Where brokers serve HTTP unless they are told otherwise.
pub(super) const USUAL_HTTP_PORT: u16 = 9644;

/// Arguments of `doctor`.
#[derive(Debug, Args)]
#[command(after_help = "\
The exit code is 0 if no problem is found (there may be warnings) and 1
otherwise. A check that cannot run, such as the clock check when the HTTP port
is unreachable, is reported as unknown and is not an error.")]
pub struct DoctorArgs {
    /// HTTP port of the brokers, used to check state, version and clock [default: the port that
    /// each broker has registered, or 9644]
    #[arg(long, value_name = "PORT")]
    pub http_port: Option<u16>,
    /// File with the bearer token for the HTTP port; if the brokers use TLS, it is sent only over
    /// TLS
    #[arg(long, value_name = "FILE", env = "SYNOD_CLIENT_HTTP_TOKEN_FILE", hide_env_values = true)]
    http_token_file: Option<Source>,
    /// CA certificates (PEM) for the HTTP port, if they differ from --tls-ca
    #[arg(long = "http-ca", alias = "http-authority", value_name = "FILE")]
    http_authority: Option<Source>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

pub(super) fn http_of(args: &DoctorArgs, config: &ClientConfig) -> Result<Http, String> {
    let own = args.http_authority.as_ref().map(|it| trusting(Some(it))).transpose()?;
    let token = args.http_token_file.as_ref().map(Source::secret).transpose()?;
    Ok(Http { tls: own.or_else(|| config.tls.clone()), token, within: config.connect_timeout })
}

/// The port on which a broker has told the cluster that it serves HTTP.
pub(super) fn http_port(registered: &[RegisteredBroker], id: i32) -> Option<u16> {
    let http = registered.iter().find(|broker| broker.id == id)?.http.as_deref()?;
    http.rsplit_once(':')?.1.parse().ok()
}
