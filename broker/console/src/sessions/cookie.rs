//! The console's cookies.

use std::time::Duration;

use hyper::http::request::Parts;

use crate::guard::header;
use crate::settings::Settings;

pub(crate) struct Cookie {
    pub(crate) name: &'static str,
    pub(crate) age: Duration,
}

impl Cookie {
    pub(crate) fn get(&self, head: &Parts) -> Option<String> {
        let prefix = self.prefix(head);
        // Cookies of other programs on this host need not be ASCII.
        let headers = head.headers.get_all("cookie").into_iter();
        let mut cookies = headers.flat_map(|it| it.as_bytes().split(|&byte| byte == b';'));
        let value = cookies.find_map(|it| it.trim_ascii().strip_prefix(prefix.as_bytes()))?;
        Some(String::from_utf8_lossy(value).into())
    }

    /// The value of `Set-Cookie`. An empty value deletes the cookie.
    pub(crate) fn set(&self, head: &Parts, value: &str, settings: &Settings) -> String {
        let url = header(head, "origin").or(settings.provider().map(|it| &*it.console_url));
        let secure = if url.is_some_and(|it| it.starts_with("https:")) { "; Secure" } else { "" };
        let age = if value.is_empty() { 0 } else { self.age.as_secs() };
        format!(
            "{}{value}; Path=/; Max-Age={age}; HttpOnly; SameSite=Lax{secure}",
            self.prefix(head)
        )
    }

    /// Browsers share cookies between the ports of a host, where each may be another broker's.
    fn prefix(&self, head: &Parts) -> String {
        let port =
            header(head, "host").and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
        port.map_or(format!("{}=", self.name), |port| format!("{}_{port}=", self.name))
    }
}
