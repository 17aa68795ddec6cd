//! The APIs of authentication, ACLs, users and quotas.

pub(super) mod access_keys;
pub(super) mod acls;
pub(super) mod alter_security;
pub(super) mod operations;
pub(super) mod passwords;
pub(super) mod quotas;
pub(super) mod sasl;
pub(super) mod topic_rights;
pub(super) mod users;
