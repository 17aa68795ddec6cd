//! `synod topic apply`

pub(crate) mod file;
pub(crate) mod plan;
pub(crate) mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use file::{Declared, WantedTopic};
use plan::{Action, Step, omitted_retention};
use serde::Serialize;
use synod_client::Error;
use synod_client::admin::{Admin, ConfigResource};
use synod_security::encoding::text_of_file;
use synod_wire::mirror::MirrorState;

use super::args::ApplyArgs;
use crate::commands::queue::needs;
use crate::inspection::retention::Preview;
use crate::inspection::topic_settings;
use crate::reassignment::assignment;
use crate::terminal::output::{Failure, all_well, complain, print, warn};
use crate::terminal::progress::Progress;
use crate::terminal::prompt;

/// Largest file that is read, in bytes.
const MAX_FILE_SIZE: u64 = 16 << 20;

#[derive(Serialize)]
struct Applied {
    topics: Vec<Step>,
    /// Whether the changes were made.
    applied: bool,
}

pub(crate) async fn run(args: ApplyArgs) -> Result<(), Failure> {
    check_confirmation(&args.file, !args.dry_run && !args.yes)?;
    let wanted = read(&args.file, &[])?.0.topics;
    let admin = args.admin.admin().await?;
    let mut steps = plan(&admin, &wanted).await?;
    for step in &mut steps {
        check(&admin, step).await;
    }
    if !args.admin.json {
        print(&describe(&steps))?;
    }
    preview_retention(&admin, &mut steps).await;
    let may = !steps.iter().any(|step| step.action == Action::Refuse);
    let is_needed = steps.iter().any(|step| step.action != Action::Keep);
    let goes = may
        && is_needed
        && !args.dry_run
        && prompt::confirm(args.yes, "Make these changes?").is_ok();
    if goes {
        apply(&admin, &mut steps).await;
    }
    let applied = goes && steps.iter().all(|step| step.error.is_none());
    let result = Applied { topics: steps, applied };
    args.admin.show(&result, |result| if result.applied { print("applied\n") } else { Ok(()) })?;
    all_well(result.topics.into_iter().filter_map(|step| step.error))
}

pub(crate) fn check_confirmation(file: &str, is_needed: bool) -> Result<(), Failure> {
    if is_needed && (file == "-" || !prompt::is_possible()) {
        let reason = "nobody can be asked: give --yes to make the changes, --dry-run to see them";
        return Err(Failure::usage(reason));
    }
    Ok(())
}

/// The topics of a file, and its text. Every error is reported.
pub(crate) fn read(path: &str, other: &[&str]) -> Result<(Declared, String), Failure> {
    let cannot = |error: io::Error| Failure::failed(format!("cannot read {path}: {error}"));
    let mut bytes = Vec::new();
    let limit = MAX_FILE_SIZE + 1;
    let size = match path {
        "-" => io::stdin().lock().take(limit).read_to_end(&mut bytes),
        _ => std::fs::File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes)),
    };
    if size.map_err(cannot)? as u64 > MAX_FILE_SIZE {
        return Err(Failure::usage(format!("{path}: more than {MAX_FILE_SIZE} bytes")));
    }
    let text = text_of_file(&bytes).map_err(|error| Failure::usage(format!("{path}: {error}")))?;
    file::parse(path, &text, other).map(|topics| (topics, text)).map_err(|mut problems| {
        let last = problems.pop().unwrap_or_default();
        problems.iter().for_each(|problem| complain(problem));
        Failure::Usage(last)
    })
}

pub(crate) async fn plan(admin: &Admin, wanted: &[WantedTopic]) -> Result<Vec<Step>, Failure> {
    let topics = admin.topics().await?;
    let mut progress = Progress::new("topics compared", Some(wanted.len() as u64));
    let (mut steps, needs) = (Vec::new(), needs::topic_settings(admin).await?);
    let mirrored = mirrored_topics(admin).await;
    for wanted in wanted {
        progress.show(steps.len() as u64);
        let found = topics.iter().find(|topic| *topic.name == *wanted.name);
        steps.push(match found {
            None => Step::create(wanted),
            Some(topic) => {
                let topic = match wanted.replicas {
                    Some(_) => &assignment::settled(admin, topic).await?,
                    None => topic.as_ref(),
                };
                let resource = ConfigResource::Topic(wanted.name.clone());
                let mut configs = admin.describe_config(&resource).await?;
                // Only a file that names it changes a setting that a queue needs, or that a mirror
                // would set again.
                let is_needed = |name: &str| {
                    mirrored.contains(&wanted.name)
                        || needs.get(&wanted.name).is_some_and(|it| it.contains(name))
                };
                configs.retain(|it| wanted.configs.contains_key(&it.name) || !is_needed(&it.name));
                let omitted = Vec::from_iter(omitted_retention(wanted, &configs).map(|it| it.0));
                let defaults = if omitted.is_empty() {
                    BTreeMap::new()
                } else {
                    topic_settings::defaults(admin, &wanted.name, &omitted).await?
                };
                Step::change(wanted, topic, &configs, &defaults)
            }
        });
    }
    Ok(steps)
}

/// Empty for a user who may not list mirrors.
async fn mirrored_topics(admin: &Admin) -> BTreeSet<String> {
    let topics = admin.mirrors().await.into_iter().flatten().flat_map(|mirror| mirror.topics);
    topics.filter(|topic| topic.state != MirrorState::Promoted).map(|topic| topic.name).collect()
}

/// Lets the cluster check a step, so that nothing is changed unless all can be.
pub(crate) async fn check(admin: &Admin, step: &mut Step) {
    let checked = match step.action {
        Action::Create => admin.check_topic(step.new_topic()).await,
        Action::Change => change(admin, step, true).await,
        Action::Keep | Action::Refuse => Ok(()),
    };
    if let Err(error) = checked {
        step.action = Action::Refuse;
        step.error = Some(error.to_string());
    }
}

pub(crate) async fn preview_retention(admin: &Admin, steps: &mut [Step]) {
    let changed = steps.iter().filter(|step| step.action == Action::Change);
    let changes: Vec<_> = changed.map(|step| (&*step.topic, step.config_changes())).collect();
    let by_topic = changes.iter().map(|(topic, changes)| (*topic, &changes[..])).collect();
    let preview = Preview::of_topics(admin, by_topic).await;
    steps.iter_mut().for_each(|step| step.expiring = preview.topic(&step.topic));
}

async fn change(admin: &Admin, step: &Step, validate_only: bool) -> Result<(), Error> {
    match step.partitions_to {
        Some(total) if validate_only => admin.check_partitions(&step.topic, total).await?,
        Some(total) => admin.create_partitions(&step.topic, total).await?,
        None => {}
    }
    let changes = step.config_changes();
    if changes.is_empty() {
        return Ok(());
    }
    let resource = ConfigResource::Topic(step.topic.clone());
    admin.alter_config(&resource, &changes, validate_only).await
}

/// Makes the changes; what fails is noted, and the rest is still done.
pub(crate) async fn apply(admin: &Admin, steps: &mut [Step]) {
    let mut progress = Progress::new("topics", Some(steps.len() as u64));
    for (count, step) in steps.iter_mut().enumerate() {
        progress.show(count as u64);
        let done = match step.action {
            Action::Create => admin.create_topic(step.new_topic()).await.map(|it| warn(&it)),
            Action::Change => change(admin, step, false).await,
            Action::Keep | Action::Refuse => Ok(()),
        };
        step.error = done.err().map(|error| error.to_string());
    }
}

fn describe(steps: &[Step]) -> String {
    let mut text: String = steps.iter().map(Step::to_string).collect();
    let count = |action| steps.iter().filter(|step| step.action == action).count();
    text.push_str(&format!(
        "{} to create, {} to change, {} unchanged, {} impossible\n",
        count(Action::Create),
        count(Action::Change),
        count(Action::Keep),
        count(Action::Refuse),
    ));
    text
}
