//! The variables that AWS SDKs need for SQS. They must not replace what the user has configured,
//! since the same process may call other services of AWS.

use std::path::PathBuf;
use std::{env, fs};

const REGIONS: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];

/// Each shows that the user has credentials, as does each of the keys of a profile that follow.
const CREDENTIAL_VARIABLES: [&str; 6] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_PROFILE",
    "AWS_DEFAULT_PROFILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
];
const CREDENTIAL_KEYS: [&str; 5] =
    ["aws_access_key_id", "credential_process", "login_session", "role_arn", "sso_account_id"];

pub(super) fn variables() -> Vec<(&'static str, String)> {
    let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    let read = |(name, usual)| {
        let path = variable(name).map(PathBuf::from).or(env::home_dir().map(|it| it.join(usual)));
        path.and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default()
    };
    let files =
        [("AWS_CONFIG_FILE", ".aws/config"), ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")];
    missing(variable, &files.map(read).join("\n"))
}

fn missing(variable: impl Fn(&str) -> Option<String>, files: &str) -> Vec<(&'static str, String)> {
    let profile = variable("AWS_PROFILE").or(variable("AWS_DEFAULT_PROFILE"));
    let setting = |key| setting(files, profile.as_deref().unwrap_or("default"), key);
    let region = REGIONS.into_iter().find_map(&variable).or_else(|| setting("region"));
    let region = region.unwrap_or_else(|| "us-east-1".into());
    let unset = REGIONS.into_iter().filter(|name| variable(name).is_none());
    let mut variables = Vec::from_iter(unset.map(|name| (name, region.clone())));
    let has_credentials = CREDENTIAL_VARIABLES.iter().any(|name| variable(name).is_some())
        || CREDENTIAL_KEYS.into_iter().any(|key| setting(key).is_some());
    if !has_credentials {
        variables
            .extend(["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|it| (it, "synod".into())));
    }
    variables
}

fn setting(files: &str, profile: &str, key: &str) -> Option<String> {
    let mut section = None;
    files.lines().find_map(|line| {
        if let Some((name, _)) = line.trim().strip_prefix('[').and_then(|it| it.split_once(']')) {
            section = name.split_whitespace().last();
        }
        let (name, value) = line.split_once('=').filter(|_| section == Some(profile))?;
        (name.trim() == key).then(|| value.trim().into())
    })
}

#[test]
fn only_what_the_user_lacks_is_filled_in() {
    let key = "AWS_ACCESS_KEY_ID=synod AWS_SECRET_ACCESS_KEY=synod";
    let both = |region| format!("AWS_REGION={region} AWS_DEFAULT_REGION={region}");
    let files = "[profile work]\r\nregion = r2\r\n[default]\nregion=r3\naws_access_key_id = k";
    for (set, files, expected) in [
        (("", ""), "", format!("{} {key}", both("us-east-1"))),
        (("AWS_REGION", "r1"), "", format!("AWS_DEFAULT_REGION=r1 {key}")),
        (("AWS_DEFAULT_REGION", "r1"), "[other]\nrole_arn = a", format!("AWS_REGION=r1 {key}")),
        (("AWS_PROFILE", "work"), files, both("r2")),
        (("", ""), files, both("r3")),
    ] {
        let filled = missing(|name| (name == set.0).then(|| set.1.into()), files);
        let filled = Vec::from_iter(filled.iter().map(|(name, value)| format!("{name}={value}")));
        assert_eq!(filled.join(" "), expected);
    }
}
