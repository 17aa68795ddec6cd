//! The connection and the input of a command that runs inside a server, which must use neither
//! the server's environment nor its terminal.

use std::io::{self, Read};

use synod_client::admin::Admin;

use super::output::Report;

tokio::task_local! {
    static EMBEDDED: Embedding;
}

pub(crate) struct Embedding {
    pub(crate) admin: Admin,
    /// In place of standard input.
    pub(crate) input: String,
    /// Whether the command stops at a confirmation, which the server then asks for.
    pub(crate) is_unconfirmed: bool,
    /// The plan that the user has confirmed.
    pub(crate) plan: Option<Report>,
}

pub(crate) async fn scope<T>(embedding: Embedding, command: impl Future<Output = T>) -> T {
    EMBEDDED.scope(embedding, command).await
}

pub(crate) fn is_unconfirmed() -> bool {
    EMBEDDED.try_with(|it| it.is_unconfirmed).unwrap_or(false)
}

pub(crate) fn plan() -> Option<Report> {
    EMBEDDED.try_with(|it| it.plan.clone()).ok().flatten()
}

/// The connection of the running command, if it is embedded.
pub(crate) fn admin() -> Option<Admin> {
    EMBEDDED.try_with(|it| it.admin.clone()).ok()
}

pub(crate) fn is_active() -> bool {
    EMBEDDED.try_with(|_| ()).is_ok()
}

/// At most `limit` bytes of the running command's input.
pub(crate) fn read_input(limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let given = EMBEDDED.try_with(|it| it.input.as_bytes().take(limit).read_to_end(&mut bytes));
    given.unwrap_or_else(|_| io::stdin().take(limit).read_to_end(&mut bytes))?;
    Ok(bytes)
}
