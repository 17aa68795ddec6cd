//! The connection and the input of a command that runs inside a server, which must use neither
//! the server's environment nor its terminal.

use std::io::{self, Read};

use synod_client_core::admin::Admin;

tokio::task_local! {
    static EMBEDDED: (Admin, String);
}

/// Runs `command` on this connection, with `input` in place of standard input.
pub(crate) async fn scope<T>(admin: Admin, input: String, command: impl Future<Output = T>) -> T {
    EMBEDDED.scope((admin, input), command).await
}

/// The connection of the running command, if it is embedded.
pub(crate) fn admin() -> Option<Admin> {
    EMBEDDED.try_with(|(admin, _)| admin.clone()).ok()
}

pub(crate) fn is_active() -> bool {
    EMBEDDED.try_with(|_| ()).is_ok()
}

/// At most `limit` bytes of the running command's input.
pub(crate) fn read_input(limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let given =
        EMBEDDED.try_with(|(_, input)| input.as_bytes().take(limit).read_to_end(&mut bytes));
    given.unwrap_or_else(|_| io::stdin().take(limit).read_to_end(&mut bytes))?;
    Ok(bytes)
}
