//! Logins of the text protocol.

use crate::api::{Code, RequestError};
use crate::fs::Fs;
use crate::session::{Session, Turn};

impl Session {
    pub(super) fn auth<F: Fs>(
        &mut self,
        _user: &[u8],
        _password: &[u8],
        turn: &mut Turn<'_, F>,
    ) -> Result<(), RequestError> {
        turn.gate.add_errors(1);
        self.finish();
        Err(RequestError::new(
            Code::AuthFailed,
            "this broker has no users; connect without a login",
        ))
    }
}
