//! Requests that are not served.

#![forbid(unsafe_code)]

use std::fmt;

use super::messages::cluster::{ApiVersion, ApiVersionsResponse};
use super::{APIS, Api, Call, ErrorCode, Fault, Header, Response, encode};

/// Kafka 4 refuses the same versions. Clients built on sarama, for one, send them until they are told of a newer Kafka.
const ADVICE: &str = "if the client has a Kafka version setting, set it to 2.1.0 or newer";

/// Why a frame is no request that the broker serves. Its text is for the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal<'a> {
    /// The frame does not begin as a request does.
    Header(Fault),
    /// The broker does not serve this API, or not in this version.
    Unsupported(Header<'a>),
    /// The request's bytes are not what its version says.
    Malformed {
        /// What it says of itself.
        header: Header<'a>,
        /// The field that cannot be read.
        field: &'static str,
        /// Why.
        fault: Fault,
    },
}

impl Refusal<'_> {
    /// Appends the response to this request, if it has one: a client that asks for the versions in an unknown version learns which
    /// there are. Otherwise returns false; the connection is to be closed, as Kafka does.
    pub fn encode(&self, out: &mut Vec<u8>) -> bool {
        let Self::Unsupported(header) = self else {
            return false;
        };
        let api = Api::find(APIS, header.key).filter(|api| api.key == ApiVersionsResponse::KEY);
        let Some(api) = api else {
            return false;
        };
        let response = ApiVersionsResponse {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            api_keys: vec![ApiVersion::from(api)],
            ..ApiVersionsResponse::default()
        };
        let call = Call {
            version: 0,
            ..header.call
        };
        encode(&response, call, out);
        true
    }
}

impl fmt::Display for Refusal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.describe(APIS, f)
    }
}

impl Refusal<'_> {
    /// Explains the refusal, given the table that the frame was decoded with.
    pub(in crate::protocol) fn describe(
        &self,
        apis: &[Api],
        f: &mut fmt::Formatter<'_>,
    ) -> fmt::Result {
        match self {
            Self::Header(fault) => write!(f, "the request's header {fault}"),
            Self::Unsupported(header) => {
                let version = header.call.version;
                match Api::find(apis, header.key) {
                    Some(api) => {
                        let (first, last) = (api.served_from, api.advertised.end());
                        write!(
                            f,
                            "{} {version} is not served, only {first} to {last}",
                            api.name
                        )?;
                        if version < first {
                            write!(f, "; {ADVICE}")?;
                        }
                        Ok(())
                    }
                    None => write!(f, "API {} is not served", header.key),
                }
            }
            Self::Malformed {
                header,
                field,
                fault,
            } => {
                let name = Api::find(apis, header.key).map_or("", |api| api.name);
                write!(f, "{name} {}: {field} {fault}", header.call.version)
            }
        }
    }
}
