//! Lets only one copy of a cluster write to the store, such as after a disk was cloned.
//!
//! Each copy keeps renewing its [`FencingToken`] and stores it, so the first renewal after the
//! cloning fences the other copy. That one may be the original. So it stores a report, and the
//! first then deletes nothing until an operator has chosen between them.
//!
//! A listing that lacks the greatest token only delays this until the next check.

use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::{ArchiveRequest, FenceChange};
use synod_cluster::metadata::DEFAULTS_LEVEL;
use synod_cluster::metadata::archive::{Conflict, Fence, FenceListing};

use crate::context::Archive;
use crate::fault::{Fault, Result};
use crate::format::names::FenceFile;
use crate::format::{self, names};

/// Says what happens, and what the operator should do.
pub(crate) fn describe(conflict: Conflict) -> &'static str {
    match conflict {
        Conflict::Contested => {
            "a copy of this cluster's disks has used the same object store, so nothing is deleted \
             there; stop the wrong copy, and run `synod backup take-over` on the one that continues"
        }
        Conflict::Fenced => {
            "another copy of this cluster has written to the object store, or this one was rolled \
             back, so it makes no uploads or backups; if this is the one that continues, stop the \
             other and run `synod backup take-over`"
        }
    }
}

fn listing(files: &[FenceFile]) -> FenceListing {
    let mut listing = FenceListing::default();
    for file in files {
        match *file {
            FenceFile::Token(token) => listing.greatest = listing.greatest.max(token),
            FenceFile::Report { term } => {
                listing.contested_term = listing.contested_term.max(Some(term));
            }
        }
    }
    listing
}

impl Archive {
    pub(crate) fn fence(&self) -> Fence {
        self.image().catalog().state.fence
    }

    pub(crate) fn has_fence(&self) -> bool {
        self.access != StoreAccess::ReadOnly && self.image().has_level(DEFAULTS_LEVEL)
    }

    /// Fails if this copy is known to be fenced. It makes no request.
    pub(crate) fn require_unfenced(&self) -> Result {
        match self.fence().conflict {
            Some(Conflict::Fenced) => Err(Fault::Rejected(describe(Conflict::Fenced).into())),
            _ => Ok(()),
        }
    }

    /// Fails if any other copy is known. It makes no request.
    pub(crate) fn require_sole_copy(&self) -> Result {
        let conflict = self.fence().conflict;
        conflict.map_or(Ok(()), |conflict| Err(Fault::Rejected(describe(conflict).into())))
    }

    /// Succeeds if the store has this copy's token and no greater one. A copy starts with a new
    /// round of the controller, so it never writes with the token that it was copied with.
    pub(crate) async fn check_fence(&self) -> Result {
        while self.has_fence() {
            self.require_unfenced()?;
            let fence = self.fence();
            let files = self.list_fence().await?;
            let listing = listing(&files);
            if self.fence() != fence {
                continue;
            }
            if fence.new_conflict(&listing).is_some() {
                self.change_fence(FenceChange::Observe(listing), fence).await?;
            } else if fence.round != self.image().controller_round() {
                self.renew(fence).await?;
            } else {
                return self.store_token(fence, &files).await;
            }
        }
        Ok(())
    }

    /// Fences the copies that were made since the last renewal.
    pub(crate) async fn renew_fence(&self) -> Result {
        self.check_fence().await?;
        self.renew(self.fence()).await?;
        self.check_fence().await
    }

    /// Stops the deletions of the copy that has fenced this one, unless an operator has chosen it.
    pub(crate) async fn report_fenced(&self) -> Result {
        let term = self.fence().token.term;
        let listing = listing(&self.list_fence().await?);
        if listing.greatest.term == term && listing.contested_term != Some(term) {
            self.put_fence_file(FenceFile::Report { term }).await?;
        }
        Ok(())
    }

    /// Fences all other copies, and ends the conflict with them.
    pub(crate) async fn take_over(&self) -> Result {
        let greatest = listing(&self.list_fence().await?).greatest;
        let known = self.fence();
        let change = FenceChange::TakeOver { greatest, nonce: self.nonce() };
        self.decide(ArchiveRequest::Fence(change)).await?;
        self.expect(|| self.fence().token.term > known.token.term).await
    }

    async fn renew(&self, fence: Fence) -> Result {
        let change = FenceChange::Renew { checked: fence.token, nonce: self.nonce() };
        self.change_fence(change, fence).await
    }

    /// The controller ignores a change only if it already has another fence than the `known` one.
    async fn change_fence(&self, change: FenceChange, known: Fence) -> Result {
        self.decide(ArchiveRequest::Fence(change)).await?;
        self.expect(|| self.fence() != known).await
    }

    /// The time distinguishes the copies of a virtual machine's memory.
    fn nonce(&self) -> u64 {
        self.random.wrapping_add_signed(self.now().wall_ms)
    }

    async fn store_token(&self, Fence { token, .. }: Fence, files: &[FenceFile]) -> Result {
        if files.contains(&FenceFile::Token(token)) {
            return Ok(());
        }
        self.put_fence_file(FenceFile::Token(token)).await?;
        let is_obsolete = |file: &&FenceFile| match **file {
            FenceFile::Token(older) => older < token,
            FenceFile::Report { term } => term < token.term,
        };
        for file in files.iter().filter(is_obsolete) {
            // The next renewal tries again.
            if self.delete(&file.name(&self.cluster_id())).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    async fn put_fence_file(&self, file: FenceFile) -> Result {
        let cluster = self.cluster_id();
        self.put_at_once(&file.name(&cluster), format::encode(&cluster)).await
    }

    pub(crate) async fn list_fence(&self) -> Result<Vec<FenceFile>> {
        let files = self.list(&names::fence(&self.cluster_id())).await?;
        Ok(files.iter().filter_map(|file| FenceFile::parse(file)).collect())
    }
}
