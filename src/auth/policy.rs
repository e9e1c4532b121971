//! The users, ACLs and quotas of a data directory, and the rules for changing them.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::rc::Rc;

use crate::api::{Code, RequestError, ResourceType, counted, invalid_request, quoted};

use super::acl::{ANONYMOUS, Acl, Acls, Peer, Permission, WILDCARD};
use super::credential::{Credential, ITERATIONS, Mechanism};
use super::quota::{QuotaKey, Quotas, Selector};
use super::rights::{CLUSTER_NAME, HIDDEN_TOPIC, Named, Operation, Resource};

/// Users, ACLs and quotas together. Every change rewrites all of them.
const ENTRIES_MAX: usize = 20_000;

/// The longest name, host or salt.
pub(super) const FIELD_BYTES_MAX: usize = 1024;

/// Who makes a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Principal {
    Anonymous,
    /// `serial` tells the user from a removed one of the same name.
    User {
        name: Rc<str>,
        serial: u64,
        /// Of the client certificate, if that logged it in.
        subject: Option<Rc<str>>,
    },
    /// A command that has access to the data directory.
    Owner,
    /// A request for `/metrics` under `--public-metrics`.
    Monitor,
}

impl Principal {
    pub(crate) fn peer(&self, address: Option<IpAddr>) -> Peer<'_> {
        let subject = match self {
            Self::User { subject, .. } => subject.as_deref(),
            _ => None,
        };
        Peer {
            user: self.name(),
            subject,
            address,
        }
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::User { name, .. } => name,
            Self::Owner => "--data-dir",
            Self::Anonymous | Self::Monitor => ANONYMOUS,
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct User {
    pub(crate) is_admin: bool,
    pub(crate) credentials: BTreeMap<Mechanism, Credential>,
    serial: u64,
}

/// One change of a [`Policy`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    AddUser {
        name: String,
        is_admin: bool,
    },
    /// Also removes the user's ACLs and quotas.
    RemoveUser(String),
    SetCredential(String, Credential),
    /// Removing the last one removes the user but, as in Kafka, not its ACLs.
    RemoveCredential(String, Mechanism),
    AddAcl(Acl),
    RemoveAcl(Acl),
    /// A rate of 0 removes the quota.
    SetQuota(QuotaKey, u64),
    /// Removes everything.
    SwitchOff,
}

impl Change {
    /// Sets a user's password for both mechanisms.
    pub(crate) fn password(user: &str, password: &[u8]) -> io::Result<Vec<Self>> {
        let set = |credential| Self::SetCredential(user.to_owned(), credential);
        let credentials = Mechanism::all().map(|mechanism| Credential::new(mechanism, password));
        credentials.map(|credential| credential.map(set)).collect()
    }
}

/// Who may do what. Without users, everybody may do everything.
#[derive(Debug, Clone, Default)]
pub(crate) struct Policy {
    /// Random; makes the salts of unknown users stable and unpredictable.
    pub(crate) secret: String,
    users: BTreeMap<Rc<str>, User>,
    pub(super) acls: Acls,
    quotas: Quotas,
    last_serial: u64,
}

impl Policy {
    #[inline]
    pub(crate) fn is_protected(&self) -> bool {
        !self.users.is_empty()
    }

    pub(crate) fn users(&self) -> &BTreeMap<Rc<str>, User> {
        &self.users
    }

    pub(crate) fn acls(&self) -> &[Acl] {
        self.acls.all()
    }

    pub(crate) fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    /// The principal of a peer that has proved to be this user.
    pub(crate) fn principal(&self, user: &[u8]) -> Option<Principal> {
        self.certified(std::str::from_utf8(user).ok()?, None)
    }

    /// The same, with the subject of the client certificate that proved it.
    pub(crate) fn certified(&self, user: &str, subject: Option<&str>) -> Option<Principal> {
        let (name, user) = self.users.get_key_value(user)?;
        Some(Principal::User {
            name: Rc::clone(name),
            serial: user.serial,
            subject: subject.map(Into::into),
        })
    }

    pub(crate) fn credential_or_decoy(&self, user: &[u8], mechanism: Mechanism) -> Credential {
        // Computed for known users too, so that both take the same time.
        let decoy = Credential::decoy(mechanism, self.secret.as_bytes(), user);
        let user = std::str::from_utf8(user)
            .ok()
            .and_then(|user| self.users.get(user));
        user.and_then(|user| user.credentials.get(&mechanism))
            .cloned()
            .unwrap_or(decoy)
    }

    fn user_of(&self, principal: &Principal) -> Option<&User> {
        let Principal::User { name, serial, .. } = principal else {
            return None;
        };
        self.users.get(name).filter(|user| user.serial == *serial)
    }

    /// Whether the principal may make requests other than a login.
    #[inline]
    pub(crate) fn admits(&self, principal: &Principal, address: Option<IpAddr>) -> bool {
        !self.is_protected()
            || match principal {
                Principal::Owner => true,
                Principal::User { .. } => self.user_of(principal).is_some(),
                Principal::Anonymous | Principal::Monitor => self
                    .acls
                    .of_user(ANONYMOUS)
                    .iter()
                    .any(|acl| acl.permission == Permission::Allow && acl.covers_host(address)),
            }
    }

    /// Whether clients without a login are allowed anything, from any address.
    pub(crate) fn has_anonymous_access(&self) -> bool {
        let acls = self.acls.of_user(ANONYMOUS);
        acls.iter().any(|acl| acl.permission == Permission::Allow)
    }

    pub(crate) fn allows(
        &self,
        principal: &Principal,
        address: Option<IpAddr>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let by_acl = || {
            self.deciding_acl(principal.peer(address), operation, resource)
                .is_some_and(|acl| acl.permission == Permission::Allow)
        };
        match principal {
            Principal::Owner => true,
            Principal::Monitor => operation == Operation::Describe,
            Principal::User { .. } => self
                .user_of(principal)
                .is_some_and(|user| user.is_admin || by_acl()),
            Principal::Anonymous => by_acl(),
        }
    }

    /// Whether listings show every resource of a type. It depends on no name, so it reveals none.
    pub(crate) fn describes_all(
        &self,
        principal: &Principal,
        address: Option<IpAddr>,
        kind: ResourceType,
    ) -> bool {
        let lists_groups = kind == ResourceType::Group
            && self.allows(principal, address, Operation::Describe, Resource::Cluster);
        matches!(principal, Principal::Owner | Principal::Monitor)
            || self.user_of(principal).is_some_and(|user| user.is_admin)
            || self
                .acls
                .describes_all(principal.peer(address), kind, lists_groups)
    }

    /// The ACL that decides for a user who is not an admin; without one the request is refused.
    pub(crate) fn deciding_acl(
        &self,
        peer: Peer<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<&Acl> {
        let alternative = match (operation, resource) {
            (_, Resource::Topic(name)) if name == HIDDEN_TOPIC.as_bytes() => return None,
            (Operation::Create, Resource::Topic(_) | Resource::OwnSchemas) => {
                self.acls.deciding(peer, operation, Resource::Cluster)
            }
            (Operation::IdempotentWrite, Resource::Cluster) => self.acls.any_write(peer),
            _ => None,
        };
        alternative
            .filter(|acl| acl.permission == Permission::Allow)
            .or_else(|| self.acls.deciding(peer, operation, resource))
    }

    /// Makes a change on behalf of a principal that may alter the cluster. A refused change changes nothing.
    pub(crate) fn apply(&mut self, change: &Change, by: &Principal) -> Result<(), RequestError> {
        let result = self.apply_in_batch(change, by);
        self.end_batch();
        result
    }

    pub(crate) fn end_batch(&mut self) {
        self.acls.end_changes();
    }

    /// As [`Self::apply`]. The policy can only be changed further until [`Self::end_batch`].
    pub(crate) fn apply_in_batch(
        &mut self,
        change: &Change,
        by: &Principal,
    ) -> Result<(), RequestError> {
        self.check_author(change, by)?;
        self.check_room(change)?;
        self.apply_unchecked(change)
    }

    fn check_author(&self, change: &Change, by: &Principal) -> Result<(), RequestError> {
        let refuse = |message| {
            Err(RequestError::new(
                Code::NotAuthorized(ResourceType::Cluster),
                message,
            ))
        };
        let is_owner = *by == Principal::Owner;
        let concerns_admin = match change {
            Change::SetQuota(..) => false,
            Change::SwitchOff if is_owner => false,
            Change::SwitchOff => {
                return refuse("only `mini-broker secure --off --data-dir DIR` removes all users");
            }
            Change::AddUser { is_admin: true, .. } if is_owner => true,
            _ if !self.is_protected() => {
                return refuse(
                    "there are no users; the first must be an admin, added with `mini-broker secure` or `mini-broker users add NAME --admin --data-dir DIR`",
                );
            }
            Change::AddUser { is_admin, .. } => *is_admin,
            Change::RemoveUser(name)
            | Change::SetCredential(name, _)
            | Change::RemoveCredential(name, _) => {
                self.users.get(&**name).is_some_and(|user| user.is_admin)
            }
            Change::AddAcl(_) | Change::RemoveAcl(_) => false,
        };
        if concerns_admin && !is_owner && !self.user_of(by).is_some_and(|user| user.is_admin) {
            return refuse("only an admin may add, change or remove an admin");
        }
        Ok(())
    }

    fn check_room(&mut self, change: &Change) -> Result<(), RequestError> {
        let adds = match change {
            Change::AddUser { .. } => true,
            Change::AddAcl(acl) => !self.acls.edit().contains(acl),
            Change::SetQuota(key, rate) => *rate > 0 && !self.quotas.contains_key(key),
            _ => false,
        };
        if adds && self.users.len() + self.acls.edit().len() + self.quotas.len() >= ENTRIES_MAX {
            return Err(invalid_request(format!(
                "the limit for users, ACLs and quotas together is {ENTRIES_MAX}; remove some, or use prefixes"
            )));
        }
        Ok(())
    }

    /// Makes a valid change, whoever asks for it, as part of a batch.
    pub(super) fn apply_unchecked(&mut self, change: &Change) -> Result<(), RequestError> {
        change.validate()?;
        match change {
            Change::AddUser { name, is_admin } => {
                if self.users.contains_key(&**name) {
                    return Err(invalid_request(format!(
                        "user {} already exists; `mini-broker users password` sets a new password",
                        quoted(name.as_bytes())
                    )));
                }
                self.last_serial += 1;
                let user = User {
                    is_admin: *is_admin,
                    credentials: BTreeMap::new(),
                    serial: self.last_serial,
                };
                self.users.insert(name.as_str().into(), user);
            }
            Change::RemoveUser(name) => {
                self.remove_user(name)?;
                self.acls.remove_user(name);
                let user = Selector::Name(name.as_str().into());
                self.quotas.retain(|key, _| key.user != user);
            }
            Change::SetCredential(name, credential) => {
                self.user_mut(name)?
                    .credentials
                    .insert(credential.mechanism, credential.clone());
            }
            Change::RemoveCredential(name, mechanism) => {
                let credentials = &mut self.user_mut(name)?.credentials;
                if !credentials.contains_key(mechanism) {
                    return Err(RequestError::new(
                        Code::NotFound,
                        format!(
                            "user {} has no {} credential",
                            quoted(name.as_bytes()),
                            mechanism.name()
                        ),
                    ));
                }
                if credentials.len() == 1 {
                    return self.remove_user(name);
                }
                credentials.remove(mechanism);
            }
            Change::AddAcl(acl) => drop(self.acls.edit().insert(acl.clone())),
            Change::RemoveAcl(acl) => drop(self.acls.edit().remove(acl)),
            Change::SetQuota(key, 0) => drop(self.quotas.remove(key)),
            Change::SetQuota(key, rate) => drop(self.quotas.insert(key.clone(), *rate)),
            Change::SwitchOff => {
                *self = Self {
                    last_serial: self.last_serial,
                    ..Self::default()
                }
            }
        }
        Ok(())
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, RequestError> {
        self.users.get_mut(name).ok_or_else(|| {
            // It may be NAME:PASSWORD.
            let name = name
                .split_once(':')
                .map_or_else(|| name.to_owned(), |(name, _)| format!("{name}:***"));
            RequestError::new(
                Code::NotFound,
                format!(
                    "there is no user {}; `mini-broker users list` prints all users",
                    quoted(name.as_bytes())
                ),
            )
        })
    }

    fn remove_user(&mut self, name: &str) -> Result<(), RequestError> {
        if self.user_mut(name)?.is_admin
            && self.users.values().filter(|user| user.is_admin).count() == 1
        {
            return Err(invalid_request(format!(
                "{} is the last admin; add another first, or remove all users with `mini-broker secure --off`",
                quoted(name.as_bytes())
            )));
        }
        self.users.remove(name);
        Ok(())
    }
}

impl Change {
    /// Checks what does not depend on a policy.
    pub(crate) fn validate(&self) -> Result<(), RequestError> {
        match self {
            Self::AddUser { name, .. }
                if name == WILDCARD || name == ANONYMOUS || name.contains(char::is_control) =>
            {
                Err(invalid_request(format!(
                    "'{}' cannot be the name of a user",
                    quoted(name.as_bytes())
                )))
            }
            Self::AddUser { name, .. } => check_length("user name", name.len()),
            Self::SetCredential(_, credential) => {
                if !ITERATIONS.contains(&credential.iterations) {
                    return Err(invalid_request(format!(
                        "the iteration count {} is out of range ({} to {})",
                        credential.iterations,
                        ITERATIONS.start(),
                        ITERATIONS.end()
                    )));
                }
                if [credential.stored_key.len(), credential.server_key.len()]
                    != [credential.mechanism.key_bytes(); 2]
                {
                    return Err(invalid_request(format!(
                        "a key has the wrong length for {}",
                        credential.mechanism.name()
                    )));
                }
                check_length("salt", credential.salt.len())
            }
            Self::AddAcl(acl) => {
                if acl.kind == ResourceType::Cluster && &*acl.name != CLUSTER_NAME {
                    return Err(invalid_request(format!(
                        "the name of the cluster resource is {CLUSTER_NAME}"
                    )));
                }
                check_length("resource name", acl.name.len())?;
                check_length("principal", acl.principal_type.len() + acl.user.len())?;
                check_length("host", acl.host.len())
            }
            Self::SetQuota(key, _) => {
                if key.user == Selector::Absent && key.client == Selector::Absent {
                    return Err(invalid_request("a quota needs a user, a client id or both"));
                }
                for selector in [&key.user, &key.client] {
                    if let Selector::Name(name) = selector {
                        check_length("name in a quota", name.len())?;
                    }
                }
                Ok(())
            }
            Self::RemoveUser(_)
            | Self::RemoveCredential(..)
            | Self::RemoveAcl(_)
            | Self::SwitchOff => Ok(()),
        }
    }
}

fn check_length(what: &str, bytes: usize) -> Result<(), RequestError> {
    if (1..=FIELD_BYTES_MAX).contains(&bytes) {
        return Ok(());
    }
    Err(invalid_request(format!(
        "the {what} has {}; it needs 1 to {FIELD_BYTES_MAX}",
        counted(bytes, "byte")
    )))
}
