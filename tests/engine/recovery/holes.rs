//! Sectors that a power cut left unwritten, between entries that reached the disk.

use super::*;

const FIRST: &str = "00000000000000000000.log";

fn config(layout: Layout) -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        segment_index_bytes: 4096,
        record_version: layout,
        ..small_config()
    }
}

/// A killed log of 20 records of about 1,000 bytes, and the position of each. With `is_sealed`, a second segment has record 20.
fn filled(layout: Layout, recovery_point: &str, is_sealed: bool) -> (Faulty, Vec<u64>) {
    let fs = FaultFs::new(MemFs::new());
    let mut world = World::start(&fs, FsyncPolicy::Always, config(layout), NOW).unwrap();
    let mut positions = Vec::new();
    for _ in 0..20 {
        positions.push(world.log.bytes());
        world.put(&[Rec::new(NOW, &[b'v'; 950])], NOW);
    }
    if is_sealed {
        world.log.set_config(config(Layout::V1));
        world.put(&[record(20)], NOW);
    }
    drop(world);
    let fs = kill(&fs);
    let path = Path::new("/data/recovery-point");
    fs.remove_file(path).unwrap();
    if recovery_point != "missing" {
        put_file(&fs, path, recovery_point.as_bytes());
    }
    (fs, positions)
}

/// Overwrites the bytes from `position` to the end of its sector with zeros.
fn zero_sector(fs: &Faulty, position: u64) {
    let len = usize::try_from(512 - position % 512).unwrap();
    patch(fs, FIRST, position, &vec![0; len]);
}

/// The readable offsets after a start, and whether there is damage.
fn recovered(fs: &Faulty, layout: Layout) -> (Vec<i64>, bool) {
    let mut world = World::start(fs, FsyncPolicy::Never, config(layout), NOW).unwrap();
    let offsets = read_all(&mut world.log).0.into_iter();
    let offsets = offsets.map(|(offset, _)| offset).collect();
    (offsets, world.log.is_damaged())
}

#[test]
fn an_unwritten_sector_above_the_recovery_point_ends_its_segment() {
    for layout in [Layout::V2, Layout::V3] {
        for (point, is_sealed, is_inside) in [
            ("t 0 5\n", false, false),
            ("t 0 2\n", false, true),
            ("", false, true),
            ("t 0 5\n", true, false),
            ("t 0 2\n", true, true),
        ] {
            let case = format!("{layout:?} {point:?} {is_sealed} {is_inside}");
            let (mut fs, positions) = filled(layout, point, is_sealed);
            let (start, inside) = (positions[5], positions[5].next_multiple_of(512));
            zero_sector(&fs, if is_inside { inside } else { start });
            let cut = content(&fs, FIRST).split_off(usize::try_from(start).unwrap());
            let expected: Vec<_> = (0..5).chain(is_sealed.then_some(20)).collect();
            for _ in 0..2 {
                assert_eq!(recovered(&fs, layout), (expected.clone(), false), "{case}");
                assert_eq!(findings(&fs), [""; 0], "{case}");
                fs = kill(&fs);
            }
            assert_eq!(content(&fs, "00000000000000000000.torn"), cut, "{case}");
        }
    }
}

#[test]
fn zeros_that_may_have_been_synced_stay_as_damage() {
    for point in ["t 0 6\n", "missing", "t 0", "t 0 99999999999\n"] {
        let (fs, positions) = filled(Layout::V2, point, false);
        zero_sector(&fs, positions[5]);
        let expected = (0..20).filter(|offset| *offset != 5).collect();
        assert_eq!(recovered(&fs, Layout::V2), (expected, true), "{point:?}");
    }
}
