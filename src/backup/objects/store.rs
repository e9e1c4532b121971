//! What a backup needs from an object store.

use std::io;

/// No larger object is read.
pub(super) const OBJECT_BYTES_MAX: u64 = 256 << 20;

/// Keys are paths below the backup's prefix. An object appears whole or not at all.
pub(crate) trait ObjectStore: Send + Sync {
    /// Returns when the object is durable. After an error, it may still appear.
    fn put(&self, key: &str, content: &[u8]) -> io::Result<()>;

    /// `None` only if the store confirms that there is no such object. For an archived one, the
    /// error is of the kind `InvalidData`.
    fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>>;

    /// Also succeeds if the object is missing.
    fn delete(&self, key: &str) -> io::Result<()>;

    /// Passes the objects directly in `folder` to `visit`, in any order, and returns its folders.
    /// With `after`, only objects that sort after it count. An incomplete listing is an error.
    fn walk(
        &self,
        folder: &str,
        after: Option<&str>,
        visit: &mut dyn FnMut(Object),
    ) -> io::Result<Vec<String>>;

    /// Everything directly in `folder`.
    fn list(&self, folder: &str) -> io::Result<Listing> {
        let mut objects = Vec::new();
        let folders = self.walk(folder, None, &mut |object| objects.push(object))?;
        Ok(Listing { objects, folders })
    }

    /// The objects in `folder` whose names sort after `name`.
    fn list_after(&self, folder: &str, name: &str) -> io::Result<Vec<Object>> {
        let mut objects = Vec::new();
        self.walk(folder, Some(name), &mut |object| objects.push(object))?;
        Ok(objects)
    }

    /// Makes all later requests retry for minutes instead of seconds, and report that to `warn`.
    fn wait_during_outages(&self, _warn: fn(&str)) {}
}

/// Names are relative to the listed folder.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) objects: Vec<Object>,
    /// Some stores also list empty ones.
    pub(crate) folders: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Object {
    pub(crate) name: String,
    pub(crate) is_empty: bool,
    /// Whether it is in a storage class that cannot be read at once.
    pub(crate) is_archived: bool,
    /// Seconds since 1970, by the store's clock.
    pub(crate) stored_at: i64,
}
