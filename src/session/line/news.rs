//! What a consumer that is behind with reading is to be told of its partitions.

#![forbid(unsafe_code)]

use crate::api::TailEvent;

/// News of a consumer's partitions that was not sent yet. Newer news replaces it, so it never grows.
#[derive(Debug)]
pub(crate) struct News {
    /// The partitions that the consumer had all the time.
    kept: Vec<u32>,
    /// Those that it has now.
    now: Vec<u32>,
}

impl News {
    /// Adds the partitions, in order, that the consumer has from here on.
    pub(crate) fn replace(news: &mut Option<Box<Self>>, now: Vec<u32>) {
        let kept = match news.take() {
            Some(mut before) => {
                before
                    .kept
                    .retain(|number| now.binary_search(number).is_ok());
                before.kept
            }
            None => now.clone(),
        };
        *news = Some(Box::new(Self { kept, now }));
    }

    /// What is to be sent. A partition that went and came back begins anew, so the consumer is told that it was gone.
    pub(crate) fn events(self) -> impl Iterator<Item = TailEvent> {
        let gone = (self.kept != self.now).then_some(self.kept);
        gone.into_iter().chain([self.now]).map(TailEvent::Assigned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_changes_the_last_is_told_and_what_was_gone_meanwhile() {
        for (changes, told) in [
            (&[&[0, 1][..]][..], &[&[0, 1][..]][..]),
            (&[&[0, 1], &[0]], &[&[0]]),
            (&[&[0], &[0, 1]], &[&[0], &[0, 1]]),
            (&[&[0, 1, 2], &[2], &[], &[1, 2]], &[&[], &[1, 2]]),
        ] {
            let mut news = None;
            for change in changes {
                News::replace(&mut news, change.to_vec());
            }
            let events = news.into_iter().flat_map(|news| news.events());
            let numbers: Vec<Vec<u32>> = events
                .map(|event| match event {
                    TailEvent::Assigned(numbers) => numbers,
                    other => panic!("{other:?}"),
                })
                .collect();
            assert_eq!(numbers, told);
        }
    }
}
