//! The broker as a whole: whether it is well, what it is, its figures.

#![forbid(unsafe_code)]

use crate::api::{Asked, Request as Ask, Response, Times};
use crate::auth::{Operation, Resource};
use crate::fs::Fs;
use crate::json;
use crate::protocol::http::Query;

use super::answer::{Answer, Answered};
use super::fault::object;
use super::topic::write_config;
use super::{Context, parameters};

/// `/health`: whether appends are taken.
pub(super) fn health<F: Fs>(context: &mut Context<'_, F>) -> Answer {
    match context.caller.check_appends() {
        Ok(()) => Answer::Json(object(|answer| {
            answer.flag("live", true).flag("ready", true);
        })),
        Err(error) => Answer::Unavailable(object(|answer| {
            let answer = answer.flag("live", true).flag("ready", false);
            answer.text("reason", &error.to_string());
        })),
    }
}

/// `/api/broker`.
pub(super) fn broker<F: Fs>(
    advertised: &str,
    query: Query<'_>,
    context: &mut Context<'_, F>,
) -> Answered {
    let [] = parameters::named(query, [])?;
    let may_see_stats = context.caller.may(Operation::Describe, Resource::Cluster);
    let stats = may_see_stats
        .then(|| context.ask(&Ask::Stats))
        .transpose()?;
    let (caller, now) = (&context.caller, context.now);
    let uptime = now.mono.saturating_sub(caller.started().mono).as_millis();
    let uptime = u64::try_from(uptime).unwrap_or(u64::MAX);
    let settings = caller.settings();
    Ok(Answer::Json(object(|answer| {
        answer
            .text("version", env!("CARGO_PKG_VERSION"))
            .text("cluster_id", &caller.cluster_id())
            .text("data_dir", &settings.data_dir.display().to_string())
            .text("fsync", &settings.fsync.to_string())
            .number("started", caller.started().wall_ms)
            .number("now", now.wall_ms)
            .number("uptime_ms", uptime)
            .text("advertised", advertised)
            .flag("filtered", caller.is_filtered())
            .flag("writes", context.shared.http.has_writes);
        let Some(Response::Stats(stats)) = stats else {
            return;
        };
        answer
            .value("stats", |out| {
                json::object(out, |all| {
                    for (name, value) in &stats {
                        all.number(name, *value);
                    }
                });
            })
            .value("times", |out| write_times(caller.times(), out));
        if caller.may(Operation::DescribeConfigs, Resource::Cluster) {
            answer.value("configs", |out| {
                json::list(&caller.defaults().describe_all(), out, write_config);
            });
        }
    })))
}

/// How often each kind of thing was done since the start, and how long all of them took together.
fn write_times(times: Times<'_>, out: &mut Vec<u8>) {
    let requests = Asked::ALL.into_iter().zip(times.requests);
    let requests = requests.map(|(asked, times)| {
        let (protocol, request) = asked.names();
        (format!("{protocol}_{request}"), times)
    });
    let others = [("fsync", times.fsyncs), ("turn", times.turns)];
    let others = others.map(|(name, times)| (name.to_owned(), times));
    json::object(out, |all| {
        for (name, times) in others.into_iter().chain(requests) {
            let total = u64::try_from(times.sum().as_micros()).unwrap_or(u64::MAX);
            all.value(&name, |out| {
                json::object(out, |one| {
                    one.number("count", times.count()).number("total_us", total);
                });
            });
        }
    });
}
