//! Imports, exports and mirrors.

use serde_json::{Value, json};

use super::{Registry, VALIDATED, order, start};

/// Two subjects, a reference, a soft-deleted version and a setting.
fn fill(registry: &Registry) {
    registry.register("t-value", &order(&[]));
    registry.register("t-value", &order(&["n"]));
    let references = json!([{"name": "shop.Order", "subject": "t-value", "version": 1}]);
    let metadata = json!({"tags": {"a": ["b"]}});
    let body =
        json!({"schema": r#"["shop.Order"]"#, "references": references, "metadata": metadata});
    registry.call("POST /subjects/a%2Fb/versions", &body);
    registry.call("DELETE /subjects/t-value/versions/2", &Value::Null);
    registry.call("PUT /config/a%2Fb", &json!({"compatibility": "FULL"}));
}

fn contents(registry: &Registry) -> [Value; 2] {
    ["/schemas?deleted=true", "/config/a%2Fb"].map(|path| registry.get(path))
}

#[test]
fn import_from_a_registry_or_an_export_keeps_ids_versions_and_texts() {
    let ((source, old, old_cli), (_target, new, cli)) = (start(&[]), start(&[]));
    fill(&old);
    let edition = json!({
        "subject": "e", "version": 1, "id": 90,
        "schemaType": "PROTOBUF", "schema": "edition = \"2023\";",
    });
    old.call("POST /synod/import", &json!({"versions": [edition]}));
    cli.feed("produce _schemas", "another registry's record");
    let import = format!("schema import http://{}", source.registry());
    cli.run(&format!("{import} --dry-run"));
    assert_eq!(new.get("/subjects"), json!([]));
    let (is_done, _, errors) = cli.attempt(&import, "");
    assert!(
        is_done && errors.contains("subject 'e' is served, but cannot be compared"),
        "{errors}"
    );
    assert_eq!(contents(&new), contents(&old));
    assert_eq!(cli.records("_schemas").len(), 1);
    // Both registries go on, and a second import brings what is new.
    let own = new.register("own", r#""int""#);
    let later = old.register("later", r#""long""#);
    assert!(cli.run(&import).contains("1 versions and settings are new") && own != later);
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().display();
    old_cli.run(&format!("schema export {path}"));
    let (_third, restored, third_cli) = start(&[]);
    restored.register("taken", r#""float""#);
    third_cli.fails(
        &format!("schema import {path}"),
        "its id 1 is, or was, that of another schema here",
    );
    let (_fourth, restored, fourth_cli) = start(&[]);
    fourth_cli.run(&format!("schema import {path}"));
    assert_eq!(contents(&restored), contents(&old));
}

#[test]
fn mirror_carries_schemas_and_validation_and_after_a_failover_no_id_is_reused() {
    let ((mut source, old, old_cli), (_target, new, cli)) = (start(&[]), start(&[]));
    fill(&old);
    old_cli.feed("produce t", "from before the validation");
    old_cli.run(&format!("topic alter t {}", VALIDATED.replace("-c ", "--set ")));
    old_cli.feed("produce t --encode", r#"{"id": 3}"#);
    cli.run(&format!("mirror create old --source {}", old_cli.0));
    assert_eq!(cli.catch_up()["warnings"], json!([]));
    assert_eq!(contents(&new), contents(&old));
    old_cli.run("schema delete a/b");
    old_cli.run("schema delete a/b --permanent --yes");
    super::until(|| new.get("/subjects") == json!(["t-value"]));
    assert!(new.get("/schemas/ids/3")["schema"].is_string(), "its copied records still decode");
    cli.run("mirror pause old");
    let lost = old.register("lost", r#""int""#);
    source.kill();
    cli.run("mirror failover old --yes --wait=60");
    assert!(new.register("new", r#""long""#) > lost + 1_000_000);
    assert!(cli.run("consume t -e --decode").ends_with("{\"id\":3}\n"));
    assert!(cli.attempt("produce t", "plain").2.contains("no schema id"));
}
