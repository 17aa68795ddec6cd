//! Sends requests to one broker as several users with different ACLs, and records the responses.
//!
//! ACLs use the syntax that [`rule`] parses, separated by commas.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::time::Instant;

use kafka_protocol::messages::{ApiKey, CreateAclsRequest};
use kafka_protocol::protocol::Request;

use super::digest::digest;
use super::rules::{any_rule, deletion, description, rule};
use super::sasl::{log_in, log_in_by_scram};
use super::users::{SHA_256, SHA_512, alteration, upsertion};
use crate::differential::run::{Silence, told};
use crate::support::wire::{Connection, READ_TIMEOUT, text};

/// With a user for each case of a row, the rules change once for all of them.
const USERS: [&str; 8] = ["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi"];

#[derive(Debug)]
pub(super) struct Trial {
    plain: String,
    sasl: String,
    /// Of the super user.
    pub(super) admin: Connection,
    users: Vec<Connection>,
    rows: Vec<i16>,
    answers: Vec<(String, String)>,
}

impl Trial {
    pub(super) fn against(plain: &str, sasl: &str) -> Trial {
        let mut trial = Trial {
            plain: plain.to_owned(),
            sasl: sasl.to_owned(),
            admin: log_in(sasl, "admin"),
            users: Vec::new(),
            rows: Vec::new(),
            answers: Vec::new(),
        };
        trial.admin.call(0, &alteration(&[], USERS.map(|it| upsertion(it, SHA_256)).into()));
        trial.admin.call(0, &alteration(&[], vec![upsertion("alice", SHA_512)]));
        trial.catch_up();
        trial.users = USERS.map(|user| log_in_by_scram(sasl, user)).into();
        trial
    }

    /// A row of the matrix: the request needs these rights, all of them and no more.
    ///
    /// Whoever has them comes last, so that the answer shows if a refused request had an effect.
    /// The newest version is asked by all, the others by somebody without rights.
    pub(super) fn row<R>(
        &mut self,
        what: &str,
        versions: RangeInclusive<i16>,
        request: &R,
        needs: &str,
    ) where
        R: Request<Response: Debug>,
    {
        self.rows.push(R::KEY);
        let version = *versions.end();
        let title = title(R::KEY, version, what);
        let cases = columns(needs);
        self.grant(&cases.iter().map(|(_, rules)| rules.as_str()).collect::<Vec<_>>());
        let answer = ask(&mut self.unauthenticated(), version, request);
        self.note(&format!("{title}: unauthenticated"), answer);
        let first = self.answers.len();
        let answer = ask(&mut self.anonymous(), version, request);
        self.note(&format!("{title}: anonymous"), answer);
        let mut older: Vec<_> =
            (*versions.start()..version).map(|it| (it, self.ask_as(0, it, request))).collect();
        older.dedup_by(|later, earlier| later.1 == earlier.1);
        if !older.is_empty() {
            let older: Vec<_> = older.iter().map(|(from, it)| format!("v{from}+ {it}")).collect();
            self.note(&format!("{title}: another principal, older versions"), older.join(", "));
        }
        for (user, (case, _)) in cases.iter().enumerate() {
            let answer = self.ask_as(user, version, request);
            self.note(&format!("{title}: {case}"), answer);
        }
        // A row that names the wrong rights would be recorded as well as one that is right.
        let ((_, allowed), refused) = self.answers[first..].split_last().expect("answers");
        let decides = needs.is_empty() || refused.iter().all(|(_, answer)| answer != allowed);
        let is_decisive = decides && !allowed.contains("AuthorizationFailed");
        assert!(is_decisive, "these rights do not decide: {:#?}", &self.answers[first..]);
    }

    /// Asks once with each of these sets of rules, in their order.
    pub(super) fn under<R>(&mut self, what: &str, version: i16, request: &R, sets: &[&str])
    where
        R: Request<Response: Debug>,
    {
        for sets in sets.chunks(USERS.len()) {
            self.grant(sets);
            for (user, rules) in sets.iter().enumerate() {
                let answer = self.ask_as(user, version, request);
                self.note(&format!("{}: with [{rules}]", title(R::KEY, version, what)), answer);
            }
        }
    }

    /// Asks as the super user.
    pub(super) fn case<R: Request<Response: Debug>>(
        &mut self,
        what: &str,
        version: i16,
        request: &R,
    ) {
        let answer = ask(&mut self.admin, version, request);
        if is_closed(&answer) {
            self.admin = self.log_in("admin");
        }
        self.note(&title(R::KEY, version, what), answer);
    }

    /// Asks as the super user until the answer is as wanted.
    pub(super) fn until<R: Request<Response: Debug>>(
        &mut self,
        version: i16,
        request: &R,
        wanted: impl Fn(&R::Response) -> bool,
    ) -> R::Response {
        let deadline = Instant::now() + READ_TIMEOUT;
        loop {
            let response = self.admin.call(version, request);
            if wanted(&response) {
                return response;
            }
            assert!(Instant::now() < deadline, "it stays at {response:?}");
        }
    }

    /// Replaces all rules: the first set is for alice, the second for bob, and so on.
    pub(super) fn grant(&mut self, sets: &[&str]) {
        self.admin.call(3, &deletion(&[any_rule()]));
        self.until(3, &description(&any_rule()), |it| it.resources.is_empty());
        let of_user = |(set, user): (&&str, &str)| {
            set.split_terminator(", ").map(|it| rule(user, it)).collect::<Vec<_>>()
        };
        let rules: Vec<_> = sets.iter().zip(USERS).flat_map(of_user).collect();
        let count = rules.len();
        self.admin.call(3, &CreateAclsRequest::default().with_creations(rules));
        self.until(3, &description(&any_rule()), |answer| {
            answer.resources.iter().map(|it| it.acls.len()).sum::<usize>() == count
        });
    }

    /// The oracle answers changes before it goes by them, but takes them up in their order: this
    /// makes one more, takes it back, and waits for both.
    pub(super) fn catch_up(&mut self) {
        let mark = vec![rule("mark", "read topic mark")];
        let filter = any_rule().with_principal_filter(Some(text("User:mark")));
        let look = description(&filter);
        self.admin.call(3, &CreateAclsRequest::default().with_creations(mark));
        self.until(3, &look, |it| !it.resources.is_empty());
        self.admin.call(3, &deletion(&[filter]));
        self.until(3, &look, |it| it.resources.is_empty());
    }

    pub(super) fn anonymous(&self) -> Connection {
        Connection::open(&self.plain)
    }

    pub(super) fn unauthenticated(&self) -> Connection {
        Connection::open(&self.sasl)
    }

    pub(super) fn log_in(&self, user: &str) -> Connection {
        log_in(&self.sasl, user)
    }

    pub(super) fn note(&mut self, case: &str, answer: String) {
        let again = self.answers.iter().any(|(earlier, _)| earlier == case);
        assert!(!again, "two cases named {case:?}");
        self.answers.push((case.to_owned(), answer));
    }

    pub(super) fn has_row(&self, key: i16) -> bool {
        self.rows.contains(&key)
    }

    pub(super) fn answers(&self) -> &[(String, String)] {
        &self.answers
    }

    fn ask_as<R: Request<Response: Debug>>(
        &mut self,
        user: usize,
        version: i16,
        request: &R,
    ) -> String {
        let mut answer = ask(&mut self.users[user], version, request);
        // Users share a transaction: its end may come over an older connection, and be repeated.
        if R::KEY == ApiKey::EndTxn as i16 && answer.contains("ConcurrentTransactions") {
            answer = ask(&mut self.users[user], version, request);
        }
        // A handshake begins another login.
        if is_closed(&answer) || R::KEY == ApiKey::SaslHandshake as i16 {
            self.users[user] = log_in_by_scram(&self.sasl, USERS[user]);
        }
        answer
    }
}

pub(super) fn ask<R: Request<Response: Debug>>(
    connection: &mut Connection,
    version: i16,
    request: &R,
) -> String {
    told(connection.try_call(version, request).map(|it| digest(&it)).map_err(Silence::from))
}

pub(super) fn is_closed(answer: &str) -> bool {
    answer == told(Err::<&str, _>(Silence::Closed))
}

/// The cases of a row for users who are logged in: the name and the rules of each.
fn columns(needs: &str) -> Vec<(String, String)> {
    let rights: Vec<&str> = needs.split_terminator(", ").collect();
    let mut cases = vec![("another principal".to_owned(), String::new())];
    for right in &rights {
        cases.push((format!("denied [{right}]"), format!("{needs}, deny {right}")));
        // In its place stands the nearest right that is not enough.
        let weaker = match right.split_once(' ').expect("an operation and a resource") {
            ("describe" | "alter-configs", resource) => format!("describe-configs {resource}"),
            (_, resource) => format!("describe {resource}"),
        };
        cases.push((format!("lacking [{right}]"), needs.replace(right, &weaker)));
    }
    if !rights.is_empty() {
        cases.push((format!("allowed [{needs}]"), needs.to_owned()));
    }
    cases
}

fn title(key: i16, version: i16, what: &str) -> String {
    let api = ApiKey::try_from(key).expect("a known API");
    format!("{api:?} v{version} {what}").trim_end().to_owned()
}

/// One part of a request for each name.
pub(super) fn each<T>(names: &[&str], part: impl Fn(&str) -> T) -> Vec<T> {
    names.iter().map(|name| part(name)).collect()
}
