//! Creates the CA of a data directory and issues the broker's certificate.

use std::collections::HashSet;
use std::net::IpAddr;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use rustls::pki_types::ServerName;
use time::{Duration, OffsetDateTime};

use crate::cli::Failure;
use crate::net::tls::certificate::Certificate;
use crate::net::tls::identity::{SERVER_CHAIN, SERVER_KEY};
use crate::sys;
use crate::tls::{Pem, covers};

use super::folder::{Folder, PUBLIC, SECRET};

pub(super) const CA_CERTIFICATE: &str = "ca.pem";
const CA_KEY: &str = "ca.key";

const LIFETIME: Duration = Duration::days(3653);

/// Certificates are backdated for clients whose clock is slow.
const CLOCK_SKEW: Duration = Duration::DAY;

/// A name or IP address as a certificate has it; for clap.
pub(super) fn host(text: &str) -> Result<String, String> {
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err("give the name or address that clients connect to".to_owned());
        }
        return Ok(address.to_string());
    }
    match ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)) {
        Ok(_) => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
        Err(_) => Err(
            "expected a DNS name or an IP address without a port, as in broker.example.com"
                .to_owned(),
        ),
    }
}

/// Creates or renews the broker's certificate, and returns a line that says what was done.
///
/// A renewal keeps the keys. It replaces one file, so a running broker never sees a mismatched pair.
pub(super) fn issue(folder: &Folder, hosts: &[String]) -> Result<String, Failure> {
    let chain = folder.path.join(SERVER_CHAIN);
    let earlier = read(folder, SERVER_CHAIN)?.map(|pem| Certificate::first_of(&pem));
    if let Some(earlier) = &earlier
        && read(folder, CA_KEY)?.is_none()
    {
        let names = &earlier
            .as_ref()
            .map_err(|error| Failure::Failed(error.clone()))?
            .names;
        return match hosts.iter().find(|host| !covers(names, host)) {
            Some(host) => Err(Failure::Failed(format!(
                "{} does not cover {host} and cannot be renewed without {CA_KEY}; replace it, or remove the folder to get a new CA",
                chain.display()
            ))),
            None => Ok(format!(
                "Kept {}: there is no {CA_KEY} to renew it with.",
                chain.display()
            )),
        };
    }
    let mut names = hosts.to_vec();
    names.extend(
        earlier
            .into_iter()
            .flatten()
            .flat_map(|earlier| earlier.names),
    );
    names.extend(machine_names());
    let mut seen = HashSet::new();
    names.retain(|name| seen.insert(name.clone()));

    let issuer = authority(folder)?;
    let mut params = params("broker", &names)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = params
        .signed_by(&key(folder, SERVER_KEY)?, &issuer)
        .map_err(failed)?;
    folder.write(SERVER_CHAIN, &certificate.pem(), PUBLIC)?;
    Ok(format!(
        "Wrote {} for {}.",
        chain.display(),
        names.join(", ")
    ))
}

/// The folder's CA, created if it has none.
fn authority(folder: &Folder) -> Result<Issuer<'static, KeyPair>, Failure> {
    if let Some(certificate) = read(folder, CA_CERTIFICATE)? {
        let pem = Pem::read(&folder.path.join(CA_KEY)).map_err(Failure::Failed)?;
        certificate.with_key(&pem).map_err(Failure::Failed)?;
        return Issuer::from_ca_cert_pem(&certificate.text, key(folder, CA_KEY)?).map_err(failed);
    }
    let key = key(folder, CA_KEY)?;
    let mut params = params("CA", &[])?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    folder.write(
        CA_CERTIFICATE,
        &params.self_signed(&key).map_err(failed)?.pem(),
        PUBLIC,
    )?;
    Ok(Issuer::new(params, key))
}

fn params(role: &str, names: &[String]) -> Result<CertificateParams, Failure> {
    let mut params = CertificateParams::new(names).map_err(failed)?;
    let serial = getrandom::u64().map_err(failed)?;
    params.serial_number = Some(serial.into());
    // Unique, so that a client can trust the CAs of several brokers; with spaces, so that it is no user's name.
    params.distinguished_name.push(
        DnType::CommonName,
        format!("mini-broker {role} {serial:016x}"),
    );
    params.not_before = OffsetDateTime::now_utc() - CLOCK_SKEW;
    params.not_after = params.not_before + LIFETIME;
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// The key in a file, created if it is missing.
fn key(folder: &Folder, name: &str) -> Result<KeyPair, Failure> {
    if let Some(pem) = read(folder, name)? {
        return KeyPair::from_pem(&pem.text).map_err(|_| Failure::Failed(format!(
            "{} has no PKCS #8 key; convert it with `openssl pkey`, or remove it to get a new one", pem.origin
        )));
    }
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    folder.write(name, &key.serialize_pem(), SECRET)?;
    Ok(key)
}

fn read(folder: &Folder, name: &str) -> Result<Option<Pem>, Failure> {
    Pem::read_if_present(&folder.path.join(name)).map_err(Failure::Failed)
}

/// `localhost` comes first: without `--host`, client files use it, and the broker listens there by default.
fn machine_names() -> Vec<String> {
    let mut names = ["localhost", "127.0.0.1", "::1"]
        .map(str::to_owned)
        .to_vec();
    names.extend(host(&sys::host_name()));
    let addresses = sys::interface_addresses().unwrap_or_default();
    let is_routable =
        |address: &&IpAddr| !matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
    names.extend(addresses.iter().filter(is_routable).map(IpAddr::to_string));
    names
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::Failed(format!("cannot create a certificate: {error}"))
}
