//! The client's side of one HTTP request to the broker.

use std::io::{self, Read, Write};

use memchr::memmem;

/// Above the listing of a full registry.
const RESPONSE_BYTES_MAX: u64 = 256 << 20;

/// Sends a request on a new connection, and reads until the broker closes it. Each of `headers`
/// ends with CRLF. After an error, `response` has the bytes that arrived before it.
pub(crate) fn exchange(
    mut stream: impl Read + Write,
    (method, path): (&str, &str),
    headers: &str,
    json: &str,
    response: &mut Vec<u8>,
) -> io::Result<()> {
    // HTTP/1.0 has no chunks, and needs no Host, which the broker might not know as its name.
    let request = format!(
        "{method} {path} HTTP/1.0\r\n{headers}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{json}",
        json.len()
    );
    stream.write_all(request.as_bytes())?;
    stream.take(RESPONSE_BYTES_MAX).read_to_end(response)?;
    Ok(())
}

/// Empty if the response ends within its headers.
pub(crate) fn body_of(response: &[u8]) -> &[u8] {
    let body = memmem::find(response, b"\r\n\r\n").and_then(|end| response.get(end + 4..));
    body.unwrap_or_default()
}
