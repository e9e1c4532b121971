//! The checks that precede every operation: permissions, and for changes that the data directory is ours and writable.

use super::{ClientCertificate, Identity};
use crate::api::{ApiError, Asked, ConnectionId, Now, RequestError, ResourceType, Run, Verdict};
use crate::auth::{Operation, Resource, SCHEMAS_TOPIC};
use crate::broker::read::reader::{Reader, ResponseMemory};
use crate::broker::read::waiters::Waiters;
use crate::broker::{Broker, Ticket};
use crate::fs::Fs;
use crate::record::Isolation;

/// The broker as the event loop lends it to sessions. Its own methods name no resource.
#[derive(Debug)]
pub(crate) struct Gate<'a, F: Fs> {
    broker: &'a mut Broker<F>,
    now: Now,
}

impl<F: Fs> Broker<F> {
    pub(crate) fn gate(&mut self, now: Now) -> Gate<'_, F> {
        Gate { broker: self, now }
    }

    pub(crate) fn reserve_schemas(&mut self, is_reserved: bool) {
        self.store.reserves_schemas = is_reserved;
    }
}

impl<F: Fs> Gate<'_, F> {
    pub(crate) fn caller<'c>(&'c mut self, identity: &'c mut Identity) -> Caller<'c, F> {
        Caller {
            broker: self.broker,
            identity,
            isolation: Isolation::Committed,
            memory: None,
            now: self.now,
        }
    }

    /// The number of partitions that were appended to since the last flush.
    pub(crate) fn unflushed_partitions(&self) -> usize {
        self.broker.store.durability.dirty.len()
    }

    pub(crate) fn now(&self) -> Now {
        self.now
    }

    /// Logs in the user that a verified client certificate names, if there is one.
    pub(crate) fn log_in_by_certificate(
        &self,
        identity: &mut Identity,
        certificate: Option<ClientCertificate>,
    ) {
        identity.present(certificate, &self.broker.security.policy);
    }

    pub(crate) fn count_answers(&mut self, asked: Asked, requests: u32) {
        self.broker.count_answers(asked, requests);
    }
}

/// The broker as one client may use it.
#[derive(Debug)]
pub(crate) struct Caller<'a, F: Fs> {
    broker: &'a mut Broker<F>,
    identity: &'a mut Identity,
    /// What the reads of the current request see.
    isolation: Isolation,
    memory: Option<&'a ResponseMemory>,
    now: Now,
}

impl<'a, F: Fs> Caller<'a, F> {
    /// Limits its reads to the memory that a response may take.
    pub(crate) fn with_memory(mut self, memory: &'a ResponseMemory) -> Self {
        self.memory = Some(memory);
        self
    }

    pub(crate) fn set_isolation(&mut self, isolation: Isolation) {
        self.isolation = isolation;
    }

    pub(crate) fn isolation(&self) -> Isolation {
        self.isolation
    }

    pub(super) fn reader(&self) -> Reader<'a> {
        self.reader_as("")
    }

    /// A reader under the quota of this client id.
    pub(super) fn reader_as(&self, client_id: &str) -> Reader<'a> {
        Reader {
            connection: self.connection(),
            isolation: self.isolation,
            quota: self.fetch_allowance(client_id),
            memory: self.memory,
        }
    }

    /// For a login.
    pub(crate) fn identity_mut(&mut self) -> &mut Identity {
        self.identity
    }

    /// Counts an error that the broker did not see, such as a malformed request.
    pub(crate) fn count_error(&mut self) {
        self.broker.add_errors(1);
    }

    pub(crate) fn verdict(&self, run: &Run) -> &Verdict {
        debug_assert!(
            self.broker.store.has_flushed_in_turn(),
            "a flush result is valid only between the flush and the end of the turn"
        );
        self.broker.store.verdict(run)
    }

    /// Whether the flush stored all changes of a transactional id. The markers of its decision may still follow.
    pub(crate) fn is_txn_settled(&self, id: &str) -> bool {
        self.is_txn_completing(id) || self.broker.transactions.check_settled(id).is_ok()
    }

    /// Whether a request for a transactional id must wait for the flush.
    pub(crate) fn is_txn_completing(&self, id: &str) -> bool {
        self.broker.transactions.is_completing(id)
    }

    pub(crate) fn commit_error(&self, ticket: Ticket) -> Option<&ApiError> {
        self.broker.store.commit_error(ticket)
    }

    pub(crate) fn now(&self) -> Now {
        self.now
    }

    pub(crate) fn connection(&self) -> ConnectionId {
        self.identity.connection
    }

    pub(crate) fn identity(&self) -> &Identity {
        self.identity
    }

    /// Whether the caller has a permission. For omitting parts of a response; use [`Self::check`] to refuse.
    #[inline]
    pub(crate) fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        if self.is_refused_by_listener() {
            return false;
        }
        let policy = &self.broker.security.policy;
        !policy.is_protected()
            || policy.allows(
                &self.identity.principal,
                self.identity.address,
                operation,
                self.classify(resource),
            )
    }

    /// The resource as ACLs see it.
    #[inline]
    pub(super) fn classify<'r>(&self, resource: Resource<'r>) -> Resource<'r> {
        if resource == Resource::Topic(SCHEMAS_TOPIC.as_bytes()) && self.broker.store.owns_schemas()
        {
            return Resource::OwnSchemas;
        }
        resource
    }

    /// Refuses a caller that lacks a permission. Operations do this themselves; a handler calls it to get Kafka's order of errors.
    #[inline]
    pub(crate) fn check(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), RequestError> {
        if self.may(operation, resource) {
            return Ok(());
        }
        Err(self.refusal(operation, resource))
    }

    /// Checks the permission on a group and on a topic. The log gets both refusals, so that one round of advice is enough.
    pub(super) fn authorize_both(
        &mut self,
        operation: Operation,
        group: &[u8],
        topic: &[u8],
    ) -> Result<(), RequestError> {
        let on_topic = self.check(operation, Resource::Topic(topic));
        let on_group = self.check(operation, Resource::Group(group));
        on_group
            .and(on_topic)
            .inspect_err(|_| self.broker.add_errors(1))
    }

    /// The broker, for an operation that writes nothing to the data directory.
    #[inline]
    pub(super) fn authorize(
        &mut self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&mut Broker<F>, RequestError> {
        self.check(operation, resource)
            .inspect_err(|_| self.broker.add_errors(1))?;
        Ok(self.broker)
    }

    /// The broker, for an operation that writes to the data directory.
    #[inline]
    pub(super) fn authorize_change(
        &mut self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&mut Broker<F>, RequestError> {
        let now = self.now;
        let broker = self.authorize(operation, resource)?;
        broker
            .store
            .check_owner(now)
            .inspect_err(|_| broker.add_errors(1))?;
        Ok(broker)
    }

    /// As [`Self::authorize`], by shared reference.
    pub(super) fn view(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<&Broker<F>, RequestError> {
        self.check(operation, resource)?;
        Ok(self.broker)
    }

    /// The broker, if the caller may know that the resource exists.
    pub(super) fn if_visible(&self, resource: Resource<'_>) -> Option<&Broker<F>> {
        self.sees(resource).then_some(&*self.broker)
    }

    /// The entries of a listing that the caller may know of.
    pub(super) fn visible<'s, I: IntoIterator>(
        &'s self,
        list: impl FnOnce(&'s Broker<F>) -> I,
        resource: impl Fn(&I::Item) -> Resource<'_>,
    ) -> impl Iterator<Item = I::Item> {
        list(self.broker)
            .into_iter()
            .filter(move |entry| self.sees(resource(entry)))
    }

    /// Whether listings show the resource. `describe` on the cluster shows the groups that no deny hides.
    pub(super) fn sees(&self, resource: Resource<'_>) -> bool {
        let (policy, identity) = (&self.broker.security.policy, self.identity());
        let peer = || identity.principal.peer(identity.address);
        self.may(Operation::Describe, resource)
            || matches!(resource, Resource::Group(_))
                && self.may(Operation::Describe, Resource::Cluster)
                && policy
                    .deciding_acl(peer(), Operation::Describe, resource)
                    .is_none()
    }

    pub(super) fn sees_topic(&self, topic: &str) -> bool {
        self.sees(Resource::Topic(topic.as_bytes()))
    }

    /// The broker, if the caller may know of both the group and the topic.
    pub(super) fn if_both_visible(&self, group: &[u8], topic: &str) -> Option<&Broker<F>> {
        self.if_visible(Resource::Group(group))
            .filter(|_| self.sees_topic(topic))
    }

    /// Whether listings show every resource of a type.
    pub(crate) fn sees_all(&self, kind: ResourceType) -> bool {
        let (policy, identity) = (&self.broker.security.policy, self.identity());
        !self.is_refused_by_listener()
            && (!policy.is_protected()
                || policy.describes_all(&identity.principal, identity.address, kind))
    }

    /// The broker, for facts that name no topic, group or transaction.
    pub(super) fn general(&self) -> &Broker<F> {
        self.broker
    }

    /// The waiters, for the entry of this connection.
    pub(super) fn waiters(&mut self) -> (&mut Waiters, ConnectionId) {
        (&mut self.broker.store.waiters, self.identity.connection)
    }

    /// The broker, for the state of this connection: what it waits for was authorized when the wait began.
    pub(super) fn own_state(&mut self) -> &mut Broker<F> {
        self.broker
    }
}
