//! What listeners admit, and commands that change who gets in.

use std::fs::{self, File};
use std::io::{Read, Write};

use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use super::{AUTHORIZER, SECRET, Stack, may, output};
use crate::harness::{BINARY, Server};

#[test]
fn require_auth_refuses_anonymous_access_that_no_acl_grants() {
    let mut stack = Stack::mixed();
    let flags = ["--check", "--require-auth"];
    stack.ends(&flags, 1, &["authorizer.class.name is not set"]);
    stack.set("AUTHORIZER_CLASS_NAME", AUTHORIZER);
    stack.ends(&flags, 0, &["admits only users who log in"]);
    stack.set("ALLOW_EVERYONE_IF_NO_ACL_FOUND", "true");
    stack.ends(&flags, 1, &["allow.everyone.if.no.acl.found is true"]);
    stack.set("SUPER_USERS", "User:ANONYMOUS");
    stack.ends(&flags, 1, &["super.users names ANONYMOUS"]);
    stack.set_protocols("SASL_PLAINTEXT", "SASL_PLAINTEXT");
    stack.ends(&flags, 0, &[]);
}

#[test]
fn a_variable_does_not_open_the_sasl_listener_of_bitnamis_file() {
    let mut stack = Stack::mixed();
    let file = "./bitnami/kafka/config/server.properties";
    fs::create_dir_all(stack.path(file).parent().unwrap()).unwrap();
    stack.write(
        file,
        "listeners=A://:9092\nlistener.security.protocol.map=A:SASL_PLAINTEXT",
    );
    stack.set("CONF_FILE", file);
    for listeners in ["A://:9093", "A://:9092,B://:9093"] {
        stack.set("LISTENERS", listeners);
        stack.ends(&["--check"], 0, &[]);
    }
    for listeners in ["B://:9092", "B://:9093", "B://:9092,A://:9093"] {
        stack.set("LISTENERS", listeners);
        stack.ends(&["--check"], 2, &["KAFKA_LISTENERS", file]);
    }
    let with_local = "listeners=SASL_PLAINTEXT://:9092,PLAINTEXT://127.0.0.1:9093";
    let original = fs::read_to_string(stack.path(file)).unwrap();
    stack.write(file, with_local);
    stack.set("LISTENERS", "B://:9093");
    stack.ends(&["--check"], 2, &["KAFKA_LISTENERS", file]);

    stack.write(file, &original);
    stack.set("LISTENERS", "");
    stack.set_protocols("PLAINTEXT", "PLAINTEXT");
    stack.ends(
        &["--check"],
        2,
        &["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", file],
    );
}

#[test]
fn users_add_is_refused_where_it_would_prevent_the_next_start() {
    for authorizer in [AUTHORIZER, ""] {
        let mut stack = Stack::mixed();
        stack.set("AUTHORIZER_CLASS_NAME", authorizer);
        stack.set("ALLOW_EVERYONE_IF_NO_ACL_FOUND", "true");
        stack.set("SUPER_USERS", "User:ann");
        let add = "users add prometheus --monitor --out files --data-dir data";
        let (server, [sasl, ..]) = stack.start(&[]);
        assert!(stack.tool(add, 1).contains("kafka-configs"));
        assert!(!may(sasl, "ann", "SECURITY user prometheus"));
        assert!(may(sasl, "bob", "PUT t x") && server.stop().success());
        assert!(stack.tool(add, 1).contains("kafka-configs"));
        assert!(!stack.path("files").exists());
        let text = stack.tool("users add root --admin --data-dir data", 0);
        assert!(text.contains("remove allow.everyone"), "{text}");
    }
}

#[test]
fn on_a_terminal_users_add_names_who_loses_access_and_asks() {
    let mut stack = Stack::mixed();
    stack.set("SUPER_USERS", "User:ann");
    let (_server, [sasl, ..]) = stack.start(&[]);
    for (answer, code) in [("n\n", 1), ("y\n", 0)] {
        let mut person = File::from(openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap());
        grantpt(&person).unwrap();
        unlockpt(&person).unwrap();
        let name = ptsname(&person, Vec::new()).unwrap();
        let terminal = || {
            File::options()
                .read(true)
                .write(true)
                .open(name.to_str().unwrap())
                .unwrap()
        };
        let mut command = stack.command(BINARY);
        command.args(["users", "add", "eve", "--data-dir", "data"]);
        command.stdin(terminal()).stderr(terminal());
        person.write_all(answer.as_bytes()).unwrap();
        output(command, code);
        let mut shown = Vec::new();
        // Reading fails once the other end is closed.
        let _ = person.read_to_end(&mut shown);
        let shown = String::from_utf8_lossy(&shown);
        assert!(shown.contains(": bob, clients without a login."), "{shown}");
        assert_eq!(may(sasl, "bob", "PUT t x"), code == 1);
    }
}

#[test]
fn a_listener_that_is_stricter_than_in_kafka_names_the_setting_that_exempts_it() {
    const EXEMPT: &str = "--sasl-without-client-cert";
    let mut stack = Stack::mixed();
    stack.set_protocols("SASL_SSL", "PLAINTEXT");
    stack.add_certificate();
    stack.set("SSL_CLIENT_AUTH", "required");
    stack.set("SSL_TRUSTSTORE_TYPE", "PEM");
    stack.set("SSL_TRUSTSTORE_LOCATION", "other/tls/ca.pem");
    let status = |stack: &Stack, address: std::net::SocketAddr, code: i32| {
        let login = format!("sasl.username=ann\nsasl.password={SECRET}ann");
        let tls = "security.protocol=SASL_SSL\nssl.ca.location=other/tls/ca.pem";
        stack.write(
            "client",
            &format!("bootstrap.servers={address}\n{login}\n{tls}"),
        );
        stack.tool("status --connect file:client", code)
    };

    let (server, [sasl, open, _]) = stack.start(&["--plaintext=any"]);
    status(&stack, sasl, 1);
    for text in [
        server.log(),
        stack.tool(&format!("status --connect {open}"), 0),
    ] {
        assert!(text.contains(&format!("{sasl} is stricter")), "{text}");
        assert!(text.contains("MINI_BROKER_SASL_WITHOUT_CLIENT_CERT=true"));
        assert!(!text.contains(&format!("{open} is stricter")), "{text}");
    }
    assert!(server.stop().success());

    let (server, [sasl, open, undeclared]) = stack.start(&[EXEMPT]);
    let text = status(&stack, sasl, 0);
    assert!(text.contains(&format!("{open} is stricter")), "{text}");
    assert!(text.contains("MINI_BROKER_PLAINTEXT=any"), "{text}");
    status(&stack, open, 1);
    status(&stack, undeclared, 1);
    assert!(server.stop().success());

    stack.set("LISTENER_NAME_A_SSL_CLIENT_AUTH", "required");
    let (server, [sasl, ..]) = stack.start(&[EXEMPT, "--plaintext=none"]);
    status(&stack, sasl, 1);
    assert!(!server.log().contains("is stricter"));
}

#[test]
fn client_files_trust_the_served_certificate_and_keep_those_of_another_user() {
    let stack = Stack::mixed();
    stack.tool("secure --data-dir data --out files", 0);
    let read = |name: &str| fs::read_to_string(stack.path(name)).unwrap();
    let of_admin = read("files/client.conf");
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::new(["shop.example".to_owned()]).unwrap();
    let certificate = params.self_signed(&key).unwrap().pem();
    stack.write("own.pem", &format!("{certificate}{}", key.serialize_pem()));
    let path = stack.path("own.pem");
    let path = path.to_str().unwrap();
    let _server = Server::start(
        &stack.path("data"),
        &["--tls-cert", path, "--tls-key", path],
    );
    for action in ["add", "password"] {
        stack.tool(
            &format!("users {action} shop --out files --data-dir data"),
            0,
        );
    }
    assert_eq!(read("files/ca.pem"), certificate);
    assert!(read("files/client.conf").contains("shop.example:9092"));
    assert_eq!(read("files/client.conf.1"), of_admin);
    assert!(!stack.path("files/client.conf.2").exists());
}
