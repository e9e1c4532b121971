//! `CreateTopics` and `CreatePartitions`.
//!
//! Each partition needs files on the disk. So the topics of a request are made one after another, over as many turns of the loop as that takes, and the answer
//! comes when all are there.

#![forbid(unsafe_code)]

use crate::api::{
    Code, ErrorCode as Word, Request as Ask, RequestError, Response as Answer, counted,
};
use crate::auth::{Operation, Resource};
use crate::broker::{Caller, Outcome, Resumed};
use crate::fs::Fs;
use crate::session::request::{Event, Pending};

use crate::protocol::wire::ErrorCode;
use crate::protocol::wire::messages::topics::{
    CreatableTopic, CreatableTopicResult, CreatePartitionsRequest, CreatePartitionsResponse,
    CreatePartitionsTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use crate::work;

use super::errors::code_of;
use super::topics::uuid_of;
use super::{Client, Context, NODE_ID, Refused, Shared, Step, configs, unique};

/// A request whose topics are being made.
#[derive(Debug)]
struct Making {
    kind: Kind,
    /// Whether the client only asks whether it could be done.
    is_trial: bool,
    /// Whether the broker is creating the files of the next topic.
    awaits_topic: bool,
    /// In the order of the request.
    wanted: Vec<Wanted>,
    /// What became of the first of them: partitions that the topic has now.
    results: Vec<Result<u32, Refused>>,
}

/// What is answered.
#[derive(Debug, Clone, Copy)]
enum Kind {
    CreateTopics,
    CreatePartitions,
}

/// A topic as it is to be.
#[derive(Debug)]
struct Wanted {
    name: Box<str>,
    /// What is wrong with the request is known before anything is made.
    growth: Result<Growth, Refused>,
}

#[derive(Debug)]
enum Growth {
    Topic {
        /// `None` for the broker's default.
        partitions: Option<u32>,
        configs: Vec<(String, String)>,
    },
    Partitions {
        /// With those that there are.
        count: i32,
        /// The brokers of each new one; `None` leaves them to this broker.
        assignments: Option<Vec<Vec<i32>>>,
    },
}

pub(super) fn create_topics<F: Fs>(
    request: &CreateTopicsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    // A topic that is being created is reported as existing at once.
    let names = request.topics.iter().map(|topic| topic.name);
    if context.has_busy_topic(names.filter(|name| !context.caller.is_being_made(name.as_bytes()))) {
        return Step::Retry(Event::NextTurn);
    }
    let topics = unique(&request.topics, |topic| topic.name).into_iter();
    let wanted = topics.map(|(topic, once)| Wanted {
        name: topic.name.into(),
        growth: once.and_then(|()| {
            let allowed = context
                .caller
                .check(Operation::Create, Resource::Topic(topic.name.as_bytes()));
            allowed.map_err(|error| super::errors::refused(&error))?;
            new_topic(topic, &mut context.shared.kafka)
        }),
    });
    let making = Making {
        kind: Kind::CreateTopics,
        awaits_topic: false,
        is_trial: request.validate_only,
        wanted: wanted.collect(),
        results: Vec::new(),
    };
    Box::new(making).poll(context)
}

pub(super) fn create_partitions<F: Fs>(
    request: &CreatePartitionsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    if context.has_busy_topic(request.topics.iter().map(|topic| topic.name)) {
        return Step::Retry(Event::NextTurn);
    }
    let topics = unique(&request.topics, |topic| topic.name).into_iter();
    let wanted = topics.map(|(topic, once)| {
        let assignments = topic.assignments.iter().flatten();
        let assignments = assignments.map(|assignment| assignment.broker_ids.clone());
        Wanted {
            name: topic.name.into(),
            growth: once.map(|()| Growth::Partitions {
                count: topic.count,
                assignments: topic.assignments.is_some().then(|| assignments.collect()),
            }),
        }
    });
    let making = Making {
        kind: Kind::CreatePartitions,
        awaits_topic: false,
        is_trial: request.validate_only,
        wanted: wanted.collect(),
        results: Vec::new(),
    };
    Box::new(making).poll(context)
}

impl<F: Fs> Pending<F, Client> for Making {
    fn poll(mut self: Box<Self>, context: &mut Context<'_, F>) -> Step<F> {
        let (caller, budget) = (&mut context.caller, context.work);
        while let Some(wanted) = self.wanted.get(self.results.len()) {
            let result = if self.awaits_topic {
                match caller.resume() {
                    Resumed::Reply(Answer::Error(error)) => {
                        Some(wanted.result(Err(error.into()), caller))
                    }
                    Resumed::Reply(_) => Some(wanted.result(Ok(()), caller)),
                    _ => None,
                }
            } else if budget.is_spent() {
                return Step::Continue(self, Event::NextTurn);
            } else {
                work::charge(work::CALL);
                wanted.begin(self.is_trial, caller)
            };
            self.awaits_topic = result.is_none();
            match result {
                Some(result) => self.results.push(result),
                None => return Step::Continue(self, Event::Wakeup),
            }
        }
        match self.kind {
            Kind::CreateTopics => self.answer_topics(context),
            Kind::CreatePartitions => self.answer_partitions(context),
        }
    }

    fn keeps_input(&self) -> bool {
        true
    }
}

impl Making {
    fn answer_topics<F: Fs>(&self, context: &mut Context<'_, F>) -> Step<F> {
        let caller = &context.caller;
        let of_topic =
            |(wanted, result): (&Wanted, &Result<u32, Refused>)| match (result, &wanted.growth) {
                (Ok(_), Ok(Growth::Topic { configs, .. })) => {
                    caller.new_topic_settings(wanted.name.as_bytes(), configs)
                }
                _ => Ok(Vec::new()),
            };
        let described: Vec<_> = self
            .wanted
            .iter()
            .zip(&self.results)
            .map(of_topic)
            .collect();
        let topics = self.wanted.iter().zip(&self.results).zip(&described);
        let topics = topics.map(|((wanted, result), configs)| {
            let answer = CreatableTopicResult {
                name: &wanted.name,
                ..CreatableTopicResult::default()
            };
            match result {
                Ok(partitions) => {
                    let denied = configs.as_ref().err().map(code_of);
                    let configs = configs.iter().flatten();
                    CreatableTopicResult {
                        topic_id: uuid_of(caller, &wanted.name),
                        num_partitions: partitions.cast_signed(),
                        replication_factor: 1,
                        topic_config_error_code: denied.unwrap_or_default(),
                        configs: Some(configs.map(configs::created).collect()),
                        ..answer
                    }
                }
                Err((code, message)) => CreatableTopicResult {
                    error_code: *code,
                    error_message: Some(message),
                    ..answer
                },
            }
        });
        let response = CreateTopicsResponse {
            topics: topics.collect(),
            ..CreateTopicsResponse::default()
        };
        context.answer(&response)
    }

    fn answer_partitions<F: Fs>(&self, context: &mut Context<'_, F>) -> Step<F> {
        let results = self.wanted.iter().zip(&self.results);
        let results = results.map(|(wanted, result)| {
            let error = result.as_ref().err();
            CreatePartitionsTopicResult {
                name: &wanted.name,
                error_code: error.map_or(ErrorCode::NONE, |(code, _)| *code),
                error_message: error.map(|(_, message)| message.as_str()),
            }
        });
        let response = CreatePartitionsResponse {
            results: results.collect(),
            ..CreatePartitionsResponse::default()
        };
        context.answer(&response)
    }
}

impl Wanted {
    /// Makes the topic, or only looks whether it could be made. `None` where that takes longer: the connection waits for it then.
    fn begin<F: Fs>(
        &self,
        is_trial: bool,
        caller: &mut Caller<'_, F>,
    ) -> Option<Result<u32, Refused>> {
        let topic = self.name.as_bytes();
        let ask = match &self.growth {
            Err(refused) => return Some(Err(refused.clone())),
            Ok(Growth::Topic { .. }) if caller.is_being_made(topic) => {
                let words = format!("topic {} is already being created", self.name);
                return Some(Err((ErrorCode::TOPIC_ALREADY_EXISTS, words)));
            }
            Ok(Growth::Topic {
                partitions,
                configs,
            }) => {
                let configs = configs.iter();
                let configs: Vec<(&str, &str)> = configs
                    .map(|(name, value)| (name.as_str(), value.as_str()))
                    .collect();
                if is_trial {
                    let checked = caller.check_create(topic, *partitions, &configs);
                    return Some(self.result(checked, caller));
                }
                Ask::Create {
                    topic,
                    partitions: *partitions,
                    configs,
                }
            }
            Ok(Growth::Partitions { count, assignments }) => {
                match check_growth(caller, topic, *count, assignments.as_deref()) {
                    Ok(count) if is_trial => {
                        let checked = caller.check_partitions(topic, count);
                        return Some(self.result(checked, caller));
                    }
                    Ok(count) => Ask::Partitions(topic, count),
                    refused => return Some(refused),
                }
            }
        };
        match caller.handle(&ask) {
            Ok(Outcome::Parked) => None,
            outcome => Some(self.result(outcome.map(drop), caller)),
        }
    }

    fn result<F: Fs>(
        &self,
        made: Result<(), RequestError>,
        caller: &Caller<'_, F>,
    ) -> Result<u32, Refused> {
        made.map_err(|error| {
            let code = match error.code {
                Code::Api(Word::BadArgument) => ErrorCode::INVALID_PARTITIONS,
                _ => code_of(&error),
            };
            (code, error.message.clone())
        })?;
        let wanted = match &self.growth {
            Ok(Growth::Topic { partitions, .. }) => *partitions,
            _ => None,
        };
        Ok(caller
            .partition_count(self.name.as_bytes())
            .or(wanted)
            .unwrap_or_else(|| caller.defaults().partitions()))
    }
}

/// What a request says of a new topic.
fn new_topic(topic: &CreatableTopic<'_>, shared: &mut Shared) -> Result<Growth, Refused> {
    let partitions = match (topic.assignments.len(), topic.num_partitions) {
        (0, -1) => None,
        (0, count) => Some(u32::try_from(count).unwrap_or(0)),
        _ => Some(assigned_partitions(topic)?),
    };
    if partitions == Some(0) {
        let words = format!(
            "the number of partitions {} is invalid; use at least 1, or -1 for the default",
            topic.num_partitions
        );
        return Err((ErrorCode::INVALID_PARTITIONS, words));
    }
    match topic.replication_factor {
        -1 | 1 => {}
        factor @ 2.. => {
            let words =
                format!("kafka topics with replication factor {factor} get 1: there is one broker");
            if shared.is_news(&words) {
                log::info!("{words}");
            }
        }
        factor => {
            let words = format!(
                "replication factor {factor} is invalid; use at least 1, or -1 for the default"
            );
            return Err((ErrorCode::INVALID_REPLICATION_FACTOR, words));
        }
    }
    let own = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    // Null stands for the default.
    let given = topic.configs.iter();
    let given = given.filter_map(|config| Some(own(config.name, config.value?)));
    let mut configs: Vec<_> = given.collect();
    if !configs.iter().any(|(name, _)| *name == configs::BATCHES.0) {
        configs.push(own(configs::BATCHES.0, configs::BATCHES.1));
    }
    Ok(Growth::Topic {
        partitions,
        configs,
    })
}

/// The number of partitions of a new topic whose request assigns them to brokers.
fn assigned_partitions(topic: &CreatableTopic<'_>) -> Result<u32, Refused> {
    if (topic.num_partitions, topic.replication_factor) != (-1, -1) {
        let message = "with a replica assignment, the number of partitions and the replication factor must be -1";
        return Err((ErrorCode::INVALID_REQUEST, message.to_owned()));
    }
    let assignments = topic.assignments.iter();
    let (mut indexes, brokers): (Vec<_>, Vec<_>) = assignments
        .map(|one| (one.partition_index, one.broker_ids.clone()))
        .unzip();
    indexes.sort_unstable();
    if let Some((expected, found)) = (0..)
        .zip(indexes)
        .find(|(expected, found)| expected != found)
    {
        let message = format!(
            "the assignment has partition {found} in place of {expected}; number the partitions from 0 without gaps"
        );
        return Err((ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
    }
    let count = u32::try_from(brokers.len()).unwrap_or(u32::MAX);
    check_assignments(Some(&brokers), count).map(|()| count)
}

/// Whether a topic can have so many partitions, which are more than it has, with the new ones on these brokers.
fn check_growth<F: Fs>(
    caller: &Caller<'_, F>,
    topic: &[u8],
    count: i32,
    assignments: Option<&[Vec<i32>]>,
) -> Result<u32, Refused> {
    caller
        .check(Operation::Alter, Resource::Topic(topic))
        .map_err(|error| (code_of(&error), error.message))?;
    let before = caller.partition_count(topic).ok_or_else(|| {
        let words = "there is no such topic".to_owned();
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, words)
    })?;
    let wanted = u32::try_from(count).unwrap_or(0);
    if wanted > before {
        check_assignments(assignments, wanted - before)?;
        return Ok(wanted);
    }
    let words = format!(
        "the topic has {}; the count must increase, but got {count}",
        counted(before, "partition")
    );
    Err((ErrorCode::INVALID_PARTITIONS, words))
}

/// Whether each of so many new partitions is assigned to this broker, where a request says who has them.
fn check_assignments(assignments: Option<&[Vec<i32>]>, new: u32) -> Result<(), Refused> {
    let Some(assignments) = assignments else {
        return Ok(());
    };
    let refuse = |words| Err((ErrorCode::INVALID_REPLICA_ASSIGNMENT, words));
    if u32::try_from(assignments.len()) != Ok(new) {
        return refuse(format!(
            "the topic gets {}, and the request assigns {}",
            counted(new, "new partition"),
            assignments.len()
        ));
    }
    if assignments.iter().any(|brokers| **brokers != [NODE_ID]) {
        return refuse(format!(
            "a new partition can only be assigned to broker {NODE_ID}: there is no other"
        ));
    }
    Ok(())
}
