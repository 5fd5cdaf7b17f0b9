//! Lists the ways in which backends may interpret an ambiguous path.

/// Which escaped separators a server decodes before it looks for segments.
const SEPARATORS: [&[&str]; 3] = [&[], &["%2F"], &["%2F", "%5C"]];

/// The delimiters at which a server may strip path parameters.
const PARAMETERS: [&[&str]; 3] = [&[], &[";"], &[";", "%3B"]];

/// Returns the distinct alternative interpretations of a normalized path, in [`config::compared`] form.
///
/// A server may decode `%2F` and `%5C`, strip parameters after `;` or `%3B`, and merge slashes. Every combination is
/// included, because `/g;v/admin` on one server is `/g/admin` on another.
pub(crate) fn interpretations(normal: &str, compared: &str) -> Vec<String> {
    let mut out = Vec::new();
    if normal != compared {
        out.push(compared.to_owned());
    }
    if !["//", ";", "%2F", "%5C", "%3B"].iter().any(|odd| normal.contains(odd)) {
        return out;
    }
    for separators in SEPARATORS {
        if separators.last().is_some_and(|last| !normal.contains(last)) {
            continue;
        }
        let decoded = separators.iter().fold(normal.to_owned(), |text, escaped| text.replace(escaped, "/"));
        for parameters in PARAMETERS {
            if parameters.last().is_some_and(|last| !normal.contains(last)) {
                continue;
            }
            for merges in [false, true] {
                let interpretation = read(&decoded, parameters, merges);
                let interpretation = config::compared(&interpretation).into_owned();
                if interpretation != normal && !out.contains(&interpretation) {
                    out.push(interpretation);
                }
            }
        }
    }
    out
}

fn read(decoded: &str, parameters: &[&str], merges: bool) -> String {
    let mut out = String::with_capacity(decoded.len());
    for segment in decoded.split('/').skip(1) {
        let ends = parameters.iter().filter_map(|parameter| segment.find(parameter));
        let name = segment.get(..ends.min().unwrap_or(segment.len())).unwrap_or_default();
        if !(merges && name.is_empty()) {
            out.push('/');
            out.push_str(name);
        }
    }
    // Preserve a trailing slash.
    if merges && (decoded.ends_with('/') || out.is_empty()) {
        out.push('/');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_all(normal: &str) -> Vec<String> {
        let mut all = interpretations(normal, &config::compared(normal));
        all.sort();
        all
    }

    #[test]
    fn plain_paths_are_unambiguous() {
        for path in ["/", "/a/b/", "/a:b@c", "/a%20b", "/a%25b"] {
            assert_eq!(read_all(path), [] as [&str; 0], "{path}");
        }
    }

    #[test]
    fn all_combinations_of_interpretations_are_listed() {
        assert_eq!(read_all("/a%3Ab"), ["/a:b"]);
        assert_eq!(read_all("/g;v%2Fadmin"), ["/g", "/g/admin", "/g;v/admin"]);
        assert_eq!(read_all("/g;v//admin/"), ["/g//admin/", "/g/admin/", "/g;v/admin/"]);
        assert_eq!(read_all("/a%2Fb%5Cc"), ["/a/b%5Cc", "/a/b/c"]);
        assert_eq!(read_all("/a%3Bb;c"), ["/a", "/a;b", "/a;b;c"]);
        assert_eq!(read_all("/;x"), ["/"]);
    }
}
