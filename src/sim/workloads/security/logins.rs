//! Logins in each protocol, and the limits before one.

use super::{PASSWORD, basic, scenario, scenario_in};
use crate::protocol::wire::ErrorCode;
use crate::sim::connection::Error;
use crate::sim::world::Sim;

#[test]
fn an_unknown_user_fails_like_a_wrong_password_and_both_wait() {
    scenario(async |sim, _| {
        for method in 0..4 {
            let mut errors = Vec::new();
            for (user, password) in [("root", "wrong"), ("nobody", PASSWORD)] {
                let (mut client, began) = (sim.connect("guess").await, sim.time());
                errors.push(client.log_in(method, user, password).await.unwrap_err());
                assert!(sim.time() - began >= 300);
            }
            assert_eq!(errors[0], errors[1]);
            assert!(errors[0].is("AUTH_FAILED", ErrorCode::SASL_AUTHENTICATION_FAILED));
        }
    });
}

#[test]
fn a_malformed_login_waits_like_a_wrong_password() {
    scenario(async |sim, _| {
        for method in ["Bearer x", "Basic !!", "SCRAM", "PLAIN", "SCRAM-SHA-256"] {
            sim.sleep(1000).await;
            let (mut client, began) = (sim.connect("guess").await, sim.time());
            let result = if method.contains(' ') {
                let field = format!("Authorization: {method}\r\n");
                client.get_with("/api/groups", &field).await.map(drop)
            } else if method == "SCRAM" {
                client.command("SCRAM SCRAM-SHA-256 junk").await.map(drop)
            } else {
                client.handshake(1, method).await.unwrap();
                client.authenticate("junk").await.map(drop)
            };
            let error = result.unwrap_err();
            assert!(
                error.is("AUTH_FAILED", ErrorCode::SASL_AUTHENTICATION_FAILED),
                "{error:?}"
            );
            assert!((300..600).contains(&(sim.time() - began)), "{method}");
        }
    });
}

#[test]
fn requests_after_auth_run_only_if_it_succeeds() {
    scenario(async |sim, mut root| {
        root.must("SECURITY acl allow User:ann all topic literal t *")
            .await;
        for (password, expected) in [
            (
                "wrong",
                "AUTH_FAILED authentication failed: wrong user name or password\n",
            ),
            (PASSWORD, "OK ann\nOK 0 0\nOK\n"),
        ] {
            let mut client = sim.connect("pipeline").await;
            client.send_line(&format!("AUTH ann {password}\nPUT t x\nQUIT"));
            assert_eq!(client.rest().await, expected);
        }
    });
}

#[test]
fn an_http_login_lasts_for_one_request() {
    scenario(async |sim, _| {
        let mut client = sim.connect("browser").await;
        for (user, has_stats) in [("ann", false), ("root", true)] {
            let broker = client
                .get_with("/api/broker", &basic(user, PASSWORD))
                .await
                .unwrap();
            assert_eq!(broker.get("stats").is_some(), has_stats);
        }
        assert!(
            client
                .get("/api/broker")
                .await
                .unwrap_err()
                .has_code("AUTH_REQUIRED")
        );
    });
}

#[test]
fn handshake_version_0_is_followed_by_bare_frames() {
    scenario(async |sim, _| {
        for (password, expected) in [(PASSWORD, Ok(vec![0; 4])), ("wrong", Err(Error::Closed))] {
            let mut client = sim.connect("old").await;
            client.handshake(0, "PLAIN").await.unwrap();
            let message = format!("\0root\0{password}");
            client.send(&u32::try_from(message.len()).unwrap().to_be_bytes());
            client.send(message.as_bytes());
            assert_eq!(client.read_bytes(4).await, expected);
        }
        assert_eq!(
            sim.connect("other").await.handshake(1, "GSSAPI").await,
            Err(Error::Kafka(ErrorCode::UNSUPPORTED_SASL_MECHANISM))
        );
    });
}

#[test]
fn only_enabled_mechanisms_are_accepted() {
    let sim = Sim::new(0);
    sim.configure("sasl.enabled.mechanisms", "SCRAM-SHA-512, SCRAM-SHA-256");
    scenario_in(&sim, async |sim, _| {
        assert_eq!(
            sim.connect("plain").await.handshake(1, "PLAIN").await,
            Err(Error::Kafka(ErrorCode::UNSUPPORTED_SASL_MECHANISM))
        );
        sim.connect("scram")
            .await
            .scram("root", PASSWORD)
            .await
            .unwrap();
    });
}

#[test]
fn an_expired_login_is_renewed_only_by_the_same_user_and_mechanism() {
    let sim = Sim::new(0);
    sim.configure("connections.max.reauth.ms", "5000");
    scenario_in(&sim, async |sim, _| {
        let expired = async || {
            let client = sim.kafka_user("root").await;
            sim.sleep(5000).await;
            client
        };
        let failed = Err(Error::Kafka(ErrorCode::SASL_AUTHENTICATION_FAILED));
        assert_eq!(expired().await.init_producer_id().await, Err(Error::Closed));
        assert_eq!(expired().await.plain("ann", PASSWORD).await, failed);
        assert_eq!(expired().await.scram("root", PASSWORD).await, failed);
        let mut client = expired().await;
        client.plain("root", PASSWORD).await.unwrap();
        client.init_producer_id().await.unwrap();
    });
}

#[test]
fn a_peer_without_a_login_has_a_minute_and_64_kib() {
    scenario(async |sim, mut root| {
        let mut idle = sim.connect("idle").await;
        let large_put = [&b"PRODUCE t -1 900000\n"[..], &vec![b'x'; 70_000]].concat();
        for bytes in [&70_000_u32.to_be_bytes()[..], &large_put] {
            let mut client = sim.connect("large").await;
            client.send(bytes);
            client.rest().await;
        }
        sim.sleep(50_000).await;
        idle.must("PING").await;
        sim.sleep(11_000).await;
        assert!(idle.command("PING").await.unwrap_err().is_disconnect());
        root.must("PING").await;
    });
}

#[test]
fn the_oldest_of_too_many_peers_without_a_login_is_dropped() {
    scenario(async |sim, mut root| {
        let mut oldest = sim.connect("oldest").await;
        oldest.must("PING").await;
        let mut crowd = Vec::new();
        for _ in 0..1024 {
            crowd.push(sim.connect("crowd").await);
        }
        root.must("PING").await;
        assert!(oldest.command("PING").await.unwrap_err().is_disconnect());
    });
}

#[test]
fn a_failed_login_holds_the_next_one_of_its_address_even_if_it_is_not_awaited() {
    scenario(async |sim, _| {
        for method in 0..4 {
            sim.sleep(1000).await;
            let (guesser, began) = (sim.connect("guess").await, sim.time());
            guesser.send_line("AUTH root wrong");
            sim.sleep(100).await;
            drop(guesser);
            let mut next = sim.connect("next").await;
            next.log_in(method, "root", PASSWORD).await.unwrap();
            assert!(sim.time() - began >= 300, "method {method}");
        }
    });
}
