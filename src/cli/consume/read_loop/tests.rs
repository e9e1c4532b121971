#![expect(clippy::unwrap_used, reason = "a test may panic")]

use super::has_read_loop;

#[test]
fn a_read_loop_is_recognized_with_any_assignments() {
    for script in [
        "while read file; do :; done",
        "\n  while\tread -r a b\ndo :; done",
        "while read; do :; done",
        "while IFS= read -r line; do :; done",
        "while IFS=, LC_ALL=C read a b; do :; done",
        "while IFS=' ;' read a b; do :; done",
        r"while IFS=\  read a b; do :; done",
        r"while IFS='\' read a b; do :; done",
        r"while IFS=$'\t' read a b; do :; done",
        r"while IFS=$(printf '\t') read a b; do :; done",
        r#"while IFS="$(printf '\t')" read a b; do :; done"#,
        "while IFS=, \\\n  read a b; do :; done",
    ] {
        assert!(has_read_loop(script.as_bytes()), "{script}");
    }
}

#[test]
fn a_loop_over_stdin_is_found_anywhere_in_the_command() {
    for script in [
        "set -e; cd /tmp && while read x; do :; done",
        "# it's a worker\nwhile read x; do :; done",
        "true || while read x; do ssh host </dev/null; done | sort >out 2>&1",
        "main() {\n while read x; do :; done\n}\nmain",
        "function main {\n while read x; do :; done\n}\nmain",
        "if true; then (while read x; do case $x in a) :;; esac; done); fi",
        "all=$(while read x; do echo ${#x} ${x##*/}; done)",
        "cat <<-'END'\n it's\n\tEND\nn=$((1 << 2)); while read x; do :; done",
        "while read x; do :; done <list; while read x; do :; done 3<list",
        r#"while read x; do :; done < "${1:-/dev/stdin}""#,
        "while read x; do :; done </dev/fd/0",
        "while read x; do :; done </proc/self/fd/0",
        r#"IN=${1:-/dev/stdin}; while read x; do :; done <"$IN""#,
        "exec 2> >(tee $(date).log); while read x; do :; done",
        "cat | while read -u 0 x; do :; done",
        "timeout 5 bash -o pipefail -ec 'while read x; do :; done'",
        "docker exec -i app sh -c 'while read x; do :; done'",
        "ssh -p 22 host 'while read x; do :; done'",
        "sudo su app -c 'while read x; do :; done'",
        "main() { each <list; each; }; each() { while read x; do :; done; }; main",
        r#"each() { while read x; do :; done; }; "$1""#,
    ] {
        assert!(has_read_loop(script.as_bytes()), "{script}");
    }
}

#[test]
fn a_loop_over_other_input_does_not_count() {
    for script in [
        "sha256sum | while read sum _; do :; done",
        "ls |\n  while read x; do :; done",
        "cat list | { :; while read x; do :; done; }",
        "while read x; do while read y; do :; done; done <list",
        "while read x; do :; done >out < <(ls)",
        r#"while read x; do :; done <<<"$list""#,
        "while read x; do :; done <<END\na\nEND",
        r#"IN=/dev/stdin; while read x; do :; done <"$LIST""#,
        "exec 2> >(while read x; do echo $(date) $x >&2; done); cat >image",
        "while read x <&3; do :; done",
        "while read -ru 3 x; do :; done",
        "while read -u3 x; do :; done",
        "ls | sh -c 'while read x; do :; done'",
        "ssh host 'ls | while read x; do :; done'",
        "load()\n{\n while read x; do :; done\n}\nload <config; cat >image",
        "function each() { while read x; do :; done; }; ls | each",
        "all=(); { while read x; do :; done; } <list",
    ] {
        assert!(!has_read_loop(script.as_bytes()), "{script}");
    }
}

#[test]
fn other_scripts_are_no_read_loops() {
    for script in [
        "",
        "while",
        "while IFS='",
        "done } ) $(( ${ <<",
        "while readlink x; do :; done",
        "while IFS=' read ' next; do :; done",
        "whiler read",
        "echo while read",
        "echo 'while read x; do :; done'",
        "true # ; while read x; do :; done",
        "cat <<END\nwhile read x; do :; done\nEND",
        "sha256sum",
    ] {
        assert!(!has_read_loop(script.as_bytes()), "{script}");
    }
}

#[test]
fn a_loop_is_found_in_the_shell_script_that_the_command_runs() {
    let directory = tempfile::tempdir().unwrap();
    let body = "while read x; do :; done\n";
    for (name, text) in [
        ("worker", format!("#!/usr/bin/env bash\n{body}")),
        ("plain", body.to_owned()),
        ("python", format!("#!/usr/bin/python3\n{body}")),
        ("binary", format!("\0\n{body}")),
        ("wrapper", "#!/bin/sh\nexec ./worker\n".to_owned()),
        ("endless", "./endless; ./endless".to_owned()),
    ] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    for (command, expected) in [
        ("./worker", true),
        ("./plain --since $(date) >log", true),
        ("A=1 timeout -s INT 5 './worker'", true),
        ("/bin/bash -e worker", true),
        (". ./plain", true),
        ("./wrapper", true),
        ("./python", false),
        ("./binary", false),
        ("./endless", false),
        ("./missing", false),
        ("./worker <list", false),
        ("gunzip | ./worker", false),
        ("cmp - ./worker", false),
    ] {
        let script = format!("cd '{}' && {command}", directory.path().display());
        assert_eq!(has_read_loop(script.as_bytes()), expected, "{command}");
    }
}
