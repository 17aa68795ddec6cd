//! `synod schema`, encoding and decoding, and the console's pages.

use super::{order, start};
use crate::console::http::{Http, encoded};
use crate::console::pages::{Browser, HOSTILE};
use crate::security::site::Site;

/// Runs a script in a directory of its own, against a broker.
fn shell(site: &Site, brokers: &str, script: &str) -> String {
    site.run(&format!("export SYNOD_BROKERS={brokers}; exec 2>&1\n{script}"))
}

#[test]
fn check_names_the_field_the_rule_and_the_remedy() {
    let (site, (_broker, registry, cli)) = (Site::new(), start(&[]));
    registry.register("orders-value", &super::order(&[]));
    site.write("new.avsc", &super::order(&[]).replace(r#""id""#, r#""number""#));
    let output = shell(&site, &cli.0, "synod schema check orders-value new.avsc || echo exit $?");
    for words in ["$.number: ", "(MISSING_DEFAULT)", "give the field a default", "exit 1"] {
        assert!(output.contains(words), "{output}");
    }
}

#[test]
fn files_are_registered_with_their_neighbours_as_editors_save_them() {
    let (site, (_broker, registry, cli)) = (Site::new(), start(&[]));
    site.run("mkdir -p protos/shop protos/lib avro/lib");
    for (name, text) in [
        (
            "protos/lib/money.proto",
            "syntax = \"proto3\"; package lib; message Money { int32 cents = 1; }",
        ),
        (
            "protos/shop/order.proto",
            "syntax = \"proto3\";\nimport \"lib/money.proto\";\nmessage Order { lib.Money price = 1; }",
        ),
        (
            "avro/lib/m.avsc",
            r#"{"type": "record", "name": "lib.Money", "fields": [{"name": "cents", "type": "int"}]}"#,
        ),
        (
            "avro/order.avsc",
            r#"{"type": "record", "name": "Order", "fields": [{"name": "price", "type": "lib.Money"}]}"#,
        ),
        ("money.json", r#"{"properties": {"cents": {"type": "integer"}}}"#),
        ("order.json", "{\"properties\":\n{\"price\": {\"$ref\": \"./money.json\"}}}"),
    ] {
        site.write(name, &format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")));
    }
    site.run("iconv -t UTF-16 -f UTF-8 < <(tail -c +4 avro/order.avsc) > avro/wide.avsc");
    let record = r#"{"price":{"cents":7}}"#;
    for (topic, file) in
        [("p", "protos/shop/order.proto"), ("a", "avro/wide.avsc"), ("j", "order.json")]
    {
        shell(
            &site,
            &cli.0,
            &format!(
                "synod schema register {topic}-value {file}; synod schema check {topic}-value {file}"
            ),
        );
        cli.run(&format!("topic create {topic} {}", super::VALIDATED));
        cli.feed(&format!("produce {topic} --encode"), record);
        assert_eq!(cli.run(&format!("consume {topic} -e --decode")).trim(), record);
        assert!(
            cli.run(&format!("consume {topic} -e")).starts_with('\0'),
            "the default output is raw"
        );
        let (_, _, errors) =
            cli.attempt(&format!("produce {topic} --encode"), r#"{"price":{"cents":"x"}}"#);
        assert!(errors.contains("line 1: the value does not fit version 1 of"), "{errors}");
    }
    let subjects = registry.get("/subjects");
    assert_eq!(
        subjects.to_string(),
        r#"["a-value","j-value","lib.Money","lib/money.proto","money.json","p-value"]"#
    );
    site.run("sed -i s/int32/string/ protos/lib/money.proto");
    for verb in ["check", "register"] {
        let said = shell(
            &site,
            &cli.0,
            &format!("synod schema {verb} p-value protos/shop/order.proto || echo exit $?"),
        );
        assert!(said.contains("lib.Money.cents") && said.ends_with("exit 1\n"), "{said}");
    }
    assert_eq!(registry.get("/subjects/lib%2Fmoney.proto/versions").to_string(), "[1]");
    let said = shell(&site, &cli.0, "rm money.json; synod schema check j-value order.json || true");
    assert!(said.contains("no neighbouring file has it"), "{said}");
    shell(
        &site,
        &cli.0,
        "synod schema register k-value order.json --reference ./money.json=money.json@1",
    );
}

#[test]
fn versions_are_listed_compared_configured_and_deleted() {
    let (_broker, registry, cli) = start(&[]);
    registry.register("s", &order(&[]));
    registry.register("s", &order(&["count"]));
    assert!(cli.run("schema diff s").contains("+      \"name\": \"count\","));
    assert!(
        cli.run("schema show s 1").contains("\"name\": \"Order\"")
            && !cli.run("schema show --id 1").contains("count")
    );
    assert!(
        cli.run("schema config s --compatibility full-transitive --mode readonly")
            .contains("FULL_TRANSITIVE")
    );
    cli.fails("schema delete s 2", "READONLY");
    assert!(cli.run("schema config s --reset").contains("BACKWARD"));
    cli.fails("schema delete s 2 --permanent --yes", "must be soft-deleted");
    cli.run("schema delete s 2");
    cli.fails("schema delete s 2 --permanent", "--yes");
    assert!(cli.run("schema versions s").contains("deleted"));
    assert_eq!(crate::support::cli::json(&cli.run("schema list --json"))[0]["latest_version"], 1);
    cli.fails("schema show other", "not found");
}

#[test]
fn console_decodes_without_a_setting_encodes_json_and_shows_differences() {
    let (broker, registry, cli) = start(&[]);
    let browser = Browser(Http::new(broker.http()));
    browser.open("schemas").has(&["No schemas"]);
    cli.run("topic create t");
    registry.register("t-value", &order(&[]));
    let produced = browser.submit(
        &browser.open("topic?name=t"),
        "topic-produce",
        &[("value", r#"{"id": 41}"#), ("encode", "true")],
    );
    produced.has(&["--encode"]);
    browser.open("record?name=t&partition=0&offset=0").has(&["Avro, schema 1", "41"]);
    registry.register(HOSTILE, &order(&[]));
    registry.register(HOSTILE, &order(&["a"]).replace(r#""a","#, r#""a","doc":"<img src=x>","#));
    browser.open("schemas").has(&["t-value", "BACKWARD"]);
    let page = browser.open(&format!("schema?name={}", encoded(HOSTILE)));
    page.has(&["Version 2", "Changes since version 1", "Compare with version 2"]);
    let page = browser.submit(&page, "schema-config", &[("compatibility", "FULL")]);
    browser.confirm(&page, "schema-delete?version=2", &[], "synod schema delete");
    browser.open(&format!("schema?name={}", encoded(HOSTILE))).has(&["Delete version 1"]);
    browser.confirm(&page, "schema-delete", &[], "can still be decoded").has(&["Deleted"]);
}

#[test]
fn schema_of_almost_the_largest_size_passes_through_the_commands() {
    let (site, (_broker, _, cli)) = (Site::new(), start(&[]));
    let symbols = Vec::from_iter((0..100_000).map(|index| format!("S{index}")));
    let text = serde_json::json!({"type": "enum", "name": "E", "symbols": symbols}).to_string();
    site.write("large.avsc", &text);
    let script = "synod schema register large large.avsc; synod schema show large";
    let output = shell(&site, &cli.0, script);
    assert!(output.contains("version 1 of large") && output.contains("S99999"));
}

#[test]
fn comment_ends_at_a_carriage_return_and_an_empty_file_is_an_error() {
    let (site, (_broker, _, cli)) = (Site::new(), start(&[]));
    site.write("old.proto", "syntax = \"proto3\";\r// An order.\rmessage Order {}\r");
    site.write("empty.proto", "\n");
    let script = "synod schema register a old.proto; synod schema show a
                  synod schema register b empty.proto || true";
    let output = shell(&site, &cli.0, script);
    assert!(
        output.contains("message Order") && output.contains("empty.proto is empty"),
        "{output}"
    );
}

#[test]
fn two_files_with_one_name_are_not_taken_for_each_other() {
    let site = Site::new();
    let (_broker, registry, cli) = start(&[]);
    site.run("mkdir user item");
    for (folder, of) in [("user", "string"), ("item", "integer")] {
        site.write(&format!("{folder}/id.json"), &format!(r#"{{"type": "{of}"}}"#));
        site.write(
            &format!("{folder}/{folder}.json"),
            r#"{"properties": {"id": {"$ref": "id.json"}}}"#,
        );
    }
    site.write(
        "order.json",
        r#"{"allOf": [{"$ref": "user/user.json"}, {"$ref": "item/item.json"}]}"#,
    );
    let output = shell(&site, &cli.0, "synod schema register o order.json || echo exit $?");
    for words in ["user/id.json", "item/id.json", "exit 1"] {
        assert!(output.contains(words), "{output}");
    }
    assert_eq!(registry.get("/subjects"), serde_json::json!([]));
}
