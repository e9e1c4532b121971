//! `mini-broker users`.

use std::io::{self, BufRead, IsTerminal, Read};
use std::path::PathBuf;
use std::process::ExitCode;

use crate::api::quoted;
use crate::auth::Operation::{self, Create, DescribeConfigs, Write};
use crate::auth::Resource::{Cluster, Group, Topic, TransactionalId};
use crate::auth::{Acl, Change, KafkaRights, Permission, Policy, Principal};

use super::acls::check_topic;
use super::failure::{Failure, failed};
use super::online::{Cell, Rows};
use super::secure::client_files::{ClientFiles, endpoint_of};
use super::secure::directory::close_to_others;
use super::security::{Location, new_password, new_user};

const PASSWORD_BYTES_MAX: u16 = 1024;

const EXAMPLES: &str = "\
Examples:
  mini-broker users add admin --admin --data-dir data
  mini-broker users add shop --write 'orders*' --read 'orders*' --out shop --data-dir data
  mini-broker users password shop --password-stdin --connect file:admin/client.conf < password.txt

The first user must be an admin, and makes the broker require logins. Changes apply at once.";

/// Add, list or remove users, or set their passwords.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub(super) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Add a user, and print its generated password
    Add {
        #[command(flatten)]
        account: Account,
        #[command(flatten)]
        grants: Grants,
    },
    /// Replace a user's password, and print the generated one; open connections stay
    Password(Account),
    /// Remove a user and close its connections; its ACLs stay only under Kafka's rights
    Remove {
        /// Name of the user
        name: String,
        #[command(flatten)]
        location: Location,
    },
    /// Print a line for each user: name, and whether it is an admin
    List {
        /// Print JSON, one object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        location: Location,
    },
}

#[derive(Debug, clap::Args)]
struct Account {
    /// Name of the user
    name: String,
    /// Take the password from the first line of stdin instead of generating one
    #[arg(long)]
    password_stdin: bool,
    /// Write client.conf, java.properties and ca.pem for this user to a folder
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    #[command(flatten)]
    location: Location,
}

#[derive(Debug, clap::Args)]
struct Grants {
    /// Allow everything
    #[arg(long)]
    admin: bool,
    /// Allow describing the cluster and all topics, groups and transactions, as status and Prometheus need
    #[arg(long)]
    monitor: bool,
    /// Allow consuming this topic; a final * makes a prefix; repeat for more
    #[arg(long, value_name = "TOPIC")]
    read: Vec<String>,
    /// Allow creating this topic and producing to it; a final * makes a prefix; repeat for more
    #[arg(long, value_name = "TOPIC")]
    write: Vec<String>,
    /// Allow consuming in this group; a final * makes a prefix; repeat for more; default with --read: the user's name
    #[arg(long, value_name = "GROUP")]
    group: Vec<String>,
    /// Allow transactions with this id; a final * makes a prefix; repeat for more
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
}

pub(super) fn run(args: &Args) -> Result<ExitCode, Failure> {
    match &args.action {
        Action::Add { account, grants } => {
            let name = &account.name;
            // HTTP Basic ends the name at a colon. The error omits the name, which may be NAME:PASSWORD.
            if name.contains(':') || name.trim() != name {
                return Err(failed(
                    "the name of a user cannot have a colon or outer spaces; give a password with --password-stdin",
                ));
            }
            for topic in grants.read.iter().chain(&grants.write) {
                check_topic(topic)?;
            }
            account.update(|password| {
                let mut changes = new_user(name, grants.admin, password)?;
                changes.extend(grants.acls(name).into_iter().map(Change::AddAcl));
                Ok(changes)
            })?;
        }
        Action::Password(account) => {
            account.update(|password| {
                Change::password(&account.name, password.as_bytes()).map_err(failed)
            })?;
            super::say(
                "Connections that logged in with the old password stay open. If it has leaked, restart the broker to end them.",
            );
        }
        Action::Remove { name, location } => location
            .open()?
            .apply(&[Change::RemoveUser(name.clone())])?,
        Action::List { json, location } => {
            let mut rows = Rows::new(*json);
            let policy = location.open()?.policy()?;
            for name in policy.users().keys() {
                rows.row(&[
                    ("user", (&**name).into()),
                    ("admin", Cell::Flag(policy.is_admin(name))),
                ]);
            }
            rows.print()?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

impl Account {
    /// Makes the changes for a new password, then hands that password out.
    fn update(
        &self,
        changes: impl FnOnce(&str) -> Result<Vec<Change>, Failure>,
    ) -> Result<(), Failure> {
        let password = if self.password_stdin {
            read_password()?
        } else {
            new_password()?
        };
        let changes = changes(&password)?;
        let mut store = self.location.open()?;
        if let Some(change @ Change::AddUser { .. }) = changes.first() {
            confirm_own_rules(&store.policy().unwrap_or_default(), change, &self.name)?;
        }
        let files = self.client_files()?;
        let warning = store.warning_if_new();
        let data_dir = self.location.data_dir.as_deref();
        let unprotected =
            data_dir.filter(|_| !store.policy().is_ok_and(|policy| policy.has_own_rules()));
        store.apply(&changes)?;
        if let Some(directory) = unprotected {
            close_to_others(directory);
        }
        if !self.password_stdin {
            io::Write::write_all(&mut super::stdio::stdout(), format!("{password}\n").as_bytes()).map_err(|error| failed(format!("the password was set but cannot be printed: {error}; set another with `mini-broker users password`")))?;
        }
        if let Some(files) = files {
            super::say(&files.write(&self.name, &password)?);
        }
        if let Some(warning) = warning {
            super::say(&warning);
        }
        Ok(())
    }

    fn client_files(&self) -> Result<Option<ClientFiles>, Failure> {
        let Some(out) = &self.out else {
            return Ok(None);
        };
        let broker = match &self.location.data_dir {
            Some(dir) => endpoint_of(dir)?,
            None => self.location.connect.endpoint()?,
        };
        ClientFiles::prepare(out, &broker).map(Some)
    }
}

impl Grants {
    fn acls(&self, user: &str) -> Vec<Acl> {
        let allow = |operation, resource| Acl::new(Permission::Allow, user, operation, resource);
        let mut acls = Vec::new();
        for topic in self.write.iter().map(|name| Topic(name.as_bytes())) {
            acls.extend([Write, Create, DescribeConfigs].map(|operation| allow(operation, topic)));
        }
        for topic in self.read.iter().map(|name| Topic(name.as_bytes())) {
            acls.extend(
                [Operation::Read, DescribeConfigs].map(|operation| allow(operation, topic)),
            );
        }
        let (groups, ids) = (self.group.iter(), self.transactional_id.iter());
        acls.extend(groups.map(|group| allow(Operation::Read, Group(group.as_bytes()))));
        acls.extend(ids.map(|id| allow(Write, TransactionalId(id.as_bytes()))));
        if self.monitor {
            let all = [Cluster, Topic(b"*"), Group(b"*"), TransactionalId(b"*")];
            acls.extend(all.map(|resource| allow(Operation::Describe, resource)));
        }
        if self.group.is_empty() && !self.read.is_empty() {
            // A user's name is never a prefix, even with a final `*`.
            acls.push(Acl {
                name: user.into(),
                ..allow(Operation::Read, Group(b""))
            });
        }
        acls
    }
}

/// Adding a user ends Kafka's rights. On a terminal, this names who loses access, and asks.
fn confirm_own_rules(policy: &Policy, change: &Change, added: &str) -> Result<(), Failure> {
    let Some(rights) = policy.settings().rights else {
        return Ok(());
    };
    // A refusal comes before the question, and before the folder of `--out` is created.
    policy
        .clone()
        .apply(change, &Principal::Owner)
        .map_err(|error| failed(error.message))?;
    let loses = |name: &str| rights != KafkaRights::Acls && name != added && !policy.is_admin(name);
    let users = policy.users().keys().filter(|name| loses(name));
    let mut affected: Vec<_> = users.map(|name| quoted(name.as_bytes())).collect();
    if policy.settings().has_open_listener {
        affected.push("clients without a login".to_owned());
    }
    if affected.is_empty() || !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(());
    }
    super::say(&format!(
        "This ends Kafka's rights. These lose all access that no ACL grants them: {}.\n`kafka-configs` adds a user without that effect. Continue? (y/n)",
        affected.join(", ")
    ));
    let mut answer = String::new();
    io::BufReader::new(super::stdio::stdin())
        .read_line(&mut answer)
        .map_err(failed)?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(failed("no user was added")),
    }
}

fn read_password() -> Result<String, Failure> {
    let line = io::BufReader::new(super::stdio::stdin())
        .take(u64::from(PASSWORD_BYTES_MAX) + 2)
        .lines()
        .next()
        .transpose();
    let password = line
        .map_err(|error| failed(format!("cannot read the password from stdin: {error}")))?
        .unwrap_or_default();
    if password.is_empty()
        || password.len() > PASSWORD_BYTES_MAX.into()
        || password.contains(['\0', '\r'])
    {
        return Err(failed(format!(
            "the password on stdin must have 1 to {PASSWORD_BYTES_MAX} bytes, without NUL and CR"
        )));
    }
    Ok(password)
}
