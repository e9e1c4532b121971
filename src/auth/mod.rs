//! Users and their permissions. No I/O happens here.

#![forbid(unsafe_code)]

mod rights;

pub(crate) use rights::{Operation, Resource};
