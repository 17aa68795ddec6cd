//! A temporary directory that is deleted when its cluster ends.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::{env, fs, io, process};

/// Removed with everything in it when dropped, unless it is kept.
#[derive(Debug)]
pub(crate) struct Scratch {
    path: PathBuf,
    is_kept: bool,
}

impl Scratch {
    pub(crate) fn new(purpose: &str) -> io::Result<Scratch> {
        let mut random = [0; 8];
        getrandom::fill(&mut random).map_err(io::Error::other)?;
        let name = format!("synod-{purpose}-{}-{:016x}", process::id(), u64::from_ne_bytes(random));
        let path = env::temp_dir().join(name);
        // Not "if it is absent": nobody else's directory is ever removed.
        fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Scratch { path, is_kept: false })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Leaves the directory behind as evidence.
    pub(crate) fn keep(&mut self) {
        self.is_kept = true;
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.is_kept {
            // What cannot be removed stays; there is nothing better to do.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_goes_with_its_content_unless_kept() {
        let mut kept = Scratch::new("test").expect("a directory");
        let other = Scratch::new("test").expect("a directory");
        let paths = [kept.path().to_owned(), other.path().to_owned()];
        assert_ne!(paths[0], paths[1]);
        for path in &paths {
            fs::write(path.join("file"), "content").expect("a file");
        }
        kept.keep();
        drop((kept, other));
        assert!(paths[0].exists() && !paths[1].exists());
        fs::remove_dir_all(&paths[0]).expect("it was kept");
    }
}
