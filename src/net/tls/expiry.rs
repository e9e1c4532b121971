//! Renews the broker's certificate in time, and warns when it, an issuer in its chain or a client CA expires.

use std::path::Path;
use std::time::Duration;

use crate::api::{Now, counted};

use super::identity::{Expirations, IdentityFiles, Validity};

pub(crate) const DAY_MS: u64 = 86_400_000;

/// How long before the expiry the log and `status` warn, at most.
const WARNING_DAYS: u64 = 60;

/// Earlier than the warning, which therefore means that somebody has to act.
const RENEWAL_DAYS: u64 = 90;

/// How often the files are read without a handshake, which keeps the metrics current.
const CHECK_INTERVAL: Duration = Duration::from_mins(1);
const WARNING_INTERVAL: Duration = Duration::from_hours(24);

/// Issues the certificate in a file again, or says why it cannot.
pub(crate) type Renew = fn(&Path) -> Result<(), String>;

/// How long before its expiry a certificate gets a warning. Tools such as certbot renew earlier, with a third of the lifetime left.
pub(crate) fn warning_lead_ms(lifetime_ms: u64) -> u64 {
    (lifetime_ms / 4).min(WARNING_DAYS * DAY_MS)
}

#[derive(Debug, Default)]
pub(super) struct Expiry {
    pub(super) renew: Option<Renew>,
    /// Those of the last check.
    expirations: Option<Expirations>,
    check_at: Duration,
    warn_at: Duration,
}

impl Expiry {
    pub(super) fn next_deadline(&self, files: &IdentityFiles) -> Option<Duration> {
        if files.expirations() == self.expirations.as_ref() {
            self.expirations.as_ref().map(|_| self.check_at)
        } else {
            Some(Duration::ZERO)
        }
    }

    /// Returns the most urgent validity if a check was due; zeros without a certificate.
    #[inline]
    pub(super) fn check(&mut self, files: &mut IdentityFiles, now: Now) -> Option<Validity> {
        if self.next_deadline(files)? > now.mono {
            return None;
        }
        self.check_now(files, now)
    }

    #[cold]
    fn check_now(&mut self, files: &mut IdentityFiles, now: Now) -> Option<Validity> {
        self.check_at = now.mono + CHECK_INTERVAL;
        let days_left = |validity: Validity| {
            let left_ms = validity.expiry_ms.checked_sub(now.wall_ms.unsigned_abs());
            left_ms.map(|ms| ms / DAY_MS)
        };
        let mut obstacle = None;
        files.current();
        if let Some((renew, expirations)) = self.renew.zip(files.expirations())
            && days_left(expirations.own) < Some(RENEWAL_DAYS)
        {
            obstacle = renew(files.chain()).err();
            files.current();
        }
        if self.expirations.as_ref() != files.expirations() {
            (self.expirations, self.warn_at) = (files.expirations().cloned(), now.mono);
        }
        let Some(Expirations { own, issuers }) = &self.expirations else {
            return Some(Validity::default());
        };
        let issuers = issuers
            .iter()
            .map(|(name, validity)| (Some(name), *validity));
        let all = issuers.chain([(None, *own)]);
        let warning_ms = |validity: Validity| {
            validity
                .expiry_ms
                .saturating_sub(warning_lead_ms(validity.lifetime_ms))
        };
        let is_due = self.warn_at <= now.mono;
        for (issuer, validity) in all.clone() {
            if !is_due || now.wall_ms.unsigned_abs() <= warning_ms(validity) {
                continue;
            }
            self.warn_at = now.mono + WARNING_INTERVAL;
            let when = days_left(validity).map_or_else(
                || "has expired".to_owned(),
                |days| format!("expires in {}", counted(days, "day")),
            );
            match issuer {
                Some(issuer) => log::warn!("the CA certificate {issuer} {when}: replace it"),
                None => log::warn!(
                    "the TLS certificate {} {when}: {}",
                    files.chain().display(),
                    obstacle.as_deref().unwrap_or("replace it")
                ),
            }
        }
        // An expired one comes first, because `status` fails for it.
        all.map(|(_, validity)| validity)
            .min_by_key(|validity| (days_left(*validity).is_some(), warning_ms(*validity)))
    }
}
