//! Read-only views for operators: connected clients, users and ACLs, and the settings of a queue.

use std::ops::ControlFlow::{Break, Continue};

use crate::auth::{Acl, Named, Operation, Resource};
use crate::broker::Caller;
use crate::broker::configs::Source;
use crate::fs::Fs;
use crate::json;
use crate::session::request::Event;

use super::fault::{Fault, object};
use super::{Context, Step};

/// `/api/clients`. A session cannot see the others, so the event loop lists them before the flush.
pub(super) fn clients<F: Fs>(context: &mut Context<'_, F>) -> Step<F> {
    context.in_steps(|context| {
        context
            .caller
            .check(Operation::Describe, Resource::Cluster)?;
        let shared = &mut *context.shared;
        shared.wants_clients |= shared.clients.is_none();
        Ok(shared.clients.clone().map_or(Continue(Event::Flush), Break))
    })
}

/// `/api/security`.
pub(super) fn security<F: Fs>(caller: &Caller<'_, F>) -> Result<Vec<u8>, Fault> {
    let policy = caller.policy()?;
    Ok(object(|security| {
        security.value("users", |out| {
            json::list(policy.users(), out, |(name, user), out| {
                json::object(out, |row| {
                    row.text("user", name).flag("admin", user.is_admin);
                });
            });
        });
        security.value("acls", |out| json::list(policy.acls(), out, write_acl));
    }))
}

fn write_acl(acl: &Acl, out: &mut Vec<u8>) {
    let principal = acl.principal();
    json::object(out, |row| {
        row.text("permission", acl.permission.name())
            .text(
                "user",
                principal.strip_prefix("User:").unwrap_or(&principal),
            )
            .text("operation", acl.operation.name())
            .text("type", acl.kind.name())
            .text("name", &acl.name)
            .text("host", &acl.host)
            .text("pattern", acl.pattern());
    });
}

/// `/api/groups/G/configs`.
pub(super) fn queue_configs<F: Fs>(
    queue: &[u8],
    caller: &mut Caller<'_, F>,
) -> Result<Vec<u8>, Fault> {
    let settings = caller.configure_queue(&String::from_utf8_lossy(queue), &[])?;
    let configs = settings.iter().filter_map(|setting| setting.values.first());
    Ok(object(|queue| {
        queue.value("configs", |out| {
            json::list(configs, out, |(name, value, source), out| {
                let is_own = *source == Source::Group;
                json::object(out, |row| {
                    row.text("name", name).text("value", value);
                    row.text("source", if is_own { "queue" } else { "default" });
                });
            });
        });
    }))
}
