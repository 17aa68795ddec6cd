//! Backups, restores and tiered topics.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_client::wire::backup::{ArchiveStatus, BackupInfo, JobState, JobStatus};

use super::view::{View, duration, now_ms, signed, topic_cell, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::<ArchiveStatus>::load(&request, CommandLine::new("backup status")).await?;
    let status = &view.report;
    let Some(url) = &status.url else {
        let advice = html! {
            p { "Backups and tiered topics need a directory or a bucket that all brokers share." }
            (ui::command("synod serve --set object_store.url=file:///var/backups/synod"))
        };
        return Ok(Page::new("backups", "Backups", ui::empty("No object store", advice)).into());
    };
    let listed = View::<Vec<BackupInfo>>::load(&request, CommandLine::new("backup list")).await;
    let tiered =
        status.tiered.iter().map(|(name, size)| vec![topic_cell(name), Cell::bytes(signed(*size))]);
    let age_ms = status.last_backup.as_ref().map(|it| now_ms().saturating_sub(it.time_ms).max(0));
    let tiered_size = status.tiered.iter().filter_map(|it| signed(it.1)).sum();
    let tiered_table = Table::new(&request, &["Tiered topic", "#In the store"]).named("tiered");
    let content = html! {
        p { "Object store: " (ui::text(url)) }
        (ui::stats(&[
            ("Age of the last backup", duration(age_ms)),
            ("Interval", duration(status.interval_ms.and_then(signed))),
            ("Tiered data", html! { (format::bytes(tiered_size)) }),
        ]))
        @if status.paused_retention.is_some() {
            (ui::notice(Tone::Warning, html! {
                "Retention is paused by a restore or repair, so the disks fill up. "
                (ui::button(&request, link("backup-resume-retention", &[]), "Resume retention", Tone::Bad))
            }))
        }
        @for problem in &status.problems { (ui::notice(Tone::Bad, html! { (ui::text(problem)) })) }
        @if let Some(job) = status.jobs.first() { (latest_job(&request, job)) }
        @match &listed {
            Ok(listed) => (backups(&request, &listed.report, &status.cluster_id)),
            Err(problem) => (ui::problem(problem)),
        }
        @if !status.tiered.is_empty() {
            (tiered_table.rows(tiered.collect()))
        }
    };
    let restore = html! {
        (Field::new("name", "Backup").hint("NAME, or NAME@CLUSTER").required().text())
        (Field::new("topic", "Topic").required().text())
        (Field::new("as", "New name").hint("The topic must not exist").placeholder("The same").text())
        (Field::new("with-offsets", "Also restore its groups' offsets, and wait for that").checkbox())
    };
    let create = Field::new("name", "Name").required().text();
    let dialog = |title, action, submit, fields| {
        ui::dialog(&request, title, ui::form(&request, link(action, &[]), submit, fields))
    };
    let tools = html! {
        (dialog("Restore topic", "backup-restore", "Restore", restore))
        (dialog("Create backup", "backup-create", "Create", create))
    };
    let page = Page::new(
        "backups",
        "Backups",
        html! { (ui::live("backups", content)) (view.command(&request)) },
    );
    // Each refresh lists the store.
    let is_running = status.jobs.iter().any(|it| it.state == JobState::Running);
    Ok(page.tools(tools).live(if is_running { 2 } else { 30 }).into())
}

fn latest_job(request: &Request, job: &JobStatus) -> Html {
    let (tone, state) = match job.state {
        JobState::Running if job.problem.is_some() => (Tone::Warning, "is retrying"),
        JobState::Running => (Tone::Neutral, "is running"),
        JobState::Succeeded => (Tone::Good, "is complete"),
        JobState::Failed if job.is_cancelled() => (Tone::Neutral, "has ended"),
        JobState::Failed => (Tone::Bad, "has failed"),
    };
    ui::notice(
        tone,
        html! {
            "The " (ui::text(&job.title)) " " (state)
            @for text in job.problem.iter().chain(&job.notes) { "; " (ui::text(text)) }
            ". "
            @if job.state == JobState::Running {
                (ui::meter(job.done_bytes as f64, job.total_bytes.max(1) as f64))
                (ui::button(request, link("backup-cancel", &[]), "Cancel", Tone::Bad))
            }
        },
    )
}

fn backups(request: &Request, all: &[BackupInfo], own_cluster: &str) -> Html {
    let rows = all.iter().rev().map(|it| {
        let delete = link("backup-delete", &[("name", &format!("{}@{}", it.name, it.cluster_id))]);
        vec![
            Cell::text(&it.name),
            Cell::text(if it.time_ms > 0 { format::time(it.time_ms) } else { String::new() }),
            match (&it.problem, &it.lacks) {
                (Some(_), _) => Cell::badge(Tone::Bad, "Corrupt"),
                (None, Some(_)) => Cell::badge(Tone::Warning, "Partial"),
                (None, None) => Cell::badge(Tone::Good, "Complete"),
            },
            Cell::text(if it.cluster_id == own_cluster { "This cluster" } else { &it.cluster_id }),
            Cell::number(signed(it.topics)),
            Cell::bytes(signed(it.bytes)),
            Cell::markup(html! { .actions { (ui::button(request, delete, "Delete", Tone::Bad)) } }),
        ]
    });
    let empty = ui::empty("No backups", ui::example(request, "synod backup create first --wait"));
    Table::new(request, &["Backup", "Time", "State", "Cluster", "#Topics", "#Size", ""])
        .empty(empty)
        .rows(rows.collect())
}

pub(crate) async fn create(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("backup create").arg(request.params().required("name")?);
    Action::new("Create backup", line).continuing().run(&request, link("backups", &[])).await
}

pub(crate) async fn restore(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("backup restore").arg(request.params().required("name")?);
    let line = with_options(line, request.params(), &["topic", "as"]);
    let action = match request.params().flag("with-offsets") {
        true => Action::new("Restore topic", line.flag("with-offsets")),
        false => Action::new("Restore topic", line.flag("no-wait")).continuing(),
    };
    action.run(&request, link("backups", &[])).await
}

pub(crate) async fn cancel(request: Request) -> Result<Response, Problem> {
    let action = Action::new("Cancel backup or restore", CommandLine::new("backup cancel"));
    action.run(&request, link("backups", &[])).await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("backup delete").arg(request.params().required("name")?);
    let action = Action::new("Delete backup", line)
        .destructive("The backup can no longer be restored. The other backups stay complete.");
    action.run(&request, link("backups", &[])).await
}

pub(crate) async fn resume_retention(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("backup resume-retention");
    let warnings = request.run(&line.clone().flag("dry-run")).await?.warnings;
    let action = Action::new("Resume retention", line)
        .destructive("Retention deletes the records that have expired, for good.")
        .preview(html! { @for line in &warnings { p { (ui::text(line)) } } });
    action.run(&request, link("backups", &[])).await
}
