//! Managing fault rules, and what they change in the broker.

use std::rc::Rc;
use std::time::Duration;

use super::Caller;
use super::audit::object;
use crate::api::faults::Rule;
use crate::api::{RequestError, Target};
use crate::auth::Operation::{Alter, Read, Write};
use crate::auth::Resource::{Cluster, Group, Topic};
use crate::broker::faults::{Delay, FaultRule};

impl Caller<'_> {
    pub(crate) fn add_fault(&mut self, rule: Rule) -> Result<Rc<FaultRule>, RequestError> {
        let now = self.now().mono;
        let added = self.authorize(Alter, Cluster)?.add_fault(rule, now)?;
        let rule = object("rule", &added.rule.text);
        self.audit(format_args!("added fault={} {rule}", added.id));
        Ok(added)
    }

    pub(crate) fn list_faults(&self) -> Result<Vec<Rc<FaultRule>>, RequestError> {
        Ok(self.view(Alter, Cluster)?.faults.rules.clone())
    }

    /// Also releases the responses that the rule delays.
    pub(crate) fn remove_fault(&mut self, id: u64) -> Result<(), RequestError> {
        let now = self.now().mono;
        let broker = self.authorize(Alter, Cluster)?;
        broker.faults.rules.retain(|rule| rule.id != id);
        for delay in broker.faults.delays.extract_if(.., |it| it.rule == id) {
            if now < delay.until {
                broker.security.pauses.set(delay.connection, now);
            }
        }
        self.audit(format_args!("removed fault={id}"));
        Ok(())
    }

    /// Whether a rule was added since the start. Until then, requests need no other check.
    #[inline]
    pub(crate) fn has_had_faults(&self) -> bool {
        self.general().faults.last_id > 0
    }

    /// The rules that can hit this client's requests, the oldest first.
    pub(crate) fn active_faults(&self) -> impl Iterator<Item = &Rc<FaultRule>> {
        let rules = self.general().faults.rules.iter();
        rules.filter(|rule| rule.is_active(self.now().mono) && self.is_admitted())
    }

    /// Pauses the connection for a rule. Returns false if that was removed meanwhile.
    pub(crate) fn start_delay(&mut self, rule: u64, delay: Duration) -> bool {
        let (connection, now) = (self.connection(), self.now().mono);
        if self.general().faults.rules.iter().all(|it| it.id != rule) {
            return false;
        }
        let delays = self.bookkeeping().delays;
        delays.retain(|it| now < it.until);
        delays.push(Delay {
            rule,
            connection,
            until: now + delay,
        });
        self.own_connection().wake_after(delay);
        true
    }

    pub(crate) fn is_member(&self, group: &str, member: &str) -> bool {
        self.if_visible(Group(group.as_bytes()))
            .is_some_and(|broker| {
                let groups = &broker.groups;
                groups.classic().is_member(group, member)
                    || groups.heartbeat().is_member(group, member)
            })
    }

    pub(crate) fn evict_member(&mut self, group: &str, member: &str) -> Result<(), RequestError> {
        const REASON: &str = "a fault rule evicted it";
        let now = self.now().mono;
        let broker = self.authorize(Read, Group(group.as_bytes()))?;
        broker.group_queries().check_members()?;
        broker.groups.evict_member(group, member, REASON, now);
        Ok(())
    }

    /// Keeps later batches of an idempotent producer from overtaking one that a rule refuses.
    pub(crate) fn expect_retry(&mut self, target: Target<'_>, batch: &[u8]) {
        let now = self.now();
        if let Ok(broker) = self.authorize(Write, Topic(target.topic)) {
            broker.store.expect_retry(target, batch, now);
        }
    }
}
