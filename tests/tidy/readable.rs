//! The core stays as easy to read as it is: its largest type does not grow, the manual's links
//! into the code lead to what they name, and the pages about the code name only what exists.

use std::fs;

use super::{Source, assert_none, functions, pages, root, sources};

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
            let code = Source {
                path: target.into(),
                text: fs::read_to_string(path.with_file_name(target)).unwrap_or_default(),
            };
            if !defines(&code, name) {
                found.push(format!("{}: {target} has no {name}", page.path));
            }
        }
    }
    assert_none("links to the code", &found);
}

const KEYWORDS: [&str; 7] = ["fn", "struct", "enum", "trait", "type", "const", "mod"];

fn words(text: &str) -> Vec<&str> {
    let words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty()).collect()
}

/// Whether a file defines the item of a path such as `Log::roll`, and mentions its type.
fn defines(source: &Source, path: &str) -> bool {
    let mut parts = path.rsplit("::");
    let item = parts.next().unwrap();
    let owner = parts.next().filter(|it| it.starts_with(char::is_uppercase));
    let is_definition = |line: &str| {
        let has_keyword = words(line).windows(2).any(
            |pair| matches!(pair, [keyword, name] if *name == item && KEYWORDS.contains(keyword)),
        );
        let is_field = line.contains("pub") && line.contains(&format!(" {item}: "));
        let rest = line.trim_start().strip_prefix(item);
        let is_variant = item.starts_with(char::is_uppercase)
            && rest.is_some_and(|rest| rest.starts_with([',', '(']) || rest.starts_with(" {"));
        has_keyword || is_field || is_variant
    };
    source.text.contains(item)
        && owner.is_none_or(|owner| source.text.contains(owner))
        && source
            .code()
            .any(|(_, line)| line.contains(item) && is_definition(line))
}

/// Whether a name can only be Rust's: `Log`, `begin_turn` or `Log::roll`, but not `PUT` or `serve`.
fn is_item(name: &str) -> bool {
    let is_type = name.starts_with(char::is_uppercase) && name.contains(char::is_lowercase);
    name.starts_with(char::is_alphabetic)
        && words(name).join("::") == name
        && (is_type || name.contains(['_', ':']))
}

/// Whether a name is a file or folder of the repository, or the end of a path in `src`.
fn is_path(name: &str, code: &[Source]) -> bool {
    let (file, folder) = (format!("/{name}"), format!("/{name}/"));
    root().join(name).exists()
        || code.iter().any(|source| {
            let module = source.path.trim_end_matches(".rs");
            source.path.ends_with(&file) || module.ends_with(&file) || module.contains(&folder)
        })
}

/// Checks what these pages put in code style, outside their fenced blocks.
#[test]
fn the_architecture_and_the_tour_name_only_code_that_exists() {
    let code = sources("src", ".rs");
    let mut found = Vec::new();
    for page in ["docs/internals/architecture.md", "docs/guides/tour.md"] {
        let text = fs::read_to_string(root().join(page)).unwrap();
        let prose: String = text.split("```").step_by(2).collect();
        let mut checked = 0;
        for name in prose.split('`').skip(1).step_by(2) {
            let exists = if is_item(name) {
                code.iter()
                    .any(|source| !source.is_test() && defines(source, name))
            } else if name.contains('/') || name.rsplit('.').next() == Some("rs") {
                is_path(name, &code)
            } else {
                continue;
            };
            checked += 1;
            if !exists {
                found.push(format!("{page}: {name}"));
            }
        }
        assert!(checked >= 10, "{page}: only {checked} names were checked");
    }
    assert_none("names that the code lacks", &found);
}
