//! Finds the blocks of a page that must run.

/// The languages of blocks that show output, or fragments that cannot run alone.
const ONLY_SHOWN: [&str; 5] = ["text", "rust", "yaml", "json", "sql"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Language {
    Shell,
    /// Commands after `$ `, each followed by its output.
    Console,
    Toml,
    Python,
}

pub struct Block {
    /// The number of the line that opens it.
    pub line: usize,
    pub language: Language,
    pub needs_cluster: bool,
    pub text: String,
}

/// A command of a `console` block, and the output that the page shows for it.
pub struct Exchange {
    pub command: String,
    pub shown: String,
}

impl Block {
    /// Splits a `console` block. A command goes on after a line that ends with a backslash.
    pub fn exchanges(&self) -> Vec<Exchange> {
        let mut exchanges: Vec<Exchange> = Vec::new();
        for line in self.text.split_inclusive('\n') {
            if let Some(command) = line.strip_prefix("$ ") {
                exchanges.push(Exchange {
                    command: command.to_owned(),
                    shown: String::new(),
                });
                continue;
            }
            let last = exchanges.last_mut().expect("`parse` has seen a command");
            if last.command.ends_with("\\\n") {
                last.command.push_str(line);
            } else {
                last.shown.push_str(line);
            }
        }
        exchanges
    }
}

/// Returns the blocks to run. An unknown language or mark is an error, so that a typo cannot
/// exempt a block.
pub fn parse(page: &str) -> Result<Vec<Block>, String> {
    let mut blocks = Vec::new();
    let mut lines = (1..).zip(page.lines());
    while let Some((line, opening)) = lines.next() {
        let Some(info) = opening.trim_start().strip_prefix("```") else {
            continue;
        };
        let text: String = lines
            .by_ref()
            .take_while(|(_, text)| text.trim() != "```")
            .flat_map(|(_, text)| [text, "\n"])
            .collect();

        let (language, mark) = info.trim_end().split_once(' ').unwrap_or((info, ""));
        if ONLY_SHOWN.contains(&language) || mark.starts_with("not-run: ") {
            continue;
        }
        let unknown = format!("line {line}: cannot run `{info}`: see docs/development/testing.md");
        let language = match language {
            "sh" => Language::Shell,
            "console" if text.starts_with("$ ") => Language::Console,
            "toml" => Language::Toml,
            "python" => Language::Python,
            _ => return Err(unknown),
        };
        let needs_cluster = match mark {
            "" => false,
            "cluster" => true,
            _ => return Err(unknown),
        };
        blocks.push(Block {
            line,
            language,
            needs_cluster,
            text,
        });
    }
    Ok(blocks)
}
