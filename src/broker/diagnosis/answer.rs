//! The verdict: harm that the broker saw, then harm that is coming, then notes.
//!
//! It diagnoses nothing itself. A cause or a finding that belongs here has a [`Rank`].

use std::rc::Rc;
use std::time::Duration;

use super::causes::LATE;
use super::span;
use crate::api::{as_word, counted, in_quotes};
use crate::broker::refusals::Effect;
use crate::broker::{Refusal, RefusalKind};
use crate::ordered::SharedSort;

/// How long an event that is over stays in the answer.
pub(super) const FRESH: Duration = Duration::from_mins(15);
/// Kafka Streams creates its topics within this time after it has looked for them.
const STREAMS_SETUP: Duration = Duration::from_mins(2);
/// Fewer refusals of a command are a typing error, which its user has seen.
const COMMAND_REFUSALS_MIN: u64 = 3;
/// Harm, seen or coming, is shown beyond this limit.
const FINDINGS_MAX: usize = 10;
/// Notes fill an answer up to so many entries.
const NOTES_MAX: usize = 2;

/// The worst comes first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Rank {
    /// The broker cannot store or read records.
    Failure,
    /// Writes are refused, records went unread, or a producer keeps being fenced.
    Harm,
    /// The same, but it is over.
    PastHarm,
    /// Harm is coming, unless somebody acts.
    Problem,
    /// Harm may be coming, but it can be intended or end by itself.
    Notice,
    /// A note that withholds the all-clear: records wait, and the broker cannot tell why.
    Undecided,
    /// Healthy applications show it too: a notice for its topic or group, and otherwise a note.
    Pattern,
    /// Normal, but it often surprises.
    #[default]
    Note,
}

impl Rank {
    pub(super) fn notice_if(harms: bool) -> Self {
        if harms { Self::Notice } else { Self::Pattern }
    }

    pub(super) fn note_unless(self, is_unusual: bool) -> Self {
        if is_unusual { self } else { Self::Note }
    }

    pub(in crate::broker) fn of_refusal(refusal: &Refusal, now: Duration) -> Self {
        match (refusal.effect(), refusal.is_current(now)) {
            (Effect::Fenced, true) if refusal.is_persistent() => Self::Harm,
            (Effect::Fenced, false) if refusal.is_persistent() => Self::PastHarm,
            (Effect::Retried, _) if refusal.is_persistent() => Self::Notice,
            (Effect::Write, true) => Self::Harm,
            (Effect::Write, false) | (Effect::Fenced, true) => Self::PastHarm,
            (Effect::Blocked, true) => Self::Problem,
            (Effect::Blocked | Effect::Unknown, _) => Self::Notice,
            (Effect::Fenced | Effect::Retried | Effect::Injected, _) => Self::Pattern,
        }
    }

    pub(crate) fn severity(self) -> &'static str {
        match self {
            Self::Failure | Self::Harm | Self::Problem => "problem",
            Self::PastHarm | Self::Notice | Self::Pattern => "notice",
            Self::Undecided | Self::Note => "note",
        }
    }
}

/// An entry of the answer. Its sentences are escaped for a terminal.
#[derive(Debug, Default)]
pub(crate) struct Concern {
    pub(crate) rank: Rank,
    pub(crate) cause: &'static str,
    pub(crate) group: Option<Rc<[u8]>>,
    pub(crate) topic: Option<String>,
    pub(crate) text: String,
    pub(crate) evidence: Option<String>,
    pub(crate) advice: Option<String>,
    pub(crate) command: Option<String>,
    /// The partition and offset in `topic`, if it is about one record.
    pub(crate) record: Option<(u32, i64)>,
    /// The topic, transaction or client in which the trouble begins.
    pub(super) source: Option<String>,
}

impl Concern {
    pub(in crate::broker) fn new(rank: Rank, cause: &'static str, text: &str) -> Self {
        Self {
            rank,
            cause,
            text: sentence(text),
            ..Self::default()
        }
    }

    pub(crate) fn of_warning(kind: &str, message: &str) -> Self {
        let rank = match kind {
            "offsets_damaged" | "records_cut" | "segments_overlap" => Rank::PastHarm,
            "disk_space" | "limits" => Rank::Problem,
            _ => Rank::Notice,
        };
        Self::new(rank, "broker_warning", message)
    }

    pub(in crate::broker) fn of_refusal(refusal: &Refusal, now: Duration) -> Option<Self> {
        let subject = &refusal.subject;
        // Only the registry has numeric errors. A serializer gives up after the first.
        let is_serializer = subject.error.parse::<u32>().is_ok() && subject.client != "mini-broker";
        // Serializers and Kafka Streams look for what they are about to create.
        let may_create = is_serializer && subject.api.contains("/subjects/")
            || subject.topic.as_deref().is_some_and(is_of_streams);
        let grace = if is_serializer { LATE } else { STREAMS_SETUP };
        if may_create && refusal.kind == RefusalKind::Missing && now <= refusal.first.mono + grace {
            return None;
        }
        let is_command = matches!(subject.protocol, "line" | "http")
            && !is_serializer
            && refusal.kind != RefusalKind::Internal
            && refusal.count < COMMAND_REFUSALS_MIN;
        if is_command && !refusal.is_current(now) {
            return None;
        }
        let rank = Rank::of_refusal(refusal, now).note_unless(!is_command);
        let client = refused_client(refusal);
        let text = format!("{client} was refused: {}", refusal.reason);
        let mut request = vec![subject.api.clone()];
        for (label, name) in [
            ("of group", &subject.group),
            ("of transaction", &subject.transactional_id),
            ("on topic", &subject.topic),
        ] {
            request.extend(
                name.iter()
                    .map(|it| format!("{label} {}", as_word(it.as_bytes()))),
            );
        }
        Some(Self {
            group: subject.group.as_ref().map(|name| name.as_bytes().into()),
            topic: subject.topic.clone(),
            source: match &*subject.api {
                "Metadata" | "Fetch" | "ListOffsets" => subject.topic.clone(),
                _ if is_serializer => Some(client),
                _ => subject.transactional_id.clone(),
            },
            evidence: Some(format!(
                "{} failed {} with {}, last {} ago.",
                request.join(" "),
                counted(refusal.count, "time"),
                subject.error,
                span(now.saturating_sub(refusal.last.mono))
            )),
            advice: (!refusal.fix.is_empty()).then(|| sentence(&refusal.fix)),
            ..Self::new(rank, "refused", &text)
        })
    }

    /// All its sentences and its command, as a note of `groups explain`.
    pub(super) fn paragraph(&self) -> String {
        let rest = [&self.evidence, &self.advice, &self.command]
            .into_iter()
            .flatten();
        rest.fold(self.text.clone(), |all, next| all + " " + next)
    }

    /// Whether it reports records of a group that the group's own cause does not cover.
    pub(super) fn is_about_unconsumed(&self) -> bool {
        matches!(
            self.cause,
            "gap_after_rename" | "records_deleted" | "unknown_wait"
        )
    }

    /// Whether it adds nothing to an entry that is already shown.
    fn repeats(&self, earlier: &Self) -> bool {
        let has_same_group = self.group.is_some() && self.group == earlier.group;
        let has_same_source = self.source.is_some() && self.source == earlier.source;
        match (self.cause, earlier.cause) {
            ("hot_key", "falling_behind" | "catching_up")
            | ("open_transaction", "open_transaction") => has_same_source,
            ("falling_behind" | "catching_up", "hot_key") => {
                has_same_source && self.rank == Rank::Note
            }
            _ if earlier.rank.severity() == "note" => false,
            _ if has_same_group => self.rank == Rank::Note || self.is_stop() && earlier.is_stop(),
            ("refused", "refused") if has_same_source && self.topic.is_none() => true,
            ("refused", "refused") => self.text == earlier.text && self.topic == earlier.topic,
            ("never_written" | "no_readers", "never_written" | "no_readers")
            | ("refused", "unknown_topic" | "not_authorized" | "records_deleted")
            | ("repeated_records" | "timestamps_out_of_order", "retried_records") => {
                has_same_source
            }
            (cause, "records_deleted" | "old_timestamps" | "timestamps_in_1970") => {
                has_same_source && cause.starts_with("deleted_by")
            }
            _ => false,
        }
    }

    /// A failing consumer shows several causes at once, but its settings and losses are separate.
    fn is_stop(&self) -> bool {
        let is_setting =
            self.rank == Rank::Pattern && !matches!(self.cause, "member_lost" | "no_members");
        !is_setting && self.rank > Rank::PastHarm && self.cause != "started_at_end"
    }
}

/// Whether Kafka Streams manages the topic, so that the user cannot change how it is used.
pub(super) fn is_of_streams(topic: &str) -> bool {
    topic.ends_with("-repartition") || topic.ends_with("-changelog")
}

pub(in crate::broker) fn refused_client(refusal: &Refusal) -> String {
    let host = &refusal.subject.host;
    match &*refusal.subject.client {
        "" => format!("A client at {host}"),
        id => format!("Client {} at {host}", in_quotes(id.as_bytes())),
    }
}

pub(super) fn sentence(text: &str) -> String {
    let mut sentence = text.to_owned();
    if let Some(first) = sentence.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    if !sentence.ends_with(['.', '?']) {
        sentence.push('.');
    }
    sentence
}

#[derive(Debug, Default)]
pub(crate) struct Answer {
    pub(crate) summary: String,
    pub(crate) findings: Vec<Concern>,
    pub(crate) notes: Vec<Concern>,
    pub(crate) omitted: Option<String>,
}

impl Answer {
    /// `scope` names what was examined, and `omitted` what was not. Equal ranks keep their order.
    pub(in crate::broker) fn new(
        mut concerns: Vec<Concern>,
        scope: &str,
        mut omitted: Vec<String>,
    ) -> Self {
        concerns.order_by_key(|concern| concern.rank);
        let mut answer = Self::default();
        let (mut further, mut undecided) = (0, Vec::new());
        for concern in concerns {
            let mut earlier = answer.findings.iter().chain(&answer.notes);
            if earlier.any(|it| concern.repeats(it)) {
                continue;
            }
            let shown = answer.findings.len() + answer.notes.len();
            if concern.rank == Rank::Undecided
                && let Some(name) = concern.group.as_deref().map(as_word)
                && !undecided.contains(&name)
            {
                undecided.push(name);
            }
            match concern.rank {
                Rank::Note if shown < NOTES_MAX => answer.notes.push(concern),
                Rank::Undecided if undecided.len() <= FINDINGS_MAX => answer.notes.push(concern),
                Rank::Undecided | Rank::Note => {}
                rank if rank <= Rank::Problem => answer.findings.push(concern),
                // Strangers can cause any number of harmless refusals.
                Rank::Notice if concern.cause != "refused" => answer.findings.push(concern),
                _ if shown < FINDINGS_MAX => answer.findings.push(concern),
                _ => further += 1,
            }
        }
        answer.summary = match answer.findings.len() + further {
            0 if !undecided.is_empty() => "No finding.".to_owned(),
            0 if answer.notes.is_empty() => format!("Nothing unusual in {scope}."),
            0 => format!("No fault in {scope}, but this may explain what you see."),
            count => format!("{} in {scope}.", counted(count, "finding")),
        };
        if let more @ 1.. = undecided.len().saturating_sub(FINDINGS_MAX) {
            undecided.truncate(FINDINGS_MAX);
            omitted.insert(0, counted(more, "further group") + " with a lag");
        }
        if let Some(last) = undecided.pop() {
            let and = if undecided.is_empty() { "" } else { " and " };
            answer.summary = format!(
                "{} Records wait for {}{and}{last}, which cannot be judged yet.",
                answer.summary,
                undecided.join(", ")
            );
        }
        if further > 0 {
            omitted.insert(0, counted(further, "further finding"));
        }
        answer.omitted =
            (!omitted.is_empty()).then(|| format!("Left out: {}.", omitted.join("; ")));
        answer
    }
}
