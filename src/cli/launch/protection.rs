//! Signs that the operator wants protection. The broker then has it, or does not start.

use super::plan::{Origin, Plan, Rank};
use super::properties::{Properties, items, matches, variable};

/// Settings that must not be dropped, and what replaces them. A pattern between dots matches a word of the name.
#[rustfmt::skip]
const REPLACEMENTS: &[(&[&str], &str)] = &[
    (&["*.ssl.*", "*.tls.*", "*.mtls.*", "*.https.*", "*.cert*", "*keystore*", "*truststore*", "*encrypt*", "*.secure*"],
        "use PEM files with --tls-cert, --tls-key, --tls-client-ca and --require-client-cert, or `mini-broker secure`"),
    (&["*sasl*", "*jaas*", "*.scram*", "*users", "user", "*.admin.user.*", "*username*", "*passw*", "*.pass.*", "*principal*", "*credential*", "*.login*",
        "*.token.*", "*.secret.*", "*.api.key.*", "*anonymous*", "delegation.*"],
        "logins use PLAIN or SCRAM, with the users of `mini-broker users`"),
    (&["*auth*", "*.acl.*", "*.acls.*", "*security*", "*.policy.class.name", "delete.topic.enable"], "use `mini-broker acls`"),
    (&["*.plaintext.*"], "use --plaintext"),
    (&["max.connections.per.ip.overrides"], "--max-connections-per-ip applies to all addresses, and `mini-broker acls deny --host` to one"),
    (&["*retention*", "*cleanup.policy", "log.cleaner.enable", "remote.log.storage.system.enable"],
        "log.retention.ms, log.retention.bytes and log.cleanup.policy decide what is kept"),
];

/// Settings that decide where the broker listens, and where it finds its users.
const LOCATIONS: &[&str] = &["listen*", "data.dir", "log.dirs", "config.file"];

/// What replaces a setting of security or retention; `None` for other names.
pub(super) fn replacement(name: &str) -> Option<&'static str> {
    let words = format!(".{name}.");
    REPLACEMENTS
        .iter()
        .find(|(patterns, _)| matches(name, patterns) || matches(&words, patterns))
        .map(|(_, advice)| *advice)
}

/// Whether a value names a protocol with TLS or logins, as in `SASL_SSL://:9092`.
pub(super) fn is_secure_protocol(value: &str) -> bool {
    let value = value.to_ascii_uppercase();
    items(&value).any(|item| match item.split_once("://") {
        Some((listener, _)) => matches(listener, &["*SSL*", "*TLS*", "*SASL*"]),
        // In a protocol map, it follows a colon.
        None => matches(
            item.rsplit(':').next().unwrap_or(item),
            &["SSL", "TLS", "SASL", "SASL_*"],
        ),
    })
}

/// Whether ignoring a misspelling of the setting `meant` could leave the broker open.
pub(super) fn depends_on(meant: &str, origin: &Origin) -> bool {
    replacement(meant).is_some() || origin.rank == Rank::Variable && matches(meant, LOCATIONS)
}

/// Draws the consequences of the settings that are honoured. `has_listeners` says whether Kafka's `listeners` states the protocols.
pub(super) fn require(found: &Properties, has_listeners: bool, plan: &mut Plan) {
    if plan.is_on("require-client-cert") {
        // Only a default: a plaintext client presents no certificate.
        let origin = Origin::new(Rank::Image, "require-client-cert");
        plan.set("plaintext", ["none"], &origin);
    }
    // Brokers reach each other through a listener, so these settings reveal one that is not stated.
    let between_brokers = |name: &str, value: &str, protection: &str| {
        name.contains("inter.broker")
            && format!("{name}={value}")
                .to_ascii_uppercase()
                .contains(protection)
    };
    let mut about_tls = found
        .iter()
        .filter(|(name, (value, _))| between_brokers(name, value, "SSL"));
    if let Some((_, (_, origin))) = about_tls.next().filter(|_| !has_listeners) {
        plan.needs_tls.get_or_insert_with(|| origin.to_string());
    }
    let properties = found.iter().filter(|(name, (value, _))| {
        matches(name, &["*.sasl.jaas.config"])
            || between_brokers(name, value, "SASL")
            || name.ends_with("opts") && value.contains("java.security.auth.login.config")
            || *name == "allow.everyone.if.no.acl.found" && value.eq_ignore_ascii_case("false")
    });
    let settings = plan.settings.iter().filter(|(name, (value, _))| {
        **name == "sasl.enabled.mechanisms" || **name == "connections.max.reauth.ms" && value != "0"
    });
    let mut about_logins =
        properties
            .map(|(_, (_, origin))| origin.to_string())
            .chain(settings.map(|(name, (_, origin))| match origin.rank {
                Rank::Flag => format!("--config {name}"),
                _ => origin.to_string(),
            }));
    let mut ignored = Vec::new();
    match about_logins.next() {
        // With these listeners, Kafka is open too.
        Some(cause) if has_listeners => ignored.push(format!("{cause} has no effect")),
        Some(cause) => drop(plan.needs_users.get_or_insert(cause)),
        None => {}
    }
    let of_clients = ["MINI_BROKER_USER", "MINI_BROKER_PASSWORD"];
    if of_clients.into_iter().any(|name| variable(name).is_some()) {
        ignored.push("MINI_BROKER_USER and MINI_BROKER_PASSWORD are for clients".to_owned());
    }
    plan.warnings_without_users.extend(ignored.iter().map(|what| {
        format!("{what}: this broker has no users and requires no login; add the first with `mini-broker secure`")
    }));
}
