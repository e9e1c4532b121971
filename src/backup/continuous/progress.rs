//! Progress bars. They appear only if stderr is a terminal, and disappear when they are dropped.

use indicatif::{ProgressBar, ProgressStyle};

pub(crate) fn bytes(action: &str, total: u64) -> ProgressBar {
    bar(action, "{bytes}/{total_bytes}, {bytes_per_sec}", total)
}

pub(crate) fn count(action: &str, total: u64) -> ProgressBar {
    bar(action, "{pos}/{len}", total)
}

fn bar(action: &str, amount: &str, total: u64) -> ProgressBar {
    let template = format!("{action} {{wide_bar}} {amount}, {{eta}} left");
    let bar = ProgressBar::new(total);
    if let Ok(style) = ProgressStyle::with_template(&template) {
        bar.set_style(style);
    }
    bar
}
