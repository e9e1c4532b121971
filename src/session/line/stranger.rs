//! A peer of which no line is a request: a log shipper that was pointed at the port, for instance. It reads no answers, so somebody else has to hear
//! that nothing of it is stored.

use crate::api::quoted;

/// So many refused lines, and none that was understood, make a stranger; so does the end of a connection behind fewer.
const REFUSED_MIN: u32 = 3;

/// What is known of a peer.
#[derive(Debug, Default)]
pub(super) enum Acquaintance {
    /// It sent nothing yet.
    #[default]
    New,
    /// All its lines were refused: how many, and the first as the log shows it.
    Refused(u32, Box<str>),
    /// It sent a request, or was named as a stranger.
    Settled,
}

impl Acquaintance {
    /// It sent a request.
    #[inline]
    pub(crate) fn understood(&mut self) {
        *self = Self::Settled;
    }

    /// The protocol refused a line.
    pub(crate) fn refused(&mut self, line: &[u8]) {
        match self {
            Self::New => *self = Self::Refused(1, quoted(line.trim_ascii_end()).into()),
            Self::Refused(count, _) => *count = count.saturating_add(1),
            Self::Settled => {}
        }
    }

    /// The first line of a stranger; told once.
    pub(crate) fn take_stranger(&mut self, is_ended: bool) -> Option<String> {
        match std::mem::replace(self, Self::Settled) {
            Self::Refused(count, first) if is_ended || count >= REFUSED_MIN => Some(first.into()),
            other => {
                *self = other;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stranger_is_who_sends_lines_and_no_request() {
        let mut peer = Acquaintance::default();
        peer.refused(b"{\"a\":1}\r\n");
        peer.refused(b"{\"a\":2}\n");
        assert_eq!(peer.take_stranger(false), None);
        peer.refused(b"{\"a\":3}\n");
        assert_eq!(peer.take_stranger(false).as_deref(), Some("{\"a\":1}"));
        peer.refused(b"{\"a\":4}\n");
        assert_eq!(peer.take_stranger(true), None, "it was told");
        let mut short = Acquaintance::default();
        short.refused(b"hello\n");
        assert_eq!(short.take_stranger(true).as_deref(), Some("hello"));
        let mut friend = Acquaintance::default();
        friend.understood();
        (0..9).for_each(|_| friend.refused(b"PUTT\n"));
        assert_eq!(friend.take_stranger(true), None);
        assert_eq!(Acquaintance::default().take_stranger(true), None);
    }
}
