//! Publishes the current metadata image to all threads of the broker.

use std::sync::Arc;

use arc_swap::ArcSwap;
use tokio::sync::watch;

use synod_cluster::metadata::MetadataImage;

/// The one writer of the published image.
#[derive(Debug)]
pub struct ImagePublisher {
    current: Arc<ArcSwap<MetadataImage>>,
    changed: watch::Sender<u64>,
    users_changed: watch::Sender<()>,
}

/// Reads the published image; cheap to clone, never blocks.
#[derive(Clone, Debug)]
pub struct ImageReader {
    current: Arc<ArcSwap<MetadataImage>>,
    changed: watch::Receiver<u64>,
    users_changed: watch::Receiver<()>,
}

impl ImagePublisher {
    /// Publishes a first image.
    #[must_use]
    pub fn new(image: MetadataImage) -> (Self, ImageReader) {
        let (sender, receiver) = watch::channel(image.end());
        let current = Arc::new(ArcSwap::from_pointee(image));
        let (users_changed, of_users) = watch::channel(());
        let publisher = Self { current: Arc::clone(&current), changed: sender, users_changed };
        (publisher, ImageReader { current, changed: receiver, users_changed: of_users })
    }

    /// Replaces the image and wakes whoever waits for a change.
    pub fn publish(&self, image: MetadataImage) {
        let end = image.end();
        assert!(end >= self.current.load().end(), "the published image never goes back");
        let has_same_users =
            Arc::ptr_eq(&image.security().users, &self.current.load().security().users);
        self.current.store(Arc::new(image));
        self.changed.send_replace(end);
        if !has_same_users {
            self.users_changed.send_replace(());
        }
    }
}

impl ImageReader {
    /// The image as of now, to keep as long as wanted.
    #[must_use]
    pub fn image(&self) -> Arc<MetadataImage> {
        self.current.load_full()
    }

    /// A short look at the image, which writes to no memory that threads share.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&MetadataImage) -> T) -> T {
        look(&self.current.load())
    }

    /// Waits until this user has no password. Other changes of the metadata do not wake it.
    pub(crate) async fn user_deleted(&self, user: &str) {
        let mut changed = self.users_changed.clone();
        let is_deleted = |(): &()| self.look(|image| !image.security().users.contains_key(user));
        if changed.wait_for(is_deleted).await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits for an image newer than the last one this reader waited for.
    ///
    /// Returns `None` once the publisher is gone: the broker stops.
    pub(crate) async fn changed(&mut self) -> Option<Arc<MetadataImage>> {
        self.changed.changed().await.ok()?;
        self.changed.borrow_and_update();
        Some(self.image())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_cluster::metadata::MetadataRecord;

    #[tokio::test(flavor = "current_thread")]
    async fn readers_are_notified_of_a_published_image() {
        let (publisher, mut reader) = ImagePublisher::new(MetadataImage::default());
        assert_eq!(reader.image().end(), 0);
        let old = reader.image();
        let mut image = MetadataImage::default();
        image
            .apply(0, &MetadataRecord::ClusterFormed { cluster_id: "c".into(), version: 0 })
            .unwrap();
        publisher.publish(image.clone());
        assert_eq!(reader.changed().await.unwrap().end(), 1);
        assert_eq!(reader.image().cluster_id(), image.cluster_id());
        assert_eq!(old.end(), 0, "an image in use stays as it is");
        drop(publisher);
        assert!(reader.changed().await.is_none());
    }
}
