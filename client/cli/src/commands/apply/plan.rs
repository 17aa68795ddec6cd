//! The differences between a file and the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;
use synod_client::admin::{Admin, QuotaEntity};
use synod_wire::ErrorCode;
use synod_wire::jobs::delay_topic;
use synod_wire::schedule::TARGET;
use synod_wire::security::{Acl, Escaped, Permission};

use super::sections::Sections;
use super::users::{self, UserChange};
use crate::commands::acl::QueueTopics;
use crate::commands::group::config;
use crate::commands::queue::configure::{self, NewQueue};
use crate::commands::queue::needs;
use crate::commands::queue::settings::{DEAD_LETTER_ENABLE, DEAD_LETTER_TOPIC};
use crate::commands::schema::declared::SubjectChange;
use crate::commands::topic::alter::resize;
use crate::commands::topic::apply as topics;
use crate::commands::topic::apply::file::{Declared, WantedTopic};
use crate::commands::topic::apply::plan::{Action, Step};
use crate::commands::topic::apply::values::is_same_value;
use crate::reassignment::{assignment, reassign};
use crate::terminal::output::{Failure, complain};

#[derive(Default, Serialize)]
pub(super) struct Plan {
    topics: Vec<Step>,
    /// In their order of execution, which follows the topics.
    changes: Vec<Change>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
    pub(super) applied: bool,
}

#[derive(Serialize)]
struct Change {
    /// Lines that begin with `+`, `~` or `-`.
    diff: Vec<String>,
    applied: bool,
    error: Option<String>,
    #[serde(skip)]
    work: Work,
}

enum Work {
    Replicas(String, i16),
    Queue(NewQueue),
    Partitions(String, i32),
    Subject(Box<SubjectChange>),
    Quota(QuotaEntity, String, Option<f64>),
    AddAcls(Vec<Acl>),
    DeleteAcls(Vec<Acl>),
    User(UserChange),
}

impl Plan {
    pub(super) async fn new(
        admin: &Admin,
        Declared { topics: mut wanted, defaults }: Declared,
        sections: Sections,
        prunes: bool,
    ) -> Result<Self, Failure> {
        let mut plan = Self::default();
        let acls = wanted_acls(admin, &sections).await?;
        for mut queue in sections.queues {
            let replications = inherit(admin, &mut queue, &defaults, &wanted).await?;
            plan.add_queue(admin, queue, &mut wanted).await?;
            for (topic, factor) in replications {
                let diff = vec![format!("    + replicas of topic {topic} {factor}")];
                plan.add(diff, Work::Replicas(topic, factor), None);
            }
        }
        plan.add_topics(admin, wanted).await?;
        for subject in sections.subjects {
            let change = subject.compare(admin).await?;
            let error = change.check(admin).await.err();
            plan.add(change.diff(), Work::Subject(Box::new(change)), error);
        }
        if prunes || !sections.quotas.is_empty() {
            plan.add_quotas(admin, sections.quotas, prunes).await?;
        }
        let found = match acls.is_empty() {
            true if prunes => acls_if_enabled(admin).await?,
            true => Vec::new(),
            false => admin.acls().await?,
        };
        let users = users::changes(admin, &sections.users, prunes).await?;
        plan.warnings.extend(users::unknown(admin, &acls, &users).await);
        plan.add_acls(&BTreeSet::from_iter(found), &acls, prunes);
        // After the ACLs, so that a new user never has more access than the file gives it.
        for change in users {
            let error = change.error();
            plan.add(vec![change.diff()], Work::User(change), error);
        }
        Ok(plan)
    }

    fn add(&mut self, diff: Vec<String>, work: Work, error: Option<Failure>) {
        if !diff.is_empty() {
            self.changes.push(Change {
                diff,
                applied: false,
                error: error.map(Failure::reason),
                work,
            });
        }
    }

    async fn add_topics(
        &mut self,
        admin: &Admin,
        mut wanted: Vec<WantedTopic>,
    ) -> Result<(), Failure> {
        let metadata = admin.cluster().all_topics().await?;
        for WantedTopic { name, replicas, .. } in &mut wanted {
            let Some(found) = metadata.topic(name) else { continue };
            let Some(to) = replicas.take() else { continue };
            let found = assignment::settled(admin, found).await?;
            let mut factors = found.partitions.iter().map(|it| it.replicas.len() as i16);
            if let Some(from) = factors.find(|it| *it != to) {
                let diff = vec![format!("~ replicas of topic {name} {from} -> {to}")];
                self.add(
                    diff,
                    Work::Replicas(name.clone(), to),
                    resize(admin, name, to).await.err(),
                );
            }
        }
        wanted.sort_by_key(|it| it.configs.contains_key(TARGET));
        self.topics = topics::plan(admin, &wanted).await?;
        for step in &mut self.topics {
            topics::check(admin, step).await;
        }
        topics::preview_retention(admin, &mut self.topics).await;
        Ok(())
    }

    async fn add_queue(
        &mut self,
        admin: &Admin,
        mut queue: NewQueue,
        declared: &mut [WantedTopic],
    ) -> Result<(), Failure> {
        let (own, offsets) = (
            configure::own_configs(admin, &queue.group).await?,
            admin.share_group_offsets(&queue.group).await?,
        );
        let definition = configure::definition(admin, &queue.group).await?;
        let is_new = offsets.is_empty() && definition.is_none();
        queue.choose_topics(definition.as_ref());
        if is_new {
            configure::add_defaults(admin, &mut queue).await?;
        }
        self.add_partitions(admin, &queue, declared).await?;
        let NewQueue { group, topics, changes, .. } = &mut queue;
        for name in own.keys().filter(|it| !needs::keeps_config(group, &own, it)) {
            changes.entry(name.clone()).or_default();
        }
        // Otherwise declaring one of the queue's own topics would reset what the queue needs.
        let letters =
            changes.get(DEAD_LETTER_TOPIC).map_or(own.get(DEAD_LETTER_TOPIC), Option::as_ref);
        for WantedTopic { name, configs, .. } in declared {
            configs.extend(
                letters
                    .filter(|it| *it == name)
                    .map(|_| (DEAD_LETTER_ENABLE.into(), "true".into())),
            );
            configs.extend(
                topics
                    .iter()
                    .find(|it| delay_topic(it) == *name)
                    .map(|it| (TARGET.into(), it.clone())),
            );
        }
        changes.retain(|name, to| match (own.get(name), to.as_ref()) {
            (Some(from), Some(to)) => !is_same_value(name, from, to),
            (from, to) => from != to,
        });
        // A start by duration, and a mirrored topic, leave a queue without offsets.
        let metadata = admin.cluster().all_topics().await?;
        let defined = definition.iter().flat_map(|it| it.job_topics());
        let defined = BTreeSet::from_iter(defined.filter(|name| metadata.topic(name).is_some()));
        topics
            .retain(|name| !defined.contains(name) && offsets.keys().all(|it| *it.topic != **name));
        let mut diff = vec![format!("{} queue {group}", if is_new { '+' } else { '~' })];
        diff.extend(topics.iter().map(|it| format!("    + topic {it}")));
        diff.extend(
            changes
                .iter()
                .map(|(name, to)| format!("    {}", line(name, own.get(name), to.as_ref()))),
        );
        if diff.len() > 1 {
            let error = match admin.has_queue_commands().await? {
                true => queue.submit(admin, true).await.err(),
                false => config::alter(admin, group, changes, true).await.err(),
            };
            self.add(diff, Work::Queue(queue), error);
        }
        Ok(())
    }

    /// Grows the existing topics of a queue, unless their own sections have a number.
    async fn add_partitions(
        &mut self,
        admin: &Admin,
        queue: &NewQueue,
        declared: &mut [WantedTopic],
    ) -> Result<(), Failure> {
        let Some(to) = queue.partitions else { return Ok(()) };
        let metadata = admin.cluster().all_topics().await?;
        for name in &queue.topics {
            if let Some(topic) = declared.iter_mut().find(|topic| topic.name == *name)
                && (topic.partitions.is_some() || metadata.topic(name).is_none())
            {
                topic.partitions.get_or_insert(to);
                continue;
            }
            let Some(from) = metadata.topic(name).map(|topic| topic.partitions.len() as i32) else {
                continue;
            };
            if from < to {
                let diff = vec![format!("~ partitions of topic {name} {from} -> {to}")];
                let error = admin.check_partitions(name, to).await.err().map(Failure::from);
                self.add(diff, Work::Partitions(name.clone(), to), error);
            } else if from > to {
                self.warnings.push(format!(
                    "queue {} wants {to} partitions, but topic {name} keeps its {from}",
                    queue.group
                ));
            }
        }
        Ok(())
    }

    async fn add_quotas(
        &mut self,
        admin: &Admin,
        wanted: BTreeMap<(QuotaEntity, String), f64>,
        prunes: bool,
    ) -> Result<(), Failure> {
        let mut found = BTreeMap::new();
        for (entity, values) in admin.quotas().await? {
            found.extend(values.into_iter().map(|(key, value)| ((entity.clone(), key), value)));
        }
        for at @ (entity, key) in
            BTreeSet::from_iter(wanted.keys().chain(found.keys().filter(|_| prunes)))
        {
            let (from, to) = (found.get(at), wanted.get(at));
            let diff = (from != to).then(|| line(&format!("quota {key} for {entity}"), from, to));
            self.add(
                Vec::from_iter(diff),
                Work::Quota(entity.clone(), key.clone(), to.copied()),
                None,
            );
        }
        Ok(())
    }

    /// In this order, no client ever has access that neither the old nor the new ACLs give it.
    fn add_acls(&mut self, found: &BTreeSet<Acl>, wanted: &BTreeSet<Acl>, prunes: bool) {
        let mut new = Vec::from_iter(wanted.difference(found).cloned());
        let mut old = Vec::from_iter(found.difference(wanted).filter(|_| prunes).cloned());
        new.sort_by_key(|it| it.permission == Permission::Allow);
        old.sort_by_key(|it| it.permission == Permission::Deny);
        let diff = |sign, acls: &[Acl]| acls.iter().map(|it| format!("{sign} acl {it}")).collect();
        self.add(diff('+', &new), Work::AddAcls(new), None);
        self.add(diff('-', &old), Work::DeleteAcls(old), None);
    }

    pub(super) fn errors(&self) -> Vec<&String> {
        self.topics
            .iter()
            .map(|it| &it.error)
            .chain(self.changes.iter().map(|it| &it.error))
            .flatten()
            .collect()
    }

    pub(super) fn change_count(&self) -> usize {
        let others = self.changes.iter().flat_map(|it| &it.diff).filter(|it| !it.starts_with(' '));
        self.topics.iter().filter(|it| it.action != Action::Keep).count() + others.count()
    }

    /// Stops at the first error, since later changes may depend on earlier ones.
    pub(super) async fn apply(&mut self, admin: &Admin) {
        topics::apply(admin, &mut self.topics).await;
        self.applied = self.errors().is_empty();
        for change in &mut self.changes {
            if self.applied {
                change.error = change.work.run(admin).await.err().map(Failure::reason);
                change.applied = change.error.is_none();
                self.applied = change.applied;
            }
        }
        if !self.applied {
            complain("only some changes were made; --dry-run shows the remaining ones");
        }
    }
}

impl Work {
    async fn run(&self, admin: &Admin) -> Result<(), Failure> {
        match self {
            Self::Replicas(topic, factor) => {
                let targets = resize(admin, topic, *factor).await?;
                if !targets.is_empty() {
                    reassign::start(admin, &targets).await?;
                    complain(&format!("reassigning {topic}; see synod cluster reassignments"));
                }
            }
            Self::Queue(queue) => configure::set_up(admin, queue).await?,
            // Another queue of the topic may have added them.
            Self::Partitions(topic, count) => {
                if admin.topic(topic).await?.partitions.len() < *count as usize {
                    admin.create_partitions(topic, *count).await?;
                }
            }
            Self::Subject(change) => change.apply(admin).await?,
            Self::Quota(entity, key, value) => admin.alter_quotas(entity, &[(key, *value)]).await?,
            Self::AddAcls(acls) => admin.create_acls(acls).await?,
            Self::DeleteAcls(acls) => admin.delete_acls(acls).await?,
            Self::User(change) => change.run(admin).await?,
        }
        Ok(())
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_shown = |step: &&Step| step.action != Action::Keep || !step.kept.is_empty();
        self.topics.iter().filter(is_shown).try_for_each(|it| it.fmt(f))?;
        self.changes
            .iter()
            .flat_map(|it| &it.diff)
            .try_for_each(|it| writeln!(f, "{}", Escaped(it)))?;
        writeln!(f, "changes: {}", self.change_count())
    }
}

/// Gives `[defaults]` to the topics that a queue creates, and returns the replication factors that
/// they then need. Topics that exist stay as they are, since a retention would delete their jobs.
async fn inherit(
    admin: &Admin,
    queue: &mut NewQueue,
    defaults: &WantedTopic,
    declared: &[WantedTopic],
) -> Result<Vec<(String, i16)>, Failure> {
    queue.choose_topics(configure::definition(admin, &queue.group).await?.as_ref());
    let metadata = admin.cluster().all_topics().await?;
    let is_new = |name: &&String| {
        metadata.topic(name).is_none() && declared.iter().all(|it| it.name != **name)
    };
    let new = Vec::from_iter(queue.topics.iter().filter(is_new).cloned());
    if new.len() == queue.topics.len() {
        queue.partitions = queue.partitions.or(defaults.partitions);
    }
    queue.topic_configs.clone_from(&defaults.configs);
    Ok(new.into_iter().filter_map(|topic| Some((topic, defaults.replicas?))).collect())
}

/// A role covers the topics that its queue has now, and those that the file adds.
async fn wanted_acls(admin: &Admin, sections: &Sections) -> Result<BTreeSet<Acl>, Failure> {
    let declared = sections.queues.iter().filter(|queue| !queue.topics.is_empty());
    let mut queues =
        QueueTopics::from_iter(declared.map(|queue| (queue.group.clone(), queue.topics.clone())));
    let mut acls = BTreeSet::new();
    for (permission, args) in &sections.acls {
        args.find_queues(admin, &mut queues).await?;
        acls.extend(args.rules(*permission, &queues).map_err(Failure::Usage)?);
    }
    Ok(acls)
}

pub(super) async fn acls_if_enabled(admin: &Admin) -> Result<Vec<Acl>, Failure> {
    match admin.acls().await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => Ok(Vec::new()),
        result => Ok(result?),
    }
}

fn line<T: fmt::Display>(name: &str, from: Option<T>, to: Option<T>) -> String {
    match (from, to) {
        (Some(from), Some(to)) => format!("~ {name} {from} -> {to}"),
        (None, Some(to)) => format!("+ {name} {to}"),
        (_, None) => format!("- {name}"),
    }
}
