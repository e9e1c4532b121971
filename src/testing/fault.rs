//! Fault rules for a broker in a test, through its HTTP API.

use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::protocol::fault_rules;
use crate::protocol::http::client::{body_of, exchange};

use super::Broker;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A rule of [`Broker::fault`]. Dropping it waits for the rule to fire, removes it, and panics if it never fired.
#[derive(Debug)]
#[must_use = "dropping it waits for the rule to fire"]
pub struct Fault<'a> {
    broker: &'a Broker,
    rule: String,
    path: String,
    timeout: Duration,
}

impl Broker {
    /// Makes Kafka requests fail on purpose. `rule` has the words of `mini-broker faults add`.
    /// It affects Kafka clients such as rdkafka, but not this crate's client, which uses the text protocol.
    ///
    /// ```no_run
    /// # fn place_order(_: &str) {}
    /// let broker = mini_broker::testing::Broker::start();
    /// let fault = broker.fault("lose-response --api Produce --topic orders");
    /// place_order(broker.addr());
    /// drop(fault);
    /// ```
    ///
    /// # Panics
    /// If the rule is invalid, or the broker refuses it.
    #[track_caller]
    pub fn fault(&self, rule: &str) -> Fault<'_> {
        let added = fault_rules::fields_of(rule).and_then(|fields| {
            // JSON would hide a repeated flag.
            fault_rules::parse(&fields)?;
            self.request("POST", "/api/faults", &fault_rules::to_json(&fields), "id")
        });
        match added {
            Ok(id) => Fault {
                broker: self,
                rule: rule.to_owned(),
                path: format!("/api/faults/{id}"),
                timeout: DEFAULT_TIMEOUT,
            },
            Err(error) => panic!("cannot add the fault `{rule}`: {error}"),
        }
    }

    /// Returns the number that the response has under `key`.
    fn request(&self, method: &str, path: &str, body: &str, key: &str) -> Result<u64, String> {
        let mut response = Vec::new();
        let result = match self.addr().strip_prefix("unix:") {
            Some(socket) => UnixStream::connect(socket)
                .and_then(|stream| exchange(stream, (method, path), "", body, &mut response)),
            None => TcpStream::connect(self.addr())
                .and_then(|stream| exchange(stream, (method, path), "", body, &mut response)),
        };
        result.map_err(|error| error.to_string())?;
        let body = String::from_utf8_lossy(body_of(&response));
        let value: Value = serde_json::from_str(&body).unwrap_or_default();
        let number = value.get(key).and_then(Value::as_u64);
        number.ok_or_else(|| body.trim_end().to_owned())
    }
}

impl Fault<'_> {
    /// Sets how long the drop waits for the first hit. The default is 30 seconds.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// How often the rule has fired.
    ///
    /// # Panics
    /// If something else has removed the rule.
    #[must_use]
    pub fn hits(&self) -> u64 {
        let hits = self.broker.request("GET", &self.path, "", "hits");
        hits.unwrap_or_else(|error| panic!("cannot read the fault `{}`: {error}", self.rule))
    }
}

impl Drop for Fault<'_> {
    fn drop(&mut self) {
        let mut waited = Duration::ZERO;
        while !thread::panicking() && self.hits() == 0 && waited < self.timeout {
            thread::sleep(POLL_INTERVAL);
            waited += POLL_INTERVAL;
        }
        let hits = self.broker.request("DELETE", &self.path, "", "hits");
        assert!(
            thread::panicking() || hits != Ok(0),
            "the fault `{}` never fired",
            self.rule
        );
    }
}
