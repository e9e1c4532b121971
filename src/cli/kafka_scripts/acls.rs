//! `kafka-acls`.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader};

use crate::api::{ResourceType, escaped};
use crate::auth::Operation::{self, All, Create, Describe, IdempotentWrite, Read, Write};
use crate::auth::{Acl, CLUSTER_NAME, Change, Named, Permission, WILDCARD};
use crate::cli::failure::{Failure, failed};
use crate::cli::online::print_out;
use crate::cli::security::Store;
use crate::cli::{say, stdio};
use crate::kafka_client::{Connection, Error, check};
use crate::protocol::wire::messages::security::{
    AclCreation, AclDescription, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest,
};

use super::arguments::one_action;
use super::target::{BROKER_WAIT, Target};

/// In any field of a filter.
const ANY: i8 = 1;

/// With their numbers in the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Pattern {
    Any = 1,
    Match = 2,
    Literal = 3,
    Prefixed = 4,
}

/// Add, remove or list ACLs
#[derive(Debug, clap::Parser)]
#[command(name = "kafka-acls", group = one_action())]
#[command(mut_arg("zookeeper", |arg| arg.visible_alias("authorizer-properties")))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct Args {
    #[command(flatten)]
    target: Target,
    /// Ignored
    #[arg(long = "authorizer", value_name = "CLASS", hide = true)]
    _authorizer: Option<String>,
    /// Add ACLs
    #[arg(long, group = "action")]
    add: bool,
    /// Remove ACLs; without a principal, all of the resource
    #[arg(long, group = "action")]
    remove: bool,
    /// List ACLs
    #[arg(long, group = "action")]
    list: bool,
    /// Remove without asking
    #[arg(long)]
    force: bool,
    /// A topic, or * for all
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A group, or * for all
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id, or * for all
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The broker itself
    #[arg(long)]
    cluster: bool,
    /// How the names match
    #[arg(
        long,
        value_name = "TYPE",
        default_value = "literal",
        ignore_case = true
    )]
    resource_pattern_type: Pattern,
    /// Whom to allow
    #[arg(long, value_name = "User:NAME", conflicts_with = "list")]
    allow_principal: Vec<String>,
    /// Whom to deny
    #[arg(long, value_name = "User:NAME", conflicts_with_all = ["list", "producer", "consumer"])]
    deny_principal: Vec<String>,
    /// From where to allow; default: anywhere
    #[arg(long, value_name = "IP", requires = "allow_principal")]
    allow_host: Vec<String>,
    /// From where to deny; default: anywhere
    #[arg(long, value_name = "IP", requires = "deny_principal")]
    deny_host: Vec<String>,
    /// Whose ACLs to list
    #[arg(long, value_name = "User:NAME", conflicts_with_all = ["add", "remove"])]
    principal: Vec<String>,
    /// Such as Read or Write; default: All
    #[arg(long, value_name = "NAME", value_parser = operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<Operation>,
    /// The operations of a producer
    #[arg(long, requires = "topic")]
    producer: bool,
    /// The operations of a consumer
    #[arg(long, requires = "topic", requires = "group")]
    consumer: bool,
    /// With --producer, also idempotent writes
    #[arg(long, requires = "producer")]
    idempotent: bool,
}

fn operation(text: &str) -> Result<Operation, String> {
    let letters = |name: &str| name.trim().replace(['-', '_'], "").to_ascii_lowercase();
    let known = Operation::all().find(|known| letters(known.name()) == letters(text));
    known.map_or_else(|| Operation::from_name(text), Ok)
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        if !self.list {
            self.check_change()?;
        }
        if self.add
            && let Some(directory) = self.target.own_directory()
        {
            return self.store(&mut Store::open(&directory)?);
        }
        let mut cluster = self.target.wait(BROKER_WAIT)?;
        let broker = &mut cluster.any;
        super::print_report(|out| {
            if self.add {
                self.create(broker, out)
            } else if self.remove {
                self.delete(broker)
            } else {
                self.describe(broker, out)
            }
        })
    }

    fn check_change(&self) -> Result<(), Failure> {
        self.check_combination()?;
        let resources = self.resources();
        if resources.is_empty() {
            return Err(failed(
                "give --topic, --group, --transactional-id or --cluster",
            ));
        }
        for (kind, _) in resources {
            let valid = Operation::of(kind);
            let mut operations = self.operation.iter();
            if let Some(wrong) =
                operations.find(|&operation| *operation != All && !valid.contains(operation))
            {
                let names: Vec<_> = valid.iter().copied().map(Named::name).collect();
                return Err(failed(format!(
                    "a {} has no operation {}; use all, {}",
                    kind.name(),
                    wrong.name(),
                    names.join(", ")
                )));
            }
        }
        if self.add && !self.has_principals() {
            return Err(failed(
                "give --allow-principal or --deny-principal, as in User:ann",
            ));
        }
        if self.remove && !self.force {
            say("Remove the matching ACLs? (y/n)");
            let mut answer = String::new();
            let mut input = BufReader::new(stdio::stdin());
            input.read_line(&mut answer).map_err(failed)?;
            if !answer.trim().eq_ignore_ascii_case("y") {
                return Err(failed("nothing was removed; answer y, or give --force"));
            }
        }
        Ok(())
    }

    /// Refuses options that would change more ACLs than they name.
    fn check_combination(&self) -> Result<(), Failure> {
        // clap waives `requires` if the required option conflicts with another that is given.
        if self.idempotent && !self.producer {
            return Err(failed(
                "--idempotent needs --producer; or give --cluster --operation IdempotentWrite",
            ));
        }
        if !self.deny_host.is_empty() && self.deny_principal.is_empty() {
            return Err(failed("--deny-host needs --deny-principal"));
        }
        let names_operations = self.producer || self.consumer || !self.operation.is_empty();
        if self.remove && names_operations && !self.has_principals() {
            return Err(failed(
                "without a principal, --remove removes all ACLs of the resource, including denies; give --allow-principal or --deny-principal, or omit --operation, --producer and --consumer",
            ));
        }
        if self.cluster && !self.includes_cluster() {
            log::warn!(
                "as in Kafka, --cluster is ignored unless --resource-pattern-type is literal"
            );
        }
        Ok(())
    }

    fn includes_cluster(&self) -> bool {
        let is_literal = self.resource_pattern_type == Pattern::Literal;
        self.idempotent || self.cluster && (is_literal || self.list)
    }

    fn has_principals(&self) -> bool {
        !self.allow_principal.is_empty() || !self.deny_principal.is_empty()
    }

    fn resources(&self) -> Vec<(ResourceType, &str)> {
        let mut resources = Vec::new();
        for (kind, names) in [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
        ] {
            resources.extend(names.iter().map(|name| (kind, name.trim())));
        }
        if self.includes_cluster() {
            resources.push((ResourceType::Cluster, CLUSTER_NAME));
        }
        resources
    }

    fn pattern(&self, kind: ResourceType) -> i8 {
        match kind {
            ResourceType::Cluster => Pattern::Literal as i8,
            _ => self.resource_pattern_type as i8,
        }
    }

    fn operations(&self, kind: ResourceType) -> &[Operation] {
        match (kind, self.producer, self.consumer) {
            (_, false, false) if self.operation.is_empty() => &[All],
            (_, false, false) => &self.operation,
            (ResourceType::Topic, true, true) => &[Read, Write, Create, Describe],
            (ResourceType::Topic, true, false) => &[Write, Create, Describe],
            (ResourceType::Topic, false, true) => &[Read, Describe],
            (ResourceType::Group, _, true) => &[Read],
            (ResourceType::TransactionalId, true, _) => &[Write, Describe],
            (ResourceType::Cluster, ..) if self.idempotent => &[IdempotentWrite],
            _ => &[],
        }
    }

    /// Each combination of principal, host and operation.
    fn entries(&self, kind: ResourceType) -> Vec<AclDescription<'_>> {
        let mut entries = Vec::new();
        for (permission, principals, hosts) in [
            (Permission::Allow, &self.allow_principal, &self.allow_host),
            (Permission::Deny, &self.deny_principal, &self.deny_host),
        ] {
            let default = hosts.is_empty().then_some(WILDCARD);
            for host in hosts.iter().map(|host| host.trim()).chain(default) {
                for principal in principals {
                    entries.extend(
                        self.operations(kind)
                            .iter()
                            .map(|operation| AclDescription {
                                principal: principal.trim(),
                                host,
                                operation: operation.code(),
                                permission_type: permission.code(),
                            }),
                    );
                }
            }
        }
        entries
    }

    /// Matches all ACLs of a resource, or without one all that there are.
    fn filter<'a>(&self, resource: Option<(ResourceType, &'a str)>) -> DescribeAclsRequest<'a> {
        DescribeAclsRequest {
            resource_type_filter: resource.map_or(ANY, |(kind, _)| kind.code()),
            resource_name_filter: resource.map(|(_, name)| name),
            pattern_type_filter: resource.map_or(ANY, |(kind, _)| self.pattern(kind)),
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        }
    }

    fn create(&self, broker: &mut Connection, out: &mut String) -> Result<(), Error> {
        for (kind, name) in self.resources() {
            let entries = self.entries(kind);
            let creations = entries.iter().map(|entry| AclCreation {
                resource_type: kind.code(),
                resource_name: name,
                resource_pattern_type: self.pattern(kind),
                principal: entry.principal,
                host: entry.host,
                operation: entry.operation,
                permission_type: entry.permission_type,
            });
            let request = CreateAclsRequest {
                creations: creations.collect(),
            };
            for result in broker.call(&request)?.results {
                check(result.error_code, result.error_message, "add the ACL")?;
            }
            print(
                "Adding",
                (kind.code(), name, self.pattern(kind)),
                &entries,
                out,
            );
        }
        Ok(())
    }

    /// As [`Self::create`], with the rights of the data directory's owner.
    fn store(&self, store: &mut Store) -> Result<(), Failure> {
        if matches!(self.resource_pattern_type, Pattern::Any | Pattern::Match) {
            return Err(failed(
                "--add needs --resource-pattern-type literal or prefixed",
            ));
        }
        let (mut changes, mut out) = (Vec::new(), String::new());
        for (kind, name) in self.resources() {
            let (entries, pattern) = (self.entries(kind), self.pattern(kind));
            for entry in &entries {
                let Some(acl) = to_acl((kind, name, pattern), entry) else {
                    let principal = escaped(entry.principal.as_bytes());
                    return Err(failed(format!(
                        "the principal '{principal}' needs a type, as in User:ann"
                    )));
                };
                changes.push(Change::AddAcl(acl));
            }
            print("Adding", (kind.code(), name, pattern), &entries, &mut out);
        }
        store.apply(&changes)?;
        print_out(out.as_bytes())
    }

    fn delete(&self, broker: &mut Connection) -> Result<(), Error> {
        let mut filters = Vec::new();
        for resource in self.resources() {
            if !self.has_principals() {
                filters.push(self.filter(Some(resource)));
            }
            for entry in self.entries(resource.0) {
                filters.push(DescribeAclsRequest {
                    principal_filter: Some(entry.principal),
                    host_filter: Some(entry.host),
                    operation: entry.operation,
                    permission_type: entry.permission_type,
                    ..self.filter(Some(resource))
                });
            }
        }
        for result in broker.call(&DeleteAclsRequest { filters })?.filter_results {
            check(result.error_code, result.error_message, "remove the ACL")?;
        }
        Ok(())
    }

    fn describe(&self, broker: &mut Connection, out: &mut String) -> Result<(), Error> {
        let resources = self.resources();
        let all = resources.is_empty().then_some(None);
        for resource in resources.into_iter().map(Some).chain(all) {
            let response = broker.call(&self.filter(resource))?;
            check(response.error_code, response.error_message, "list the ACLs")?;
            for mut found in response.resources {
                if !self.principal.is_empty() {
                    found
                        .acls
                        .retain(|acl| self.principal.iter().any(|name| name == acl.principal));
                }
                let resource = (found.resource_type, found.resource_name, found.pattern_type);
                print("Current", resource, &found.acls, out);
            }
        }
        Ok(())
    }
}

fn to_acl(
    (kind, name, pattern): (ResourceType, &str, i8),
    entry: &AclDescription<'_>,
) -> Option<Acl> {
    let (principal_type, user) = entry.principal.split_once(':')?;
    Some(Acl {
        principal_type: principal_type.into(),
        user: user.into(),
        kind,
        is_prefix: pattern == Pattern::Prefixed as i8,
        name: name.into(),
        operation: Operation::from_code(entry.operation)?,
        permission: Permission::from_code(entry.permission_type)?,
        host: entry.host.into(),
    })
}

/// Kafka's name for a number of the protocol.
fn java_name<T: Named>(code: i8) -> String {
    let name = T::from_code(code).map_or("unknown", Named::name);
    name.to_ascii_uppercase().replace('-', "_")
}

fn print(
    title: &str,
    (kind, name, pattern): (i8, &str, i8),
    entries: &[AclDescription<'_>],
    out: &mut String,
) {
    if entries.is_empty() {
        return;
    }
    let (kind, name) = (java_name::<ResourceType>(kind), escaped(name.as_bytes()));
    let pattern = if pattern == Pattern::Prefixed as i8 {
        "PREFIXED"
    } else {
        "LITERAL"
    };
    let _ = writeln!(
        out,
        "{title} ACLs for resource `ResourcePattern(resourceType={kind}, name={name}, patternType={pattern})`:"
    );
    for entry in entries {
        let _ = writeln!(
            out,
            "\t(principal={}, host={}, operation={}, permissionType={})",
            escaped(entry.principal.as_bytes()),
            escaped(entry.host.as_bytes()),
            java_name::<Operation>(entry.operation),
            java_name::<Permission>(entry.permission_type)
        );
    }
    out.push('\n');
}
