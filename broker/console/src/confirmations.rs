//! Actions that wait for their confirmation. The confirming request has only an id, so it applies
//! what its page has shown, and does so once however often it arrives.

use std::cell::{OnceCell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::future::{FutureExt, LocalBoxFuture, Shared};
use synod_cli::CommandOutput;

use crate::action::Action;
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::sessions::random_token;

/// Most actions that are kept. The oldest one gives way.
const MAX_COUNT: usize = 256;

/// Bytes of the form of an action that is kept.
const MAX_FORM_SIZE: usize = 64 << 10;

const LIFETIME: Duration = Duration::from_secs(15 * 60);

#[derive(Default)]
pub(crate) struct Confirmations(RefCell<VecDeque<Rc<Waiting>>>);

struct Waiting {
    id: String,
    user: Option<String>,
    shown: Instant,
    action: Action,
    next: String,
    /// Begun by the first confirmation. A browser abandons that one at a double click.
    run: OnceCell<Shared<LocalBoxFuture<'static, Result<CommandOutput, Problem>>>>,
}

impl Confirmations {
    /// Returns the id with which this user confirms the action.
    pub(crate) fn add(
        &self,
        request: &Request,
        action: Action,
        next: String,
    ) -> Result<String, Problem> {
        if request.body().len() > MAX_FORM_SIZE {
            return Err(Problem::new(413, format!("the form exceeds {MAX_FORM_SIZE} bytes")));
        }
        let (id, user) = (random_token()?, request.user().map(|user| user.name.clone()));
        let waiting = Waiting {
            id: id.clone(),
            user,
            shown: Instant::now(),
            action,
            next,
            run: OnceCell::new(),
        };
        let mut all = self.0.borrow_mut();
        all.truncate(MAX_COUNT - 1);
        all.push_front(Rc::new(waiting));
        Ok(id)
    }

    fn find(&self, id: &str, user: Option<&String>) -> Option<Rc<Waiting>> {
        let mut all = self.0.borrow_mut();
        all.retain(|waiting| waiting.shown.elapsed() < LIFETIME);
        all.iter().find(|waiting| waiting.id == id && waiting.user.as_ref() == user).cloned()
    }
}

pub(crate) async fn confirm(request: Request) -> Result<Response, Problem> {
    let (id, user) = (request.params().required("id")?, request.user().map(|user| &user.name));
    let waiting = request.app().confirmations.find(id, user).ok_or_else(|| {
        Problem::new(409, "this confirmation has expired or is from another broker; begin again")
    })?;
    let begin = || {
        let (request, command) = (request.clone(), waiting.action.command.clone());
        async move { request.run(&command).await }.boxed_local().shared()
    };
    let result = waiting.run.get_or_init(begin).clone().await;
    waiting.action.conclude(&request, waiting.next.clone(), result)
}
