//! The messages, by subject.

// A structure that the broker still uses unchanged is re-exported. Copy it here, with the structures that contain it, before adding a field.

pub mod cluster;
pub mod configs;
pub mod groups;
pub mod offsets;
pub mod produce_fetch;
pub mod topics;
