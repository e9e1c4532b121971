//! The response to `TAKE`.

use std::io::Write as _;

use super::{Form, replies};
use crate::api::share::{Job, Jobs, LEASE_BYTES, Lease, Receipt};
use crate::format::{Layout, v2};
use crate::util::json;

/// The values of `as=`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobForm {
    Tsv,
    Json,
    /// The leases of all jobs, and then their records as `FETCH` sends them.
    Binary,
}

/// Appends the response. `note_end` gets each receipt, with the position of its job's last byte
/// within the response.
pub(crate) fn write_jobs(
    jobs: &Jobs,
    form: JobForm,
    out: &mut Vec<u8>,
    mut note_end: impl FnMut(Receipt, usize),
) {
    let start = out.len();
    if form == JobForm::Binary {
        write_leases(jobs, out);
    } else {
        replies::ok(&[jobs.len() as i128], out);
    }
    let records_start = out.len();
    for job in jobs.iter() {
        match form {
            JobForm::Tsv => write_tsv(&job, out),
            JobForm::Json => write_json(&job, out),
            JobForm::Binary => write_record(&job, out),
        }
        note_end(job.receipt, out.len() - 1 - start);
    }
    if form == JobForm::Binary {
        Layout::V2.seal(out.get_mut(records_start..).unwrap_or_default());
    }
}

fn write_tsv(job: &Job<'_>, out: &mut Vec<u8>) {
    out.extend_from_slice(&job.receipt.digits());
    out.push(b'\t');
    json::integer(job.delivery, out);
    out.push(b'\t');
    Form::Tsv.line(job.partition, true, &job.stored, out);
}

fn write_json(job: &Job<'_>, out: &mut Vec<u8>) {
    let (receipt, delivery) = (job.receipt, job.delivery);
    let _ = write!(out, r#"{{"receipt":"{receipt}","delivery":{delivery},"#);
    json::record_members(job.partition, &job.stored, out);
    out.extend_from_slice(b"}\n");
}

/// Appends the first line and the leases of a binary response.
fn write_leases(jobs: &Jobs, out: &mut Vec<u8>) {
    let size = |job: Job<'_>| LEASE_BYTES + v2::HEADER_BYTES + job.stored.record.payload_bytes();
    let bytes: usize = jobs.iter().map(size).sum();
    replies::ok(&[jobs.len() as i128, bytes as i128], out);
    out.reserve(bytes);
    jobs.iter().for_each(|job| Lease::of(&job).encode(out));
}

/// Appends a record without its checksum.
fn write_record(job: &Job<'_>, out: &mut Vec<u8>) {
    let record = &job.stored.record;
    // The limit on decompressed batches is far below that of the layout.
    if let Ok(len) = Layout::V2.encoded_len(record) {
        Layout::V2.put(job.stored.offset, record, len, out);
    }
}
