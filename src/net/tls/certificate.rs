//! The fields of an X.509 certificate that rustls does not expose.

use std::net::IpAddr;

use x509_parser::extensions::GeneralName;
use x509_parser::time::ASN1Time;

use crate::tls::Pem;

/// Who a certificate is for, and until when.
#[derive(Debug)]
pub(crate) struct Certificate {
    /// Its DNS names, in lower case, and IP addresses.
    pub(crate) names: Vec<String>,
    /// The subject's common name, if it has exactly one.
    pub(crate) common_name: Option<String>,
    pub(crate) not_after: ASN1Time,
    /// Why clients may reject it.
    pub(crate) defect: Option<&'static str>,
}

impl Certificate {
    /// The first certificate of a file.
    pub(crate) fn first_of(pem: &Pem) -> Result<Self, String> {
        let first = pem.certificates()?.first().and_then(|der| Self::parse(der));
        first.ok_or_else(|| format!("{} has a malformed X.509 certificate", pem.origin))
    }

    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let (_, parsed) = x509_parser::parse_x509_certificate(der).ok()?;
        let alternatives = parsed.subject_alternative_name().ok()?;
        let names: Vec<String> = alternatives
            .iter()
            .flat_map(|names| &names.value.general_names)
            .filter_map(host)
            .collect();
        let mut common_names = parsed.subject().iter_common_name();
        let common_name = common_names
            .next()
            .filter(|_| common_names.next().is_none());
        let defect = if !parsed.validity().is_valid() {
            Some("it has expired or is not valid yet")
        } else if names.is_empty() {
            Some("it has no subjectAltName")
        } else {
            parsed
                .is_ca()
                .then_some("it is marked as a CA; issue it with basicConstraints=CA:FALSE")
        };
        Some(Self {
            names,
            common_name: common_name
                .and_then(|name| name.as_str().ok())
                .map(str::to_owned),
            not_after: parsed.validity().not_after,
            defect,
        })
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}
