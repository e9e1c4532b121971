//! Kafka's APIs for ACLs, credentials and quotas.

use super::scenario;
use crate::protocol::wire::messages::security::{
    AclCreation, AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    CredentialDeletion, CredentialUpsertion, DeleteAclsRequest, DescribeAclsRequest,
    DescribeClientQuotasRequest, QuotaAlteration, QuotaEntity, QuotaFilter, QuotaOp,
};
use crate::protocol::wire::messages::topics::{
    DeleteTopicState, DeleteTopicsRequest, MetadataRequest,
};

fn filter(pattern_type_filter: i8) -> DescribeAclsRequest<'static> {
    DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: Some("orders"),
        pattern_type_filter,
        operation: 1,
        permission_type: 1,
        ..DescribeAclsRequest::default()
    }
}

#[test]
fn acls_are_created_matched_and_deleted() {
    scenario(async |sim, mut root| {
        root.must("CREATE orders").await;
        let (mut admin, mut ann) = (sim.kafka_user("root").await, sim.kafka_user("ann").await);
        let creations = [
            ("User:ann", "orders", 3),
            ("User:ann", "orders", 3),
            ("User:ann", "ord", 4),
            ("User:ann", "*", 3),
            ("User:ann", "", 3),
            ("ann", "t", 3),
        ]
        .map(
            |(principal, resource_name, resource_pattern_type)| AclCreation {
                resource_type: 2,
                resource_name,
                resource_pattern_type,
                principal,
                host: "*",
                operation: 3,
                permission_type: 3,
            },
        )
        .to_vec();
        let created = admin
            .call(3, &CreateAclsRequest { creations })
            .await
            .unwrap();
        assert_eq!(
            created
                .results
                .iter()
                .map(|result| result.error_code.code())
                .collect::<Vec<_>>(),
            [0, 0, 0, 0, 42, 42]
        );
        let metadata = MetadataRequest {
            topics: None,
            include_topic_authorized_operations: true,
            ..MetadataRequest::default()
        };
        assert_eq!(
            ann.call(12, &metadata).await.unwrap().topics[0].topic_authorized_operations,
            (1 << 3) + (1 << 8)
        );

        for (pattern, count) in [(1, 1), (2, 3), (3, 1), (4, 0)] {
            assert_eq!(
                admin
                    .call(3, &filter(pattern))
                    .await
                    .unwrap()
                    .resources
                    .len(),
                count
            );
        }
        let deleted = admin
            .call(
                3,
                &DeleteAclsRequest {
                    filters: vec![filter(2)],
                },
            )
            .await
            .unwrap();
        assert_eq!(deleted.filter_results[0].matching_acls.len(), 3);
        assert!(ann.call(12, &metadata).await.unwrap().topics.is_empty());
    });
}

#[test]
fn each_user_of_a_credential_request_succeeds_or_fails_alone() {
    scenario(async |sim, mut root| {
        let deletions = ["ann", "missing", "root", "twice"]
            .map(|name| CredentialDeletion { name, mechanism: 1 })
            .to_vec();
        let upsertions = [
            ("", 1, 4096),
            ("bob", 1, 16384),
            ("md5", 7, 4096),
            ("twice", 1, 4096),
            ("weak", 1, 4095),
        ]
        .map(|(name, mechanism, iterations)| CredentialUpsertion {
            name,
            mechanism,
            iterations,
            salt: b"salt",
            salted_password: &[1; 32],
        })
        .to_vec();
        let mut admin = sim.kafka_user("root").await;
        let response = admin
            .call(
                0,
                &AlterUserScramCredentialsRequest {
                    deletions,
                    upsertions,
                },
            )
            .await
            .unwrap();
        let results: Vec<_> = response
            .results
            .iter()
            .map(|result| (result.user, result.error_code.code()))
            .collect();
        assert_eq!(
            results,
            [
                ("", 93),
                ("ann", 0),
                ("bob", 0),
                ("md5", 33),
                ("missing", 91),
                ("root", 93),
                ("twice", 92),
                ("weak", 93)
            ]
        );
        assert_eq!(
            root.listing("SECURITY").await.unwrap(),
            ["user bob", "admin root"]
        );
    });
}

#[test]
fn quotas_are_validated_and_filtered() {
    scenario(async |sim, _| {
        let [ann, anyone, app] = [
            ("user", Some("ann")),
            ("user", None),
            ("client-id", Some("app")),
        ]
        .map(|(entity_type, entity_name)| QuotaEntity {
            entity_type,
            entity_name,
        });
        let entries = [
            (vec![ann.clone()], 1.0),
            (vec![anyone], 2.0),
            (vec![ann, app.clone()], 3.0),
            (vec![app], -1.0),
            (vec![], 1.0),
        ]
        .map(|(entity, value)| QuotaAlteration {
            entity,
            ops: vec![QuotaOp {
                key: "producer_byte_rate",
                value: value.into(),
                remove: false,
            }],
        })
        .to_vec();
        let mut admin = sim.kafka_user("root").await;
        let response = admin
            .call(
                1,
                &AlterClientQuotasRequest {
                    entries,
                    validate_only: false,
                },
            )
            .await
            .unwrap();
        assert_eq!(
            response
                .entries
                .iter()
                .map(|entry| entry.error_code.code())
                .collect::<Vec<_>>(),
            [0, 0, 0, 42, 42]
        );
        for (match_type, name, strict, count) in [
            (0, Some("ann"), true, 1),
            (0, Some("ann"), false, 2),
            (1, None, false, 1),
            (2, None, false, 3),
        ] {
            let components = vec![QuotaFilter {
                entity_type: "user",
                match_type,
                r#match: name,
            }];
            let response = admin
                .call(1, &DescribeClientQuotasRequest { components, strict })
                .await
                .unwrap();
            assert_eq!(response.entries.unwrap().len(), count);
        }
    });
}

#[test]
fn delete_on_the_cluster_deletes_a_hidden_topic_by_its_id() {
    scenario(async |sim, mut root| {
        root.must("CREATE orders").await;
        let (mut admin, mut ann) = (sim.kafka_user("root").await, sim.kafka_user("ann").await);
        let all = MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        };
        let topic_id = admin.call(12, &all).await.unwrap().topics[0].topic_id;
        let deletion = DeleteTopicsRequest {
            topics: vec![DeleteTopicState {
                name: None,
                topic_id,
            }],
            ..DeleteTopicsRequest::default()
        };
        let refused = ann.call(6, &deletion).await.unwrap().responses.remove(0);
        assert_eq!((refused.error_code.code(), refused.name), (29, None));
        let creations = vec![AclCreation {
            resource_type: 4,
            resource_name: "kafka-cluster",
            resource_pattern_type: 3,
            principal: "User:ann",
            host: "*",
            operation: 6,
            permission_type: 3,
        }];
        admin
            .call(3, &CreateAclsRequest { creations })
            .await
            .unwrap();
        let deleted = ann.call(6, &deletion).await.unwrap().responses.remove(0);
        assert_eq!((deleted.error_code.code(), deleted.topic_id), (0, topic_id));
        assert!(admin.call(12, &all).await.unwrap().topics.is_empty());
    });
}
