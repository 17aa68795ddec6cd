//! AlterUserScramCredentials: sets and removes passwords.

use bytes::Bytes;

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    ALTER_USER_SCRAM_CREDENTIALS:
        AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse,
    versions 0..=0, flexible Some(0)
}

structs! {
    /// Changes credentials, at most one of each user.
    struct AlterUserScramCredentialsRequest {
        /// Those to remove.
        deletions: Vec<ScramCredentialDeletion> => 0..;
        /// Those to make or replace.
        upsertions: Vec<ScramCredentialUpsertion> => 0..;
    }

    /// The answer to [`AlterUserScramCredentialsRequest`].
    struct AlterUserScramCredentialsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What became of each user.
        results: Vec<AlterUserScramCredentialsResult> => 0..;
    }

    /// A credential to remove.
    struct ScramCredentialDeletion {
        /// The user.
        name: Str => 0..;
        /// 1: SCRAM-SHA-256, 2: SCRAM-SHA-512.
        mechanism: i8 => 0..;
    }

    /// A credential to make or replace.
    struct ScramCredentialUpsertion {
        /// The user.
        name: Str => 0..;
        /// 1: SCRAM-SHA-256, 2: SCRAM-SHA-512.
        mechanism: i8 => 0..;
        /// How often the password was hashed.
        iterations: i32 => 0..;
        /// What it was hashed with.
        salt: Bytes => 0..;
        /// The hash, which is as good as the password for logging in.
        salted_password: Bytes => 0..;
    }

    /// What became of one user.
    struct AlterUserScramCredentialsResult {
        /// Its name.
        user: Str => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
    }
}
