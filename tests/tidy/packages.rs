//! `cargo install --git <url>` looks for packages in the whole repository, and asks which one is meant if two have programs.

use super::{assert_none, sources};

#[test]
fn the_repository_is_one_package() {
    let directories = [".ci", ".github", "benches", "docs", "src", "tests"].iter();
    let manifests = directories.flat_map(|directory| sources(directory, "/Cargo.toml"));
    let found: Vec<String> = manifests.map(|manifest| manifest.path).collect();
    assert_none("manifests that need another name", &found);
}
