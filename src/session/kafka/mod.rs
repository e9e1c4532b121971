//! A Kafka client's connection: from its requests to the broker, and from the broker's answers to responses.
//!
//! The codec ([`crate::protocol::wire`]) knows no topics, and the broker knows no Kafka: here one is put in the words of the other. A
//! file for each subject; each function answers one kind of request.
//!
//! A client learns the broker's address from Metadata and connects to that: it must be one that the client can reach. So it is the one
//! that the client has reached already, unless `--advertise` says another.

#![forbid(unsafe_code)]

mod acls;
mod cluster;
mod configs;
mod consumer_groups;
mod driver;
mod errors;
mod fetch;
mod fetch_session;
mod groups;
mod list_offsets;
mod making;
mod offsets;
mod produce;
mod progress;
mod quotas;
mod replication;
mod sasl;
mod share_fetch;
mod share_groups;
mod topic_ids;
mod topic_pages;
mod topics;
mod transaction_admin;
mod transactions;
mod users;

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::Hash;
use std::net::SocketAddr;
use std::rc::Rc;

use crate::api::{MemberAnswer, Request as Ask, RequestError, Response as Answer, counted};
use crate::broker::Caller;
use crate::fs::Fs;
use crate::outbox::Outbox;
use crate::protocol::wire::{self as kafka, Call, ErrorCode, Header, Refusal, Request, Response};
use crate::session::tls_info::TlsInfo;
use crate::work::Budget;

pub(super) use offsets::{Committing, commit};
pub(super) use produce::Producing;

/// The number of the only broker, as broker.properties has it.
const NODE_ID: i32 = 0;

/// Larger frames are refused: Kafka's own limit.
const FRAME_BYTES_MAX: usize = 100 * 1024 * 1024;

/// Kinds of clients that the log has named, at most; later ones are served without a line.
const NAMED_MAX: usize = 1000;

/// What all Kafka connections share.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// `--advertise`: what clients of a listening socket are told.
    advertised: Vec<(SocketAddr, Address)>,
    /// What the log has said once.
    named: HashSet<String>,
    last_fetch_session: i32,
    /// The largest request that fits the memory budget.
    pub(crate) frame_bytes_max: Option<usize>,
}

impl Shared {
    /// Sets what clients of some listening sockets are told.
    pub(crate) fn advertise(&mut self, addresses: Vec<(SocketAddr, (String, u16))>) {
        let told = addresses.into_iter().map(|(at, (host, port))| {
            let host = host.into();
            (at, Address { host, port })
        });
        self.advertised = told.collect();
    }

    /// Whether this is said for the first time.
    fn is_news(&mut self, words: &str) -> bool {
        self.named.len() < NAMED_MAX && self.named.insert(words.to_owned())
    }

    /// What a client is told that came to this local address.
    pub(super) fn address_for(&self, local: Option<&SocketAddr>, tls: Option<&TlsInfo>) -> Address {
        let port = local.map_or(0, SocketAddr::port);
        let set = self
            .advertised
            .iter()
            .find(|(at, _)| local.is_some_and(|local| is_reached_by(at, local)));
        if let Some((_, address)) = set {
            return address.clone();
        }
        let ip = local.map_or_else(
            || "127.0.0.1".to_owned(),
            |local| local.ip().to_canonical().to_string(),
        );
        let host = tls.map_or(&*ip, |tls| tls.advertised_host(&ip)).into();
        Address { host, port }
    }
}

/// Whether clients that reached this local address came by the socket that listens there. Several may have one port, each at an address of its own, or
/// one for IPv4 and one for IPv6.
fn is_reached_by(listening: &SocketAddr, local: &SocketAddr) -> bool {
    listening.port() == local.port()
        && listening.is_ipv4() == local.is_ipv4()
        && (listening.ip().is_unspecified() || listening.ip() == local.ip())
}

/// Where a client finds the broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    /// A name or IP address.
    pub(super) host: Rc<str>,
    /// The port.
    pub(super) port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A frame at the front of the input.
#[derive(Debug)]
pub(super) enum Frame<'a> {
    /// More bytes are needed.
    Part,
    /// A whole one, without its size; it takes four bytes more.
    Whole(&'a [u8]),
    /// No Kafka client sends this size.
    Impossible(i32),
}

/// Looks at the front of the input.
pub(super) fn frame<'a>(input: &'a [u8], shared: &Shared) -> Frame<'a> {
    let Some((size, rest)) = input.split_first_chunk::<4>() else {
        return Frame::Part;
    };
    let size = i32::from_be_bytes(*size);
    match usize::try_from(size) {
        Ok(len @ 1..=FRAME_BYTES_MAX) if shared.frame_bytes_max.is_none_or(|max| len <= max) => {
            rest.get(..len).map_or(Frame::Part, Frame::Whole)
        }
        _ => Frame::Impossible(size),
    }
}

/// Whether a connection that begins with this byte speaks Kafka's protocol: the first byte of a frame's size.
pub(super) fn is_first_byte(byte: u8) -> bool {
    usize::from(byte) <= FRAME_BYTES_MAX >> 24
}

/// What became of a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Served {
    /// It is answered.
    Answered,
    /// The answer comes later.
    Parked,
    /// The request is served again in the next turn.
    Unfinished,
    /// The connection is to be closed, as Kafka does.
    Close,
}

/// What a parked request needs for its response.
#[derive(Debug)]
enum Waiting {
    Fetch(fetch::PendingFetch),
    Share(Box<share_fetch::PendingShare>),
    Making(Box<making::Making>),
    Member(groups::Asked),
}

/// A Kafka client's connection.
#[derive(Debug)]
pub(super) struct Client {
    /// Where the client is.
    host: Box<str>,
    /// Where it is told that the broker is.
    address: Address,
    /// What the client is, where it says so.
    software: String,
    /// The client id of the last Fetch, for its quota.
    fetcher_id: String,
    sasl: sasl::Sasl,
    waiting: Option<Waiting>,
    /// The size of the last request, if a copy of it is kept while it waits.
    pub(super) retained_bytes: usize,
    progress: Option<progress::Progress>,
    /// A Produce that continues in the next turn.
    pub(super) partial_produce: Option<Box<Producing>>,
    /// Between its requests.
    fetch_session: Option<Box<fetch_session::FetchSession>>,
}

/// What the handling of a request may use.
struct Context<'a, F: Fs> {
    caller: Caller<'a, F>,
    shared: &'a mut Shared,
    work: Budget,
    progress: Option<progress::Progress>,
    call: Call,
    out: &'a mut Outbox,
}

impl<F: Fs> Context<'_, F> {
    /// Owes the response.
    fn answer<R: Response>(&mut self, response: &R) -> Served {
        kafka::encode(response, self.call, self.out.tail_mut());
        Served::Answered
    }

    /// Asks the broker what it answers at once.
    fn ask(&mut self, request: &Ask<'_>) -> Result<Answer, RequestError> {
        self.caller.execute(request)
    }
}

/// Each of the things that a request names, once: a name that is repeated is answered where it comes first, so that a small request has no huge answer.
fn once<'a, T, K: Eq + Hash>(named: &'a [T], name: impl Fn(&'a T) -> K) -> Vec<&'a T> {
    let mut seen = HashSet::new();
    let named = named.iter();
    named.filter(|thing| seen.insert(name(thing))).collect()
}

/// Why a part of a request failed: the code and the message of the response.
type Refused = (ErrorCode, String);

/// As [`once`], for requests that change things: a repeated name comes with Kafka's refusal.
fn unique<'a, T, K: Eq + Hash>(
    named: &'a [T],
    name: impl Fn(&'a T) -> K,
) -> Vec<(&'a T, Result<(), Refused>)> {
    let mut counts: HashMap<K, usize> = HashMap::new();
    for thing in named {
        *counts.entry(name(thing)).or_default() += 1;
    }
    let check = |count| match count {
        1 => Ok(()),
        _ => Err((
            ErrorCode::INVALID_REQUEST,
            "named twice in one request".to_owned(),
        )),
    };
    named
        .iter()
        .filter_map(|thing| Some((thing, check(counts.remove(&name(thing))?))))
        .collect()
}

impl Client {
    pub(super) fn new(peer: &str, address: Address) -> Self {
        let host = peer.rsplit_once(':').map_or(peer, |(host, _)| host);
        Self {
            host: host.trim_matches(['[', ']']).into(),
            address,
            software: String::new(),
            fetcher_id: String::new(),
            sasl: sasl::Sasl::default(),
            waiting: None,
            retained_bytes: 0,
            progress: None,
            partial_produce: None,
            fetch_session: None,
        }
    }

    /// Answers a request that is no Produce. The caller has no undecided append of this connection.
    pub(super) fn serve<'a, F: Fs>(
        &mut self,
        header: &Header<'_>,
        request: &Request<'_>,
        (caller, shared, work): (Caller<'a, F>, &'a mut Shared, Budget),
        out: &'a mut Outbox,
    ) -> Served {
        if self.progress.is_none() && progress::awaits_topic(request, &caller) {
            return Served::Unfinished;
        }
        let mut context = Context {
            work,
            progress: self.progress.take(),
            caller,
            shared,
            call: header.call,
            out,
        };
        let served = self.dispatch(header, request, &mut context);
        self.progress = context.progress.filter(|_| served == Served::Unfinished);
        served
    }

    fn dispatch<F: Fs>(
        &mut self,
        header: &Header<'_>,
        request: &Request<'_>,
        context: &mut Context<'_, F>,
    ) -> Served {
        match request {
            Request::ApiVersions(request) => self.api_versions(request, context),
            Request::Metadata(request) => self.metadata(request, context),
            Request::FindCoordinator(request) => self.find_coordinator(request, context),
            Request::DescribeCluster(request) => self.describe_cluster(request, context),
            Request::DescribeLogDirs(request) => cluster::describe_log_dirs(request, context),
            Request::CreateTopics(request) => self.create_topics(request, context),
            Request::DeleteTopics(request) => topics::delete_topics(request, context),
            Request::CreatePartitions(request) => self.create_partitions(request, context),
            Request::DeleteRecords(request) => topics::delete_records(request, context),
            Request::DescribeConfigs(request) => configs::describe_configs(request, context),
            Request::ListConfigResources(request) => configs::list_resources(request, context),
            Request::DescribeTopicPartitions(request) => topic_pages::describe(request, context),
            Request::ListPartitionReassignments(_) => replication::list_reassignments(context),
            Request::ElectLeaders(request) => replication::elect_leaders(request, context),
            Request::DescribeQuorum(request) => self.describe_quorum(request, context),
            Request::AlterConfigs(request) => configs::alter_configs(request, context),
            Request::IncrementalAlterConfigs(request) => configs::change_configs(request, context),
            Request::DescribeAcls(request) => acls::describe(request, context),
            Request::CreateAcls(request) => acls::create(request, context),
            Request::DeleteAcls(request) => acls::delete(request, context),
            Request::DescribeUserScramCredentials(request) => users::describe(request, context),
            Request::AlterUserScramCredentials(request) => users::alter(request, context),
            Request::DescribeClientQuotas(request) => quotas::describe(request, context),
            Request::AlterClientQuotas(request) => quotas::alter(request, context),
            Request::Fetch(request) => self.fetch(request, context),
            Request::ListOffsets(request) => list_offsets::list_offsets(request, context),
            Request::OffsetForLeaderEpoch(request) => list_offsets::leader_epochs(request, context),
            Request::DescribeProducers(request) => transaction_admin::producers(request, context),
            Request::DescribeTransactions(request) => transaction_admin::describe(request, context),
            Request::ListTransactions(request) => transaction_admin::list(request, context),
            Request::InitProducerId(request) => produce::init_producer_id(request, context),
            _ => self.dispatch_group(header, request, context),
        }
    }

    fn dispatch_group<F: Fs>(
        &mut self,
        header: &Header<'_>,
        request: &Request<'_>,
        context: &mut Context<'_, F>,
    ) -> Served {
        match request {
            Request::OffsetFetch(request) => offsets::offset_fetch(request, context),
            Request::OffsetDelete(request) => offsets::offset_delete(request, context),
            Request::JoinGroup(request) => self.join_group(header, request, context),
            Request::SyncGroup(request) => self.sync_group(request, context),
            Request::Heartbeat(request) => groups::heartbeat(request, context),
            Request::LeaveGroup(request) => groups::leave_group(request, context),
            Request::DescribeGroups(request) => groups::describe_groups(request, context),
            Request::ConsumerGroupHeartbeat(request) => {
                self.consumer_heartbeat(header, request, context)
            }
            Request::ConsumerGroupDescribe(request) => consumer_groups::describe(request, context),
            Request::ShareGroupHeartbeat(request) => self.share_heartbeat(header, request, context),
            Request::ShareGroupDescribe(request) => share_groups::describe(request, context),
            Request::ShareFetch(request) => self.share_fetch(request, context),
            Request::ShareAcknowledge(request) => self.share_acknowledge(request, context),
            Request::DescribeShareGroupOffsets(request) => {
                share_groups::describe_offsets(request, context)
            }
            Request::AlterShareGroupOffsets(request) => {
                share_groups::alter_offsets(request, context)
            }
            Request::DeleteShareGroupOffsets(request) => {
                share_groups::delete_offsets(request, context)
            }
            Request::ListGroups(request) => groups::list_groups(request, context),
            Request::DeleteGroups(request) => groups::delete_groups(request, context),
            // The session serves logins, and requests that wait for the flush.
            _ => Served::Close,
        }
    }

    /// Answers a frame that is no request that is served, where Kafka does; the log names each kind once.
    pub(super) fn refuse(
        &self,
        refusal: &Refusal<'_>,
        shared: &mut Shared,
        out: &mut Outbox,
    ) -> Served {
        let client = match refusal {
            Refusal::Unsupported(header) | Refusal::Malformed { header, .. } => header.client_id,
            Refusal::Header(_) => None,
        };
        let client = crate::api::quoted(client.unwrap_or_default().as_bytes());
        let words = format!("client={client} software={}: {refusal}", self.software());
        if refusal.encode(out.tail_mut()) {
            return Served::Answered;
        }
        if shared.is_news(&words) {
            log::warn!("peer={} {words}; its connection is closed", self.host);
        }
        Served::Close
    }

    /// Says once that a size is none that a frame can have. The connection is to be closed.
    pub(super) fn refuse_size(&self, size: i32, shared: &mut Shared) {
        let words = format!(
            "software={}: a frame of {}, where the limit is 100 MiB or half of --max-memory-bytes",
            self.software(),
            counted(size, "byte")
        );
        if shared.is_news(&words) {
            log::warn!("peer={} {words}; its connection is closed", self.host);
        }
    }

    /// What the client calls its software; a dash where it does not say.
    fn software(&self) -> &str {
        if self.software.is_empty() {
            "-"
        } else {
            &self.software
        }
    }

    /// Answers the parked join or sync.
    pub(super) fn member_answer(&mut self, answer: &MemberAnswer, out: &mut Outbox) {
        if let Some(Waiting::Member(asked)) = self.waiting.take() {
            groups::answer(&asked, answer, out);
        }
    }

    /// Whether its parked request is a fetch.
    pub(super) fn is_fetching(&self) -> bool {
        matches!(self.waiting, Some(Waiting::Fetch(_) | Waiting::Share(_)))
    }

    /// Answers the parked fetch, if enough has come or its time is over, or goes on with the topics that are being made.
    pub(super) fn resume<F: Fs>(&mut self, caller: &mut Caller<'_, F>, out: &mut Outbox) -> Served {
        match self.waiting.take() {
            Some(Waiting::Fetch(fetch)) => {
                self.finish_fetch(fetch, caller.poll_fetch(), caller, out)
            }
            Some(Waiting::Share(pending)) => self.resume_share(pending, caller, out),
            Some(Waiting::Making(making)) => self.resume_making(making, caller, out),
            waiting @ (Some(Waiting::Member(_)) | None) => {
                self.waiting = waiting;
                Served::Parked
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_told_the_address_that_belongs_to_their_listening_socket() {
        let at = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let mut shared = Shared::default();
        let advertised = [
            ("10.0.0.5:9092", "inside"),
            ("192.0.2.5:9092", "outside"),
            ("0.0.0.0:9093", "four"),
            ("[::]:9093", "six"),
        ];
        shared.advertise(
            advertised
                .map(|(listening, host)| (at(listening), (host.to_owned(), 1)))
                .to_vec(),
        );
        for (local, told) in [
            ("10.0.0.5:9092", "inside:1"),
            ("192.0.2.5:9092", "outside:1"),
            // This one has no --advertise.
            ("127.0.0.1:9092", "127.0.0.1:9092"),
            ("10.0.0.5:9093", "four:1"),
            ("[2001:db8::5]:9093", "six:1"),
            ("[::ffff:10.0.0.5]:9093", "six:1"),
        ] {
            assert_eq!(shared.address_for(Some(&at(local)), None).to_string(), told);
        }
    }
}
