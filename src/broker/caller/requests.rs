//! The permissions of each [`Request`].

use crate::api::word::group_name;
use crate::api::{
    Consume, OffsetSpec, PartitionKey, Request, RequestError, Response, TailFrom, Target,
};
use crate::auth::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use crate::auth::Resource::{Cluster, Group, Topic};
use crate::broker::read::waiters::Wait;
use crate::broker::{Activity, Broker, ConsumeId, Outcome, Resumed};
use crate::fs::Fs;
use crate::record::Isolation;
use crate::work::Budget;

use super::Caller;

impl<F: Fs> Caller<'_, F> {
    /// Executes any request but an append.
    pub(crate) fn handle(&mut self, request: &Request<'_>) -> Result<Outcome, RequestError> {
        // Permissions apply to the name of a group, not to its escaped form.
        match *request {
            Request::Consume(consume) => self.dispatch(&Request::Consume(Consume {
                group: &group_name(consume.group)?,
                ..consume
            })),
            Request::Commit {
                group,
                target,
                offset,
            } => self.commit_as(Activity::OwnCommit, group, target, offset),
            Request::Committed { group, target } => self.dispatch(&Request::Committed {
                group: &group_name(group)?,
                target,
            }),
            Request::Forget(group) => self.dispatch(&Request::Forget(&group_name(group)?)),
            _ => self.dispatch(request),
        }
    }

    /// Sets the token of the connection's next CONSUME, which replaces a member of the same user
    /// with the same token.
    pub(crate) fn set_token(&mut self, token: Option<u64>) {
        let token = token.map(|it| (self.identity().principal.name().into(), it));
        let connection = self.connection();
        self.own_state().groups.set_token(connection, token);
    }

    /// An operator's commit, which the diagnosis does not take for a consumer's. `group` is escaped, as in a request.
    pub(crate) fn reset(
        &mut self,
        group: &[u8],
        target: Target<'_>,
        offset: OffsetSpec,
    ) -> Result<Outcome, RequestError> {
        self.commit_as(Activity::Reset, group, target, offset)
    }

    fn commit_as(
        &mut self,
        activity: Activity,
        group: &[u8],
        target: Target<'_>,
        offset: OffsetSpec,
    ) -> Result<Outcome, RequestError> {
        let group = &group_name(group)?;
        self.observe(group, activity, [target.topic]);
        let commit = |offset| Request::Commit {
            group,
            target,
            offset,
        };
        // The workers of a queue never commit.
        let is_reset =
            activity == Activity::Reset || self.general().groups.as_share(group).is_some();
        if !is_reset && !self.is_stopped_group(group) {
            return self.dispatch(&commit(offset));
        }
        let now = self.now();
        let store = &mut self.authorize_request(&commit(offset))?.store;
        let resolved = store
            .find_partition(target)
            .and_then(|(key, _)| store.offset_of(key, offset, Isolation::Committed, now));
        let offset = store.counted(resolved)?;
        let line = is_reset.then(|| self.reset_line(group, target, Some(offset)));
        let outcome = self.dispatch(&commit(OffsetSpec::Offset(offset)))?;
        match line {
            Some(line) => self.audit(line),
            None => self.audit_commit(group, target, offset),
        }
        Ok(outcome)
    }

    fn dispatch(&mut self, request: &Request<'_>) -> Result<Outcome, RequestError> {
        let (reader, now) = (self.reader(), self.now());
        let refusal = self.general().store.schemas_refusal(request);
        let draft = self.begin_audit(request);
        let broker = self.authorize_request(request)?;
        let handled = refusal.map_or_else(|| broker.handle_for(reader, request, now), Err);
        let mut outcome = broker.store.counted(handled)?;
        if let Some(draft) = draft {
            self.finish_audit(&draft, request, &outcome);
        }
        if let Outcome::Reply(response) = &mut outcome {
            self.omit_hidden(request, response);
        }
        Ok(outcome)
    }

    /// Opens the sealed segments that a request would pass for the first time. Returns false if that must continue in a later turn.
    pub(crate) fn preload(&mut self, request: &Request<'_>, budget: Budget) -> bool {
        use OffsetSpec::Time;
        let (target, time) = match *request {
            Request::Segments(target) => (target, None),
            Request::At(target, time)
            | Request::Read {
                target,
                from: Time(time),
                ..
            }
            | Request::Fetch {
                target,
                from: Time(time),
                ..
            }
            | Request::Commit {
                target,
                offset: Time(time),
                ..
            }
            | Request::Explain(target, Time(time))
            | Request::Tail(TailFrom::One(target, Time(time))) => (target, Some(time)),
            Request::Tail(TailFrom::All(topic, Time(time))) => (
                Target {
                    topic,
                    partition: None,
                },
                Some(time),
            ),
            _ => return true,
        };
        let now = self.now();
        !self.sees(Topic(target.topic))
            || self
                .own_state()
                .store
                .preload_segments(target, time, budget, now)
    }

    /// Executes a request whose response is immediate.
    pub(crate) fn execute(&mut self, request: &Request<'_>) -> Result<Response, RequestError> {
        match self.handle(request)? {
            Outcome::Reply(response) | Outcome::Streaming(response) => Ok(response),
            Outcome::Parked | Outcome::Commit(_) => Ok(Response::Done),
        }
    }

    pub(crate) fn resume(&mut self) -> Resumed {
        let (reader, now) = (self.reader(), self.now());
        self.own_state().resume_reader(reader, now)
    }

    /// See [`Broker::tail_position`].
    pub(crate) fn tail_position(&mut self) -> Option<(PartitionKey, u32, i64)> {
        let reader = self.reader();
        self.own_state().store.next_of_tail(reader)
    }

    /// Advances a tail past the `lines` that were encoded for another one. Returns false if they exceed the limits of a read.
    pub(crate) fn skip_tail(&mut self, number: u32, to: i64, payload: u64, lines: &[u8]) -> bool {
        let (reader, bytes) = (self.reader(), lines.len() as u64);
        let fits = reader.within_quota(bytes) == bytes && reader.admits(bytes);
        if fits {
            let store = &mut self.own_state().store;
            store.skip_tail(reader.connection, number, to, payload);
        }
        fits
    }

    /// See [`Broker::commits_taken`].
    pub(crate) fn commits_taken(&self) -> Option<ConsumeId> {
        self.general().commits_taken(self.connection())
    }

    /// Parks the connection, to be resumed as soon as a turn has work budget left. [`Self::stop`] ends the wait.
    pub(crate) fn wake_self(&mut self) {
        let (waiters, connection) = self.waiters();
        waiters.park(connection, Wait::News(Vec::new()), None);
        waiters.wake_one(connection);
    }

    /// Ends whatever the connection waits for.
    pub(crate) fn stop(&mut self) {
        let (connection, mono) = (self.connection(), self.now().mono);
        self.own_state().stop(connection);
        self.own_state().groups.classic.forget(connection, mono);
    }

    fn authorize_request(&mut self, request: &Request<'_>) -> Result<&mut Broker<F>, RequestError> {
        match *request {
            Request::Append(target, _) => self.authorize_change(Write, Topic(target.topic)),
            Request::Read { target, .. }
            | Request::Fetch { target, .. }
            | Request::Tail(TailFrom::One(target, _))
            | Request::Explain(target, _) => self.authorize(Read, Topic(target.topic)),
            Request::Tail(TailFrom::All(topic, _)) => self.authorize(Read, Topic(topic)),
            Request::Consume(consume) => {
                let (connection, peer) = (self.connection(), self.identity().peer().to_owned());
                self.observe(consume.group, Activity::Membership, [consume.topic]);
                self.authorize_both(Read, consume.group, consume.topic)?;
                let broker = self.authorize(Read, Topic(consume.topic))?;
                broker.introduce(connection, &peer);
                Ok(broker)
            }
            Request::Commit { group, target, .. } => {
                self.authorize_both(Read, group, target.topic)?;
                self.authorize_change(Read, Topic(target.topic))
            }
            Request::Committed { group, target } => {
                self.authorize_both(Describe, group, target.topic)?;
                self.authorize(Describe, Topic(target.topic))
            }
            Request::Forget(group) => self.authorize_change(Delete, Group(group)),
            Request::Offsets(target) | Request::At(target, _) | Request::Segments(target) => {
                self.authorize(Describe, Topic(target.topic))
            }
            Request::Describe(topic) => self.authorize(Describe, Topic(topic)),
            Request::Create { topic, .. } => self.authorize_change(Create, Topic(topic)),
            Request::Delete(_) if self.may(Delete, Cluster) => {
                self.authorize_change(Delete, Cluster)
            }
            Request::Delete(topic) | Request::Trim(Target { topic, .. }, _) => {
                self.authorize_change(Delete, Topic(topic))
            }
            Request::Alter { topic, .. } => self.authorize_change(AlterConfigs, Topic(topic)),
            Request::Partitions(topic, _) => self.authorize_change(Alter, Topic(topic)),
            Request::Stats => self.authorize(Describe, Cluster),
            // An ACK needs a running CONSUME, and listings are filtered afterwards.
            Request::Ack { .. }
            | Request::Stop
            | Request::Sync
            | Request::Topics
            | Request::Groups => {
                self.check_admitted()?;
                Ok(self.own_state())
            }
        }
    }

    fn omit_hidden(&self, request: &Request<'_>, response: &mut Response) {
        match (request, response) {
            (_, Response::Topics(topics)) => {
                topics.retain(|topic| self.sees_topic(&topic.name));
            }
            (_, Response::Groups(groups)) => groups.retain_mut(|info| {
                info.topics = self.topics_of_group(&info.group).count() as u64;
                self.sees(Group(&info.group))
            }),
            (Request::Describe(topic), Response::Described { configs, .. })
                if !self.may(DescribeConfigs, Topic(topic)) =>
            {
                configs.clear();
            }
            _ => {}
        }
    }
}
