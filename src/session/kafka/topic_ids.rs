//! The newest versions of some requests identify topics by id. Their names are filled in before a handler sees the request.

use crate::broker::Caller;
use crate::fs::Fs;
use crate::protocol::wire::{ErrorCode, Request, Uuid};

/// The id that stands for none.
pub(super) const NO_ID: Uuid = [0; 16];

/// Sets the name of each topic that the request identifies by id, and keeps the text in `names`. The name of an unknown id stays empty.
pub(super) fn resolve<'a, F: Fs>(
    request: &mut Request<'a>,
    caller: &Caller<'_, F>,
    names: &'a mut Vec<(Uuid, Box<str>)>,
) {
    let mut ids = Vec::new();
    for_each_topic(request, |id, _| ids.extend((id != NO_ID).then_some(id)));
    ids.sort_unstable();
    ids.dedup();
    names.extend(
        ids.into_iter()
            .filter_map(|id| Some((id, caller.topic_name(id)?.into()))),
    );
    let names = &*names;
    for_each_topic(request, |id, name| {
        let place = names.binary_search_by_key(&id, |(id, _)| *id).ok();
        if let Some((_, found)) = place.and_then(|place| names.get(place)) {
            *name = found;
        }
    });
}

/// Refuses a topic whose id [`resolve`] did not find.
pub(super) fn check(name: &str, id: Uuid) -> Result<(), ErrorCode> {
    if name.is_empty() && id != NO_ID {
        return Err(ErrorCode::UNKNOWN_TOPIC_ID);
    }
    Ok(())
}

fn for_each_topic<'a>(request: &mut Request<'a>, mut visit: impl FnMut(Uuid, &mut &'a str)) {
    match request {
        Request::Produce(request) => {
            for topic in &mut request.topic_data {
                visit(topic.topic_id, &mut topic.name);
            }
        }
        Request::Fetch(request) => {
            for topic in &mut request.topics {
                visit(topic.topic_id, &mut topic.topic);
            }
            for topic in &mut request.forgotten_topics_data {
                visit(topic.topic_id, &mut topic.topic);
            }
        }
        Request::OffsetCommit(request) => {
            for topic in &mut request.topics {
                visit(topic.topic_id, &mut topic.name);
            }
        }
        Request::OffsetFetch(request) => {
            let groups = request.groups.iter_mut();
            for topic in groups.flat_map(|group| &mut group.topics).flatten() {
                visit(topic.topic_id, &mut topic.name);
            }
        }
        _ => {}
    }
}
