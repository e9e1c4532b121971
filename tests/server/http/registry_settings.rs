//! A setting that the registry confirms takes effect, or the operator is told that it does not.

use serde_json::json;

use super::registry::{WRITES, append, run, script, start};
use crate::harness::Server;

#[test]
fn the_global_context_is_the_last_fallback_also_after_a_restart() {
    let (dir, server) = start(WRITES);
    script(
        &server,
        r#"POST /subjects/t/versions $A => {"id":1}
        PUT /mode/:.__GLOBAL: {"mode":"IMPORT"} => !42205 force=true
        PUT /config/:.__GLOBAL: {"compatibility":"NONE"} => {}
        PUT /config/:.__GLOBAL: {"normalize":true} => {}
        PUT /mode/:.__GLOBAL: {"mode":"READONLY"} => {}"#,
    );
    server.stop();
    let server = Server::start(&dir.path().join("data"), WRITES);
    script(
        &server,
        r#"POST /subjects/t/versions $B => !42205 READONLY
        POST /subjects/:.other:t/versions $B => !42205 READONLY
        GET /config/t?defaultToGlobal=true => {"compatibilityLevel":"NONE","normalize":true}
        GET /config/:.__GLOBAL: => {"appliedGlobally":null}
        PUT /mode/t {"mode":"READWRITE"} => {}
        POST /subjects/t/versions $B => {"id":2}
        DELETE /mode/:.__GLOBAL: => {"mode":"READONLY"}
        PUT /config {"compatibility":"FULL"} => {}
        PUT /config/:.__GLOBAL: {"compatibility":"NONE"} => {}
        POST /subjects/t/versions $INT => !40901 FULL"#,
    );
    let overridden = "compatibility of :.__GLOBAL: has no effect";
    assert!(server.log().contains(overridden));
}

#[test]
fn older_settings_of_the_global_context_only_warn_until_each_is_set_again() {
    let (dir, server) = start(WRITES);
    append(
        dir.path(),
        &server,
        r#"{"keytype":"CONFIG","subject":":.__GLOBAL:","magic":0} {"compatibilityLevel":"NONE"}
        {"keytype":"MODE","subject":":.__GLOBAL:","magic":0} {"mode":"READONLY"}"#,
    );
    let status = || run(dir.path(), &server, "status", "");
    assert!(status().contains("mode in /mode/:.__GLOBAL:"));
    script(
        &server,
        r#"POST /subjects/t/versions $A => {"id":1}
        DELETE /mode/:.__GLOBAL: => {}
        PUT /config/:.__GLOBAL: {"normalize":true} => {}
        POST /subjects/t/versions $B => !40901"#,
    );
    assert!(status().contains("compatibility in /config/:.__GLOBAL:"));
    script(
        &server,
        r#"PUT /config/:.__GLOBAL: {"compatibility":"NONE"} => {}
        POST /subjects/t/versions $B => {"id":2}"#,
    );
    assert!(!status().contains("__GLOBAL"));
}

#[test]
fn an_avro_schema_with_a_wrong_default_evolves_where_validation_is_off() {
    let (_dir, server) = start(WRITES);
    let [first, wider, incompatible] = ["int", "long", "string"].map(|kind| {
        let field = json!({"name": "a", "type": kind, "default": null});
        json!({"schema": json!({"type": "record", "name": "R", "fields": [field]}).to_string()})
    });
    script(
        &server,
        &format!(
            r#"PUT /config/t {{"validateNewSchemas":false}} => {{"validateNewSchemas":false}}
            POST /subjects/t/versions {first} => {{"version":1}}
            POST /compatibility/subjects/t/versions {wider} => {{"is_compatible":true}}
            POST /subjects/t/versions {wider} => {{"version":2}}
            POST /subjects/t/versions {incompatible} => !40901
            POST /subjects/other/versions {first} => !42201 validateNewSchemas"#
        ),
    );
}

#[test]
fn settings_and_parameters_without_effect_are_logged_once_up_to_a_limit() {
    let (dir, server) = start(WRITES);
    let copied = r#"{"keytype":"CONFIG","subject":"u","magic":0} {"subject":"u","alias":"t"}"#;
    append(dir.path(), &server, copied);
    for _ in 0..2 {
        script(
            &server,
            r#"PUT /config {"normalize":true,"validateFields":true,"validateRules":false} => {}
            POST /subjects/t/versions {"schema":$A,"schemaTagsToAdd":[{"tags":["PII"]}]} => {}
            GET /schemas/ids/1?findTags=PII&format=ignore_extensions&subject=t&aliases=False => {}
            GET /associations/resources/-/t?resourceType=topic => []"#,
        );
    }
    let count = |text: &str| server.log().matches(text).count();
    let names = [
        "alias",
        "validateFields",
        "schemaTagsToAdd",
        "findTags",
        "ignore_extensions",
    ];
    for name in names {
        assert_eq!(count(&format!("'{name}' has no effect")), 1, "{name}");
    }
    assert_eq!(count("has no effect"), names.len());
    for number in names.len()..=100 {
        script(&server, &format!("GET /config?p{number}=1 => {{}}"));
    }
    assert_eq!(count("has no effect"), 100);
}
