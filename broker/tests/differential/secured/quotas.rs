//! The quota APIs. None of the quotas set here throttles a client.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::trial::Trial;
use crate::support::wire::text;

const WRITING: &str = "producer_byte_rate";
const READING: &str = "consumer_byte_rate";
const CONNECTING: &str = "connection_creation_rate";

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// An entity is `TYPE=NAME`, or `TYPE` for the default; several are parted by spaces.
fn entry(entity: &str, values: &[(&str, f64)]) -> EntryData {
    let parts = entity.split_whitespace().map(|part| {
        let (kind, name) = part.split_once('=').map_or((part, None), |it| (it.0, Some(it.1)));
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
    });
    let ops = values.iter().map(|it| OpData::default().with_key(text(it.0)).with_value(it.1));
    EntryData::default().with_entity(parts.collect()).with_ops(ops.collect())
}

fn alter(entries: &[EntryData]) -> AlterClientQuotasRequest {
    AlterClientQuotasRequest::default().with_entries(entries.into())
}

fn describe(parts: &[(&str, i8, Option<&str>)]) -> DescribeClientQuotasRequest {
    let parts = parts.iter().map(|(kind, how, name)| {
        ComponentData::default()
            .with_entity_type(text(kind))
            .with_match_type(*how)
            .with_match(name.map(text))
    });
    DescribeClientQuotasRequest::default().with_components(parts.collect())
}

pub(super) fn run(trial: &mut Trial) {
    trial.row("", 0..=1, &alter(&[entry("user=a", &[(READING, 1e9)])]), "alter-configs cluster");
    trial.under("", 1, &alter(&[entry("user=refused", &[(READING, 1e9)])]), &["alter cluster"]);
    trial.row("", 0..=1, &describe(&[]), "describe-configs cluster");
    validating(trial);
    altering(trial);
    trial.catch_up();
    describing(trial);
}

fn validating(trial: &mut Trial) {
    let mut check = |entity: &str, values: &[(&str, f64)]| {
        let request = alter(&[entry(entity, values)]).with_validate_only(true);
        trial.case(&format!("to validate [{entity}] {values:?}").replace('"', ""), 1, &request);
    };
    for entity in ["", "user=", "client-id=", "other=v", "user=v user=w", "user=v ip", "ip"] {
        check(entity, &[(WRITING, 1.0)]);
    }
    // What begins with a bracket is no host name, which the oracle would look up.
    for entity in ["user=v", "ip=::1", "ip=[1", "ip="] {
        check(entity, &[(CONNECTING, 1.0)]);
    }
    for value in [0.0, -1.0, 0.5, 1.5, 1e18, 1e19, f64::INFINITY, f64::NAN] {
        check("user=v", &[(WRITING, value)]);
        check("user=v", &[("request_percentage", value)]);
    }
    for value in [0.0, 1.5, 3e9] {
        check("ip", &[(CONNECTING, value)]);
        check("client-id=v", &[("controller_mutation_rate", value)]);
    }
    check("user=v", &[]);
    check("user=v", &[("unknown", 1.0)]);
    check("user=v", &[(WRITING, 1.0), (WRITING, 2.0)]);
}

fn altering(trial: &mut Trial) {
    let set = |entity| entry(entity, &[(WRITING, 2e9)]);
    let entities = [
        "user=a",
        "user=gone",
        "user",
        "client-id=c",
        "client-id",
        "client-id=c user=a",
        "user=a client-id",
        "user client-id=c",
        "user client-id",
    ];
    trial.case("users and clients", 1, &alter(&entities.map(set)));
    let addresses = ["ip=127.0.0.2", "ip"].map(|it| entry(it, &[(CONNECTING, 1e6)]));
    trial.case("addresses", 1, &alter(&addresses));
    trial.case("none", 1, &alter(&[]));
    trial.case("twice", 1, &alter(&["user=a", "user=a"].map(set)));
    let half = entry("user=half", &[(WRITING, 1e9), (READING, -1.0)]);
    trial.case("good and half good", 1, &alter(&[set("user=b"), half]));
    for (entity, key) in [("user=gone", WRITING), ("user=never", WRITING), ("user=a", "unknown")] {
        let mut removal = entry(entity, &[(key, 0.0)]);
        removal.ops[0].remove = true;
        trial.case(&format!("removing {key} of {entity}"), 1, &alter(&[removal]));
    }
}

fn describing(trial: &mut Trial) {
    let a = ("user", EXACT, Some("a"));
    for (what, parts) in [
        ("all", &[][..]),
        ("user a", &[a]),
        ("the default user", &[("user", DEFAULT, None)]),
        ("any user", &[("user", ANY, None)]),
        ("client c", &[("client-id", EXACT, Some("c"))]),
        ("user a, any client", &[a, ("client-id", ANY, None)]),
        ("any address", &[("ip", ANY, None)]),
    ] {
        trial.case(what, 1, &describe(parts));
        trial.case(&format!("{what}, strict"), 1, &describe(parts).with_strict(true));
    }
    for (what, parts) in [
        ("unknown user", &[("user", EXACT, Some("gone"))][..]),
        ("exact without a name", &[("user", EXACT, None)]),
        ("default with a name", &[("user", DEFAULT, Some("a"))]),
        ("any with a name", &[("user", ANY, Some("a"))]),
        ("match 3", &[("user", 3, None)]),
        ("unknown type", &[("other", ANY, None)]),
        ("empty type", &[("", ANY, None)]),
        ("twice", &[a, a]),
        ("user and address", &[a, ("ip", ANY, None)]),
    ] {
        trial.case(what, 1, &describe(parts));
    }
}
