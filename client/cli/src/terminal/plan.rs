//! Changes that depend on the cluster's state. A user confirms a plan with its objects and values,
//! and exactly that plan is applied, unless it no longer holds.
//!
//! On a terminal, one run of the command does both. The console runs it twice: the first run ends
//! with the plan, and the second one is given it.

use super::output::{Failure, publish};
use super::{embedded, prompt};

pub(crate) trait Plan: Clone + Send + Sync + 'static {
    /// What it does, in full sentences.
    fn consequence(&self) -> String;

    /// Why it no longer holds, if that is the plan for the present state.
    fn conflict(&self, current: &Self) -> Option<String>;
}

/// A plan that holds for as long as its facts stay the same.
#[derive(Clone, Debug)]
pub(crate) struct Exact<T> {
    pub(crate) facts: T,
    pub(crate) consequence: String,
    /// What has happened if they differ.
    pub(crate) conflict: &'static str,
}

impl<T: Clone + PartialEq + Send + Sync + 'static> Plan for Exact<T> {
    fn consequence(&self) -> String {
        self.consequence.clone()
    }

    fn conflict(&self, current: &Self) -> Option<String> {
        (self.facts != current.facts).then(|| self.conflict.into())
    }
}

/// Whether a user sees the plan. If not, a command can spare the work of making one.
pub(crate) fn is_shown(is_confirmed: bool) -> bool {
    embedded::plan().is_some()
        || embedded::is_unconfirmed()
        || (!is_confirmed && prompt::is_watched())
}

/// Returns the plan to apply. A script is not asked, and the console always is.
///
/// `make` plans for the present state. For the check it also gets the confirmed plan.
pub(crate) async fn agree<P: Plan>(
    is_confirmed: bool,
    make: impl AsyncFn(Option<&P>) -> Result<P, Failure>,
) -> Result<P, Failure> {
    let plan = match embedded::plan().and_then(|plan| plan.downcast::<P>().ok()) {
        Some(confirmed) => P::clone(&confirmed),
        None if is_shown(is_confirmed) => {
            let plan = make(None).await?;
            publish(plan.clone());
            prompt::confirm(false, &plan.consequence())?;
            plan
        }
        None => return make(None).await,
    };
    match plan.conflict(&make(Some(&plan)).await?) {
        Some(conflict) => Err(no_longer_holds(&conflict)),
        None => Ok(plan),
    }
}

/// The failure of a plan with a [conflict](Plan::conflict).
pub(crate) fn no_longer_holds(conflict: &str) -> Failure {
    Failure::failed(format!(
        "nothing was changed, because {conflict} since the preview; begin again"
    ))
}
