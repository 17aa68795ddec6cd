//! Repeats a command that shows a changing state.

use std::io::{self, IsTerminal};
use std::time::Duration;

use serde::Serialize;
use tokio::time::sleep;

use super::output::{Failure, complain, escaped_json, print};
use super::stop;

/// Moves the cursor to the top left corner and clears the terminal.
const CLEAR: &str = "\x1b[H\x1b[2J";

/// Prints a new `sample` after every `interval` until a signal arrives, as a line of JSON or with
/// `plain`. Only a failure of the first sample ends the command, so that it outlasts a failover.
pub(crate) async fn run<T: Serialize>(
    interval: Duration,
    is_json: bool,
    sample: impl AsyncFn() -> Result<T, Failure>,
    plain: impl Fn(&T) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let show = |state: &T| {
        if is_json {
            print(&escaped_json(&(serde_json::to_string(state).map_err(io::Error::from)? + "\n")))
        } else if io::stdout().is_terminal() {
            print(CLEAR).and_then(|()| plain(state))
        } else {
            plain(state).and_then(|()| print("\n"))
        }
    };
    let repeat = async {
        show(&sample().await?)?;
        loop {
            sleep(interval).await;
            match sample().await {
                Ok(state) => show(&state)?,
                Err(Failure::Failed(reason)) => complain(&format!("{reason}; retrying")),
                Err(other) => return Err(other),
            }
        }
    };
    tokio::select! {
        biased;
        () = stop::asked() => Ok(()),
        result = repeat => result,
    }
}
