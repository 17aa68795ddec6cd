//! DescribeUserScramCredentials: lists SCRAM users and their mechanisms.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    DESCRIBE_USER_SCRAM_CREDENTIALS:
        DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Asks for the mechanisms of users.
    struct DescribeUserScramCredentialsRequest {
        /// Which; null or empty: all.
        users: Option<Vec<UserName>> => 0..;
    }

    /// The answer to [`DescribeUserScramCredentialsRequest`].
    struct DescribeUserScramCredentialsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// The users.
        results: Vec<DescribeUserScramCredentialsResult> => 0..;
    }

    /// A user that is asked for.
    struct UserName {
        /// The user.
        name: Str => 0..;
    }

    /// One user.
    struct DescribeUserScramCredentialsResult {
        /// Its name.
        user: Str => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// Its credentials.
        credential_infos: Vec<CredentialInfo> => 0..;
    }

    /// What is no secret about a credential.
    struct CredentialInfo {
        /// 1: SCRAM-SHA-256, 2: SCRAM-SHA-512.
        mechanism: i8 => 0..;
        /// How often the password was hashed.
        iterations: i32 => 0..;
    }
}
