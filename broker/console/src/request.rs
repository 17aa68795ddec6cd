//! A request as handlers see it: its parameters, its user, and links relative to it.

use std::net::IpAddr;
use std::rc::Rc;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use synod_cli::{CommandError, CommandLine, CommandOutput, Effect};
use synod_client::admin::Admin;
use synod_client::cluster::Topic;
use synod_client::{ClientConfig, Cluster};

use crate::app::App;
use crate::response::Problem;
use crate::sessions::{Client, Purpose, User};
use crate::settings::Settings;
use crate::ui::LIVE;

/// Most parameters of a query or a form.
const PARAMETERS: usize = 4096;

/// The characters that a URL cannot have in a parameter.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Named values from a path, a query or a form, in their order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Params(pub(crate) Vec<(String, String)>);

impl Params {
    /// Parses `application/x-www-form-urlencoded`.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, Problem> {
        let mut pairs = Vec::new();
        for pair in synod_http::form::pairs(text) {
            if pairs.len() == PARAMETERS {
                return Err(Problem::bad_request(format!("more than {PARAMETERS} parameters")));
            }
            pairs.push(pair.map_err(|_| Problem::bad_request("a parameter is not valid UTF-8"))?);
        }
        Ok(Self(pairs))
    }

    /// The first value of this name, even if it is empty.
    pub(crate) fn raw(&self, name: &str) -> Option<&str> {
        self.iter().find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    /// The first value of this name. An empty one, as from a blank form field, counts as absent.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn required(&self, name: &str) -> Result<&str, Problem> {
        self.get(name).ok_or_else(|| Problem::bad_request(format!("'{name}' is required")))
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        let invalid = |text| Problem::bad_request(format!("'{text}' is not valid for '{name}'"));
        self.get(name).map(|text| text.trim().parse().map_err(|_| invalid(text))).transpose()
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.raw(name).is_some_and(|value| !["false", "0"].contains(&value))
    }

    pub(crate) fn all(&self, name: &str) -> Vec<&str> {
        self.iter().filter(|(key, _)| *key == name).map(|(_, value)| value).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// The text as one segment of a path, or as a parameter.
pub(crate) fn encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// A relative link to a page. Parameters with an empty value are left out.
pub(crate) fn link(page: &str, params: &[(&str, &str)]) -> String {
    let mut link = page.to_owned();
    for (index, (name, value)) in params.iter().filter(|(_, value)| !value.is_empty()).enumerate() {
        link.push(if index == 0 { '?' } else { '&' });
        link.push_str(&format!("{}={}", encoded(name), encoded(value)));
    }
    link
}

/// A request that has passed the guards. Clones are cheap.
#[derive(Clone)]
pub(crate) struct Request(pub(crate) Rc<Context>);

/// Everything on which a request's permissions depend: the user, their groups and their address.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Viewer(Option<User>, IpAddr);

pub(crate) struct Context {
    pub(crate) app: Rc<App>,
    pub(crate) head: Parts,
    pub(crate) peer: IpAddr,
    pub(crate) query: Params,
    pub(crate) params: Params,
    pub(crate) body: Bytes,
    /// Absent until the user has logged in.
    pub(crate) client: Option<Rc<Client>>,
}

impl Context {
    pub(crate) fn new(app: Rc<App>, head: Parts, peer: IpAddr) -> Self {
        let (query, params, body) = Default::default();
        Self { app, head, peer, query, params, body, client: None }
    }
}

impl Request {
    pub(crate) fn app(&self) -> &App {
        &self.0.app
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.0.app.settings
    }

    pub(crate) fn method(&self) -> &str {
        self.0.head.method.as_str()
    }

    /// The path, still percent-encoded.
    pub(crate) fn path(&self) -> &str {
        self.0.head.uri.path()
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.0.head.headers.get(name)?.to_str().ok()
    }

    /// The parameters of the path, then the fields of a form, then the query.
    pub(crate) fn params(&self) -> &Params {
        &self.0.params
    }

    pub(crate) fn query(&self) -> &Params {
        &self.0.query
    }

    pub(crate) fn body(&self) -> &Bytes {
        &self.0.body
    }

    pub(crate) fn wants_events(&self) -> bool {
        self.header("accept").is_some_and(|types| types.contains("text/event-stream"))
    }

    /// Where a stream of events resumes. A script that opens a new stream cannot set the header.
    pub(crate) fn last_event_id(&self) -> Option<&str> {
        self.header("last-event-id").or_else(|| self.query().get("last_event_id"))
    }

    /// A link to this page with some parameters changed. An empty value removes one.
    pub(crate) fn link_with(&self, changes: &[(&str, &str)]) -> String {
        let is_kept = |name| {
            !["notice", LIVE].contains(&name) && changes.iter().all(|change| change.0 != name)
        };
        let kept = self.query().iter().filter(|(name, _)| is_kept(*name));
        let page = self.path().rsplit('/').next().filter(|page| !page.is_empty());
        link(page.unwrap_or("./"), &kept.chain(changes.iter().copied()).collect::<Vec<_>>())
    }

    /// The relative link to `/console/`. It is empty except on the error page of a deeper path.
    pub(crate) fn root(&self) -> String {
        match self.path().strip_prefix("/console/") {
            Some(rest) => "../".repeat(rest.matches('/').count()),
            None => "console/".into(),
        }
    }

    pub(crate) fn client(&self) -> Result<&Rc<Client>, Problem> {
        self.0.client.as_ref().ok_or_else(|| Problem::new(401, "log in first"))
    }

    pub(crate) fn user(&self) -> Option<&User> {
        self.0.client.as_ref()?.user.as_ref()
    }

    /// Adds the missing permission to an authorization error.
    pub(crate) fn explain(&self, problem: Problem) -> Problem {
        let Some(client) = &self.0.client else { return problem };
        Problem { message: client.config.last_denial.explain(&problem.message), ..problem }
    }

    /// The key of anything that is kept from this request for a later one.
    pub(crate) fn viewer(&self) -> Viewer {
        Viewer(self.user().cloned(), self.0.peer)
    }

    /// The user's settings, for connections that the handler does not share.
    pub(crate) fn client_config(&self) -> ClientConfig {
        self.0.client.as_ref().map_or(&self.settings().client, |client| &client.config).clone()
    }

    /// The connections that the user's requests share.
    pub(crate) async fn cluster(&self) -> Result<Cluster, Problem> {
        Ok(self.client()?.cluster().await?)
    }

    /// The cached metadata of a topic, unless it is outdated. That does not show that the user may
    /// still describe the topic, so the caller must go on to read or write it.
    pub(crate) fn cached_topic(&self, cluster: &Cluster, name: &str) -> Option<Arc<Topic>> {
        cluster.metadata().topic(name).filter(|it| (self.settings().is_current.0)(it)).cloned()
    }

    pub(crate) async fn admin(&self) -> Result<Admin, Problem> {
        Ok(Admin::new(self.cluster().await?))
    }

    /// Connections on which no page waits.
    pub(crate) async fn background_admin(&self) -> Result<Admin, Problem> {
        Ok(Admin::new(self.client()?.cluster_for(Purpose::Background).await?))
    }

    /// The command for a terminal. It names this broker, since the reader's default may be another
    /// cluster.
    pub(crate) fn shown(&self, command: &CommandLine) -> String {
        let host = self.header("host").and_then(|it| it.parse::<Authority>().ok());
        let host = host.as_ref().map_or("", Authority::host).replace("localhost", "127.0.0.1");
        let config = self.client_config();
        let login = config.sasl.as_ref().map(|it| it.user_and_password());
        let tokens = self.settings().tokens.as_ref().filter(|_| login == Some(None));
        let advertised = tokens.map_or(&self.settings().advertised, |it| &it.advertised);
        let is_near =
            |it: &&String| it.replace("localhost", "127.0.0.1").starts_with(&format!("{host}:"));
        let address = advertised.iter().find(is_near).or(advertised.first()).cloned();
        let address = address.unwrap_or_else(|| config.brokers.join(","));
        let address = if address.starts_with(':') { host + &address } else { address };
        let mut command = command.clone().option("brokers", address);
        if config.tls.is_some() {
            command = command.flag("tls");
        }
        match login {
            Some(Some((user, _))) => command.option("user", user),
            Some(None) => command.option("token-file", "TOKEN_FILE"),
            None => command,
        }
        .to_string()
    }

    /// Runs a command as the user.
    pub(crate) async fn run(&self, command: &CommandLine) -> Result<CommandOutput, Problem> {
        Ok(self.execute(command).await??)
    }

    /// As [`Request::run`], but the inner error still has the command's partial output.
    pub(crate) async fn execute(
        &self,
        command: &CommandLine,
    ) -> Result<Result<CommandOutput, CommandError>, Problem> {
        if command.effect() != Effect::Read {
            self.settings().check_writable()?;
        }
        let purpose = match command.name().strip_prefix("cluster ") {
            None | Some("brokers" | "connections" | "health" | "info" | "paxos") => {
                Purpose::General
            }
            Some(_) => Purpose::Controller,
        };
        Ok(command.run(&Admin::new(self.client()?.cluster_for(purpose).await?)).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_parameters_round_trip_any_text() {
        let text = "../a b+c&d=%2F#?\"<é>\n";
        let link = link("group", &[("none", ""), ("id", text)]);
        let query = link.strip_prefix("group?").expect("a query");
        assert_eq!(Params::parse(query.as_bytes()).expect("valid").0, [("id".into(), text.into())]);
    }

    #[test]
    fn malformed_parameters_are_rejected() {
        assert_eq!(Params::parse(b"a=%ff").expect_err("not UTF-8").status, 400);
        assert!(Params::parse("a&".repeat(PARAMETERS + 1).as_bytes()).is_err());
        let params = Params::parse(b"n=1e3&blank=&a+b=c+d").expect("valid");
        assert!(params.number::<i32>("n").is_err() && params.required("blank").is_err());
        assert_eq!(params.get("a b"), Some("c d"));
    }
}
