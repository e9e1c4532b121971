//! Turns points into objects, and back.

use std::io;
use std::sync::{Arc, Mutex};

use serde::Deserialize;

use super::blocks::{BLOCK_BYTES, Sha256, ZSTD_LEVEL, damaged, get, to_usize};
use super::envelope::{POINT_BYTES_MAX, Parts, decompress, seal};
use super::extent::{self, Extent, Source};
use super::format1;
use super::point::{Change, Header, Link, Point};
use crate::backup::continuous::writing::uploader::Uploader;
use crate::backup::objects::ObjectStore;

impl Point {
    fn content(&self) -> io::Result<(Vec<u8>, Sha256)> {
        let mut content = serde_json::to_vec(self)?;
        content.push(b'\n');
        for extent in self.extents() {
            if let Source::Inline(bytes) = &extent.source {
                content.extend_from_slice(extent.part_of(bytes)?);
            }
        }
        seal(content)
    }

    /// The object, and how the next point refers to it.
    pub(crate) fn encode(&self) -> io::Result<(Vec<u8>, Link)> {
        let (content, hash) = self.content()?;
        Ok((
            zstd::bulk::compress(&content, ZSTD_LEVEL)?,
            self.header.link(hash),
        ))
    }

    /// Uploads the point as blocks, and encodes an object that names them.
    pub(crate) fn encode_with_body(&mut self, uploader: &Uploader) -> io::Result<(Vec<u8>, Link)> {
        for part in self.content()?.0.chunks(to_usize(BLOCK_BYTES)) {
            self.body.push(uploader.put(part)?);
        }
        let (header, body) = (self.header.clone(), self.body.clone());
        Self {
            header,
            body,
            ..Self::default()
        }
        .encode()
    }

    /// Downloads and checks a point or checkpoint.
    pub(crate) fn read(store: &dyn ObjectStore, key: &str) -> io::Result<(Self, Link)> {
        let (outer, link) = Self::parse(key, &decompress(key, &get(store, key)?)?)?;
        if outer.body.is_empty() {
            return Ok((outer, link));
        }
        let mut content = Vec::new();
        for block in outer
            .body
            .iter()
            .take(to_usize(POINT_BYTES_MAX / BLOCK_BYTES))
        {
            content.append(&mut block.read(store)?);
        }
        let (inner, _) = Self::parse(key, &content)?;
        Ok((
            Self {
                header: outer.header,
                body: outer.body,
                ..inner
            },
            link,
        ))
    }

    /// As [`Self::read`], but parses no files and downloads no body.
    pub(crate) fn read_header(store: &dyn ObjectStore, key: &str) -> io::Result<(Header, Link)> {
        /// Many threads read headers, and an object may describe a whole directory.
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        #[derive(Deserialize)]
        struct Start {
            header: Header,
        }
        let object = get(store, key)?;
        let _turn = ONE_AT_A_TIME.lock();
        let content = decompress(key, &object)?;
        let parts = Parts::of(key, &content)?;
        let Start { mut header } = serde_json::from_str(parts.json).map_err(|_| damaged(key))?;
        header.is_format_1 = parts.is_format_1;
        let link = header.link(parts.hash);
        Ok((header, link))
    }

    fn parse(key: &str, content: &[u8]) -> io::Result<(Self, Link)> {
        let Parts {
            is_format_1,
            hash,
            json,
            inline,
        } = Parts::of(key, content)?;
        let point = if is_format_1 {
            format1::parse(key, json, inline)
        } else {
            serde_json::from_str(json)
                .ok()
                .and_then(|point: Self| point.with_inline(inline))
        };
        let mut point = point.filter(Self::is_valid).ok_or_else(|| damaged(key))?;
        point.header.is_format_1 = is_format_1;
        let link = point.header.link(hash);
        Ok((point, link))
    }

    fn with_inline(mut self, mut inline: &[u8]) -> Option<Self> {
        for change in &mut self.changed {
            for extent in &mut Arc::make_mut(&mut change.entry).extents {
                if let Source::Inline(bytes) = &mut extent.source {
                    *bytes = inline.split_off(..to_usize(extent.bytes))?.into();
                }
            }
        }
        inline.is_empty().then_some(self)
    }

    fn is_valid(&self) -> bool {
        let is_inside =
            |path: &String| path.split('/').all(|name| !matches!(name, "" | "." | ".."));
        let adds_up = |Change { keep, entry, .. }: &Change| {
            keep.saturating_add(extent::length(&entry.extents)) == entry.length
                && entry.length < u64::MAX
        };
        let paths = self.changed.iter().map(|change| &change.path);
        let header = &self.header;
        paths.chain(&self.removed).all(is_inside)
            && self.changed.iter().all(adds_up)
            && self.extents().all(Extent::is_valid)
            && header
                .previous_with_blocks
                .is_none_or(|earlier| earlier < header.number)
    }
}
