//! Changes apply to connections that are already open.

use super::{PASSWORD, basic, credential, scenario};
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::produce_fetch::{FetchPartition, FetchRequest, FetchTopic};
use crate::protocol::wire::messages::topics::{MetadataRequest, MetadataTopic};

const TOPIC: &str = "acl allow User:ann read topic literal t *";
const GROUP: &str = "acl allow User:ann read group literal g *";

#[test]
fn a_waiting_reader_gets_the_refusal_and_no_further_record() {
    scenario(async |sim, mut root| {
        root.must("CREATE t").await;
        let http = format!(
            "GET /api/topics/t/records?from=latest&wait=20000 HTTP/1.0\r\n{}\r",
            basic("ann", PASSWORD)
        );
        for (request, revoked) in [
            ("TAIL t", TOPIC),
            ("TAIL t/*", TOPIC),
            ("READ t latest wait=20000", TOPIC),
            ("FETCH t latest wait=20000", TOPIC),
            ("CONSUME g t", TOPIC),
            ("CONSUME g t", GROUP),
            (&http, TOPIC),
        ] {
            root.must("COMMIT g t latest").await;
            root.must(&format!("SECURITY {TOPIC} {GROUP}")).await;
            let mut ann = if request == http {
                sim.connect("ann").await
            } else {
                sim.text_user("ann").await
            };
            ann.send_line(request);
            sim.sleep(100).await;
            root.must(&format!("SECURITY remove-{revoked}\nPUT t secret"))
                .await;
            root.read_ok().await.unwrap();
            ann.send_line("QUIT");
            let received = ann.rest().await;
            assert!(
                received.contains("ann needs read on") && !received.contains("secret"),
                "{request}: {received}"
            );
        }
    });
}

#[test]
fn a_waiting_kafka_fetch_is_refused_and_an_id_reveals_no_name() {
    scenario(async |sim, mut root| {
        root.must("CREATE t").await;
        let mut metadata = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        let topic_id = sim
            .kafka_user("root")
            .await
            .call(12, &metadata)
            .await
            .unwrap()
            .topics[0]
            .topic_id;
        let mut ann = sim.kafka_user("ann").await;
        for version in [12, 16] {
            root.must(&format!("SECURITY {TOPIC}")).await;
            let topics = vec![FetchTopic {
                topic: "t",
                topic_id,
                partitions: vec![FetchPartition::default()],
            }];
            ann.send_request(
                version,
                &FetchRequest {
                    topics,
                    min_bytes: 1,
                    max_wait_ms: 20_000,
                    ..FetchRequest::default()
                },
            );
            sim.sleep(100).await;
            root.must(&format!("SECURITY remove-{TOPIC}")).await;
            let response = ann.read_response::<FetchRequest<'_>>().await.unwrap();
            assert_eq!(
                response.responses[0].partitions[0].error_code,
                ErrorCode::TOPIC_AUTHORIZATION_FAILED
            );
        }
        assert!(sim.time() < 20_000);
        metadata.topics = Some(vec![MetadataTopic {
            topic_id,
            name: None,
        }]);
        let topic = &ann.call(12, &metadata).await.unwrap().topics[0];
        assert_eq!(
            (topic.name, topic.error_code),
            (None, ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        );
    });
}

#[test]
fn a_new_password_closes_nothing_and_removal_closes_everything() {
    scenario(async |sim, mut root| {
        let (mut text, kafka) = (sim.text_user("ann").await, sim.kafka_user("ann").await);
        root.must(&format!("SECURITY {}", credential("ann", "new")))
            .await;
        text.must("SYNC").await;
        assert!(!kafka.is_readable());
        root.must("SECURITY remove-user ann admin ann").await;
        sim.sleep(100).await;
        assert!(kafka.is_readable());
        assert!(text.command("PING").await.unwrap_err().is_disconnect());
    });
}

#[test]
fn a_first_write_needs_create_and_anonymous_peers_get_only_their_own_acls() {
    scenario(async |sim, mut root| {
        root.must("SECURITY acl allow User:* write topic literal * * acl allow User:ANONYMOUS read topic literal t *").await;
        let (mut ann, mut guest) = (sim.text_user("ann").await, sim.connect("guest").await);
        assert!(
            ann.command("PUT t x")
                .await
                .unwrap_err()
                .has_code("NOT_AUTHORIZED")
        );
        root.must("CREATE t").await;
        ann.must("PUT t x").await;
        assert!(
            guest
                .command("PUT t x")
                .await
                .unwrap_err()
                .has_code("AUTH_REQUIRED")
        );
        sim.sleep(61_000).await;
        assert_eq!(guest.listing("READ t 0").await.unwrap().len(), 1);
    });
}

#[test]
fn a_worker_loses_its_waiting_take_and_the_use_of_its_receipts() {
    for revoked in [TOPIC, GROUP] {
        scenario(async move |sim, mut root| {
            root.must("PUT t x").await;
            root.must(&format!("SECURITY {TOPIC} {GROUP}")).await;
            let mut ann = sim.text_user("ann").await;
            let line = ann.listing("TAKE g t").await.unwrap().concat();
            let receipt = line.split('\t').next().unwrap();
            assert!(
                ann.listing("QUEUE g")
                    .await
                    .unwrap()
                    .concat()
                    .contains("limit\t5")
            );
            assert!(
                ann.command("QUEUE g share.delivery.count.limit=1")
                    .await
                    .unwrap_err()
                    .has_code("NOT_AUTHORIZED")
            );
            ann.send_line("TAKE g t wait=20000");
            sim.sleep(100).await;
            root.must(&format!("SECURITY remove-{revoked}")).await;
            assert!(
                ann.read_ok().await.unwrap_err().has_code("NOT_AUTHORIZED") && sim.time() < 20_000
            );
            for verb in ["ACCEPT", "RELEASE", "REJECT", "RENEW"] {
                assert!(
                    ann.command(&format!("{verb} {receipt}"))
                        .await
                        .unwrap_err()
                        .has_code("NOT_AUTHORIZED"),
                    "{verb}"
                );
            }
            assert!(
                !ann.listing("QUEUE g")
                    .await
                    .unwrap_or_default()
                    .concat()
                    .contains("partition\tt")
            );
            root.must(&format!("ACCEPT {receipt}")).await;
        });
    }
}

#[test]
fn a_dead_letter_topic_reveals_nothing_that_its_setter_may_not_read() {
    scenario(async |sim, mut root| {
        root.must("PUT t secret").await;
        root.must("SECURITY acl allow User:ann all group literal g * acl allow User:ann all topic literal loot *").await;
        let mut ann = sim.text_user("ann").await;
        let redirect = |topic| format!("QUEUE g errors.deadletterqueue.topic.name={topic}");
        ann.listing(&redirect("loot")).await.unwrap();
        assert!(
            root.listing("TAKE g t")
                .await
                .unwrap_err()
                .has_code("BAD_ARGUMENT")
        );
        root.must(&format!("SECURITY {TOPIC}")).await;
        let job = ann.listing("TAKE g t").await.unwrap().concat();
        root.listing(&redirect("dead")).await.unwrap();
        assert!(
            ann.listing("TAKE g t")
                .await
                .unwrap_err()
                .has_code("NOT_AUTHORIZED")
        );
        ann.must(&format!("ACCEPT {}", &job[..16])).await;
        root.must(&format!("SECURITY remove-{TOPIC}")).await;
        assert!(
            ann.listing(&redirect("loot"))
                .await
                .unwrap_err()
                .has_code("NOT_AUTHORIZED")
        );
    });
}
