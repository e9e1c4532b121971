//! Keys for S3: from variables, or temporary ones of a role.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use rusty_s3::Credentials;
use time::OffsetDateTime;
use url::{Url, form_urlencoded};

use super::http::{Access, Client, Peer, Response, Variables, origin, parse_time};
use crate::backup::files::at;

/// Temporary keys are renewed this long before they expire.
const RENEWAL_SECONDS: i64 = 240;

const ECS_HOST: &str = "169.254.170.2";
const CONTAINER_HOSTS: [&str; 3] = [ECS_HOST, "169.254.170.23", "[fd00:ec2::23]"];
const INSTANCE_METADATA: &str = "http://169.254.169.254";

pub(super) enum Provider {
    Fixed(Credentials),
    Role(Box<Role>),
}

impl Provider {
    /// Chooses the first source that is configured. Sends no request.
    pub(super) fn new(variables: &Variables, access: Access) -> io::Result<Self> {
        let key = variables.get("AWS_ACCESS_KEY_ID");
        match (key, variables.get("AWS_SECRET_ACCESS_KEY")) {
            (Some(key), Some(secret)) => {
                Ok(Self::Fixed(match variables.get("AWS_SESSION_TOKEN") {
                    Some(token) => Credentials::new_with_token(key, secret, token),
                    None => Credentials::new(key, secret),
                }))
            }
            (None, None) => Ok(Self::Role(Box::new(Role::new(variables, access)?))),
            _ => Err(io::Error::other(
                "only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both",
            )),
        }
    }

    pub(super) fn credentials(&self) -> io::Result<Credentials> {
        match self {
            Self::Fixed(credentials) => Ok(credentials.clone()),
            Self::Role(role) => role.credentials(),
        }
    }

    /// Discards keys that the store has refused. Returns whether there can be others.
    pub(super) fn discard(&self) -> bool {
        let Self::Role(role) = self else {
            return false;
        };
        *role.session.lock().unwrap_or_else(PoisonError::into_inner) = None;
        true
    }
}

pub(super) struct Role {
    kind: Kind,
    url: Url,
    client: Client,
    session: Mutex<Option<Session>>,
}

/// Token files are read for each request, because the platform rotates them.
enum Kind {
    WebIdentity {
        arn: String,
        session_name: String,
        token_file: PathBuf,
    },
    Container {
        token: Option<String>,
        token_file: Option<PathBuf>,
    },
    Instance,
}

struct Session {
    credentials: Credentials,
    expires_at: i64,
}

impl Role {
    fn new(variables: &Variables, access: Access) -> io::Result<Self> {
        let parse = |text: &str| Url::parse(text).map_err(io::Error::other);
        let container = match variables.get("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            Some(path) => Some(parse(&format!(
                "http://{ECS_HOST}/{}",
                path.trim_start_matches('/')
            ))?),
            None => variables.url(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"])?,
        };
        let (kind, url, peer) = if let Some(file) = variables.get("AWS_WEB_IDENTITY_TOKEN_FILE") {
            let arn = variables.get("AWS_ROLE_ARN").ok_or_else(|| {
                io::Error::other("AWS_WEB_IDENTITY_TOKEN_FILE is set, so set AWS_ROLE_ARN too")
            })?;
            let kind = Kind::WebIdentity {
                arn: arn.to_owned(),
                session_name: variables
                    .get("AWS_ROLE_SESSION_NAME")
                    .unwrap_or("mini-broker")
                    .to_owned(),
                token_file: file.into(),
            };
            let url = variables.url(&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"])?;
            let url = url.map_or_else(|| variables.amazon_url("sts"), Ok)?;
            (kind, url, Peer::Remote(access))
        } else if let Some(url) = container {
            let kind = Kind::Container {
                token: variables
                    .get("AWS_CONTAINER_AUTHORIZATION_TOKEN")
                    .map(str::to_owned),
                token_file: variables
                    .get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
                    .map(PathBuf::from),
            };
            let peer = match url.host_str() {
                Some(host) if CONTAINER_HOSTS.contains(&host) => Peer::Platform,
                _ => Peer::Remote(access),
            };
            (kind, url, peer)
        } else if access.instance_role {
            let url = variables.url(&["AWS_EC2_METADATA_SERVICE_ENDPOINT"])?;
            let url = url.map_or_else(|| parse(INSTANCE_METADATA), Ok)?;
            (Kind::Instance, url, Peer::Platform)
        } else {
            return Err(io::Error::other(
                "there are no credentials for S3; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, choose a profile of ~/.aws/credentials with AWS_PROFILE, or give --instance-role on EC2",
            ));
        };
        Ok(Self {
            client: Client::new(&url, variables, peer)?,
            kind,
            url,
            session: Mutex::default(),
        })
    }

    fn credentials(&self) -> io::Result<Credentials> {
        let mut session = self.session.lock().unwrap_or_else(PoisonError::into_inner);
        let now = OffsetDateTime::now_utc().unix_timestamp();
        let valid_at = |time| {
            let valid = session.as_ref().filter(|session| time < session.expires_at);
            valid.map(|session| session.credentials.clone())
        };
        if let Some(credentials) = valid_at(now + RENEWAL_SECONDS) {
            return Ok(credentials);
        }
        match self.fetch() {
            Ok(renewed) => Ok(session.insert(renewed).credentials.clone()),
            Err(error) => valid_at(now).ok_or_else(|| {
                io::Error::other(format!("cannot get the role's credentials: {error}"))
            }),
        }
    }

    fn fetch(&self) -> io::Result<Session> {
        let response = match &self.kind {
            Kind::WebIdentity {
                arn,
                session_name,
                token_file,
            } => {
                let form = form_urlencoded::Serializer::new(String::new())
                    .append_pair("Action", "AssumeRoleWithWebIdentity")
                    .append_pair("Version", "2011-06-15")
                    .append_pair("RoleArn", arn)
                    .append_pair("RoleSessionName", session_name)
                    .append_pair("WebIdentityToken", &read_token(token_file)?)
                    .finish();
                let header = ("content-type", "application/x-www-form-urlencoded");
                self.send("POST", "", &[header], Some(form.as_bytes()))?
            }
            Kind::Container { token, token_file } => {
                let from_file = token_file.as_deref().map(read_token).transpose()?;
                let token = from_file.as_deref().or(token.as_deref());
                let header = token.map(|token| ("authorization", token));
                self.send("GET", "", header.as_slice(), None)?
            }
            Kind::Instance => self.fetch_from_instance()?,
        };
        parse_session(&response).ok_or_else(|| {
            io::Error::other(format!("the response of {} has no keys", origin(&self.url)))
        })
    }

    /// Uses version 2 of the metadata service.
    fn fetch_from_instance(&self) -> io::Result<Response> {
        const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
        let text = |response: Response| String::from_utf8_lossy(&response.body).trim().to_owned();
        let lifetime = ("x-aws-ec2-metadata-token-ttl-seconds", "60");
        let token = text(self.send("PUT", "/latest/api/token", &[lifetime], Some(&[]))?);
        let headers = [("x-aws-ec2-metadata-token", token.as_str())];
        let role = text(self.send("GET", ROLES, &headers, None)?);
        self.send("GET", &format!("{ROLES}{role}"), &headers, None)
    }

    fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> io::Result<Response> {
        let url = self.url.join(path).map_err(io::Error::other)?;
        let response = self.client.send(method, &url, headers, body, false)?;
        if response.is_success() {
            return Ok(response);
        }
        let (origin, reason) = (origin(&url), response.reason());
        Err(io::Error::other(format!(
            "{origin} responded with {reason}"
        )))
    }
}

fn read_token(path: &Path) -> io::Result<String> {
    Ok(fs::read_to_string(path)
        .map_err(at(path))?
        .trim()
        .to_owned())
}

/// STS responds in XML, and the other services in JSON.
fn parse_session(response: &Response) -> Option<Session> {
    let json: serde_json::Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let field = |name: &str| match json.get(name) {
        Some(value) => value.as_str(),
        None => response.element(name),
    };
    let token = field("Token").or(field("SessionToken"))?;
    Some(Session {
        credentials: Credentials::new_with_token(
            field("AccessKeyId")?,
            field("SecretAccessKey")?,
            token,
        ),
        expires_at: parse_time(field("Expiration")?)?,
    })
}
