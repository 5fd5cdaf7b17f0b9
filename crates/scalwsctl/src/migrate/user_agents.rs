//! Converts `block-user-agents`, whose entries are keys of an nginx `map`, to unanchored regexes.

/// Longer lists are joined into alternations, to stay within the limits of `blockedUserAgents`.
const SEPARATE_MAX: usize = 64;
/// The maximum length of one entry of `blockedUserAgents`.
const REGEX_BYTES_MAX: usize = 1024;

/// Returns the regexes, or the first entry that nginx would not read as one key.
pub(super) fn regexes(list: &str) -> Result<Vec<String>, &str> {
    let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let regexes = entries.map(|entry| key(entry).map(|key| regex(&key)).ok_or(entry)).collect::<Result<Vec<_>, _>>()?;
    if regexes.len() <= SEPARATE_MAX {
        return Ok(regexes);
    }
    let mut joined: Vec<String> = Vec::new();
    for group in regexes.iter().map(|regex| format!("(?:{regex})")) {
        match joined.last_mut().filter(|last| last.len() + group.len() < REGEX_BYTES_MAX) {
            Some(last) => last.extend(["|", &group]),
            None => joined.push(group),
        }
    }
    Ok(joined)
}

/// Removes the quotes and escapes of an nginx configuration token.
fn key(entry: &str) -> Option<String> {
    let quoted = ['"', '\''].into_iter().find_map(|quote| Some((quote, entry.strip_prefix(quote)?)));
    let text = quoted.map_or(Some(entry), |(quote, rest)| rest.strip_suffix(quote))?;
    let ends_token = |c: char| quoted.map_or(c.is_whitespace() || c == ';', |(quote, _)| c == quote);
    let mut key = String::new();
    let mut characters = text.chars();
    while let Some(c) = characters.next() {
        match c {
            '\\' => match characters.next()? {
                escaped @ ('"' | '\'' | '\\') => key.push(escaped),
                other => key.extend([c, other]),
            },
            _ if ends_token(c) => return None,
            _ => key.push(c),
        }
    }
    Some(key)
}

fn regex(key: &str) -> String {
    if let Some(regex) = key.strip_prefix('~') {
        return regex.strip_prefix('*').map_or_else(|| regex.to_owned(), |regex| format!("(?i){regex}"));
    }
    // A plain key matches the whole value in any case. A leading backslash keeps it from being read as a keyword.
    let characters = key.strip_prefix('\\').unwrap_or(key).chars();
    let escaped = characters.flat_map(|c| r"\.+*?()|[]{}^$".contains(c).then_some('\\').into_iter().chain([c]));
    format!("(?i)^{}$", String::from_iter(escaped))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_map_key_becomes_its_regex() {
        let list = r#"curl/8.0, ~^Bad ,~*bot\d+, "~*Go http", 'a (b)', ~two\ words, "", \default"#;
        let expected = [
            r"(?i)^curl/8\.0$",
            "^Bad",
            r"(?i)bot\d+",
            "(?i)Go http",
            r"(?i)^a \(b\)$",
            r"two\ words",
            "(?i)^$",
            "(?i)^default$",
        ];
        assert_eq!(regexes(list).unwrap(), expected);
        for entry in ["two words", "a;b", r#""open"#, r#""a" 1; "b""#] {
            assert_eq!(regexes(&format!("bot,{entry}")), Err(entry));
        }
    }

    #[test]
    fn a_long_list_is_joined_and_each_entry_keeps_its_own_flags() {
        let entries = (0..600).map(|n| format!("{}bot{n}x", ["~*", "~"][n % 2]));
        let joined = regexes(&Vec::from_iter(entries).join(",")).unwrap();
        let patterns = Vec::from_iter(joined.iter().map(|regex| config::Pattern::anywhere(regex).unwrap()));
        let blocks = |agent: &str| {
            patterns
                .iter()
                .any(|pattern| pattern.is_match(agent.as_bytes(), &config::MatchBudget::default()) == Ok(true))
        };
        assert_eq!(["BOT598X", "a bot599x", "BOT599X", "bot600x"].map(blocks), [true, true, false, false]);
        let mut settings = serde_json::json!({"blockedUserAgents": joined});
        assert_eq!(translate::objects::remove_bad_settings(&mut settings), []);
    }
}
