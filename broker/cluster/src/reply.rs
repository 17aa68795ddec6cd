//! The one-shot handle for sending a response to a requester.

use std::fmt;
use std::sync::mpsc;

/// Takes one answer, wherever it is given. One that is dropped says that none will come.
pub struct Reply<T>(Box<dyn FnOnce(T) + Send>);

impl<T> Reply<T> {
    /// Hands the answer to `take`.
    pub fn new(take: impl FnOnce(T) + Send + 'static) -> Reply<T> {
        Reply(Box::new(take))
    }

    /// Sends the response. The receiver may have been dropped.
    pub fn send(self, answer: T) {
        (self.0)(answer);
    }
}

impl<T: Send + 'static> Reply<T> {
    /// A reply that takes another type, and converts it for this one.
    pub fn map<U>(self, convert: impl FnOnce(U) -> T + Send + 'static) -> Reply<U> {
        Reply::new(move |value| self.send(convert(value)))
    }

    /// A reply that sends `fallback` if it is dropped unused.
    pub fn or_if_dropped(self, fallback: T) -> Reply<T> {
        let mut guard = Guard(Some((self, fallback)));
        Reply::new(move |value| guard.replace(value))
    }

    /// A reply, and where to look for its answer now and then.
    pub fn channel() -> (Reply<T>, mpsc::Receiver<T>) {
        let (sender, answer) = mpsc::channel();
        (Reply::new(move |it| drop(sender.send(it))), answer)
    }
}

/// Sends its value when it is dropped.
struct Guard<T>(Option<(Reply<T>, T)>);

impl<T> Guard<T> {
    fn replace(&mut self, value: T) {
        self.0 = self.0.take().map(|(reply, _)| (reply, value));
    }
}

impl<T> Drop for Guard<T> {
    fn drop(&mut self) {
        if let Some((reply, value)) = self.0.take() {
            reply.send(value);
        }
    }
}

impl<T> fmt::Debug for Reply<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}
