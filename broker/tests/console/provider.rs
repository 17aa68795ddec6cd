//! A mock OpenID Connect provider. Its authorization code is the login's nonce.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{io, thread};

use serde_json::{Value, json};

use crate::support::issuer::Issuer;

/// The claims that the provider reports, besides those of [`Provider::token`].
#[derive(Default)]
pub(super) struct Account {
    pub(super) id_token: Value,
    /// Null makes the token opaque.
    pub(super) access_token: Value,
    /// Null makes the endpoint reject the access token.
    pub(super) user_info: Value,
    /// The status and error code of the next token requests, from last to first.
    pub(super) failures: Vec<(u16, &'static str)>,
}

pub(super) struct Provider {
    pub(super) url: String,
    pub(super) issuer: Issuer,
    account: Mutex<Account>,
}

impl Provider {
    pub(super) fn start() -> Arc<Provider> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let provider = Arc::new(Provider { url, issuer: Issuer::new(), account: Mutex::default() });
        let server = provider.clone();
        thread::spawn(move || listener.incoming().flatten().for_each(|it| _ = server.serve(&it)));
        provider
    }

    pub(super) fn account(&self) -> MutexGuard<'_, Account> {
        self.account.lock().expect("no panic")
    }

    /// A valid token of the user `u1`, with these claims added or replaced.
    pub(super) fn token(&self, claims: &Value) -> String {
        let mut claims = claims.clone();
        if claims["iss"].is_null() {
            claims["iss"] = json!(self.url);
        }
        self.issuer.token_with("u1", &claims)
    }

    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        let mut head = String::new();
        while reader.read_line(&mut head)? > "\r\n".len() {}
        let length = head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        let form = io::read_to_string(reader.take(length.unwrap_or(0)))?;
        let (status, body) = self.respond(&head, &form);
        write!(stream, "HTTP/1.0 {status} Status\r\nretry-after: 0\r\n\r\n{body}")
    }

    fn respond(&self, head: &str, form: &str) -> (u16, Value) {
        let url = &self.url;
        if head.starts_with("POST /token ") {
            return self.grant(form);
        }
        if head.starts_with("GET /userinfo ") {
            let claims = self.account().user_info.clone();
            let is_allowed = head.contains("Bearer opaque") && !claims.is_null();
            return if is_allowed { (200, claims) } else { (401, Value::Null) };
        }
        let discovery = json!({
            "issuer": url,
            "authorization_endpoint": format!("{url}/authorize"),
            "token_endpoint": format!("{url}/token"),
            "userinfo_endpoint": format!("{url}/userinfo"),
        });
        (200, discovery)
    }

    fn grant(&self, form: &str) -> (u16, Value) {
        let mut account = self.account();
        if let Some((status, error)) = account.failures.pop() {
            return (status, json!({ "error": error }));
        }
        account.id_token["nonce"] = json!(parameter(form, "code"));
        let access = match &account.access_token {
            Value::Null => "opaque".into(),
            claims => self.token(claims),
        };
        let id = self.token(&account.id_token);
        (200, json!({ "access_token": access, "id_token": id, "refresh_token": "again" }))
    }
}

pub(super) fn parameter<'a>(query: &'a str, name: &str) -> &'a str {
    query.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
}
