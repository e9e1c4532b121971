//! Random Avro schemas against Apache Avro's Java library. tests/schemas/avro-java runs it.

use std::process::Command;

use fastrand::Rng;

use super::*;

const PAIRS: u64 = 20_000;

/// Two generators with the same `shared` seed make similar schemas.
struct Generator {
    shared: Rng,
    own: Rng,
    defined: Vec<String>,
}

impl Generator {
    fn below(&mut self, count: usize) -> usize {
        let shared = self.shared.u32(..) as usize;
        (if self.own.u8(..25) == 0 {
            self.own.usize(..)
        } else {
            shared
        }) % count
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }

    fn any(&mut self, depth: usize) -> String {
        let extra = self.pick(&[
            "",
            "",
            r#","z":[1.50,1e7,2e-4],"doc":"\u001f\t/","a":{"y":1,"x":null}"#,
        ]);
        match self.below(if depth == 0 { 3 } else { 9 }) {
            0 if !self.defined.is_empty() => {
                let index = self.below(self.defined.len());
                format!("\"{}\"", self.defined[index])
            }
            0..3 => {
                let name = self.pick(&[
                    "null", "boolean", "int", "long", "float", "double", "bytes", "string",
                ]);
                format!(r#"{{"type":"{name}"{extra}}}"#)
            }
            3 => format!(
                r#"{{"items":{},"type":"array"{extra}}}"#,
                self.any(depth - 1)
            ),
            4 => format!(
                r#"{{"type":"map"{extra},"values":{}}}"#,
                self.any(depth - 1)
            ),
            5 => format!("[{}]", self.list(|generator, _| generator.any(depth - 1))),
            _ => self.named(depth, extra),
        }
    }

    fn list(&mut self, item: impl Fn(&mut Self, usize) -> String) -> String {
        (0..self.below(4))
            .map(|index| item(self, index))
            .collect::<Vec<_>>()
            .join(",")
    }

    fn named(&mut self, depth: usize, extra: &str) -> String {
        let name = format!(
            "{}.{}",
            self.pick(&["x", "y"]),
            self.pick(&["A", "B", "C", "D"])
        );
        self.defined.push(name.clone());
        let body = match self.below(5) {
            0 => format!(r#""type":"fixed","size":{}"#, self.below(2)),
            1 => format!(
                r#""type":"enum"{},"symbols":["S"{}]"#,
                self.pick(&["", r#","default":"S""#]),
                self.pick(&["", r#","T""#, r#","U","T""#])
            ),
            _ => format!(
                r#""type":"record","fields":[{}]"#,
                self.list(|generator, index| generator.field(index, depth))
            ),
        };
        let aliases = self.pick(&["", "", r#""A""#, r#""y.B","x.C","D""#]);
        format!(r#"{{"aliases":[{aliases}],"name":"{name}"{extra},{body}}}"#)
    }

    fn field(&mut self, index: usize, depth: usize) -> String {
        let name = self.pick(&["f", "g"]);
        let extra = self.pick(&[
            "",
            "",
            r#","p":1,"aliases":["g0"]"#,
            r#","aliases":["f1","f0"],"order":"ignore","doc":"d""#,
        ]);
        let default = self.pick(&["", "", "", r#","default":null"#, r#","default":1"#]);
        let of = if default.is_empty() {
            self.any(depth - 1)
        } else {
            r#"["null","long"]"#.to_owned()
        };
        format!(r#"{{"name":"{name}{index}"{extra}{default},"type":{of}}}"#)
    }
}

#[test]
#[ignore = "needs Java: tests/schemas/avro-java"]
fn random_pairs_agree_with_the_java_library() {
    let seed = seed();
    let mut random = Rng::with_seed(seed);
    let (mut pairs, mut lines) = (Vec::new(), Vec::new());
    while pairs.len() < usize::try_from(PAIRS).unwrap() {
        let shared = random.fork();
        let texts = [(); 2].map(|()| {
            Generator {
                shared: shared.clone(),
                own: random.fork(),
                defined: Vec::new(),
            }
            .named(4, "")
        });
        if let [Ok(reader), Ok(writer)] = texts
            .each_ref()
            .map(|text| Schema::parse(Language::Avro, text, &[]))
            && texts[0] != texts[1]
        {
            pairs.push((reader, writer));
            lines.extend(texts);
        }
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, lines.join("\n")).unwrap();
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/schemas/Verdicts.java");
    let classes = std::env::var("AVRO_CLASSPATH").unwrap();
    let output = Command::new("java")
        .args(["-cp", &classes, program])
        .arg(file.path())
        .output()
        .unwrap();
    let answers = String::from_utf8(output.stdout).unwrap();
    assert_eq!(
        answers.lines().count(),
        pairs.len(),
        "SEED={seed}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    for ((reader, writer), answer) in pairs.iter().zip(answers.lines()) {
        let is_readable = reader
            .incompatibilities(writer, Direction::Backward, false)
            .is_empty();
        // Java has no verdict if aliases match twice, even in a branch of a union that it would not take.
        let verdict = if answer.starts_with("throws") {
            "throws".to_owned()
        } else {
            is_readable.to_string()
        };
        assert_eq!(
            format!("{verdict} {}", reader.stored()),
            answer,
            "SEED={seed}: after {}",
            writer.stored()
        );
    }
    let [yes, no] = ["true", "false"].map(|verdict| {
        answers
            .lines()
            .filter(|answer| answer.starts_with(verdict))
            .count()
    });
    println!("SEED={seed}: {PAIRS} printings agree; compatible={yes} incompatible={no}");
    assert!(yes.min(no) > pairs.len() / 5, "SEED={seed}");
}
