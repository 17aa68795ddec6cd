//! Writes the registry to a directory, and reads such a directory.
//!
//! `registry.json` lists all versions and settings. Each text is in `SUBJECT/vVERSION-idID.EXT`.

use std::fs;
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::{StreamExt, stream};
use serde_json::json;
use synod_client::text_of_file;
use synod_schemas::api::{Bundle, Registered};

use super::files::read_text;
use super::{connect, read_version};
use crate::access::admin_args::AdminArgs;
use crate::files::atomic_file::replace_file;
use crate::terminal::output::{Failure, print};
use crate::terminal::progress::Progress;

const INDEX: &str = "registry.json";

const CONCURRENCY: usize = 16;

/// Arguments of `schema export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Directory that is empty or has an earlier export; it is created if it does not exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn run(args: ExportArgs) -> Result<(), Failure> {
    let root = &args.directory;
    let failed =
        |path: &Path, error| Failure::failed(format!("cannot write {}: {error}", path.display()));
    if !root.join(INDEX).exists()
        && fs::read_dir(root).is_ok_and(|mut entries| entries.next().is_some())
    {
        return Err(Failure::failed(format!(
            "{} has other files; name an empty directory",
            root.display()
        )));
    }
    let api = &connect(&args.admin).await?;
    let mut bundle: Bundle = api.read("/synod/export").await?;
    let listed = std::mem::take(&mut bundle.versions);
    let mut progress = Progress::new("versions", Some(listed.len() as u64));
    let read = stream::iter(&listed)
        .map(|version| read_version(api, &version.subject, Some(version.version)));
    let mut read = read.buffered(CONCURRENCY);
    fs::create_dir_all(root).map_err(|error| failed(root, error))?;
    if !root.join(INDEX).exists() {
        // An export that is interrupted can then be repeated, but not imported.
        fs::write(root.join(INDEX), "").map_err(|error| failed(root, error))?;
    }
    while let Some(mut version) = read.next().await.transpose()? {
        let path = root.join(file_of(&version));
        let text = std::mem::take(&mut version.schema);
        let written =
            fs::create_dir_all(path.parent().unwrap_or(root)).and_then(|()| fs::write(&path, text));
        written.map_err(|error| failed(&path, error))?;
        bundle.versions.push(version);
        progress.show(bundle.versions.len() as u64);
    }
    progress.clear();
    let index = serde_json::to_vec_pretty(&bundle).map_err(Failure::failed)?;
    replace_file(&root.join(INDEX), &index, 0o644).map_err(|error| failed(root, error))?;
    let report = json!({"versions": listed.len(), "complete": bundle.is_complete});
    args.admin.show(&report, |_| {
        print(&format!("exported {} versions to {}\n", listed.len(), root.display()))
    })?;
    match bundle.is_complete {
        true => Ok(()),
        false => {
            Err(Failure::failed("the export lacks the subjects that this user may not describe"))
        }
    }
}

pub(super) fn read_directory(root: &Path) -> Result<Bundle, String> {
    let path = root.join(INDEX);
    let text = fs::read(&path).and_then(|bytes| text_of_file(&bytes));
    let text = text.map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let invalid = |reason: String| {
        format!("{} is not the index of a finished export: {reason}", path.display())
    };
    let mut bundle: Bundle =
        serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    if bundle.versions.is_empty() && !bundle.is_complete {
        return Err(invalid("it lists no versions".into()));
    }
    for version in &mut bundle.versions {
        version.schema = read_text(&root.join(file_of(version)))?;
    }
    Ok(bundle)
}

/// Subjects may share a directory, because two files with one id have the same text.
fn file_of(Registered { subject, version, id, schema_type, .. }: &Registered) -> PathBuf {
    let safe = |(index, letter): (usize, char)| match letter {
        '.' if index > 0 => letter,
        _ if letter.is_alphanumeric() || letter == '-' => letter,
        _ => '_',
    };
    let directory: String = subject.chars().take(60).enumerate().map(safe).collect();
    Path::new(&directory).join(format!("v{version}-id{id}.{}", schema_type.extension()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_subject_leads_out_of_the_directory() {
        for (subject, expected) in
            [("orders-value", "orders-value"), ("../../a", "_._.._a"), ("/a/b.proto", "_a_b.proto")]
        {
            let version =
                Registered { subject: subject.into(), version: 2, id: 7, ..Registered::default() };
            assert_eq!(file_of(&version), Path::new(expected).join("v2-id7.avsc"));
        }
    }
}
