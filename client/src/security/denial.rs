//! The permission that a broker last found missing.

use std::sync::{Arc, Mutex, PoisonError};

/// Shared by all connections of a client, and by the clones of its configuration.
///
/// ```
/// let config = synod_client::ClientConfig::new(["127.0.0.1:9092"]);
/// assert_eq!(config.last_denial.explain("no leader"), "no leader");
/// ```
#[derive(Clone, Debug, Default)]
pub struct LastDenial(Arc<Mutex<Option<String>>>);

impl LastDenial {
    pub(crate) fn note(&self, text: String) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(text);
    }

    /// Adds the missing permission to the text of an authorization error, before its code.
    pub fn explain(&self, error: &str) -> String {
        let Some(code_end) = error.rfind("_AUTHORIZATION_FAILED)") else { return error.into() };
        let denial = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        match (denial, error[..code_end].rfind(" (")) {
            (Some(denial), Some(at)) if !error.contains("lacks the permission") => {
                format!("{}; {denial}{}", error[..at].trim_end_matches('.'), &error[at..])
            }
            _ => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_authorization_error_gets_the_permission() {
        let last = LastDenial::default();
        last.note("User:a lacks the permission Read on the group".into());
        assert_eq!(last.explain("no leader (NOT_LEADER)"), "no leader (NOT_LEADER)");
        let error = "group g: Denied. (GROUP_AUTHORIZATION_FAILED)";
        assert_eq!(
            last.explain(error),
            "group g: Denied; User:a lacks the permission Read on the group \
             (GROUP_AUTHORIZATION_FAILED)"
        );
        assert_eq!(last.explain(error), error);
    }
}
