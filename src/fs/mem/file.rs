//! Open files and mappings of a [`MemFs`](super::MemFs).

#![forbid(unsafe_code)]

use std::fmt;
use std::io::{self, ErrorKind};
use std::os::fd::BorrowedFd;
use std::rc::Rc;

use super::{MemFile, MemMap};
use crate::fs::fault::LoseDirty;
use crate::fs::{File, Map, ReadAt};
use crate::work;

impl MemFile {
    fn check_writable(&self) -> io::Result<()> {
        if self.is_writable {
            Ok(())
        } else {
            Err(ErrorKind::PermissionDenied.into())
        }
    }
}

impl ReadAt for MemFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        work::charge(work::CALL + buf.len());
        let n = self.file.borrow().read(buf, position);
        self.state.bytes_read.update(|bytes| bytes + n as u64);
        Ok(n)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn is_resident(&self, _position: u64, _len: u64) -> io::Result<bool> {
        let cold = self.state.cold_answers.get();
        self.state.cold_answers.set(cold.saturating_sub(1));
        Ok(cold == 0)
    }
}

impl File for MemFile {
    type Map = MemMap;

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.borrow().len())
    }

    fn data_end(&self) -> io::Result<u64> {
        Ok(self.file.borrow().data_end())
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<usize> {
        work::charge(work::CALL);
        self.check_writable()?;
        let room = self.state.room();
        let mut file = self.file.borrow_mut();
        file.modified_ms = self.state.now_ms.get();
        match file.write(bytes, position, room) {
            0 if !bytes.is_empty() => Err(ErrorKind::StorageFull.into()),
            n => Ok(n),
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        self.file.borrow_mut().set_len(len);
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.check_writable()?;
        let room = self.state.room();
        let is_done = self.file.borrow_mut().allocate(len, room);
        if is_done {
            Ok(())
        } else {
            Err(ErrorKind::StorageFull.into())
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        work::charge(work::SYNC);
        self.state.count_sync();
        self.file.borrow_mut().sync();
        Ok(())
    }

    fn start_writeback(&self, _position: u64, _len: u64) {}

    fn drop_cache(&self) {
        self.file.borrow_mut().drop_cache();
    }

    fn map(&self, len: u64) -> io::Result<MemMap> {
        let mut file = self.file.borrow_mut();
        if len == 0 || len > file.len() {
            return Err(ErrorKind::InvalidInput.into());
        }
        file.add_map(len);
        let len = usize::try_from(len).map_err(|_| ErrorKind::InvalidInput)?;
        Ok(MemMap {
            file: Rc::clone(&self.file),
            len,
        })
    }
}

impl LoseDirty for MemFile {
    fn lose_dirty(&self) {
        self.file.borrow_mut().lose_dirty();
    }
}

impl Map for MemMap {
    fn len(&self) -> usize {
        self.len
    }

    fn row<const N: usize>(&self, position: usize) -> Option<[u8; N]> {
        position.checked_add(N).filter(|&end| end <= self.len)?;
        let mut row = [0; N];
        self.file.borrow().read(&mut row, position as u64);
        Some(row)
    }
}

impl Drop for MemMap {
    fn drop(&mut self) {
        self.file.borrow_mut().remove_map(self.len as u64);
    }
}

impl fmt::Debug for MemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemFile")
            .field("len", &self.file.borrow().len())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for MemMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemMap")
            .field("len", &self.len)
            .finish_non_exhaustive()
    }
}
