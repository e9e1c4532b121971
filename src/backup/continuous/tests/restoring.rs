//! Restores from damaged stores.

use super::site::{NOW, Site, assert_fails, copy_name, last_time};
use crate::backup::continuous::exact_time;
use crate::backup::continuous::format::point::{self, Point};

#[test]
fn a_missing_or_damaged_object_fails_the_restore_which_names_a_usable_time() {
    let site = Site::new();
    let mut writer = site.back_up();
    let (copy, time, logs) = (copy_name(&writer), last_time(&writer), site.logs());
    site.put("orders", 40_000);
    writer.round(NOW).unwrap();
    writer.round(NOW).unwrap();
    let (second, _) = Point::read(&*site.store, &point::key(&copy, 1)).unwrap();
    let intact = site.store.state().objects.clone();
    let advice = format!("the copy {copy} at {}", exact_time(time));
    for key in [
        point::key(&copy, 1),
        second.blocks().next().unwrap().hash.block_key(),
    ] {
        site.store.state().objects.get_mut(&key).unwrap().0[200] ^= 1;
        assert_fails(site.restore(None, None), &format!("{key} is damaged"));
        assert_fails(site.restore(None, None), &advice);
        site.store.remove_all(&key);
        assert_fails(site.restore(None, None), &advice);
        assert_eq!(site.restore(Some(&copy), Some(time)).unwrap().logs(), logs);
        site.store.state().objects.clone_from(&intact);
    }
    assert_fails(site.restore(None, Some(time - 1)), "begins after");
    let mut later = site.back_up();
    later.round(NOW).unwrap();
    site.store
        .state()
        .objects
        .remove(&point::key(&copy_name(&later), 0));
    assert_fails(site.restore(None, None), &exact_time(last_time(&writer)));
}

#[test]
fn a_point_with_an_outside_path_a_broken_chain_or_a_newer_format_is_refused() {
    let site = Site::new();
    let mut writer = site.back_up();
    writer.round(NOW).unwrap();
    let copy = copy_name(&writer);
    let (mut first, _) = Point::read(&*site.store, &point::key(&copy, 0)).unwrap();
    first.body.clear();
    let replace = |object| {
        site.store
            .state()
            .objects
            .insert(point::key(&copy, 0), (object, 0))
    };
    first.header.bytes += 1;
    replace(first.encode().unwrap().0);
    assert_fails(site.restore(None, None), "does not follow");
    for path in ["../../outside", site.data.join("outside").to_str().unwrap()] {
        path.clone_into(&mut first.changed[0].path);
        replace(first.encode().unwrap().0);
        assert_fails(site.restore(None, None), "/0 is damaged");
    }
    replace(zstd::bulk::compress(b"mini-broker-point 3 x\n", 1).unwrap());
    assert_fails(site.writer(), "use a newer version");
}
