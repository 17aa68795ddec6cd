//! Tokens shaped like those of real providers, in the console, the HTTP API and SASL.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::http::{Http, Reply};
use super::provider::{Account, Provider, parameter};
use super::scene::eventually;
use crate::security::site::Site;
use crate::support::broker::Broker;
use crate::support::cli::{feed, printed, run};

const RECORDS: &str = "/api/v1/topics/salaries/records";
const ACCOUNT: &str = "/console/account";

/// A broker with the topic `salaries`. Its plain listener is for the administrator.
struct Setup {
    provider: Arc<Provider>,
    broker: Broker,
    directory: TempDir,
}

impl Setup {
    fn start(settings: &str) -> Setup {
        let provider = Provider::start();
        let directory = tempfile::tempdir().expect("a directory");
        let [jwks, _, audience] = provider.issuer.publish(directory.path());
        let settings = format!(
            "listener.sso.address=127.0.0.1:0 listener.sso.protocol=SASL_PLAINTEXT shards=1 \
             sasl.mechanisms=OAUTHBEARER {audience} oauth.issuer={} oauth.groups_claim=groups \
             console.oidc_client_id=synod open_ports=sso groups.offsets_partitions=1 {settings}",
            provider.url
        );
        let args = settings.split_whitespace().chain([&*jwks]).flat_map(|it| ["--set", it]);
        let broker = Broker::start_with(&Vec::from_iter(args));
        feed(&broker, &["produce", "salaries"], b"1\n");
        Setup { provider, broker, directory }
    }

    /// All users but the group `interns` may use `salaries`.
    fn with_acls(settings: &str) -> Setup {
        let setup =
            Setup::start(&format!("acl.enabled=true acl.super_users=User:ANONYMOUS {settings}"));
        setup.admin("acl allow * --operation all --topic salaries");
        setup.admin("acl deny group:interns --operation read,write --topic salaries");
        setup
    }

    fn admin(&self, line: &str) {
        printed(&self.broker, &Vec::from_iter(line.split(' ')));
    }

    /// A browser with a session, or the page that rejects the login.
    fn log_in(&self, account: Account) -> Result<Http, String> {
        *self.provider.account() = account;
        let http = Http::new(self.broker.http());
        let with_cookie = |reply: &Reply| {
            Some(http.with("cookie", reply.header("set-cookie")?.split(';').next()?))
        };
        let begun = http.get("/console/oidc-login");
        let url = begun.header("location").expect("a redirect");
        let query = format!("code={}&state={}", parameter(url, "nonce"), parameter(url, "state"));
        let browser = with_cookie(&begun).expect("a cookie");
        let reply = browser.get(&format!("/console/oidc-callback?{query}"));
        with_cookie(&reply).ok_or(reply.body)
    }

    fn api(&self, claims: &Value) -> Http {
        let token = self.provider.token(claims);
        Http::new(self.broker.http()).with("authorization", &format!("Bearer {token}"))
    }

    /// Reads `salaries` in all three ways. Each must succeed, or fail with these words.
    #[track_caller]
    fn assert_read(&self, claims: Value, expected: Result<(), &str>) {
        let read = |http: Http| match http.get(RECORDS) {
            Reply { status: 200, .. } => Ok(()),
            reply => Err(reply.body),
        };
        let file = self.directory.path().join("token").display().to_string();
        fs::write(&file, self.provider.token(&claims)).expect("a file");
        let address = self.broker.listener("SSO");
        let sasl =
            run(&self.broker, &["consume", "salaries", "-e", "-b", address, "--token-file", &file]);
        let error = String::from_utf8_lossy(&sasl.stderr).into_owned();
        for (path, result) in [
            ("console", self.log_in(account(claims.clone(), Value::Null)).and_then(read)),
            ("API", read(self.api(&claims))),
            ("SASL", sasl.status.success().then_some(()).ok_or(error)),
        ] {
            match (result, expected) {
                (Ok(()), Ok(())) => {}
                (Err(error), Err(words)) if error.contains(words) => {}
                (result, _) => panic!("{path} with {claims}: {result:?}"),
            }
        }
    }

    /// A session whose token is about to expire. The next one is of the account `next`.
    fn expiring_session(&self, next: Account) -> Http {
        let mut session = None;
        eventually(|| {
            let soon = UNIX_EPOCH.elapsed().expect("a clock").as_secs_f64() + 0.5;
            session = self.log_in(account(json!({"exp": soon, "groups": []}), Value::Null)).ok();
            session.is_some()
        });
        *self.provider.account() = next;
        session.expect("a session")
    }
}

fn account(id_token: Value, access_token: Value) -> Account {
    Account { id_token, access_token, ..Account::default() }
}

const DENIED: Result<(), &str> = Err("not authorised for the topic");

#[test]
fn token_that_does_not_list_its_groups_never_escapes_a_denial() {
    let setup = Setup::with_acls("");
    setup.assert_read(json!({"groups": ["staff"]}), Ok(()));
    setup.assert_read(json!({"groups": []}), Ok(()));
    setup.assert_read(json!({"groups": ["interns"]}), DENIED);
    setup.assert_read(json!({}), DENIED);
    assert!(setup.broker.stderr().contains("lacks oauth.groups_claim"));
    setup.assert_read(json!({"_claim_names": {"groups": "src1"}}), Err("too many groups"));
    setup.assert_read(json!({"groups": {"interns": {}}}), Err("not a list of names"));
    assert!(setup.api(&json!({})).get(ACCOUNT).body.contains("Unknown, because"));

    // Jobs do not pass through a listener.
    setup.admin("queue create salaries");
    let send = |claims| setup.api(&claims).send("POST", "/api/v1/queues/salaries/send", "job");
    assert_eq!([json!({"groups": []}), json!({})].map(|it| send(it).status), [200, 403]);

    // A service account has no groups claim, and keeps working where no group is denied.
    setup.admin("acl delete GROUP:interns");
    setup.assert_read(json!({}), Ok(()));
}

#[test]
fn schema_registry_takes_a_token_with_its_groups() {
    let setup = Setup::with_acls("registry_listen=127.0.0.1:0");
    let register = |token: &str| {
        let http = Http::new(setup.broker.registry());
        let http = http.with("authorization", &format!("Bearer {token}"));
        http.send("POST", "/subjects/salaries-value/versions", r#"{"schema": "\"int\""}"#).status
    };
    let of_group = |group: &str| setup.provider.token(&json!({"groups": [group]}));
    assert_eq!(register(&of_group("staff")), 200);
    assert_eq!(register(&of_group("interns")), 403);
    assert_eq!(register(&setup.provider.token(&json!({"exp": 1}))), 401);
    assert_eq!(register("not-a-token"), 401);
}

#[test]
fn login_uses_the_token_with_the_groups_or_is_rejected_with_the_cause() {
    let setup = Setup::with_acls("oauth.allow_missing_groups=true");
    setup.assert_read(json!({}), Ok(()));
    let intern = || json!({"groups": ["interns"]});
    for account in [account(intern(), json!({})), account(json!({}), intern())] {
        assert_eq!(setup.log_in(account).unwrap().get(RECORDS).status, 403);
    }
    let keycloak = account(json!({}), json!({"aud": "account", "groups": ["interns"]}));
    let okta = Account { user_info: intern(), ..Account::default() };
    let entra = account(json!({"hasgroups": true}), json!({}));
    for (account, cause) in
        [(keycloak, "only in the other token"), (okta, "userinfo"), (entra, "too many groups")]
    {
        let page = setup.log_in(account).err().expect(cause);
        assert!(page.contains(cause) && setup.broker.stderr().contains(cause), "{page}");
    }
}

#[test]
fn unverified_address_or_missing_required_claim_is_rejected_without_acls() {
    let setup = Setup::start("oauth.subject_claim=email oauth.required_claims=roles=kafka|admin");
    for (verified, roles, expected) in [
        (json!(true), json!(["mail", "kafka"]), Ok(())),
        (json!(false), json!(["kafka"]), Err("email_verified")),
        (Value::Null, json!(["kafka"]), Err("email_verified")),
        (json!(true), json!(["mail"]), Err("roles does not meet oauth.required_claims")),
        (json!(true), Value::Null, Err("roles does not meet oauth.required_claims")),
    ] {
        let claims =
            json!({"email": "ann@acme.example", "email_verified": verified, "roles": roles});
        setup.assert_read(claims, expected);
    }
    assert!(!setup.broker.stderr().contains("every account"));
}

/// A reverse proxy that serves the console below `/synod`, and reaches the broker over TLS. Each
/// request has a connection of its own, and seems to come from `caller`.
fn proxy(site: Arc<Site>, target: &str, caller: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    let target = target.to_owned();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let lines = BufReader::new(&client).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\r\n");
            let head = head.replacen(" /synod/", " /", 1);
            let mut broker = site.dial(&target, None);
            write!(broker, "{head}\r\nx-forwarded-for: {caller}\r\n\r\n").expect("a request");
            // The broker may close the connection without TLS's own notice.
            let _ = std::io::copy(&mut broker, &mut &client);
        }
    });
    address
}

#[test]
fn sign_on_works_through_a_proxy_and_tls_and_acls_see_each_address_of_the_session() {
    let site = Arc::new(Site::new());
    let files = site.path("tls/node-1").display().to_string();
    let setup = Setup::with_acls(&format!(
        "http.tls=true tls.certificate={files}.pem tls.key={files}.key console.proxies=127.0.0.1 \
         console.url=https://example.test/synod/console/"
    ));
    setup.admin("acl deny * --operation read --topic salaries --host 192.0.2.2");
    *setup.provider.account() = account(json!({"groups": []}), Value::Null);
    let [office, cafe] =
        ["192.0.2.1", "192.0.2.2"].map(|caller| proxy(site.clone(), setup.broker.http(), caller));
    let cookie = |reply: &Reply| reply.header("set-cookie").expect("a cookie").to_owned();
    let with = |address: &str, cookie: &str| {
        // The name of a cookie has the port of the proxy.
        let port = |address: &str| format!("_{}=", address.rsplit(':').next().unwrap());
        let pair = cookie.split(';').next().unwrap().replace(&port(&office), &port(address));
        Http::new(address).with("cookie", &pair)
    };

    assert_eq!(Http::new(&office).get(&format!("/synod{RECORDS}")).status, 401);
    let begun = Http::new(&office).get("/synod/console/oidc-login");
    let url = begun.header("location").expect("a redirect");
    assert!(parameter(url, "redirect_uri").contains("example.test%2Fsynod%2Fconsole"), "{url}");
    let query = format!("code={}&state={}", parameter(url, "nonce"), parameter(url, "state"));
    let callback = format!("/synod/console/oidc-callback?{query}");
    let session = cookie(&with(&office, &cookie(&begun)).get(&callback));
    assert!(session.ends_with("; Secure"), "{session}");
    let read = |address| with(address, &session).get(&format!("/synod{RECORDS}")).status;
    assert_eq!([read(&office), read(&cafe), read(&office)], [200, 403, 200]);
    assert_eq!(Http::new(setup.broker.http()).get(RECORDS).status, 400);
}

#[test]
fn id_token_replaces_an_unusable_access_token_and_its_user_is_shown() {
    let setup = Setup::with_acls("");
    let id_token = json!({"name": "Ann <b>", "groups": ["<staff>"]});
    let entra_v1 = json!({"iss": "https://sts.example/tenant/", "groups": ["other"]});
    let rejected_by_the_broker = json!({"iat": null, "groups": ["other"]});
    for access_token in [entra_v1, rejected_by_the_broker] {
        let browser = setup.log_in(account(id_token.clone(), access_token)).unwrap();
        assert_eq!(browser.get(RECORDS).status, 200);
        let page = browser.get(ACCOUNT).body;
        for text in ["<strong>Ann &lt;b&gt;<", ">User:u1<", ">Group:&lt;staff&gt;<"] {
            assert!(page.contains(text), "{text}: {page}");
        }
    }
}

#[test]
fn session_survives_an_overloaded_provider_but_not_a_rejection() {
    let setup = Setup::with_acls("");
    let limited = (429, "too_many_requests");
    let intern = json!({"groups": ["interns"]});
    // 403 shows that the session has the new token.
    for (failures, id_token, expected) in [
        (vec![limited], intern.clone(), &[403][..]),
        (vec![(400, "temporarily_unavailable"), limited, limited], intern.clone(), &[502, 403]),
        (vec![(400, "invalid_grant")], intern, &[401]),
        (vec![], json!({"hasgroups": true}), &[401]),
    ] {
        let browser = setup.expiring_session(Account { failures, id_token, ..Account::default() });
        let mut statuses = Vec::new();
        eventually(|| {
            let status = browser.get(RECORDS).status;
            statuses.extend(Some(status).filter(|it| *it != 200));
            matches!(status, 401 | 403)
        });
        statuses.dedup();
        assert_eq!(statuses, expected);
    }
}

#[test]
fn token_that_expires_during_a_long_poll_uses_up_no_delivery() {
    const RECEIVE: &str = "/api/v1/queues/mail/receive?wait=60s";
    let setup = Setup::start("");
    setup.admin("queue create mail --max-deliveries 1");
    let soon = UNIX_EPOCH.elapsed().expect("a clock").as_secs_f64() + 2.0;
    let expiring = setup.api(&json!({"exp": soon}));
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| expiring.send("POST", RECEIVE, "").status);
        eventually(|| expiring.get(RECORDS).status == 401);
        feed(&setup.broker, &["produce", "mail"], b"job\n");
        assert_eq!(poll.join().expect("a response"), 401);
    });
    let received = setup.api(&json!({})).send("POST", RECEIVE, "").json();
    assert_eq!(received["jobs"][0]["delivery_count"], 1, "{received}");
}
