//! Scenarios in which two protocols use one transactional id in the same turn.

use super::run;
use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::produce_fetch::InitProducerIdRequest;

#[test]
fn an_epoch_is_not_given_out_again_after_a_text_transaction_and_a_crash() {
    run(async |s| {
        // The order of the two connections in a turn is random.
        for _ in 0..8 {
            let request = InitProducerIdRequest {
                transactional_id: Some("a"),
                transaction_timeout_ms: 1000,
                producer_id: -1,
                producer_epoch: -1,
            };
            s.kafka.send_request(5, &request);
            s.text.send_line("TXN BEGIN id=a");
            let response = s
                .kafka
                .read_response::<InitProducerIdRequest>()
                .await
                .unwrap();
            assert_eq!(response.error_code, ErrorCode::NONE);
            let first = (response.producer_id, response.producer_epoch);
            s.text.read_ok().await.unwrap();
            s.restart(None).await;
            s.producer.own = (-1, -1);
            s.producer.init(&mut s.kafka).await.unwrap();
            assert_ne!(s.producer.own, first);
        }
    });
}
