//! Publishes a new metadata image to the rest of the broker.

use std::fmt;

use synod_cluster::metadata::MetadataImage;

/// Takes each new image, before anybody is answered who waits for what it tells.
pub struct Publish(pub Box<dyn Fn(MetadataImage) + Send>);

impl fmt::Debug for Publish {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Publish")
    }
}
