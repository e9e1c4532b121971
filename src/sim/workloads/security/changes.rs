//! An admin replaces a user's password and permission in one change, again and again. An acknowledged change is in force at once and after any
//! crash, an interrupted one applies entirely or not at all, and the broker is never open.

use super::{PASSWORD, credential, protect};
use crate::protocol::wire::ErrorCode;
use crate::sim::connection::Result;
use crate::sim::world::Sim;
use crate::sim::{crash_at_every_operation, env_number, is_long, run_seed};

fn acl(generation: u32) -> String {
    format!("acl allow User:ann describe topic literal t{generation} *")
}

/// Whether a request passed, where `text` or `kafka` is its refusal.
fn passed<T>(result: Result<T>, text: &str, kafka: ErrorCode) -> Result<bool> {
    match result {
        Err(error) if error.is(text, kafka) => Ok(false),
        Err(error) if !error.has_code("UNKNOWN_TOPIC") => Err(error),
        _ => Ok(true),
    }
}

async fn check_generation(sim: &Sim, current: u32) {
    for generation in [current - 1, current] {
        let logs_in = sim.retry("login", async |client| {
            let result = client
                .log_in(sim.random(0..4), "ann", &format!("p{generation}"))
                .await;
            passed(result, "AUTH_FAILED", ErrorCode::SASL_AUTHENTICATION_FAILED)
        });
        assert_eq!(
            logs_in.await,
            generation == current,
            "password {generation}"
        );
        let is_allowed = sim.retry("permission", async |client| {
            assert!(
                !passed(
                    client.command("TOPICS").await,
                    "AUTH_REQUIRED",
                    ErrorCode::NONE
                )?,
                "the broker is open"
            );
            client.auth("ann", &format!("p{current}")).await?;
            passed(
                client.command(&format!("OFFSETS t{generation}")).await,
                "NOT_AUTHORIZED",
                ErrorCode::NONE,
            )
        });
        assert_eq!(is_allowed.await, generation == current, "ACL {generation}");
    }
}

fn start(sim: &Sim, last: u32) {
    protect(sim);
    sim.spawn("admin", async move |sim| {
        for generation in 1..=last {
            let (old, new) = (acl(generation - 1), acl(generation));
            let change = format!(
                "SECURITY remove-{old} {new} {}",
                credential("ann", &format!("p{generation}"))
            );
            sim.retry("admin", async |client| {
                client.auth("root", PASSWORD).await?;
                let lines = client.listing("SECURITY").await?;
                assert!(
                    generation == 1 || lines.contains(&old) != lines.contains(&new),
                    "{lines:?}"
                );
                sim.invite_fault();
                client.command(&change).await
            })
            .await;
            sim.invite_fault();
            check_generation(&sim, generation).await;
        }
    });
    sim.finally("security check", async move |sim| {
        check_generation(&sim, last).await;
    });
}

#[test]
fn security_changes_survive_random_faults() {
    let seeds = env_number("SEED").map_or(0..if is_long() { 30 } else { 3 }, |seed| seed..seed + 1);
    for seed in seeds {
        println!("SEED={seed}");
        run_seed(seed, |sim| start(sim, 4));
    }
}

#[test]
fn a_security_change_survives_a_crash_at_any_point() {
    crash_at_every_operation(|sim| start(sim, 1));
}
