//! The smallest input of each failure that a fuzzer has found.

fn check(entry: &str, input: impl AsRef<[u8]>) {
    super::Entry::named(entry).check(input.as_ref());
}

#[test]
fn a_leading_space_survives_a_java_properties_file() {
    check("settings", " ");
}
