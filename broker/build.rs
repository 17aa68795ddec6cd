//! Sets `BUILD_COMMIT` for `synod version`: the variable of that name if it is set, or else the
//! commit that is checked out, or else `unknown`. `BUILD_TARGET` is the target triple.
//!
//! The names do not begin with `SYNOD_`, because `cargo run` passes them on to the broker, which
//! would reject them as unknown settings.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=BUILD_COMMIT");
    let commit = env::var("BUILD_COMMIT").ok().or_else(checked_out_commit);
    println!("cargo::rustc-env=BUILD_COMMIT={}", commit.as_deref().unwrap_or("unknown"));
    println!("cargo::rustc-env=BUILD_TARGET={}", env::var("TARGET").unwrap_or_default());
}

fn checked_out_commit() -> Option<String> {
    // A source archive that was unpacked inside another repository must not get that one's commit.
    if !Path::new("../.git").exists() {
        return None;
    }
    // HEAD changes with the branch, and its reflog with every commit. Cargo would run this script
    // for every build if it watched a file that does not exist.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=12", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
