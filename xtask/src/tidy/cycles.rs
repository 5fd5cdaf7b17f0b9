//! Rejects import cycles between sibling modules, at any depth.
//!
//! Sources are read as tokens, so paths inside macro calls count and comments do not. A path is followed through `use`
//! declarations to the module that defines the item. Code under `#[cfg(test)]` is exempt, and so is the relation
//! between a module and its own descendants.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::{Problem, Text};

/// Siblings that must not import each other in either direction: the two inputs of the translation.
const INDEPENDENT: [(&str, [&str; 2]); 1] = [("crates/translate/src", ["ingress", "gateway"])];
/// The longest chain of re-exports that is followed.
const MAX_REEXPORTS: usize = 8;

/// The segments of a Rust path.
type Segments = Vec<String>;
/// For each module, the siblings that it imports, each with one file and path as evidence.
type Graph = BTreeMap<Segments, BTreeMap<Segments, String>>;

#[derive(Default)]
struct Module {
    file: String,
    /// Modules declared with `mod name;`.
    children: Vec<String>,
    /// Names of the items defined here.
    items: BTreeSet<String>,
    /// Names bound by `use`, with their paths. A glob import has the name `*`.
    imports: Vec<(String, Segments)>,
    /// Every path in the source, imports included.
    paths: Vec<Segments>,
}

pub(super) fn check(texts: &[Text]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for root in texts.iter().filter(|text| text.path.ends_with("lib.rs") || text.path.ends_with("main.rs")) {
        let directory = root.path.parent().unwrap_or(Path::new(""));
        let mut modules = BTreeMap::new();
        load(texts, root, directory, Vec::new(), &mut modules, &mut problems);
        let graph = graph(&modules);
        let mut reported = BTreeSet::new();
        for cycle in graph.keys().filter_map(|start| shortest_cycle(&graph, start)) {
            if reported.insert(BTreeSet::from_iter(cycle.clone())) {
                let names: Vec<_> = cycle.iter().map(|module| module.join("::")).collect();
                let edges: String = cycle.windows(2).map(|edge| format!("\n    {}", graph[edge[0]][edge[1]])).collect();
                let rule = format!("import cycle {}; move what they share below them{edges}", names.join(" -> "));
                problems.push(Problem::new(directory, 0, rule));
            }
        }
        for (_, [a, b]) in INDEPENDENT.iter().filter(|(path, _)| directory == Path::new(path)) {
            let edge = |from: &str, to: &str| graph.get(&vec![from.to_owned()])?.get(&vec![to.to_owned()]);
            if let Some(edge) = edge(a, b).or(edge(b, a)) {
                problems.push(Problem::new(directory, 0, format!("{a} and {b} must not import each other: {edge}")));
            }
        }
    }
    problems
}

/// Reads the module in `file` and its descendants, whose files are in `directory`.
fn load(
    texts: &[Text],
    file: &Text,
    directory: &Path,
    name: Segments,
    modules: &mut BTreeMap<Segments, Module>,
    problems: &mut Vec<Problem>,
) {
    let mut module = Module { file: file.path.display().to_string(), ..Module::default() };
    match file.text.parse() {
        Ok(tokens) => scan(tokens, &mut module),
        Err(error) => problems.push(Problem::new(&file.path, 0, format!("{error}"))),
    }
    for child in &module.children {
        let directory = directory.join(child);
        let candidates = [directory.with_extension("rs"), directory.join("mod.rs")];
        if let Some(file) = texts.iter().find(|text| candidates.contains(&text.path)) {
            load(texts, file, &directory, join(&name, child), modules, problems);
        }
    }
    modules.insert(name, module);
}

fn join(path: &[String], name: &str) -> Segments {
    path.iter().cloned().chain([name.to_owned()]).collect()
}

fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}

fn scan(tokens: TokenStream, module: &mut Module) {
    let tokens: Vec<_> = tokens.into_iter().collect();
    let mut rest = &tokens[..];
    while let [first, tail @ ..] = rest {
        rest = tail;
        match (first, tail) {
            (TokenTree::Group(group), _) if group.to_string().replace(' ', "") == "[cfg(test)]" => {
                let is_body = |token: &_| matches!(token, TokenTree::Group(g) if g.delimiter() == Delimiter::Brace);
                let end = tail.iter().position(|token| is_punct(token, ';') || is_body(token));
                rest = end.map_or(&[], |end| &tail[end + 1..]);
            }
            (TokenTree::Group(group), _) => scan(group.stream(), module),
            (TokenTree::Ident(keyword), [TokenTree::Ident(_), ..]) if keyword == "use" => {
                let end = tail.iter().position(|token| is_punct(token, ';')).unwrap_or(tail.len());
                scan_use(&tail[..end], Vec::new(), module);
                rest = &tail[end..];
            }
            (TokenTree::Ident(keyword), [TokenTree::Ident(name), ..]) => match keyword.to_string().as_str() {
                "mod" => module.children.push(name.to_string()),
                "const" | "enum" | "fn" | "static" | "struct" | "trait" | "type" => {
                    module.items.insert(name.to_string());
                }
                _ => {}
            },
            (TokenTree::Ident(name), _) => {
                let mut path = vec![name.to_string()];
                while let [a, b, TokenTree::Ident(name), tail @ ..] = rest
                    && is_punct(a, ':')
                    && is_punct(b, ':')
                {
                    path.push(name.to_string());
                    rest = tail;
                }
                if path.len() > 1 {
                    module.paths.push(path);
                }
            }
            _ => {}
        }
    }
}

/// Flattens a `use` tree below the prefix `path`.
fn scan_use(tokens: &[TokenTree], mut path: Segments, module: &mut Module) {
    for token in tokens {
        match token {
            TokenTree::Ident(name) if name == "as" => break,
            TokenTree::Ident(name) if name != "self" => path.push(name.to_string()),
            TokenTree::Group(group) => {
                let inner: Vec<_> = group.stream().into_iter().collect();
                return inner.split(|token| is_punct(token, ',')).for_each(|tree| scan_use(tree, path.clone(), module));
            }
            _ => {}
        }
    }
    if let (Some(last), Some(segment)) = (tokens.last().map(ToString::to_string), path.last()) {
        module.imports.push((if last == "self" { segment.clone() } else { last }, path.clone()));
        module.paths.push(path);
    }
}

/// Returns the module that `path`, written in the module `at`, refers to. A path into another crate stays at `at`.
fn resolve(modules: &BTreeMap<Segments, Module>, at: &[String], path: &[String], depth: usize) -> Segments {
    let ([name, rest @ ..], Some(module), 0..MAX_REEXPORTS) = (path, modules.get(at), depth) else {
        return at.to_vec();
    };
    let next = match name.as_str() {
        "crate" => Vec::new(),
        "self" => at.to_vec(),
        "super" => at[..at.len().saturating_sub(1)].to_vec(),
        _ if module.children.contains(name) => join(at, name),
        _ => {
            if let Some((_, import)) = module.imports.iter().find(|(bound, _)| bound == name) {
                return resolve(modules, at, &[import, rest].concat(), depth + 1);
            }
            let globs = module.imports.iter().filter(|(bound, glob)| bound == "*" && glob.first() != Some(name));
            let mut sources = globs.map(|(_, glob)| resolve(modules, at, &join(glob, name), depth + 2));
            let defines = |source: &Segments| modules.get(source).is_some_and(|module| module.items.contains(name));
            return sources.find(defines).unwrap_or_else(|| at.to_vec());
        }
    };
    resolve(modules, &next, rest, depth)
}

fn graph(modules: &BTreeMap<Segments, Module>) -> Graph {
    let mut graph = Graph::new();
    for (from, module) in modules {
        for path in &module.paths {
            let to = resolve(modules, from, path, 0);
            if let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) {
                let edge = graph.entry(from[..=fork].to_vec()).or_default().entry(to[..=fork].to_vec());
                edge.or_insert_with(|| format!("{} uses {}", module.file, path.join("::")));
            }
        }
    }
    graph
}

/// Returns the shortest path from `start` back to itself, with `start` at both ends.
fn shortest_cycle<'a>(graph: &'a Graph, start: &'a Segments) -> Option<Vec<&'a Segments>> {
    let mut queue = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(path) = queue.pop_front() {
        for next in graph.get(*path.last()?).into_iter().flat_map(BTreeMap::keys).filter(|next| seen.insert(*next)) {
            let path = [&path[..], &[next]].concat();
            if next == start {
                return Some(path);
            }
            queue.push_back(path);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::{Text, check};

    fn problems(files: &[(&str, &str)]) -> usize {
        let text = |&(name, text): &(&str, &str)| Text {
            path: format!("crates/translate/src/{name}.rs").into(),
            text: text.into(),
        };
        check(&files.iter().map(text).collect::<Vec<_>>()).len()
    }

    #[test]
    fn a_cycle_is_found_however_the_import_is_written() {
        let root = "mod a; mod b; pub use a::A as Renamed; pub use self::a::*; struct Root;";
        for (b, cycles) in [
            ("use crate::a::A;", 1),
            ("use super::{Root, a::{self}};", 1),
            ("use crate::Renamed;", 1),
            ("use crate::A;", 1),
            ("fn f() { assert!(crate::a::g()); }", 1),
            ("#[cfg(test)] mod tests; use crate::a::A;", 1),
            ("#[cfg(test)] mod tests { use crate::a::A; }", 0),
            ("/// See [`crate::a::A`].\nuse crate::Root; use other::a::A;", 0),
        ] {
            assert_eq!(problems(&[("lib", root), ("a", "use crate::b; struct A;"), ("b", b)]), cycles, "{b}");
        }
    }

    #[test]
    fn a_cycle_of_three_nested_modules_is_reported_once() {
        let parents = [("lib", "mod p;"), ("p/mod", "mod a; mod b; mod c;"), ("p/c", "mod d;")];
        let children = [("p/a", "use super::b;"), ("p/b", "use super::c;"), ("p/c/d", "use crate::p::a;")];
        assert_eq!(problems(&[parents, children].concat()), 1);
    }

    #[test]
    fn one_input_must_not_import_the_other() {
        assert_eq!(
            problems(&[("lib", "mod ingress; mod gateway;"), ("ingress", ""), ("gateway", "use crate::ingress;")]),
            1
        );
    }
}
