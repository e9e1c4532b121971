//! Encrypts the stored bytes of a key with the key's own JSON.
//!
//! A decoded line carries those bytes so that an unedited key stays the same key. If a script
//! removes or replaces the key, the line must not still reveal it. As with a hash, someone who
//! guesses the key can confirm the guess.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::digest::{SHA256, digest};

fn cipher(json: &str) -> Option<LessSafeKey> {
    let secret = digest(&SHA256, json.as_bytes());
    let key = UnboundKey::new(&CHACHA20_POLY1305, secret.as_ref()).ok()?;
    Some(LessSafeKey::new(key))
}

/// The nonce and the encrypted bytes. The nonce is their hash, so equal records give equal lines.
pub(super) fn seal(stored: &[u8], json: &str) -> Option<Vec<u8>> {
    let nonce = *digest(&SHA256, stored)
        .as_ref()
        .first_chunk::<NONCE_LEN>()?;
    let mut bytes = stored.to_vec();
    cipher(json)?
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut bytes,
        )
        .ok()?;
    Some([&nonce[..], &bytes].concat())
}

/// `None` if the bytes were sealed with other JSON.
pub(super) fn open(sealed: &[u8], json: &str) -> Option<Vec<u8>> {
    let (nonce, bytes) = sealed.split_first_chunk::<NONCE_LEN>()?;
    let (nonce, mut bytes) = (Nonce::assume_unique_for_key(*nonce), bytes.to_vec());
    let stored = cipher(json)?.open_in_place(nonce, Aad::empty(), &mut bytes);
    stored.ok().map(|it| it.to_vec())
}
