//! The verbs of work queues.

use crate::api::share::{Ack, Jobs, Receipt};
use crate::api::{RequestError, invalid_request};
use crate::broker::Caller;
use crate::protocol::line::TakeRequest;
use crate::protocol::line::jobs::{JobForm, write_jobs};
use crate::protocol::line::table::queue::write_queue;
use crate::session::config_rows;
use crate::session::request::{Event, Pending, Protocol};

use super::{Client, Context, Step, appends};

pub(super) fn take(
    request: &TakeRequest<'_>,
    context: &mut Context<'_>,
) -> Result<Step, RequestError> {
    let take = request.take();
    let taking = Taking {
        form: request.form,
        release_on_close: take.release_on_close,
    };
    if let Some(jobs) = context.caller.take(&take)? {
        return Ok(send_jobs(&jobs, &taking, context));
    }
    context.client.has_waited_for_jobs = true;
    Ok(Step::Continue(Box::new(taking), Event::Wakeup))
}

/// A TAKE that waits for jobs.
struct Taking {
    form: JobForm,
    release_on_close: bool,
}

impl Pending<Client> for Taking {
    fn poll(self: Box<Self>, context: &mut Context<'_>) -> Step {
        match context.caller.poll_take() {
            Ok(None) => Step::Continue(self, Event::Wakeup),
            Ok(Some(jobs)) => send_jobs(&jobs, &self, context),
            Err(error) => Client::fail(error, context),
        }
    }

    fn reauthorize(&self, caller: &mut Caller<'_>) -> Result<(), RequestError> {
        caller.reauthorize_take()
    }
}

fn send_jobs(jobs: &Jobs, taking: &Taking, context: &mut Context<'_>) -> Step {
    context.client.has_bound_jobs |= taking.release_on_close && !jobs.is_empty();
    let position = context.out.sent_total() + context.out.len();
    let in_flight = &mut context.client.jobs_in_flight;
    write_jobs(jobs, taking.form, context.out.tail_mut(), |receipt, end| {
        in_flight.push_back((position + end as u64, receipt));
    });
    context.after_response()
}

pub(super) fn acknowledge(receipts: &[Receipt], ack: Ack<'_>, context: &mut Context<'_>) -> Step {
    let ticket = if context.client.in_transaction && ack == Ack::Accept {
        let connection = context.caller.own_connection();
        connection.fail_transaction("it contained an ACCEPT");
        Err(invalid_request(
            "ACCEPT cannot be part of a transaction, which is now aborted; send it after TXN COMMIT",
        ))
    } else {
        context.caller.acknowledge_receipts(receipts, ack)
    };
    appends::await_commit(ticket, context)
}

pub(super) fn configure_group(
    group: &str,
    changes: &[(&str, &str)],
    context: &mut Context<'_>,
) -> Result<Step, RequestError> {
    let settings = context.caller.configure_group(group, changes)?;
    let configs = config_rows(&settings, "group");
    write_queue(&configs, &[], context.out.tail_mut());
    Ok(context.after_response())
}

pub(super) fn configure(
    queue: &str,
    changes: &[(&str, &str)],
    context: &mut Context<'_>,
) -> Result<Step, RequestError> {
    let settings = context.caller.configure_queue(queue, changes)?;
    let configs = config_rows(&settings, "queue");
    let partitions: Vec<_> = context
        .caller
        .queue_partitions(queue.as_bytes(), ("", 0))
        .collect();
    write_queue(&configs, &partitions, context.out.tail_mut());
    Ok(context.after_response())
}
