//! `mini-broker secure`: a CA, a certificate and the first user in one command.

mod certificates;
pub(super) mod client_files;
mod folder;
