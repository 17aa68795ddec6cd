//! `synod acl …`

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use clap::{Args, Subcommand};
use synod_client::admin::Admin;
use synod_wire::security::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};

use crate::access::admin_args::AdminArgs;
use crate::arguments::{complete, principal};
use crate::terminal::output::{Failure, print_table};
use crate::terminal::prompt;

const EXAMPLES: &str = "\
Examples:
  synod acl allow alice --producer --topic orders
  synod acl allow bob --consumer --topic orders --group billing
  synod acl allow mailer --worker --queue emails
  synod acl allow CN=carol --operation read,describe --topic logs. --prefixed
  synod acl deny '*' --operation all --topic '*' --host 10.0.0.7
  synod acl list --topic orders
  synod acl delete bob --group billing";

/// What to do with access rules.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum AclCommand {
    /// Add ACLs that allow operations
    Allow(AddArgs),
    /// Add ACLs that deny operations; they take precedence over ACLs that allow them
    Deny(AddArgs),
    /// List all ACLs, or those that apply to the filters, including wildcard and prefixed ACLs
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Delete the ACLs that match the filters exactly
    Delete(DeleteArgs),
}

/// Arguments of `acl allow` and `acl deny`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct AddArgs {
    #[command(flatten)]
    named: Named,
    /// Use a producer's operations: write, describe and create topics, and write with transactional
    /// ids
    #[arg(long, requires = "topic")]
    producer: bool,
    /// Use a consumer's operations: read and describe topics, and read groups
    #[arg(long, requires = "topic")]
    consumer: bool,
    /// Queue that a role applies to, with its topics; may be repeated
    #[arg(short, long, requires = "role", add = complete::groups())]
    queue: Vec<String>,
    #[command(flatten)]
    roles: Roles,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Debug, Args)]
#[group(id = "role", multiple = true, requires = "queue")]
struct Roles {
    /// Use the operations that send jobs to the queue
    #[arg(long)]
    sender: bool,
    /// Use the operations that receive and acknowledge the queue's jobs
    #[arg(long)]
    worker: bool,
    /// Use all operations on the queue: also create, change, redrive, purge and delete it
    #[arg(long)]
    operator: bool,
}

/// The topics of queues. A queue that is absent has the topic of its own name.
pub(crate) type QueueTopics = BTreeMap<String, Vec<String>>;

/// Arguments of `acl list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    named: Named,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `acl delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    named: Named,
    /// Match only ACLs with this permission
    #[arg(long, value_name = "allow|deny")]
    permission: Option<Permission>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Debug, Args)]
struct Named {
    /// Principal: alice or User:alice, Group:staff, CN=alice for a certificate, or '*' for all
    /// users
    #[arg(value_parser = parse_principal)]
    principal: Option<String>,
    /// Comma-separated operations: all, read, write, create, delete, alter, describe,
    /// describe-configs, alter-configs, cluster-action or idempotent-write
    #[arg(short, long, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// Topic name, or '*' for all topics; may be repeated
    #[arg(short, long, value_delimiter = ',', add = complete::topics())]
    topic: Vec<String>,
    /// Group id, or '*' for all groups; may be repeated
    #[arg(short, long, add = complete::groups())]
    group: Vec<String>,
    /// Transactional id, or '*' for all ids; may be repeated
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// Select the cluster resource
    #[arg(long)]
    cluster: bool,
    /// Treat the resource names as prefixes
    #[arg(long)]
    prefixed: bool,
    /// Apply only to clients at this IP address
    #[arg(long, value_name = "ADDRESS", value_parser = parse_host)]
    host: Option<String>,
}

pub(crate) async fn run(command: AclCommand) -> Result<(), Failure> {
    let (rules, args) = match command {
        AclCommand::Allow(args) => (args.add(Permission::Allow).await?, args.admin),
        AclCommand::Deny(args) => (args.add(Permission::Deny).await?, args.admin),
        AclCommand::Delete(mut args) => (args.delete().await?, args.admin),
        AclCommand::List(mut args) => {
            let mut rules = args.admin.admin().await?.acls().await?;
            args.named.respell(&rules);
            rules.retain(|rule| args.named.fits(rule, true));
            (rules, args.admin)
        }
    };
    let row = |it: &Acl| {
        let (permission, operation) = (it.permission.name(), it.operation.name());
        let (kind, pattern) = (it.resource_type.name(), it.pattern_type.name());
        [permission, &it.principal, operation, kind, &it.name, pattern, &it.host].map(str::to_owned)
    };
    let heading = ["PERMISSION", "PRINCIPAL", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];
    args.report(rules, |rules| print_table(heading, &rules.iter().map(row).collect::<Vec<_>>()))
}

impl AddArgs {
    async fn add(&self, permission: Permission) -> Result<Vec<Acl>, Failure> {
        let mut queues = QueueTopics::new();
        self.rules(permission, &queues).map_err(Failure::Usage)?;
        let admin = self.admin.admin().await?;
        self.find_queues(&admin, &mut queues).await?;
        let rules = self.rules(permission, &queues).map_err(Failure::Usage)?;
        admin.create_acls(&rules).await?;
        for topic in self.named.topic.iter().filter(|it| !self.named.prefixed && *it != "*") {
            crate::arguments::topic_names::warn_if_mistyped(admin.cluster(), topic).await;
        }
        Ok(rules)
    }

    /// Adds the topics that the named queues have in the cluster.
    pub(crate) async fn find_queues(
        &self,
        admin: &Admin,
        queues: &mut QueueTopics,
    ) -> Result<(), Failure> {
        for name in self.queue.iter().filter(|_| !self.named.prefixed) {
            if let Some(queue) = admin.queue_definitions(Some(name)).await?.remove(name) {
                queues.entry(name.clone()).or_default().extend(queue.job_topics().cloned());
            }
        }
        Ok(())
    }

    pub(crate) fn rules(
        &self,
        permission: Permission,
        queues: &QueueTopics,
    ) -> Result<Vec<Acl>, String> {
        let principal =
            self.named.principal.as_ref().ok_or("specify the principal that the ACLs apply to")?;
        check_spaces(principal.split_once(':').map_or(principal, |(_, name)| name))?;
        if let Some(group) = principal.strip_prefix("Group:") {
            principal::check_group(group);
        }
        let user = principal.strip_prefix("User:").map(principal::to_store);
        let principal = user.map_or_else(|| principal.clone(), |name| format!("User:{name}"));
        let mut rules = Vec::new();
        let named = self.named.resources().into_iter();
        let named = named.map(|resource| (resource, self.operations(resource.0, permission)));
        let of_queues = self.queue_resources(queues).into_iter();
        let of_queues =
            of_queues.map(|resource| (resource, self.roles.operations(resource.0, permission)));
        let of_queues = of_queues.filter(|(_, operations)| !operations.is_empty());
        for ((resource_type, pattern_type, name), operations) in named.chain(of_queues) {
            check_spaces(name)?;
            // Such a rule would be taken, and never fit anything.
            if name.ends_with('*') && (name != "*" || self.named.prefixed) {
                return Err(format!("'{name}': use '*' alone, or a prefix with --prefixed"));
            }
            if operations.is_empty() {
                return Err(format!(
                    "specify the operations to {permission} on the {resource_type} with \
                     --operation"
                ));
            }
            rules.extend(operations.into_iter().map(|operation| Acl {
                resource_type,
                pattern_type,
                name: name.to_owned(),
                principal: principal.clone(),
                host: self.named.host.clone().unwrap_or_else(|| "*".into()),
                operation,
                permission,
            }));
        }
        if rules.is_empty() {
            return Err(
                "specify a resource with --topic, --group, --queue, --transactional-id or --cluster".into(),
            );
        }
        Ok(rules)
    }

    fn queue_resources<'a>(
        &'a self,
        queues: &'a QueueTopics,
    ) -> BTreeSet<(ResourceType, PatternType, &'a str)> {
        let pattern = self.named.pattern();
        let mut resources = BTreeSet::new();
        for name in &self.queue {
            let topics = queues.get(name).filter(|_| !self.named.prefixed);
            let topics = topics.map_or(std::slice::from_ref(name), Vec::as_slice);
            resources.extend(topics.iter().map(|topic| (ResourceType::Topic, pattern, &**topic)));
            resources.insert((ResourceType::Group, pattern, &**name));
        }
        resources
    }

    fn operations(&self, on: ResourceType, permission: Permission) -> BTreeSet<Operation> {
        use Operation::{Create, Describe, Read, Write};
        let (producer, consumer): (&[_], &[_]) = match on {
            ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
            ResourceType::Group => (&[], &[Read]),
            ResourceType::TransactionalId => (&[Write, Describe], &[]),
            _ => (&[], &[]),
        };
        let roles = [self.producer.then_some(producer), self.consumer.then_some(consumer)];
        // Both roles describe, and to deny one must not deny the other.
        let is_meant = |it: &&Operation| permission == Permission::Allow || **it != Describe;
        let of_roles = roles.into_iter().flatten().flatten().filter(is_meant);
        of_roles.chain(&self.named.operation).copied().collect()
    }
}

impl Roles {
    /// A denial leaves out what the roles share, and what only describes.
    fn operations(&self, on: ResourceType, permission: Permission) -> BTreeSet<Operation> {
        use Operation::{All, Describe, DescribeConfigs, Read, Write};
        let (sender, worker): (&[_], &[_]) = match on {
            ResourceType::Topic => (&[Write, Describe, DescribeConfigs], &[Read, Describe]),
            _ => (&[Describe], &[Read, Describe, DescribeConfigs]),
        };
        let roles = [(self.sender, sender), (self.worker, worker), (self.operator, &[All][..])];
        let operations = roles.into_iter().filter(|(is_set, _)| *is_set).flat_map(|(_, all)| all);
        let is_meant = |operation: &&Operation| {
            permission == Permission::Allow || ![Describe, DescribeConfigs].contains(operation)
        };
        operations.filter(is_meant).copied().collect()
    }
}

impl DeleteArgs {
    async fn delete(&mut self) -> Result<Vec<Acl>, Failure> {
        let Self { named, permission, .. } = self;
        if named.principal.is_none() && named.host.is_none() && named.resources().is_empty() {
            return Err(Failure::usage("specify a principal, a host or a resource"));
        }
        let admin = self.admin.admin().await?;
        let mut rules = admin.acls().await?;
        named.respell(&rules);
        rules.retain(|it| named.fits(it, false) && permission.is_none_or(|p| p == it.permission));
        if rules.is_empty() {
            return Err(Failure::failed("no ACL matches exactly; see synod acl list"));
        }
        let listed: String = rules.iter().map(|rule| format!("{rule}\n")).collect();
        prompt::confirm_if_possible(self.yes, &format!("{listed}Delete these ACLs?"))?;
        admin.delete_acls(&rules).await?;
        Ok(rules)
    }
}

impl Named {
    /// Spells the principal as it is to be found among these ACLs.
    fn respell(&mut self, acls: &[Acl]) {
        let exists = acls.iter().any(|acl| Some(&acl.principal) == self.principal.as_ref());
        if let Some(name) = self.principal.as_ref().and_then(|it| it.strip_prefix("User:")) {
            self.principal = Some(format!("User:{}", principal::to_find(name, exists)));
        }
    }

    fn pattern(&self) -> PatternType {
        if self.prefixed { PatternType::Prefixed } else { PatternType::Literal }
    }

    fn resources(&self) -> Vec<(ResourceType, PatternType, &str)> {
        let pattern = self.pattern();
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ];
        let named = named.map(|(kind, all)| all.iter().map(move |it| (kind, pattern, it.as_str())));
        let cluster = (ResourceType::Cluster, PatternType::Literal, CLUSTER_NAME);
        named.into_iter().flatten().chain(self.cluster.then_some(cluster)).collect()
    }

    /// Whether a rule says what is named; `widely`: or something that takes it in.
    fn fits(&self, rule: &Acl, widely: bool) -> bool {
        let is = |named: &Option<String>, said: &str, all: &str| {
            named.as_ref().is_none_or(|named| named == said || (widely && said == all))
        };
        let is_about = |&(kind, pattern, name): &(ResourceType, PatternType, &str)| {
            let takes_in = match rule.pattern_type {
                PatternType::Literal => rule.name == "*",
                PatternType::Prefixed => name.starts_with(&rule.name),
            };
            let is_same = pattern == rule.pattern_type && name == rule.name;
            kind == rule.resource_type && (is_same || (widely && takes_in))
        };
        let is_resource = match &self.resources()[..] {
            [] => !self.prefixed || rule.pattern_type == PatternType::Prefixed,
            resources => resources.iter().any(is_about),
        };
        let is_operation = self.operation.is_empty()
            || self.operation.contains(&rule.operation)
            || (widely && rule.operation == Operation::All);
        let host = parse_host(&rule.host).unwrap_or_default();
        let is_whom = is(&self.principal, &rule.principal, "User:*") && is(&self.host, &host, "*");
        is_resource && is_operation && is_whom
    }
}

/// A pasted space is hard to see, and makes an ACL match nothing.
fn check_spaces(name: &str) -> Result<(), String> {
    match name == name.trim() {
        true => Ok(()),
        false => Err(format!("{name:?} begins or ends with a space; remove it")),
    }
}

fn parse_principal(text: &str) -> Result<String, &'static str> {
    match text.split_once(':').unwrap_or(("User", text)) {
        (_, "") => Err("the name is empty"),
        (kind, name) if kind.eq_ignore_ascii_case("user") => Ok(format!("User:{name}")),
        (kind, name) if kind.trim().eq_ignore_ascii_case("group") => Ok(format!("Group:{name}")),
        // Any other colon is part of a name.
        _ => Ok(format!("User:{text}")),
    }
}

/// Kafka compares addresses as text, and writes all eight parts of one of IPv6.
fn parse_host(text: &str) -> Result<String, &'static str> {
    match text.trim_matches(['[', ']']).parse().map(|ip: IpAddr| ip.to_canonical()) {
        Ok(IpAddr::V4(ip)) => Ok(ip.to_string()),
        Ok(IpAddr::V6(ip)) => Ok(ip.segments().map(|part| format!("{part:x}")).join(":")),
        Err(_) if text == "*" => Ok(text.to_owned()),
        Err(_) => Err("expected one IP address; host names and ranges are not supported"),
    }
}
