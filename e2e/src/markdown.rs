//! Extracts sections, code blocks and commands from a guide.

use anyhow::{Context, Result};

/// Returns the text below a second-level heading.
pub fn section<'a>(page: &'a str, heading: &str) -> Result<&'a str> {
    let mut sections = page.split("\n## ").filter_map(|section| section.split_once('\n'));
    let (_, text) = sections.find(|(title, _)| *title == heading).with_context(|| format!("no section {heading:?}"))?;
    Ok(text)
}

/// Returns the language and the text of each fenced code block, without the indentation of its fence.
pub fn blocks(page: &str) -> Vec<(&str, String)> {
    let mut blocks = Vec::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let Some((indent, language)) = line.split_once("```") else { continue };
        let body = lines.by_ref().take_while(|line| line.trim() != "```");
        blocks.push((language, body.map(|line| format!("{}\n", line.strip_prefix(indent).unwrap_or(line))).collect()));
    }
    blocks
}

/// Returns each `sh` block, and the lines of each `console` block that begin with a prompt or continue such a line.
pub fn commands(page: &str) -> Vec<String> {
    let mut commands = Vec::new();
    for (language, text) in blocks(page) {
        if language == "sh" {
            commands.push(text);
        } else if language == "console" {
            let joined = text.replace("\\\n", " ");
            commands.extend(joined.lines().filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned));
        }
    }
    commands
}
