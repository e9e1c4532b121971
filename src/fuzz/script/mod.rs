//! Whole connections through the real server. An input is a script with one step on each line:
//!
//! | Line | Effect |
//! |---|---|
//! | `Fetch 12 fetch_offset=3` | a Kafka request of that version; see [`kafka`] |
//! | `POST /path body` | an HTTP request with the right length |
//! | `header Name: value` | a header for the following HTTP requests |
//! | `raw bytes` | exactly those bytes, on a connection of their own |
//! | `client 1` | switches to the connections of another client |
//! | `split 7` | delivers the following requests in pieces of that size |
//! | `wait 1000` | lets milliseconds pass |
//! | `pause`, `close` | the client stops or resumes reading, or disconnects |
//! | `stop`, `kill` | restarts the broker |
//! | `protect` | as the first line, creates the users `root` and `ann` |
//! | any other | a request of the line protocol |
//!
//! `\xHH` stands for a byte, and `$receipt` for the receipt of the last job. Each turn must keep
//! the server's invariants, the loop must become idle, and each Kafka response must be valid.

mod kafka;
mod pipe;

use std::path::Path;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use super::world::{Faulty, ROOT};
use super::{NOW, number, split, unescape};
use crate::api::Now;
use crate::api::faults::FaultAccess;
use crate::auth::{Change, Policy};
use crate::broker::{Broker, Settings, policy_store};
use crate::fs::mem::MemFs;
use crate::net::rules::ListenerRules;
use crate::net::server::Server;
use crate::net::socket::Peer;
use crate::net::transport::Readiness;
use crate::net::{Limits, READ_BUDGET};
use crate::protocol::line;
use crate::storage::data_dir::DataDir;
use crate::util::clock::{Clock, ManualClock};
use pipe::Pipe;

/// Runs before each script.
const SETUP: &[u8] = br#"CREATE t partitions=2
PUT t/0:a {"id":1,"item":"hat"}\x0aPUT t/0:b {"id":2,"at":"2026-01-01"}\x0aPUT t/0 text
Metadata 12"#;

/// Runs after each script, because reports calculate with the values that clients have sent.
const REPORTS: &[u8] = b"client 2\nWHY\nGET /api/groups/g";

const PASSWORD: &[u8] = b"secret";

/// Longer scripts are cut off, so that each input is quick.
const STEPS_MAX: usize = 80;
const WAIT_MS_MAX: i64 = 30 * 86_400_000;

/// A loop that needs more turns at one instant never becomes idle.
const TURNS_MAX: usize = 10_000;

/// The entry point.
pub(super) fn run(script: &[u8]) {
    let mut world = World::after(script);
    world.run(REPORTS);
    world.finish();
}

/// The responses to a script, as text for those of Kafka.
pub(crate) fn responses(script: &str) -> Vec<u8> {
    World::after(script.as_bytes()).transcript
}

/// The scripts of `kafka.txt` and a request of each API, with all fields spelled out.
pub(super) fn kafka_seeds() -> Vec<Vec<u8>> {
    let mut scripts = super::paragraphs("kafka.txt");
    for api in crate::protocol::wire::APIS {
        for version in [api.served_from, *api.advertised.end()] {
            scripts.push(format!("{} {version}", api.name).into());
        }
    }
    let spell_out = |script: &Vec<u8>| {
        let lines = super::lines(script).map(kafka::with_all_fields);
        lines.collect::<Vec<_>>().join(&b'\n')
    };
    scripts.iter().map(spell_out).collect()
}

#[derive(Clone, Copy)]
enum Protocol {
    Kafka,
    Http,
    Line,
    Raw,
}

#[derive(Default)]
struct Client {
    /// The server's slot and the pipe, for each protocol.
    connections: [Option<(usize, Pipe)>; 4],
    kafka: kafka::Client,
}

#[derive(Debug, Clone)]
struct SharedClock(Rc<ManualClock>);

impl Clock for SharedClock {
    fn now(&self) -> Now {
        self.0.now()
    }
}

/// A server and its clients.
pub(super) struct World {
    pub(super) files: MemFs,
    server: Server<Pipe>,
    clock: SharedClock,
    clients: [Client; 3],
    current: usize,
    piece_bytes: usize,
    headers: Vec<u8>,
    receipt: Vec<u8>,
    transcript: Vec<u8>,
}

impl World {
    pub(super) fn after(script: &[u8]) -> Self {
        let files = MemFs::new();
        let protected = script.strip_prefix(b"protect\n");
        if protected.is_some() {
            protect(&files);
        }
        super::reset_entropy();
        let mut world = Self::start(files, NOW).unwrap();
        if protected.is_none() {
            world.run(SETUP);
            world.transcript.clear();
            let known = world.clients[0].kafka.known.clone();
            for client in &mut world.clients {
                client.kafka.known.clone_from(&known);
            }
        }
        world.run(protected.unwrap_or(script));
        world
    }

    pub(super) fn start(files: MemFs, wall_ms: i64) -> Result<Self, String> {
        let mono = Duration::from_secs(1);
        let clock = SharedClock(Rc::new(ManualClock::new(Now { wall_ms, mono })));
        let settings = Settings {
            max_topics: 10,
            max_partitions: 20,
            ..Settings::new(ROOT)
        };
        let limits = Limits {
            max_connections: 100,
            max_backlog_bytes: 4096,
            read_budget: READ_BUDGET,
            line: line::Limits::new(1 << 20),
            max_descriptors: 10_000,
        };
        files.set_time(wall_ms);
        let mut broker = Broker::open(Faulty::new(files.clone()).disk(), settings, &clock, || {
            Ok(())
        })?;
        broker.store_mut().use_small_journal(4096);
        broker.reserve_schemas(true);
        let mut server = Server::new(broker, Box::new(clock.clone()), limits);
        server.shared.http.has_writes = true;
        server.shared.http.has_schema_writes = true;
        server.shared.http.faults = FaultAccess::OwnMachine;
        Ok(Self {
            files,
            server,
            clock,
            clients: Default::default(),
            current: 0,
            piece_bytes: usize::MAX,
            headers: Vec::new(),
            receipt: Vec::new(),
            transcript: Vec::new(),
        })
    }

    pub(super) fn run(&mut self, script: &[u8]) {
        for line in super::lines(script).take(STEPS_MAX) {
            self.step(line);
        }
    }

    /// Disconnects all clients and lets their timeouts pass.
    pub(super) fn finish(mut self) {
        for index in 0..self.clients.len() {
            self.current = index;
            self.close();
        }
        self.wait(60_000);
        assert_eq!(self.server.connection_count(), 0, "connections are leaked");
    }

    fn step(&mut self, line: &[u8]) {
        let (verb, rest) = split(line, b' ');
        match verb {
            b"client" => self.current = number(rest).unwrap_or(0) % self.clients.len(),
            b"split" => self.piece_bytes = number(rest).unwrap_or(1).max(1),
            b"wait" => self.wait(number(rest).unwrap_or(1).clamp(0, WAIT_MS_MAX)),
            b"pause" => self.toggle_reading(),
            b"close" => self.close(),
            b"kill" => self.restart(),
            b"stop" => {
                self.server.broker.close(&self.clock).unwrap();
                self.restart();
            }
            b"header" => self.headers = [&unescape(rest)[..], b"\r\n"].concat(),
            b"raw" => self.send(Protocol::Raw, &unescape(rest)),
            _ if rest.starts_with(b"/") => self.send_http(verb, rest),
            _ if kafka::api(verb).is_some() => {
                self.connect(Protocol::Kafka);
                let frame = self.clients[self.current].kafka.request(line);
                self.send(Protocol::Kafka, &frame);
            }
            _ => {
                let mut line = unescape(line);
                if let Some(at) = memchr::memmem::find(&line, b"$receipt") {
                    line = [&line[..at], &self.receipt, &line[at + "$receipt".len()..]].concat();
                }
                line.push(b'\n');
                self.send(Protocol::Line, &line);
            }
        }
    }

    fn send_http(&mut self, method: &[u8], rest: &[u8]) {
        let (target, body) = split(rest, b' ');
        let body = unescape(body);
        let mut fixed = " HTTP/1.1\r\nHost: localhost\r\n".to_owned();
        if !body.is_empty() {
            let len = body.len();
            fixed = format!("{fixed}Content-Type: application/json\r\nContent-Length: {len}\r\n");
        }
        let head = [method, b" ", target, fixed.as_bytes(), &self.headers].concat();
        self.send(Protocol::Http, &[&head[..], b"\r\n", &body].concat());
    }

    /// Returns the current client's connection, or a new one if the server has closed it.
    fn connect(&mut self, protocol: Protocol) -> (usize, Pipe) {
        let client = &mut self.clients[self.current];
        let connection = &mut client.connections[protocol as usize];
        if let Some((slot, pipe)) = connection.take_if(|(_, pipe)| pipe.state().is_shut_down) {
            pipe.reset(slot, &mut self.server);
        }
        let open = || {
            if matches!(protocol, Protocol::Kafka) {
                client.kafka.input.clear();
            }
            let (pipe, rules) = (Pipe::default(), ListenerRules::default());
            let (peer, now) = (Peer::Tcp(([127, 0, 0, 1], 1).into()), self.clock.now());
            (
                self.server.connect(pipe.server_end(), peer, rules, now),
                pipe,
            )
        };
        connection.get_or_insert_with(open).clone()
    }

    fn send(&mut self, protocol: Protocol, bytes: &[u8]) {
        let (slot, pipe) = self.connect(protocol);
        // Each piece costs a turn, so their number is limited.
        for piece in bytes.chunks(self.piece_bytes.max(bytes.len() / 16)) {
            pipe.state().input.extend(piece);
            pipe.notify(slot, &mut self.server, Readiness::default());
            self.settle();
        }
        // Background work is polled with a timer.
        for _ in 0..10 {
            if std::mem::take(&mut pipe.state().has_responded) {
                break;
            }
            self.advance(5);
        }
    }

    fn toggle_reading(&mut self) {
        for (slot, pipe) in self.clients[self.current].connections.iter().flatten() {
            pipe.state().is_paused ^= true;
            pipe.notify(*slot, &mut self.server, Readiness::default());
        }
        self.settle();
    }

    fn close(&mut self) {
        let connections = std::mem::take(&mut self.clients[self.current].connections);
        for (slot, pipe) in connections.into_iter().flatten() {
            pipe.reset(slot, &mut self.server);
        }
        self.settle();
    }

    /// Whatever the broker has accepted must not prevent its next start.
    fn restart(&mut self) {
        let next = Self::start(self.files.kill(), self.clock.now().wall_ms).unwrap();
        (self.files, self.server, self.clock) = (next.files, next.server, next.clock);
        self.settle();
    }

    /// Sleeps as the event loop would. The rest of a long wait passes at once, like a suspension.
    fn wait(&mut self, mut ms: i64) {
        for _ in 0..20 {
            let timeout = self.server.timeout().unwrap_or(Duration::MAX);
            let step = i64::try_from(timeout.as_millis()).unwrap_or(ms).max(100);
            if step >= ms {
                break;
            }
            self.advance(step);
            ms -= step;
        }
        self.advance(ms);
    }

    fn advance(&mut self, ms: i64) {
        let mut now = self.clock.now();
        now.wall_ms += ms;
        now.mono += Duration::from_millis(ms.unsigned_abs());
        self.clock.0.set(now);
        self.files.set_time(now.wall_ms);
        self.settle();
    }

    /// Runs turns until the event loop would sleep.
    fn settle(&mut self) {
        let is_idle = (0..TURNS_MAX).any(|_| {
            self.server.turn(self.clock.now());
            self.server.check_invariants();
            self.server.timeout() != Some(Duration::ZERO)
        });
        assert!(is_idle, "the loop does not become idle");
        for client in &mut self.clients {
            for (protocol, connection) in client.connections.iter().enumerate() {
                let Some((_, pipe)) = connection else {
                    continue;
                };
                let output = std::mem::take(&mut pipe.state().output);
                if protocol == Protocol::Kafka as usize {
                    client.kafka.receive(&output, &mut self.transcript);
                    continue;
                }
                let (field, _) = split(split(&output, b'\n').1, b'\t');
                if field.len() == 16 && field.iter().all(u8::is_ascii_hexdigit) {
                    self.receipt = field.to_vec();
                }
                self.transcript.extend(output);
            }
        }
    }
}

fn protect(files: &MemFs) {
    static ENTRIES: LazyLock<String> = LazyLock::new(|| {
        let [root, ann] =
            ["root", "ann"].map(|user| Change::password(user, PASSWORD).unwrap()[0].encode());
        format!("admin root {} user ann {}", root.expose(), ann.expose())
    });
    let mut data_dir = DataDir::lock(Faulty::new(files.clone()).disk(), Path::new(ROOT)).unwrap();
    data_dir.begin().unwrap();
    policy_store::save(&mut Policy::from_entries(&ENTRIES).unwrap(), &data_dir).unwrap();
}
