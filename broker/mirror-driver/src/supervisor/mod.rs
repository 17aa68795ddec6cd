//! Scans a source from the controller's broker, and copies everything but records.

mod barrier;
mod check;
mod groups;
mod positions;
mod promotion;
mod schedules;
mod schemas;
mod security;
mod selection;
mod settings;
mod topics;

use std::fmt::Display;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use synod_client::Error;
use synod_client::cluster::Metadata;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::metadata::mirror::Mirror;
use synod_mirror::{Fault, Findings};
use synod_registry::mirror::Follower;
use synod_wire::ErrorCode;
use synod_wire::mirror::{MirrorState, MirrorStatus};
use tokio::time::{Instant, timeout};

use self::barrier::Barrier;
pub(super) use self::check::check;
use self::groups::{Groups, Pass};
pub(super) use self::security::check_enforcement;
pub(super) use self::selection::Selection;
use super::Task;
use super::host::Host;
use super::link::{Link, fault};
use super::reader::locate::Locator;

/// The pause after a scan is this multiple of its duration, within the bounds.
const PAUSE_FACTOR: u32 = 10;
const LEAST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The pause after a scan that could not reach the source, or that a promotion waits for.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Most problems or warnings that are listed.
const LISTED_COUNT: usize = 100;

pub(super) fn start(host: &Rc<Host>, mirror: &Arc<Mirror>, link: &Rc<Link>) -> Task {
    host.hub().status().findings.remove(&mirror.id);
    let host = host.clone();
    let id = mirror.id;
    let link = link.clone();
    let locator = Locator::new(link.clone());
    let barrier = Barrier::default();
    let groups = Groups::default();
    let schemas = Follower::default();
    Task::spawn(Supervisor { host, id, link, locator, barrier, groups, schemas }.run())
}

/// What a scan has found wrong.
#[derive(Debug, Default)]
struct Notes {
    /// Something is not copied.
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl Notes {
    fn problem(&mut self, subject: impl Display, reason: impl Display) {
        self.problems.push(format!("{subject}: {reason}"));
    }

    fn warn(&mut self, subject: impl Display, reason: impl Display) {
        self.warnings.push(format!("{subject}: {reason}"));
    }

    fn copy_to(&self, findings: &mut Findings) {
        findings.problems = shortened(self.problems.clone());
        findings.warnings = shortened(self.warnings.clone());
    }
}

fn shortened(mut lines: Vec<String>) -> Vec<String> {
    lines.dedup();
    if lines.len() > LISTED_COUNT {
        let more = lines.split_off(LISTED_COUNT).len();
        lines.push(format!("and {more} more"));
    }
    lines
}

/// One scan of a source, and the mirror as it was before.
struct Scan<'a> {
    host: &'a Host,
    link: &'a Link,
    image: &'a MetadataImage,
    mirror: &'a Mirror,
    selection: &'a Selection,
    source: Arc<Metadata>,
    /// The source's mirrors of this cluster.
    reverse: Vec<MirrorStatus>,
    /// Whether the settings for schema validation are copied. Those of a source with another
    /// registry would reject all records here.
    copies_validation: bool,
}

/// The mirrors that the source has of this cluster. Only Synod has any, and shows them only to a
/// user with Describe on the cluster.
async fn reverse_mirrors(link: &Link, image: &MetadataImage) -> Result<Vec<MirrorStatus>, Fault> {
    let mut mirrors = match link.admin().await?.mirrors().await {
        Ok(mirrors) => mirrors,
        Err(Error::Unsupported { .. } | Error::Broker { code: ErrorCode::INVALID_REQUEST, .. }) => {
            Vec::new()
        }
        Err(Error::Broker { code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED, .. })
            if !link.settings.reverse =>
        {
            Vec::new()
        }
        Err(error) => return Err(fault(error)),
    };
    mirrors
        .retain(|mirror| image.cluster_id().is_some_and(|own| **own == mirror.source_cluster_id));
    Ok(mirrors)
}

struct Supervisor {
    host: Rc<Host>,
    id: u64,
    link: Rc<Link>,
    locator: Locator,
    barrier: Barrier,
    groups: Groups,
    schemas: Follower,
}

impl Supervisor {
    async fn run(mut self) {
        let mut findings = Findings::default();
        loop {
            let image = self.host.image();
            let began = Instant::now();
            let mut notes = Notes::default();
            let Some(mirror) = image.mirror(self.id) else { return };
            let mut pause = RETRY_PAUSE;
            match self.scan(&image, mirror, &mut notes).await {
                Err(fault) => notes.problems.push(fault.reason),
                Ok(()) if promotion::is_due(&image, mirror) => findings.scans += 1,
                Ok(()) => {
                    // `mirror status --wait` counts the scans that are stored, or have failed.
                    if !self.barrier.is_holding() || !notes.problems.is_empty() {
                        findings.scans += 1;
                    }
                    pause = (began.elapsed() * PAUSE_FACTOR).clamp(LEAST_PAUSE, LONGEST_PAUSE);
                }
            }
            if let Some(problem) = notes.problems.first().filter(|_| findings.problems.is_empty()) {
                tracing::warn!(
                    mirror = mirror.name,
                    problem,
                    "the mirror does not copy everything"
                );
            }
            notes.copy_to(&mut findings);
            findings.image_end = self.host.image().end();
            self.host.hub().status().findings.insert(self.id, findings.clone());
            drop(timeout(pause, self.promotion_due(image.end())).await);
        }
    }

    /// Returns when metadata after `end` shows that a promotion can be completed.
    async fn promotion_due(&self, end: u64) {
        loop {
            let image = self.host.image();
            let is_due = |mirror: &Arc<Mirror>| promotion::is_due(&image, mirror);
            if image.end() > end && image.mirror(self.id).is_some_and(is_due) {
                return;
            }
            self.host.changed.notified().await;
        }
    }

    /// The source's topics are read after its groups, which checks that the offsets are those of
    /// the same cluster and of the same topics.
    async fn scan(
        &mut self,
        image: &MetadataImage,
        mirror: &Mirror,
        notes: &mut Notes,
    ) -> Result<(), Fault> {
        let host = &*self.host;
        let link = &*self.link;
        let selection = &Selection::new(&mirror.settings).map_err(Fault::lasting)?;
        let is_final = promotion::is_due(image, mirror);
        let number = host.next_scan(image);
        link.describe(&[]).await?;
        if mirror.state != MirrorState::Promoted {
            schemas::copy(&mut self.schemas, (host, link), mirror, notes).await;
        }
        let copies_validation = self.schemas.has_registry();
        let written = promotion::written(&mut self.locator, image, mirror).await;
        let promoted = promotion::final_ends(image, mirror);
        let (groups, mut read) = positions::read(link, selection, &promoted, notes).await?;
        read.extend(schedules::read(link, image, mirror, notes).await);
        let reverse = reverse_mirrors(link, image).await?;
        let source = link.topics().await?;
        let scan =
            &Scan { host, link, image, mirror, selection, source, reverse, copies_validation };
        promotion::watch(scan, written, notes).await;
        let queues = settings::queues(scan, &read);
        let status = &host.status().await;
        let passed = self.barrier.pass(scan, status, read, notes).await?;
        let pass = Pass { number, is_final, groups: &groups, positions: passed };
        self.groups.copy(scan, status, pass, notes).await;
        // Conflicts do not hold up the promotion of other topics.
        let mut conflicts = Notes::default();
        if mirror.state != MirrorState::Promoted {
            topics::copy(scan, &mut conflicts).await?;
            settings::copy(scan, notes).await?;
            settings::copy_queues(scan, queues, notes).await?;
            security::copy(scan, notes).await?;
        }
        let is_whole = mirror.state == MirrorState::Draining;
        let can_complete =
            is_final && notes.problems.is_empty() && (!is_whole || conflicts.problems.is_empty());
        notes.problems.extend(conflicts.problems);
        notes.warnings.extend(conflicts.warnings);
        if can_complete {
            // `mirror promote` prints the findings as soon as it sees the new state.
            notes.copy_to(host.hub().status().findings.entry(self.id).or_default());
            promotion::complete(scan, &mut self.locator, notes).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_lose_their_repetitions_and_end_with_a_count_of_the_unlisted() {
        assert_eq!(shortened(vec!["a".into(), "a".into(), "b".into()]), ["a", "b"]);
        let lines = shortened((0..LISTED_COUNT + 3).map(|number| number.to_string()).collect());
        assert_eq!(lines[LISTED_COUNT..], ["and 3 more"]);
    }
}
