//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`.

use std::collections::{BTreeMap, HashMap};

use crate::api::{Code, RequestError, counted, quoted};
use crate::auth::{Acl, Change, Named, Policy, Resource};
use crate::fs::Fs;
use crate::protocol::wire::messages::security::{
    AclCreation, AclCreationResult, AclDescription, AclFilterResult, AclResource,
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DeletedAcl,
    DescribeAclsRequest, DescribeAclsResponse,
};
use crate::protocol::wire::messages::topics::OPERATIONS_NOT_ASKED;

use super::errors::{code_and_message, invalid_request};
use super::{Context, Step};

/// In any field of a filter.
const ANY: i8 = 1;

/// Pattern types.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;

/// Filters times ACLs that one `DeleteAcls` may compare, and the matches that it may report.
const COMPARISONS_MAX: usize = 10_000_000;
const MATCHES_MAX: usize = 100_000;

pub(super) fn describe<F: Fs>(
    filter: &DescribeAclsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let found = context
        .caller
        .policy()
        .and_then(acls_of)
        .and_then(|acls| select(filter, acls.iter()));
    let principals: Vec<_> = found.iter().flatten().map(Acl::principal).collect();
    let mut resources: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (acl, principal) in found.iter().flatten().zip(&principals) {
        resources
            .entry((acl.kind.code(), &*acl.name, pattern_type(acl)))
            .or_default()
            .push(AclDescription {
                principal,
                host: &acl.host,
                operation: acl.operation.code(),
                permission_type: acl.permission.code(),
            });
    }
    let resources =
        resources
            .into_iter()
            .map(
                |((resource_type, resource_name, pattern_type), acls)| AclResource {
                    resource_type,
                    resource_name,
                    pattern_type,
                    acls,
                },
            );
    let (error_code, error_message) = code_and_message(&found);
    context.answer(&DescribeAclsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        resources: resources.collect(),
    })
}

pub(super) fn create<F: Fs>(
    request: &CreateAclsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let allowed = context.caller.policy_to_alter().and_then(acls_of);
    let mut entries: Vec<_> = request
        .creations
        .iter()
        .map(|creation| {
            allowed.clone()?;
            Ok(vec![Change::AddAcl(new_acl(creation)?)])
        })
        .collect();
    context.caller.change_policy_by_entry(&mut entries);
    let results = entries
        .iter()
        .map(code_and_message)
        .map(|(error_code, error_message)| AclCreationResult {
            error_code,
            error_message,
        });
    context.answer(&CreateAclsResponse {
        throttle_time_ms: 0,
        results: results.collect(),
    })
}

/// The removals that each filter asks for.
fn removals(
    request: &DeleteAclsRequest<'_>,
    acls: &Result<&[Acl], RequestError>,
) -> Vec<Result<Vec<Change>, RequestError>> {
    let mut by_name: HashMap<&str, Vec<&Acl>> = HashMap::new();
    for acl in acls.iter().copied().flatten() {
        by_name.entry(&acl.name).or_default().push(acl);
    }
    let all: Vec<&Acl> = acls.iter().copied().flatten().collect();
    let candidates = |filter: &DescribeAclsRequest<'_>| match filter.resource_name_filter {
        Some(name) if filter.pattern_type_filter != MATCH => {
            by_name.get(name).map_or(&[][..], Vec::as_slice)
        }
        _ => all.as_slice(),
    };
    let comparisons: usize = request
        .filters
        .iter()
        .map(|filter| candidates(filter).len())
        .sum();
    let mut matches = 0;
    request
        .filters
        .iter()
        .map(|filter| {
            let acls = acls.clone()?;
            if comparisons > COMPARISONS_MAX || matches > MATCHES_MAX {
                return Err(invalid_request(format!(
                    "a request with {} is too large for {}; split it",
                    counted(request.filters.len(), "filter"),
                    counted(acls.len(), "ACL")
                )));
            }
            let found = select(filter, candidates(filter).iter().copied())?;
            matches += found.len();
            Ok(found.into_iter().map(Change::RemoveAcl).collect::<Vec<_>>())
        })
        .collect()
}

pub(super) fn delete<F: Fs>(
    request: &DeleteAclsRequest<'_>,
    context: &mut Context<'_, F>,
) -> Step<F> {
    let acls = context.caller.policy_to_alter().and_then(acls_of);
    let mut entries = removals(request, &acls);
    context.caller.change_policy_by_entry(&mut entries);
    let deleted: Vec<Vec<_>> = entries
        .iter()
        .map(|entry| {
            entry
                .iter()
                .flatten()
                .filter_map(|change| match change {
                    Change::RemoveAcl(acl) => Some((acl, acl.principal())),
                    _ => None,
                })
                .collect()
        })
        .collect();
    let results = entries.iter().zip(&deleted).map(|(entry, deleted)| {
        let (error_code, error_message) = code_and_message(entry);
        let deleted = deleted.iter().map(|(acl, principal)| DeletedAcl {
            resource_type: acl.kind.code(),
            resource_name: &acl.name,
            pattern_type: pattern_type(acl),
            principal,
            host: &acl.host,
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
            ..DeletedAcl::default()
        });
        AclFilterResult {
            error_code,
            error_message,
            matching_acls: deleted.collect(),
        }
    });
    context.answer(&DeleteAclsResponse {
        throttle_time_ms: 0,
        filter_results: results.collect(),
    })
}

impl<F: Fs> Context<'_, F> {
    /// The value of an `authorized_operations` field.
    pub(super) fn operations(&self, is_requested: bool, resource: Resource<'_>) -> i32 {
        if is_requested {
            self.caller.authorized_operations(resource)
        } else {
            OPERATIONS_NOT_ASKED
        }
    }
}

fn acls_of(policy: &Policy) -> Result<&[Acl], RequestError> {
    if policy.is_protected() {
        return Ok(policy.acls());
    }
    Err(RequestError::new(
        Code::SecurityDisabled,
        "this broker has no users and so no ACLs; run `mini-broker secure`",
    ))
}

fn pattern_type(acl: &Acl) -> i8 {
    if acl.is_prefix { PREFIXED } else { LITERAL }
}

fn new_acl(creation: &AclCreation<'_>) -> Result<Acl, RequestError> {
    fn named<T: Named>(what: &str, code: i8) -> Result<T, RequestError> {
        T::from_code(code)
            .ok_or_else(|| invalid_request(format!("an ACL cannot have the {what} {code}")))
    }
    let (principal_type, user) = creation.principal.split_once(':').ok_or_else(|| {
        invalid_request(format!(
            "the principal '{}' has no type; write it as User:NAME",
            quoted(creation.principal.as_bytes())
        ))
    })?;
    Ok(Acl {
        principal_type: principal_type.into(),
        user: user.into(),
        kind: named("resource type", creation.resource_type)?,
        is_prefix: match creation.resource_pattern_type {
            LITERAL => false,
            PREFIXED => true,
            other => {
                return Err(invalid_request(format!(
                    "the pattern type {other} is not LITERAL or PREFIXED"
                )));
            }
        },
        name: creation.resource_name.into(),
        operation: named("operation", creation.operation)?,
        permission: named("permission type", creation.permission_type)?,
        host: creation.host.into(),
    })
}

fn select<'a>(
    filter: &DescribeAclsRequest<'_>,
    acls: impl Iterator<Item = &'a Acl>,
) -> Result<Vec<Acl>, RequestError> {
    let is_match = filter.pattern_type_filter == MATCH;
    let pattern = if is_match {
        ANY
    } else {
        filter.pattern_type_filter
    };
    let wanted = [
        filter.resource_type_filter,
        pattern,
        filter.operation,
        filter.permission_type,
    ];
    if wanted.iter().any(|&code| code < ANY) {
        return Err(invalid_request(
            "a field of the filter is UNKNOWN; use ANY to match all",
        ));
    }
    let principal = filter
        .principal_filter
        .map(|principal| principal.split_once(':'));
    let selected = acls.filter(|acl| {
        crate::work::charge(crate::work::ITEM / 4);
        let codes = || {
            [
                acl.kind.code(),
                pattern_type(acl),
                acl.operation.code(),
                acl.permission.code(),
            ]
        };
        filter
            .resource_name_filter
            .is_none_or(|name| name == &*acl.name || is_match && acl.covers(name.as_bytes()))
            && principal
                .is_none_or(|principal| principal == Some((&*acl.principal_type, &*acl.user)))
            && filter.host_filter.is_none_or(|host| host == &*acl.host)
            && wanted
                .into_iter()
                .zip(codes())
                .all(|(wanted, code)| wanted == ANY || wanted == code)
    });
    Ok(selected.cloned().collect())
}
