//! The damage that a point's header names. Its kind shows only in these phrases, so they are part
//! of the format.

use std::io;

use super::point::Header;
use crate::backup::restore::Restore;

pub(crate) const LACKS_RECORDS: &str = "lacks records from offset";
pub(crate) const WAS_REMOVED: &str = "was removed, but not by the broker";
/// The stored files may be intact all the same.
pub(crate) const IS_OFFLINE: &str = "is offline";

/// Names files that had vanished before the cut. The remaining ones may not show that.
pub(crate) fn loss(header: &Header) -> Option<&str> {
    let damage = header.damage.as_deref();
    damage.filter(|text| text.contains(LACKS_RECORDS) || text.contains(WAS_REMOVED))
}

pub(crate) fn is_intact(header: &Header) -> bool {
    let damage = header.damage.as_deref();
    damage.is_none_or(|text| text.ends_with(IS_OFFLINE))
}

/// Fails if the point has a [`loss`], unless the restore accepts that.
pub(crate) fn accept_loss(header: &Header, target: &Restore<'_>) -> io::Result<()> {
    let Some(loss) = loss(header) else {
        return Ok(());
    };
    let text = format!("the point was stored with damage: {}", loss.escape_debug());
    if !target.allow_damage {
        let text = format!("{text}; --allow-damage restores the other records");
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    (target.console.warn)(&text);
    Ok(())
}
