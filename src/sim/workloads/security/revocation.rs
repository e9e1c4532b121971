//! Changes apply to connections that are already open.

use super::{PASSWORD, basic, credential, scenario, waiting_share_fetch};
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::consumer_groups::ConsumerGroupHeartbeatRequest;
use crate::protocol::wire::messages::groups::{
    JoinGroupProtocol, JoinGroupRequest, SyncGroupRequest,
};
use crate::protocol::wire::messages::produce_fetch::{FetchPartition, FetchRequest, FetchTopic};
use crate::protocol::wire::messages::share_groups::{
    AcknowledgementBatch, ShareFetchRequest, SharePartition, ShareTopic,
};
use crate::protocol::wire::messages::topics::{MetadataRequest, MetadataTopic};
use crate::sim::connection::{Connection, check};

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
                partitions: vec![FetchPartition::default()].into(),
            }]
            .into();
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

#[test]
fn dead_letters_wait_while_their_setter_lacks_a_permission() {
    const DEAD: &str = "acl allow User:ann write topic literal dead *";
    for revoked in [TOPIC, DEAD] {
        scenario(async move |sim, mut root| {
            root.must("PUT t secret").await;
            root.must("CREATE dead").await;
            root.must(&format!(
                "SECURITY acl allow User:ann all group literal g * {TOPIC} {DEAD}"
            ))
            .await;
            let mut ann = sim.text_user("ann").await;
            ann.listing("QUEUE g errors.deadletterqueue.topic.name=dead")
                .await
                .unwrap();
            let job = root.listing("TAKE g t").await.unwrap().concat();
            root.must(&format!("SECURITY remove-{revoked}")).await;
            root.must(&format!("REJECT {}", &job[..16])).await;
            assert!(
                root.listing("READ dead 0 wait=20000")
                    .await
                    .unwrap()
                    .is_empty()
            );
            root.must(&format!("SECURITY {revoked}")).await;
            assert_eq!(
                root.listing("READ dead 0 wait=20000").await.unwrap().len(),
                1
            );
        });
    }
}

#[test]
fn defining_a_dead_letter_topic_needs_the_permission_for_each_change() {
    const NAME: &str = "QUEUE g errors.deadletterqueue.topic.name=dead";
    const CREATE: &str = "CREATE dead partitions=3 retention.ms=-1";
    scenario(async |sim, mut root| {
        root.must("SECURITY acl allow User:ann all group literal g * acl allow User:ann write topic literal dead *").await;
        let mut ann = sim.text_user("ann").await;
        ann.listing(NAME).await.unwrap();
        let missing = root.listing("OFFSETS dead").await.unwrap_err();
        assert!(missing.has_code("UNKNOWN_TOPIC"));
        root.listing(NAME).await.unwrap();
        let refused = ann.listing(CREATE).await.unwrap_err();
        assert!(refused.has_code("NOT_AUTHORIZED"));
        let allow =
            |operation| format!("SECURITY acl allow User:ann {operation} topic literal dead *");
        for operation in ["create", "alter-configs"] {
            root.must(&allow(operation)).await;
            let refused = ann.command(CREATE).await.unwrap_err();
            assert!(refused.has_code("TOPIC_EXISTS"), "{operation}");
        }
        root.must(&allow("alter")).await;
        ann.must(CREATE).await;
        assert_eq!(root.listing("OFFSETS dead").await.unwrap().len(), 3);
    });
}

#[test]
fn a_share_request_by_id_does_not_name_a_hidden_topic() {
    scenario(async |sim, mut root| {
        root.must("CREATE secret").await;
        root.must(&format!("SECURITY {GROUP}")).await;
        let all = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        let topic_id = sim
            .kafka_user("root")
            .await
            .call(12, &all)
            .await
            .unwrap()
            .topics[0]
            .topic_id;
        let mut ann = sim.kafka_user("ann").await;
        for share_session_epoch in [0, 1] {
            let mut partition = SharePartition::default();
            if share_session_epoch > 0 {
                partition.acknowledgement_batches = vec![AcknowledgementBatch {
                    acknowledge_types: vec![1],
                    ..Default::default()
                }];
            }
            let request = ShareFetchRequest {
                group_id: Some("g"),
                member_id: Some("m"),
                share_session_epoch,
                max_records: 1,
                topics: vec![ShareTopic {
                    topic_id,
                    partitions: vec![partition],
                }],
                ..Default::default()
            };
            let response = format!("{:?}", ann.call(1, &request).await.unwrap());
            assert!(
                response.contains("TOPIC_AUTHORIZATION_FAILED") && !response.contains("secret"),
                "{response}"
            );
        }
    });
}

#[test]
fn a_prefix_allows_no_name_that_the_broker_chose() {
    scenario(async |sim, mut root| {
        for line in ["PUT t x", "COMMIT g t 1", "TXN BEGIN", "PUT t y"] {
            root.must(line).await;
        }
        let open = root.listing("TXN LIST").await.unwrap().concat();
        let id = open.split('\t').next().unwrap();
        let acls = format!(
            "acl allow User:ann all topic prefix _ * acl allow User:ann all transactional-id prefix {} *",
            &id[..1]
        );
        sim.text_user("root")
            .await
            .must(&format!("SECURITY {acls}"))
            .await;
        let mut ann = sim.text_user("ann").await;
        assert!(ann.listing("TXN LIST").await.unwrap().is_empty());
        for line in [
            "READ __consumer_offsets 0",
            &format!("TXN ABORT id={id}"),
            &format!("TXN BEGIN id={id}"),
        ] {
            assert!(
                ann.command(line)
                    .await
                    .unwrap_err()
                    .has_code("NOT_AUTHORIZED"),
                "{line}"
            );
        }
        root.must("TXN COMMIT").await;
    });
}

#[test]
fn a_waiting_join_or_sync_is_refused_and_holds_nobody_up() {
    let join = |member_id| JoinGroupRequest {
        group_id: "g",
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        member_id,
        protocol_type: "consumer",
        protocols: vec![JoinGroupProtocol {
            name: "range",
            metadata: b"",
        }],
        ..Default::default()
    };
    for waits_in_sync in [false, true] {
        let first = join("");
        scenario(async move |sim, mut root| {
            root.must(&format!("SECURITY {GROUP}")).await;
            let (mut leader, mut ann) = (sim.kafka_user("root").await, sim.kafka_user("ann").await);
            let id = leader.call(3, &first).await.unwrap().member_id.to_owned();
            let again = JoinGroupRequest {
                member_id: &id,
                ..first.clone()
            };
            ann.send_request(3, &first);
            sim.sleep(100).await;
            if waits_in_sync {
                leader.call(3, &again).await.unwrap();
                let joined = ann.read_response::<JoinGroupRequest<'_>>().await.unwrap();
                let (member, generation_id) = (joined.member_id.to_owned(), joined.generation_id);
                let sync = SyncGroupRequest {
                    group_id: "g",
                    generation_id,
                    member_id: &member,
                    ..Default::default()
                };
                ann.send_request(3, &sync);
                sim.sleep(100).await;
            }
            root.must(&format!("SECURITY remove-{GROUP}")).await;
            let code = if waits_in_sync {
                let response = ann.read_response::<SyncGroupRequest<'_>>().await;
                response.unwrap().error_code
            } else {
                assert_eq!(leader.call(3, &again).await.unwrap().members.len(), 1);
                let response = ann.read_response::<JoinGroupRequest<'_>>().await;
                response.unwrap().error_code
            };
            assert_eq!(code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
            assert!(sim.time() < 20_000);
        });
    }
}

#[test]
fn a_waiting_worker_of_either_protocol_learns_of_each_revocation() {
    const DEAD: &str = "acl allow User:ann write topic literal dead *";
    for (revoked, code) in [
        (TOPIC, "TOPIC_AUTHORIZATION_FAILED"),
        (DEAD, "TOPIC_AUTHORIZATION_FAILED"),
        (GROUP, "GROUP_AUTHORIZATION_FAILED"),
    ] {
        scenario(async move |sim, mut root| {
            root.must("CREATE t").await;
            root.must(&format!("SECURITY {TOPIC} {GROUP} {DEAD}")).await;
            root.listing("QUEUE g errors.deadletterqueue.topic.name=dead")
                .await
                .unwrap();
            let mut text = sim.text_user("ann").await;
            text.send_line("TAKE g t wait=20000");
            let mut kafka = waiting_share_fetch(&sim, "g", "t").await;
            sim.sleep(100).await;
            root.must(&format!("SECURITY remove-{revoked}")).await;
            assert!(text.read_ok().await.unwrap_err().has_code("NOT_AUTHORIZED"));
            let response = kafka.read_response::<ShareFetchRequest<'_>>().await;
            assert!(format!("{response:?}").contains(code), "{response:?}");
            assert!(sim.time() < 20_000);
        });
    }
}

/// A member of group `g` that subscribes to a regex, and gives up partitions at once.
struct RegexMember {
    client: Connection,
    regex: &'static str,
    epoch: i32,
    topics: usize,
}

impl RegexMember {
    fn new(client: Connection, regex: &'static str) -> Self {
        Self {
            client,
            regex,
            epoch: 0,
            topics: 0,
        }
    }

    /// Returns the number of assigned topics.
    async fn heartbeat(&mut self) -> usize {
        let is_join = self.epoch == 0;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g",
            member_id: self.regex,
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_join { 60_000 } else { -1 },
            subscribed_topic_regex: is_join.then_some(self.regex),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let response = self.client.call(1, &request).await.unwrap();
        check(response.error_code).unwrap();
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.topics = assignment.topic_partitions.len();
        }
        self.topics
    }
}

#[test]
fn a_regex_follows_a_grant_and_a_revocation_at_the_next_heartbeat() {
    scenario(async |sim, mut root| {
        root.must("CREATE t").await;
        root.must(&format!("SECURITY {GROUP}")).await;
        let mut ann = RegexMember::new(sim.kafka_user("ann").await, "t.*");
        assert_eq!(ann.heartbeat().await, 0);
        root.must(&format!("SECURITY {TOPIC}")).await;
        assert_eq!(ann.heartbeat().await, 1);
        root.must(&format!("SECURITY remove-{TOPIC}")).await;
        assert_eq!(ann.heartbeat().await, 0);
    });
}

#[test]
fn a_regex_follows_the_permissions_of_its_own_member() {
    scenario(async |sim, mut root| {
        root.must("CREATE t").await;
        root.must("CREATE u").await;
        root.must(&format!("SECURITY {GROUP} {TOPIC}")).await;
        let mut ann = RegexMember::new(sim.kafka_user("ann").await, "t.*");
        let mut admin = RegexMember::new(sim.kafka_user("root").await, "u.*");
        assert_eq!((ann.heartbeat().await, admin.heartbeat().await), (1, 1));
        root.must(&format!("SECURITY remove-{TOPIC}")).await;
        assert_eq!((admin.heartbeat().await, ann.heartbeat().await), (1, 0));
        root.must(&format!("SECURITY {TOPIC}")).await;
        assert_eq!((ann.heartbeat().await, admin.heartbeat().await), (1, 1));
    });
}

#[test]
fn a_fetch_session_follows_a_grant_on_a_topic_that_was_hidden() {
    scenario(async |sim, mut root| {
        root.must("PUT t x").await;
        let all = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        let mut admin = sim.kafka_user("root").await;
        let topic = FetchTopic {
            topic_id: admin.call(12, &all).await.unwrap().topics[0].topic_id,
            partitions: vec![FetchPartition::default()].into(),
            ..FetchTopic::default()
        };
        let mut request = FetchRequest {
            session_epoch: 0,
            topics: vec![topic].into(),
            ..FetchRequest::default()
        };
        let mut ann = sim.kafka_user("ann").await;
        for expected in [ErrorCode::TOPIC_AUTHORIZATION_FAILED, ErrorCode::NONE] {
            let response = ann.call(16, &request).await.unwrap();
            assert_eq!(response.responses[0].partitions[0].error_code, expected);
            request = FetchRequest {
                session_id: response.session_id,
                session_epoch: 1,
                ..FetchRequest::default()
            };
            root.must(&format!("SECURITY {TOPIC}")).await;
        }
    });
}
