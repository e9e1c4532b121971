//! The core stays as easy to read as it is: its largest type does not grow, and the manual's links
//! into the code lead to what they name.

use std::fs;

use super::{assert_none, functions, pages, root, sources};

/// Give new state an owner with methods of its own, instead of raising this number.
const LOG_METHODS_MAX: usize = 245;

#[test]
fn the_log_gains_no_methods() {
    let mut methods = 0;
    for source in sources("src/storage", ".rs") {
        let mut is_in_log = false;
        let in_log = source.code().filter(|(_, line)| {
            is_in_log = *line == "impl<F: Fs> Log<F> {" || is_in_log && *line != "}";
            is_in_log
        });
        let lines: Vec<usize> = in_log.map(|(number, _)| number).collect();
        let functions = functions(&source);
        let is_method = |(_, line, _): &&(String, usize, usize)| lines.contains(line);
        methods += functions.iter().filter(is_method).count();
    }
    assert_eq!(
        methods, LOG_METHODS_MAX,
        "if Log has fewer methods now, lower the limit"
    );
}

/// Checks each link whose text is in code style and whose target is a Rust file.
#[test]
fn a_link_to_the_code_names_an_item_of_its_file() {
    let mut found = Vec::new();
    for page in pages() {
        let path = root().join(&page.path);
        for link in page.text.split("[`").skip(1) {
            let Some((name, rest)) = link.split_once("`](") else {
                continue;
            };
            let target = rest.split(')').next().unwrap();
            if target.rsplit('.').next() != Some("rs") || name.contains(['`', '.', '/']) {
                continue;
            }
            let code = fs::read_to_string(path.with_file_name(target)).unwrap_or_default();
            let words: Vec<&str> = code
                .split(|c: char| !c.is_alphanumeric() && c != '_')
                .collect();
            let item = name.rsplit("::").next().unwrap();
            let is_defined = words.windows(2).any(|pair| {
                matches!(pair, ["fn" | "struct" | "enum" | "trait", defined] if *defined == item)
            });
            if !is_defined {
                found.push(format!("{}: {target} has no {name}", page.path));
            }
        }
    }
    assert_none("links to the code", &found);
}
