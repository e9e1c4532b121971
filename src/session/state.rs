//! The state of a session's requests, and every transition between its phases.
//!
//! | From | When | To | Method |
//! |---|---|---|---|
//! | `Reading` | bytes arrive | `Decoding` | `note_input` |
//! | `Decoding` | the input has no whole request left | `Reading` | `need_input` |
//! | `Decoding` | a request finishes, or waits for a shared flush | `Decoding` | `share_flush` |
//! | `Decoding` | a request waits for any other event | `Waiting(event)` | `suspend` |
//! | `Decoding` | a fault rule delays a finished response | `Delayed` | `delay` |
//! | `Waiting(Unpause)`, `Delayed` | the pause ends | `Waiting(NextTurn)` | `resume_after` |
//! | `Waiting(Memory)` | memory is free | `Waiting(NextTurn)` | `resume_after` |
//! | `Waiting(Wakeup)` | the peer half-closes, and its wait is cut short (`peer.rs`) | `Waiting(Completion)` | `suspend` |
//! | any other `Waiting` | the event occurs, and the driver polls or retries the request | `Decoding` | `end_wait_if` |
//! | `Waiting`, `Delayed` | the request has lost its permission | `Decoding` | `cancel` |
//! | `Reading`, `Decoding` | a stream writes a part, which passes through `Waiting` | unchanged | `end_stream_step` |
//!
//! Requests that wait for a shared flush are only counted, because decoding continues beside them.
//!
//! The phase says what the session would do next. Whether it may is a separate question: a full
//! outbox, a lack of memory and the end of the session each stop it in any phase (`may_work` in
//! `driver.rs`).

use super::request::Event;

/// What a session does next with its input.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// It has no whole request, and needs bytes from the socket.
    #[default]
    Reading,
    /// It may have a whole request, which it decodes and executes.
    Decoding,
    /// Its newest request waits for this event, and later ones stay in the input.
    Waiting(Event),
    /// As `Waiting(Unpause)`, but the output is held back too.
    Delayed,
}

#[derive(Debug, Default)]
pub(super) struct State {
    phase: Phase,
    /// The responses that wait for a shared flush.
    unflushed: u64,
    /// The memory of a response that takes several turns to build.
    pub(super) unfinished_bytes: usize,
    /// Set when the output exceeds its limit, and cleared when half of the limit is left.
    pub(super) is_output_full: bool,
}

impl State {
    #[inline]
    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    #[inline]
    pub(super) fn unflushed(&self) -> u64 {
        self.unflushed
    }

    #[inline]
    pub(super) fn awaits(&self, event: Event) -> bool {
        self.phase == Phase::Waiting(event)
    }

    /// Whether every request that has started is finished.
    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Reading | Phase::Decoding) && self.unflushed == 0
    }

    #[inline]
    pub(super) fn note_input(&mut self) {
        if self.phase == Phase::Reading {
            self.phase = Phase::Decoding;
        }
    }

    #[inline]
    pub(super) fn need_input(&mut self) {
        debug_assert!(matches!(self.phase, Phase::Reading | Phase::Decoding));
        self.phase = Phase::Reading;
    }

    #[inline]
    pub(super) fn share_flush(&mut self, responses: u32) {
        self.unflushed += u64::from(responses);
    }

    /// Makes a request with so many `responses` wait. Returns the event after which it is polled:
    /// a pause and a lack of memory only hold back the connection's next turn.
    #[inline]
    pub(super) fn suspend(&mut self, event: Event, responses: u32) -> Event {
        let event = match event {
            Event::SharedFlush if responses > 0 => {
                self.share_flush(responses);
                return event;
            }
            // Without a response to count, nothing would record the wait.
            Event::SharedFlush => Event::Flush,
            event => event,
        };
        self.phase = Phase::Waiting(event);
        match event {
            Event::Unpause | Event::Memory => Event::NextTurn,
            event => event,
        }
    }

    pub(super) fn delay(&mut self) {
        self.phase = Phase::Delayed;
    }

    /// Takes [`Event::Unpause`] or [`Event::Memory`].
    pub(super) fn resume_after(&mut self, event: Event) {
        if self.awaits(event) || self.phase == Phase::Delayed && event == Event::Unpause {
            self.phase = Phase::Waiting(Event::NextTurn);
        }
    }

    /// Ends the wait for an event that has occurred, and returns that event.
    #[inline]
    pub(super) fn end_wait_if(&mut self, has_occurred: impl Fn(Event) -> bool) -> Option<Event> {
        match self.phase {
            Phase::Waiting(event) if has_occurred(event) => {
                self.phase = Phase::Decoding;
                Some(event)
            }
            _ => None,
        }
    }

    /// Ends the waits for the flush, shared or not.
    #[inline]
    pub(super) fn note_flush(&mut self) {
        self.unflushed = 0;
        self.end_wait_if(|event| event == Event::Flush);
    }

    /// Gives up the waiting request, if there is one, and its unfinished response.
    pub(super) fn cancel(&mut self) {
        self.unfinished_bytes = 0;
        if self.phase != Phase::Reading {
            self.phase = Phase::Decoding;
        }
    }

    /// A step of a stream ends in a wait, but must not hold up the client's requests. This ends
    /// that wait, and returns its event. `before` is the phase before the step.
    #[inline]
    pub(super) fn end_stream_step(&mut self, before: Phase) -> Option<Event> {
        let event = self.end_wait_if(|_| true)?;
        if before == Phase::Reading {
            self.need_input();
        }
        Some(event)
    }
}
