//! User name arguments, which may be certificate subjects in a non-canonical spelling.

use synod_client::security::subject;

use crate::terminal::output::complain;

/// The name to store in a new ACL or quota. Warns if it is unlikely to match a client.
pub(crate) fn to_store(typed: &str) -> String {
    let name = subject::normalized(typed);
    if let Some(reason) = subject::likely_error(&name) {
        complain(&format!(
            "warning: {name} may match no client: {reason}; print a certificate's subject with: \
             openssl x509 -noout -subject -nameopt RFC2253 -in FILE"
        ));
    }
    if let Some((kind, group)) = name.split_once(':')
        && matches!(kind.to_lowercase().trim_end_matches('s'), "group" | "role" | "team")
    {
        complain(&format!("warning: {name} names a user; in ACLs, a group is Group:{group}"));
    }
    name
}

/// Warns if the group of a new ACL is unlikely to match a client.
pub(crate) fn check_group(name: &str) {
    if name.contains('*') {
        complain(&format!(
            "warning: 'Group:{name}' may match no client: * is part of a group's name"
        ));
    }
}

/// The name to look for. Other tools store any spelling, so one that exists is taken as it is.
pub(crate) fn to_find(typed: &str, exists: bool) -> String {
    if exists { typed.into() } else { subject::normalized(typed) }
}
