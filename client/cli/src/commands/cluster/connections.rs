//! `synod cluster connections`

use std::cmp::Reverse;
use std::net::IpAddr;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::Deserialize;
use serde_json::json;
use synod_client::Error;
use synod_client::admin::Admin;
use synod_wire::messages::operate_cluster::OperateClusterRequest;
use synod_wire::{ApiKey, ErrorCode};

use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::inspection::each_broker;
use crate::reports::{Connection, Connections};
use crate::terminal::amounts::{bytes, duration};
use crate::terminal::output::{Failure, print_table, publish, shown};

/// Arguments of `cluster connections`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod cluster connections --sort received --limit 10
  synod cluster connections --principal alice --idle 300

RECEIVED and SENT are counted at the broker. The command needs Describe on the
cluster. A broker that is down or too old is skipped with a note.")]
pub struct ConnectionsArgs {
    /// List only the connections to this broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// List only the connections to this listener
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,
    /// List only the connections from this IP address
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// List only the connections of this user, given as alice or User:alice
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    /// List only the connections whose client id contains this text
    #[arg(long, value_name = "TEXT")]
    client_id: Option<String>,
    /// List only the connections whose client software contains this text
    #[arg(long, value_name = "TEXT")]
    software: Option<String>,
    /// List only the connections without a request for at least this long
    #[arg(long, value_name = "SECONDS", value_parser = parse_timeout)]
    idle: Option<Duration>,
    /// Sort by this column; times, counts and sizes are sorted largest first
    #[arg(long, value_name = "COLUMN", value_enum, default_value = "broker")]
    sort: Column,
    /// List at most this many connections
    #[arg(short = 'n', long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Column {
    Broker,
    Address,
    Principal,
    ClientId,
    Software,
    Age,
    Idle,
    Requests,
    Received,
    Sent,
}

#[derive(Deserialize)]
struct Page {
    connections: Vec<Connection>,
    next: Option<u64>,
}

pub(crate) async fn run(args: ConnectionsArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let (lists, skipped) =
        each_broker::query(&admin, args.broker, async |id| list(&admin, id).await).await?;
    let all = lists.into_iter().flat_map(|(_, list)| list);
    let mut connections: Vec<_> = all.filter(|it| args.selects(it)).collect();
    sort(&mut connections, args.sort);
    connections.truncate(args.limit.unwrap_or(usize::MAX));
    let listing = Connections { connections, skipped };
    args.admin.show(&listing, print_listing)?;
    each_broker::report(&listing.skipped);
    publish(listing);
    Ok(())
}

/// Reads all pages of one broker's connections.
async fn list(admin: &Admin, broker: i32) -> Result<Vec<Connection>, Error> {
    let connection = admin.cluster().broker(broker).await?;
    let unsupported = || Error::Unsupported {
        address: connection.address().into(),
        api: ApiKey::OPERATE_CLUSTER.name(),
    };
    let (mut all, mut next) = (Vec::new(), Some(0));
    while let Some(first) = next {
        let operation = json!({ "list_connections": { "first": first } }).to_string().into();
        let response = connection.send(&OperateClusterRequest { operation, dry_run: true }).await?;
        if response.error_code == ErrorCode::INVALID_REQUEST {
            return Err(unsupported());
        }
        Error::check(response.error_code, || "cluster".into(), response.error_message.as_deref())?;
        let page: Page = serde_json::from_slice(&response.outlook).map_err(|_| unsupported())?;
        all.extend(page.connections.into_iter().map(|it| Connection { broker, ..it }));
        next = page.next.filter(|next| *next > first);
    }
    Ok(all)
}

impl ConnectionsArgs {
    fn selects(&self, it: &Connection) -> bool {
        let contains = |text: &Option<String>, part: &Option<String>| {
            part.as_ref().is_none_or(|part| text.as_ref().is_some_and(|text| text.contains(part)))
        };
        let is_principal = |name: &String| {
            it.principal.as_ref().is_some_and(|it| it == name || *it == format!("User:{name}"))
        };
        self.listener.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&it.listener))
            && self.address.is_none_or(|ip| ip.to_canonical() == it.address.ip())
            && self.principal.as_ref().is_none_or(is_principal)
            && contains(&it.client_id, &self.client_id)
            && contains(&it.software, &self.software)
            && self.idle.is_none_or(|least| Duration::from_millis(it.idle_ms) >= least)
    }
}

fn sort(all: &mut [Connection], column: Column) {
    match column {
        Column::Broker => all.sort_by_key(|it| it.broker),
        Column::Address => all.sort_by_key(|it| it.address),
        Column::Principal => all.sort_by(|a, b| a.principal.cmp(&b.principal)),
        Column::ClientId => all.sort_by(|a, b| a.client_id.cmp(&b.client_id)),
        Column::Software => all.sort_by(|a, b| a.software.cmp(&b.software)),
        Column::Age => all.sort_by_key(|it| Reverse(it.age_ms)),
        Column::Idle => all.sort_by_key(|it| Reverse(it.idle_ms)),
        Column::Requests => all.sort_by_key(|it| Reverse(it.requests)),
        Column::Received => all.sort_by_key(|it| Reverse(it.received_bytes)),
        Column::Sent => all.sort_by_key(|it| Reverse(it.sent_bytes)),
    }
}

fn print_listing(listing: &Connections) -> Result<(), Failure> {
    let text = |text: &Option<String>| shown(text.as_ref().filter(|it| !it.is_empty()));
    let row = |it: &Connection| {
        [
            it.broker.to_string(),
            it.listener.clone(),
            if it.tls { "yes" } else { "no" }.into(),
            it.address.to_string(),
            text(&it.principal),
            text(&it.client_id),
            text(&it.software),
            duration(it.age_ms),
            duration(it.idle_ms),
            it.requests.to_string(),
            bytes(Some(it.received_bytes)),
            bytes(Some(it.sent_bytes)),
        ]
    };
    let heading = [
        "BROKER",
        "LISTENER",
        "TLS",
        "ADDRESS",
        "PRINCIPAL",
        "CLIENT-ID",
        "SOFTWARE",
        "AGE",
        "IDLE",
        "REQUESTS",
        "RECEIVED",
        "SENT",
    ];
    print_table(heading, &listing.connections.iter().map(row).collect::<Vec<_>>())
}
