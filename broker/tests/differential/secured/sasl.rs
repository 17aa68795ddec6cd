//! The SASL exchange, in valid and invalid order. SCRAM is computed here, not by Synod's client.

use std::fmt::Debug;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use kafka_protocol::messages::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::Request;
use ring::{digest, hmac, pbkdf2};

use super::topics::metadata;
use super::trial::{Trial, ask, is_closed};
use super::users::{SHA_256, SHA_512, alteration, upsertion};
use crate::differential::run::{Silence, told};
use crate::support::guarded::password;
use crate::support::wire::{Connection, framed, text};

const ALICE: &str = "\0alice\0alice-secret";

/// What is said on one connection.
struct Exchange {
    connection: Connection,
    /// After version 0 of the handshake, tokens go without a request around them.
    bare: bool,
    /// The broker's last token.
    token: String,
    answers: Vec<String>,
}

type Script<'a> = &'a dyn Fn(Exchange) -> Exchange;

impl Exchange {
    fn on(connection: Connection) -> Exchange {
        Exchange { connection, bare: false, token: String::new(), answers: Vec::new() }
    }

    fn ask<R: Request<Response: Debug>>(mut self, version: i16, request: &R) -> Exchange {
        self.answers.push(ask(&mut self.connection, version, request));
        self
    }

    fn handshake(mut self, version: i16, mechanism: &str) -> Exchange {
        self.bare = version == 0;
        self.ask(version, &handshake(mechanism))
    }

    fn send(mut self, token: &str) -> Exchange {
        let answer = if self.bare {
            let sent = self.connection.send_bytes(&framed(token.as_bytes()));
            sent.and_then(|()| self.connection.receive_frame()).map(|it| ("bare".to_owned(), it))
        } else {
            let answer = self.connection.try_call(2, &authenticate(token));
            answer.map(|it| (super::digest::digest(&it), it.auth_bytes))
        };
        self.token.clear();
        let answer = answer.map(|(shown, token)| {
            self.token = String::from_utf8_lossy(&token).into_owned();
            // Nonces and signatures begin behind the first equals sign.
            let start = self.token.split_inclusive('=').next().unwrap_or_default();
            format!("{shown} <{start}>")
        });
        self.answers.push(told(answer.map_err(Silence::from)));
        self
    }

    fn plain(self, token: &str) -> Exchange {
        self.handshake(1, "PLAIN").send(token)
    }

    /// Both rounds of SCRAM. `edit` has the last message before it is signed.
    fn scram(
        mut self,
        mechanism: i8,
        first: &str,
        password: &str,
        edit: fn(String) -> String,
    ) -> Exchange {
        self = self.send(first);
        let challenge = self.token.clone();
        let fields: Vec<&str> = challenge.split(',').filter_map(|it| it.get(2..)).collect();
        let [nonce, salt, iterations] = fields[..] else { return self };
        let salt = BASE64.decode(salt).expect("a salt");
        let salted = salted(mechanism, password, &salt, iterations.parse().expect("a count"));
        let algorithm = if mechanism == SHA_256 { hmac::HMAC_SHA256 } else { hmac::HMAC_SHA512 };
        let sign = |key: &[u8], data: &str| {
            hmac::sign(&hmac::Key::new(algorithm, key), data.as_bytes()).as_ref().to_vec()
        };
        let (header, first) = first.split_at(first.find("n=").expect("a name"));
        let last = edit(format!("c={},r={nonce}", BASE64.encode(header)));
        let all = format!("{first},{challenge},{last}");
        let key = sign(&salted, "Client Key");
        let signature = sign(digest::digest(algorithm.digest_algorithm(), &key).as_ref(), &all);
        let proof: Vec<u8> = key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
        self = self.send(&format!("{last},p={}", BASE64.encode(proof)));
        if let Some(theirs) = self.token.strip_prefix("v=") {
            assert_eq!(theirs, BASE64.encode(sign(&sign(&salted, "Server Key"), &all)));
        }
        self
    }

    fn scram_as(self, user: &str) -> Exchange {
        let first = format!("n,,n={},r=nonce", user.replace('=', "=3D").replace(',', "=2C"));
        self.handshake(1, "SCRAM-SHA-256").scram(SHA_256, &first, &password(user), |it| it)
    }

    fn logged_in(self) -> Connection {
        assert!(self.answers.iter().all(|it| it.starts_with("(ok")), "{:?}", self.answers);
        self.connection
    }
}

pub(super) fn salted(mechanism: i8, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
    let (algorithm, mut salted) = match mechanism {
        SHA_256 => (pbkdf2::PBKDF2_HMAC_SHA256, vec![0; 32]),
        _ => (pbkdf2::PBKDF2_HMAC_SHA512, vec![0; 64]),
    };
    let iterations = iterations.try_into().expect("at least one");
    pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// By PLAIN, which the oracle has for admin, alice and bob only.
pub(super) fn log_in(address: &str, user: &str) -> Connection {
    let token = format!("\0{user}\0{}", password(user));
    Exchange::on(Connection::open(address)).plain(&token).logged_in()
}

pub(super) fn log_in_by_scram(address: &str, user: &str) -> Connection {
    Exchange::on(Connection::open(address)).scram_as(user).logged_in()
}

fn handshake(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(text(mechanism))
}

fn authenticate(token: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(token.to_owned().into())
}

pub(super) fn run(trial: &mut Trial) {
    trial.row("", 1..=1, &handshake("SCRAM-SHA-256"), "");
    trial.row("", 0..=2, &authenticate(ALICE), "");
    trial.admin.call(0, &alteration(&[], vec![upsertion("a,b=c", SHA_256)]));
    trial.grant(&["describe topic t, describe topic t for User:a,b=c"]);
    order(trial);
    tokens(trial);
    scram(trial);
}

/// Runs a script, and then asks for a topic that alice may see, and bob may not.
fn case(trial: &mut Trial, what: &str, script: Script<'_>) {
    let exchange = script(Exchange::on(trial.unauthenticated()));
    let mut answers = exchange.ask(12, &metadata(&["t"])).answers;
    answers.dedup_by(|_, earlier| is_closed(earlier));
    trial.note(&format!("SASL {what}"), answers.join(", "));
}

fn order(trial: &mut Trial) {
    let versions = &ApiVersionsRequest::default();
    let scripts: &[(&str, Script<'_>)] = &[
        ("versions first", &|it| it.ask(2, versions).plain(ALICE)),
        ("versions alone", &|it| it.ask(2, versions)),
        ("versions twice", &|it| it.ask(2, versions).ask(2, versions).plain(ALICE)),
        ("versions after the handshake", &|it| it.handshake(1, "PLAIN").ask(2, versions)),
        ("handshake alone", &|it| it.handshake(1, "PLAIN")),
        ("handshake twice", &|it| it.handshake(1, "PLAIN").plain(ALICE)),
        ("no handshake", &|it| it.ask(2, versions).send(ALICE)),
        ("unknown mechanism", &|it| it.handshake(1, "OTHER").plain(ALICE)),
        ("unknown mechanism, v0", &|it| it.handshake(0, "OTHER")),
        ("mechanism in lower case", &|it| it.handshake(1, "plain")),
        ("empty mechanism", &|it| it.handshake(1, "")),
        ("authenticate v0", &|it| it.handshake(1, "PLAIN").ask(0, &authenticate(ALICE))),
        ("authenticate v1", &|it| it.handshake(1, "PLAIN").ask(1, &authenticate(ALICE))),
        ("authenticate twice", &|it| it.plain(ALICE).send(ALICE)),
        ("a second try", &|it| it.plain("\0alice\0wrong").send(ALICE)),
        ("bare", &|it| it.handshake(0, "PLAIN").send(ALICE)),
        ("bare, wrong password", &|it| it.handshake(0, "PLAIN").send("\0alice\0wrong")),
        ("bare after v1", &|it| Exchange { bare: true, ..it.handshake(1, "PLAIN") }.send(ALICE)),
        ("request after v0", &|it| it.handshake(0, "PLAIN").ask(2, &authenticate(ALICE))),
        ("600,000 bytes", &|it| it.plain(&"a".repeat(600_000))),
        ("again", &|it| it.plain(ALICE).plain(ALICE)),
        ("again by SCRAM", &|it| it.scram_as("alice").scram_as("alice")),
        ("again, wrong password", &|it| it.plain(ALICE).plain("\0alice\0wrong")),
        ("again, another user", &|it| it.plain("\0bob\0bob-secret").plain(ALICE)),
        ("again, another mechanism", &|it| it.scram_as("alice").plain(ALICE)),
        ("again, unknown mechanism", &|it| it.plain(ALICE).handshake(1, "OTHER")),
        ("again, handshake alone", &|it| it.plain(ALICE).handshake(1, "PLAIN")),
    ];
    for (what, script) in scripts {
        case(trial, what, script);
    }
}

fn tokens(trial: &mut Trial) {
    for token in [
        "|bob|bob-secret",
        "alice|alice|alice-secret",
        "alice|bob|bob-secret",
        "|alice|bob-secret",
        "|unknown|unknown-secret",
        "|alice|",
        "||alice-secret",
        "alice|alice-secret",
        "|alice|alice-secret|",
        "",
    ] {
        case(trial, &format!("PLAIN <{token}>"), &|it| it.plain(&token.replace('|', "\0")));
    }
    for token in ["n,,|auth=Bearer a.b.c||", "n,,|auth=Basic abc||", "n,,||", ""] {
        case(trial, &format!("OAUTHBEARER <{token}>"), &|it| {
            it.handshake(1, "OAUTHBEARER").send(&token.replace('|', "\x01")).send("\x01")
        });
    }
}

fn scram(trial: &mut Trial) {
    const FIRST: &str = "n,,n=alice,r=nonce";
    let begin = |it: Exchange| it.handshake(1, "SCRAM-SHA-256");
    for version in [0, 1] {
        for password in ["alice-secret", "wrong"] {
            case(trial, &format!("SCRAM-SHA-512 after v{version}, {password}"), &|it| {
                it.handshake(version, "SCRAM-SHA-512").scram(SHA_512, FIRST, password, |it| it)
            });
        }
    }
    for first in [
        "n,a=alice,n=alice,r=nonce",
        "n,a=bob,n=alice,r=nonce",
        "y,,n=alice,r=nonce",
        "p=tls-unique,,n=alice,r=nonce",
        "n,,n=alice,r=nonce,more=1",
        "n,,n=alice,r=nonce,tokenauth=true",
        "n,,n=alice,r=",
        "n,,n=alice",
        "n,,n=al=ice,r=nonce",
        "n,,n=unknown,r=nonce",
        "",
    ] {
        case(trial, &format!("SCRAM <{first}>"), &|it| {
            begin(it).scram(SHA_256, first, "alice-secret", |it| it)
        });
    }
    let edited =
        |it, edit: fn(String) -> String| begin(it).scram(SHA_256, FIRST, "alice-secret", edit);
    let scripts: &[(&str, Script<'_>)] = &[
        ("escaped name", &|it| it.scram_as("a,b=c")),
        ("another nonce", &|it| edited(it, |last| last + "x")),
        // As librdkafka did before 2.6.1.
        ("own nonce twice", &|it| edited(it, |last| last.replace("r=", "r=nonce"))),
        ("another binding", &|it| edited(it, |last| last.replace("biws", "eSws"))),
        ("first message twice", &|it| begin(it).send(FIRST).send(FIRST)),
        ("the other hash", &|it| begin(it).scram(SHA_512, FIRST, "alice-secret", |it| it)),
    ];
    for (what, script) in scripts {
        case(trial, &format!("SCRAM, {what}"), script);
    }
}
