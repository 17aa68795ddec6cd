//! `synod quota …`

use std::net::IpAddr;

use clap::{Args, Subcommand};
use synod_client::admin::{Admin, QuotaEntity};
use synod_wire::size::split_unit;

use crate::access::admin_args::AdminArgs;
use crate::arguments::principal;
use crate::reports::Quota;
use crate::terminal::output::{Failure, print_table};

pub(crate) const KEYS: [&str; 5] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

const EXAMPLES: &str = "\
Examples:
  synod quota set --for-user alice producer_byte_rate=10MB
  synod quota set --each-client consumer_byte_rate=20MiB
  synod quota set --each-ip connection_creation_rate=50
  synod quota delete --for-user alice producer_byte_rate

Quotas, per second and per broker:
  producer_byte_rate         bytes produced
  consumer_byte_rate         bytes consumed
  request_percentage         time spent on requests; 100 is one thread
  controller_mutation_rate   partitions created or deleted
  connection_creation_rate   new connections; the only quota for IP addresses";

/// What to do with quotas.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum QuotaCommand {
    /// Set quotas for a user, a client id, both, or an IP address
    Set(SetArgs),
    /// List all quotas, or those of the specified user, client id or IP address
    #[command(visible_alias = "ls")]
    List(Whose),
    /// Delete quotas
    Delete(DeleteArgs),
}

/// Arguments of `quota set`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SetArgs {
    /// Quotas to set
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_quota)]
    quotas: Vec<(&'static str, f64)>,
    #[command(flatten)]
    whose: Whose,
}

/// Arguments of `quota delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Quotas to delete [default: all]
    #[arg(value_name = "KEY", value_parser = parse_key)]
    keys: Vec<&'static str>,
    #[command(flatten)]
    whose: Whose,
}

/// Whom quotas are for, and in which cluster.
#[derive(Debug, Args)]
pub struct Whose {
    /// Select this user
    #[arg(long, value_name = "NAME", value_parser = super::user::parse_name)]
    for_user: Option<String>,
    /// Select the default for users without their own quota
    #[arg(long, conflicts_with = "for_user")]
    each_user: bool,
    /// Select this client id
    #[arg(long, value_name = "ID")]
    for_client: Option<String>,
    /// Select the default for client ids without their own quota
    #[arg(long, conflicts_with = "for_client")]
    each_client: bool,
    /// Select this IP address
    #[arg(long, value_name = "ADDRESS", value_parser = parse_ip)]
    for_ip: Option<String>,
    /// Select the default for IP addresses without their own quota
    #[arg(long, conflicts_with = "for_ip")]
    each_ip: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(command: QuotaCommand) -> Result<(), Failure> {
    let (quotas, whose) = match command {
        QuotaCommand::Set(mut args) => {
            let quotas = args.quotas()?;
            let changes: Vec<_> = quotas.iter().map(|it| (&*it.key, Some(it.value))).collect();
            args.whose.admin.admin().await?.alter_quotas(&args.whose.entity()?, &changes).await?;
            (quotas, args.whose)
        }
        QuotaCommand::List(mut whose) => {
            let mut quotas = all(&whose.admin.admin().await?).await?;
            whose.respell(&quotas);
            let named = whose.entity().unwrap_or_default();
            quotas.retain(|it| named.parts().all(|part| it.entity.parts().any(|own| own == part)));
            (quotas, whose)
        }
        QuotaCommand::Delete(DeleteArgs { keys, mut whose }) => {
            // A usage error needs no broker.
            whose.entity()?;
            let admin = whose.admin.admin().await?;
            let mut quotas = all(&admin).await?;
            whose.respell(&quotas);
            let entity = whose.entity()?;
            quotas
                .retain(|it| it.entity == entity && (keys.is_empty() || keys.contains(&&*it.key)));
            if quotas.is_empty() {
                return Err(Failure::failed(format!("there is no such quota for {entity}")));
            }
            let changes: Vec<_> = quotas.iter().map(|it| (it.key.as_str(), None)).collect();
            admin.alter_quotas(&entity, &changes).await?;
            (quotas, whose)
        }
    };
    let row = |it: &Quota| [it.entity.to_string(), it.key.clone(), it.value.to_string()];
    let rows: Vec<_> = quotas.iter().map(row).collect();
    whose.admin.report(quotas, |_| print_table(["FOR", "QUOTA", "VALUE"], &rows))
}

async fn all(admin: &Admin) -> Result<Vec<Quota>, Failure> {
    let all = admin.quotas().await?.into_iter().flat_map(|(entity, values)| {
        values.into_iter().map(move |(key, value)| Quota { entity: entity.clone(), key, value })
    });
    Ok(all.collect())
}

impl SetArgs {
    pub(crate) fn quotas(&mut self) -> Result<Vec<Quota>, Failure> {
        self.whose.for_user = self.whose.for_user.as_deref().map(principal::to_store);
        let entity = self.whose.entity()?;
        Ok(self
            .quotas
            .iter()
            .map(|&(key, value)| Quota { entity: entity.clone(), key: key.into(), value })
            .collect())
    }
}

impl Whose {
    /// Spells the user as it is to be found among these quotas.
    fn respell(&mut self, quotas: &[Quota]) {
        let user = ("user", self.for_user.as_deref());
        let exists = quotas.iter().any(|quota| quota.entity.parts().any(|part| part == user));
        self.for_user = user.1.map(|name| principal::to_find(name, exists));
    }

    fn entity(&self) -> Result<QuotaEntity, Failure> {
        let mut entity = QuotaEntity::default();
        if self.each_user || self.for_user.is_some() {
            entity = entity.user(self.for_user.as_deref());
        }
        if self.each_client || self.for_client.is_some() {
            entity = entity.client_id(self.for_client.as_deref());
        }
        if self.each_ip || self.for_ip.is_some() {
            entity = entity.ip(self.for_ip.as_deref());
        }
        let nobody =
            "specify --for-user, --for-client, --for-ip, --each-user, --each-client or --each-ip";
        if entity == QuotaEntity::default() { Err(Failure::usage(nobody)) } else { Ok(entity) }
    }
}

/// As it is typed: brokers find a quota by its text.
fn parse_ip(text: &str) -> Result<String, &'static str> {
    text.parse::<IpAddr>().map(|_| text.to_owned()).map_err(|_| "expected one IP address")
}

fn parse_key(text: &str) -> Result<&'static str, String> {
    let key = KEYS.into_iter().find(|key| *key == text.trim().replace(['-', '.'], "_"));
    key.ok_or_else(|| format!("valid quotas are {}", KEYS.join(", ")))
}

fn parse_quota(text: &str) -> Result<(&'static str, f64), String> {
    let (key, value) =
        text.split_once('=').ok_or("expected NAME=VALUE, such as producer_byte_rate=10MB")?;
    let (key, value) = (parse_key(key)?, value.to_lowercase());
    let (value, is_bytes) = (value.trim().trim_end_matches("/s"), key.ends_with("byte_rate"));
    let (number, size) = if is_bytes { split_unit(value) } else { (value.trim().to_owned(), 1) };
    let value = number.parse().map(|number: f64| number * size as f64);
    match value.map(|value| if is_bytes { value.round() } else { value }) {
        Ok(..=0.0) => {
            Err("a quota must be greater than 0; to block a client, use synod acl deny".into())
        }
        Ok(value) if value.is_finite() => Ok((key, value)),
        _ => Err("expected a number; byte rates may end in kB, MB, GB, KiB, MiB or GiB".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_accepts_byte_units_and_must_be_positive() {
        assert_eq!(parse_quota("producer-byte-rate = 1.5 MB/s"), Ok((KEYS[0], 1.5e6)));
        assert_eq!(parse_quota("consumer_byte_rate=2KiB"), Ok((KEYS[1], 2048.0)));
        assert_eq!(parse_quota("request_percentage=0.5"), Ok((KEYS[2], 0.5)));
        for bad in ["", "0", "-1", "nan", "inf", "1,5", "1MB"] {
            parse_quota(&format!("request_percentage={bad}")).unwrap_err();
        }
    }
}
