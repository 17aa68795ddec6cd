//! Differential tests: etcd and Synod must give the same responses to the same requests.
//!
//! `etcd.txt` has one request per line. Each message of etcd's response follows, prefixed by `= `.

use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use serde_json::Value;
use synod_broker::local_cluster::port::Port;
use synod_log::random::Random;

use super::commands::Running;
use super::gateway::{Gateway, Pending, number};
use super::{start, until};
use crate::interop::install;
use crate::support::random::seeded_random;

const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kv/etcd.txt");

#[test]
fn answers_are_those_that_etcd_gave() {
    let (_broker, gateway) = start(&[]);
    let recorded = fs::read_to_string(RECORDED).expect("the recorded answers");
    let played = play(&gateway, &recorded);
    let lines = (1..).zip(played.lines().zip(recorded.lines())).filter(|(_, it)| it.0 != it.1);
    let differences: Vec<_> =
        lines.map(|(at, it)| format!("{at}: {}\nnot {}", it.0, it.1)).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
#[ignore = "manual: builds etcd"]
fn etcd_answers_as_recorded() {
    let recorded = fs::read_to_string(RECORDED).expect("the recorded answers");
    let played = with_etcd(|etcd| play(etcd, &recorded));
    match std::env::var_os("TEST_ORACLE_RECORD") {
        Some(_) => fs::write(RECORDED, played).expect("the answers can be recorded"),
        None => assert_eq!(played, recorded),
    }
}

#[test]
#[ignore = "manual: builds etcd"]
fn random_requests_get_the_answers_of_etcd() {
    let (_broker, ours) = start(&[]);
    let mut draw = Draw { random: seeded_random(), revision: 1 };
    with_etcd(|etcd| {
        for _ in 0..10_000 {
            let (path, body) = draw.request();
            let [ours, theirs] = [&ours, etcd].map(|it| it.try_call(path, &body));
            assert_eq!(ours, theirs, "{path} {body}");
            draw.revision = theirs.map_or(draw.revision, |it| number(&it["header"]["revision"]));
        }
    });
}

/// The same lines, with the answers of this server.
fn play(gateway: &Gateway, recorded: &str) -> String {
    let (mut played, mut pending) = (String::new(), None);
    for line in recorded.lines() {
        match (line.split_once(' '), &mut pending) {
            (Some(("#", _)) | None, _) => played += line,
            (Some(("=", _)), Some(pending)) => played += &answer(pending),
            (Some((path, body)), _) => {
                pending = Some(gateway.send(path, body));
                played += line;
            }
        }
        played += "\n";
    }
    played
}

fn answer(pending: &mut Pending) -> String {
    let mut message: Value = pending.next();
    let fields = message.as_object_mut().expect("an object");
    // The text once more, as etcd had it before 3.6.
    fields.remove("error");
    if fields.contains_key("grantedTTL") {
        fields.remove("TTL");
    }
    format!("= {} {message}", pending.status())
}

fn with_etcd<T>(work: impl FnOnce(&Gateway) -> T) -> T {
    let data = tempfile::tempdir().expect("a temporary directory");
    let ports = [(); 2].map(|()| Port::reserve().expect("a free port"));
    let [clients, peers] = ports.each_ref().map(|it| format!("http://{}", it.address()));
    let mut etcd = Command::new(install::etcd());
    etcd.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
    etcd.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
    etcd.arg(format!("--initial-cluster=default={peers}")).current_dir(&data).stderr(Stdio::null());
    let _etcd = Running::start(etcd);
    until("etcd", || TcpStream::connect(ports[0].address()).ok());
    work(&Gateway::ready(&ports[0].address().to_string()))
}

/// Requests about a few keys, leases and recent revisions.
struct Draw {
    random: Random,
    revision: i64,
}

impl Draw {
    fn request(&mut self) -> (&'static str, String) {
        match self.below(20) {
            0 | 1 => ("lease/grant", format!("{{TTL:9999,ID:{}}}", 1 + self.below(2))),
            2 => ("lease/revoke", format!("{{ID:{}}}", 1 + self.below(2))),
            3 => ("kv/compaction", format!("{{revision:{}}}", self.revision())),
            4 => ("kv/deleterange", self.delete()),
            5..10 => ("kv/put", self.put()),
            10..15 => ("kv/range", self.range()),
            _ => ("kv/txn", self.txn(true)),
        }
    }

    fn txn(&mut self, nests: bool) -> String {
        let compare = self.some(|draw| {
            let (target, revision) = (draw.below(5), draw.revision());
            let operand = match target {
                0 => format!("version:{}", draw.below(3)),
                1 => format!("create_revision:{revision}"),
                2 => format!("mod_revision:{revision}"),
                3 => format!("value:'{}'", draw.below(4)),
                _ => format!("lease:{}", draw.below(3)),
            };
            format!("{{{},target:{target},result:{},{operand}}}", draw.keys(), draw.below(4))
        });
        // etcd overlooks some keys that nested transactions both put and delete.
        let operation = |draw: &mut Draw| match draw.below(if nests { 4 } else { 2 }) {
            0 => format!("{{request_range:{}}}", draw.range()),
            1 => format!("{{request_put:{}}}", draw.put()),
            2 => format!("{{request_delete_range:{}}}", draw.delete()),
            _ => format!("{{request_txn:{}}}", draw.txn(false)),
        };
        let (success, failure) = (self.some(operation), self.some(operation));
        format!("{{compare:[{compare}],success:[{success}],failure:[{failure}]}}")
    }

    fn range(&mut self) -> String {
        let mut request = format!("{{{},limit:{}", self.keys(), self.below(4));
        if self.below(2) == 0 {
            request += &format!(",sort_order:{},sort_target:{}", 1 + self.below(2), self.below(5));
        }
        let bounds = ["", "", "min_mod_", "max_mod_", "min_create_", "max_create_"];
        if let Some(bound) = bounds.get(self.below(8)) {
            request += &format!(",{bound}revision:{}", self.revision());
        }
        format!("{request},keys_only:{},count_only:{}}}", self.below(6) == 0, self.below(8) == 0)
    }

    fn put(&mut self) -> String {
        let value = ["value:'0'", "value:'1'", "value:'2'", "value:'3'", "ignore_value:true"];
        let lease = ["lease:0", "lease:0", "lease:0", "lease:1", "lease:2", "ignore_lease:true"];
        let (value, lease) = (value[self.below(5)], lease[self.below(6)]);
        format!("{{key:'{}',{value},{lease},prev_kv:{}}}", self.below(8), self.below(2) == 0)
    }

    fn delete(&mut self) -> String {
        format!("{{{},prev_kv:{}}}", self.keys(), self.below(2) == 0)
    }

    fn keys(&mut self) -> String {
        let first = self.below(8);
        let end = (self.below(3) > 0).then(|| (first + 1 + self.below(8 - first)).to_string());
        format!("key:'{first}',range_end:'{}'", end.unwrap_or_default())
    }

    fn some(&mut self, one: impl Fn(&mut Draw) -> String) -> String {
        (0..self.below(4)).map(|_| one(self)).collect::<Vec<_>>().join(",")
    }

    fn revision(&mut self) -> i64 {
        (self.revision + 1 - self.below(15) as i64).max(1)
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random.below(limit as u64) as usize
    }
}
