//! Converts the blocks of a snippet in the order of nginx's phases: `limit_except`, rewrite, access, headers.
//!
//! The rewrite phase is executed symbolically. Each `if` that sets a variable splits the execution into branches, so
//! a later test of that variable becomes a test of the request.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::conditions::{self, Condition};
use super::conversion::{Context, Conversion, Location, Modifier, Operation, ResponseHeader, Rule, Scope, not};
use super::parse::{Converted, Directive, parse};
use super::responses::{self, ContentType};
use super::variables::{self, Variables};
use super::{access, headers, switches};

const BRANCHES_MAX: usize = 32;
/// The directives of the rewrite phase.
const SCRIPT: [&str; 4] = ["if", "return", "rewrite", "set"];
/// Prefixes of the variables that nginx or ingress-nginx reads, so that setting them has other effects.
const RESERVED: [&str; 12] = [
    "args",
    "auth_cookie",
    "best_http_host",
    "http_",
    "ingress_",
    "limit_rate",
    "location_path",
    "namespace",
    "pass_",
    "proxy_",
    "service_",
    "target",
];
/// Headers that browsers read only in the response to a CORS preflight request.
const PREFLIGHT: [&str; 3] = ["access-control-allow-methods", "access-control-allow-headers", "access-control-max-age"];

/// The requests that meet `when`, for which the variables have known values.
#[derive(Clone)]
struct Branch {
    when: Vec<Value>,
    variables: Variables,
}

struct Converter<'a> {
    scope: Scope<'a>,
    out: Conversion,
    /// Response headers that are set in an `if` or `location` block.
    nested_headers: Vec<(&'a Directive, ResponseHeader)>,
}

/// Converts a snippet, whole or not at all.
pub(super) fn convert(text: &str, scope: Scope<'_>) -> Converted<Conversion> {
    let mut directives = parse(text)?;
    let mut out = Conversion::default();
    omit(&mut directives, scope.omitted, &mut out);
    let mut converter = Converter { scope, out, nested_headers: Vec::new() };
    converter.top_level(&directives)?;
    converter.lift_nested_headers()?;
    Ok(converter.out)
}

fn omit(directives: &mut Vec<Directive>, names: &[String], out: &mut Conversion) {
    directives.retain_mut(|directive| {
        let is_omitted = names.iter().any(|name| directive.is(name));
        if is_omitted {
            out.differences.insert(directive.describe("dropped by --omit"));
        } else if let Some(block) = &mut directive.block {
            omit(block, names, out);
        }
        !is_omitted
    });
}

impl<'a> Converter<'a> {
    fn top_level(&mut self, directives: &'a [Directive]) -> Converted<()> {
        let scope = self.scope;
        let mut rules = Vec::new();
        for directive in directives {
            match (directive.name.as_str(), scope.context) {
                ("if" | "return" | "rewrite", Context::Auth) => {
                    let why = "authentication cannot be skipped; use an Ingress without auth-url, or satisfy: any";
                    return Err(directive.unsupported(why));
                }
                ("limit_except", Context::Location) => rules.extend(access::limit_except(directive, &[])?),
                _ => {}
            }
        }
        let content_type = content_type(directives, ContentType::default());
        let read = read_variables(directives);
        let start = Branch { when: Vec::new(), variables: declared_variables(directives, &read)? };
        let branches = self.script(directives, vec![start.clone()], content_type, &mut rules)?;
        let mut variables = branches.first().unwrap_or(&start).variables.clone();
        for (name, value) in &mut variables {
            if branches.is_empty() || branches.iter().any(|branch| branch.variables.get(name) != Some(value)) {
                *value = None;
            }
        }
        self.out.rules = rules;
        for directive in directives.iter().filter(|directive| !SCRIPT.contains(&directive.name.as_str())) {
            match (directive.name.as_str(), scope.context) {
                ("limit_except", Context::Location) | ("location", Context::Server) => {}
                ("allow" | "deny", Context::Server | Context::Location) => {
                    self.out.access.push(access::entry(directive)?)
                }
                ("auth_request_set", _) if assigned(directive).is_some_and(|name| !read.contains(name)) => {}
                ("location", _) => return Err(directive.unsupported("nested locations are not supported")),
                _ => self.simple(directive, &variables)?,
            }
        }
        for directive in directives.iter().filter(|directive| directive.name == "location") {
            let location = self.location(directive, &variables, content_type)?;
            self.out.locations.push(location);
        }
        Ok(())
    }

    fn simple(&mut self, directive: &Directive, variables: &Variables) -> Converted<()> {
        let Converter { scope, out, .. } = self;
        if scope.context != Context::Auth
            && let Some(changes) = headers::response(directive, variables, *scope)?
        {
            if directive.name == "expires" && !changes.is_empty() {
                out.differences.insert(directive.describe("only Cache-Control is set, which overrides Expires"));
            }
            out.response_headers.extend(changes);
            return Ok(());
        }
        if headers::request(directive, variables, *scope, out)? {
            return Ok(());
        }
        switches::convert(directive, *scope, out)
    }

    /// Runs the rewrite phase, appends its rules, and returns the branches that have not responded.
    fn script(
        &mut self,
        directives: &'a [Directive],
        mut branches: Vec<Branch>,
        content_type: ContentType<'a>,
        rules: &mut Vec<Rule>,
    ) -> Converted<Vec<Branch>> {
        let scope = self.scope;
        for directive in directives.iter().filter(|directive| SCRIPT.contains(&directive.name.as_str())) {
            for mut branch in std::mem::take(&mut branches) {
                let Branch { when, variables } = &mut branch;
                match (directive.name.as_str(), &directive.words()[..]) {
                    ("set", [name, value]) => {
                        let value = variables::expand(directive, value, variables, scope)?;
                        variables.insert(name.trim_start_matches('$').to_owned(), Some(value));
                        branches.push(branch);
                    }
                    ("return", _) => {
                        let when = when.clone();
                        let out = &mut self.out;
                        rules.push(responses::of_return(directive, when, content_type, variables, scope, out)?);
                    }
                    ("rewrite", _) => {
                        let rule = responses::of_rewrite(directive, when.clone(), variables, scope, &mut self.out)?;
                        let is_conditional = rule.when.len() > when.len();
                        rules.push(rule);
                        branches.extend(is_conditional.then_some(branch));
                    }
                    ("if", _) => branches.extend(self.conditional(directive, branch, content_type, rules)?),
                    _ => return Err(directive.invalid()),
                }
            }
            if branches.len() > BRANCHES_MAX || rules.len() > config::limits::RULES_MAX {
                return Err(directive.unsupported("too many conditions; combine them into one regex"));
            }
        }
        Ok(branches)
    }

    fn conditional(
        &mut self,
        directive: &'a Directive,
        branch: Branch,
        outer_type: ContentType<'a>,
        rules: &mut Vec<Rule>,
    ) -> Converted<Vec<Branch>> {
        let body = directive.children();
        let has = |name| body.iter().any(|child| child.name == name);
        for child in body.iter().filter(|child| child.name == "if" || !SCRIPT.contains(&child.name.as_str())) {
            self.nested(child, &branch.variables, has("return"))?;
        }
        let content_type = content_type(body, outer_type);
        let test = match conditions::condition(directive, &branch.variables, &mut self.out)? {
            Condition::Constant(false) => return Ok(vec![branch]),
            Condition::Constant(true) => return self.script(body, vec![branch], content_type, rules),
            Condition::Request(test) => test,
        };
        let with = |test| Branch { when: [&branch.when[..], &[test]].concat(), variables: branch.variables.clone() };
        let mut branches = self.script(body, vec![with(test.clone())], content_type, rules)?;
        // Only the first rule that matches responds, so later rules need not exclude the requests of earlier ones.
        if branches.is_empty() || !has("set") {
            return Ok(vec![branch]);
        }
        branches.push(with(not(test)));
        Ok(branches)
    }

    /// Handles a directive in an `if` or `location` block that is not part of the rewrite or access phase.
    fn nested(&mut self, directive: &'a Directive, variables: &Variables, responds: bool) -> Converted<()> {
        let is_framing =
            header_named(directive, "content-type").or(header_named(directive, "content-length")).is_some();
        if switches::has_no_effect(directive) || (responds && (is_framing || directive.name == "access_log")) {
            return Ok(());
        }
        match headers::response(directive, variables, self.scope)? {
            Some(changes) if responds => self.nested_headers.extend(changes.into_iter().map(|one| (directive, one))),
            Some(_) => return Err(directive.unsupported("headers cannot depend on a condition")),
            None => return Err(directive.unsupported(switches::alternative(directive))),
        }
        Ok(())
    }

    /// A rule has no headers of its own, so a nested header must be one that every response can carry.
    fn lift_nested_headers(&mut self) -> Converted<()> {
        let Converter { out, nested_headers, .. } = self;
        for (directive, header) in nested_headers.drain(..) {
            let has_name = |other: &ResponseHeader| other.name.eq_ignore_ascii_case(&header.name);
            if out.response_headers.iter().any(|other| has_name(other) && other.value == header.value) {
                continue;
            }
            if !PREFLIGHT.iter().any(|name| name.eq_ignore_ascii_case(&header.name))
                || header.operation == Operation::Hide
            {
                return Err(directive
                    .unsupported("headers cannot depend on a condition or location; for CORS, use enable-cors"));
            }
            out.differences.insert(directive.describe(&format!("{} is now sent with all responses", header.name)));
            out.response_headers.retain(|other| !has_name(other));
            out.response_headers.push(header);
        }
        Ok(())
    }

    fn location(
        &mut self,
        directive: &'a Directive,
        variables: &Variables,
        outer_type: ContentType<'a>,
    ) -> Converted<Location> {
        let (modifier, path) = location_path(directive)?;
        let key = match modifier {
            Modifier::Exact => "exact",
            Modifier::Regex => "regex",
            Modifier::Prefix | Modifier::PreferredPrefix => "prefix",
        };
        let when = vec![json!({ "path": { key: [&path] } })];
        let body = directive.children();
        // Report the directive that makes the location forward, rather than the headers that come with it.
        if let Some(pass) = body.iter().find(|child| ["proxy_pass", "grpc_pass"].contains(&child.name.as_str())) {
            return Err(pass.unsupported(switches::alternative(pass)));
        }
        let mut rules = Vec::new();
        let mut entries = Vec::new();
        for child in body.iter().filter(|child| !SCRIPT.contains(&child.name.as_str())) {
            match child.name.as_str() {
                "allow" | "deny" => entries.push(access::entry(child)?),
                "limit_except" => rules.extend(access::limit_except(child, &when)?),
                "internal" => rules.insert(0, Rule::status(when.clone(), 404)),
                _ => self.nested(child, variables, true)?,
            }
        }
        let start = Branch { when: when.clone(), variables: variables.clone() };
        if !self.script(body, vec![start], content_type(body, outer_type), &mut rules)?.is_empty() {
            rules.extend(access::rules(if entries.is_empty() { &self.out.access } else { &entries }, &when));
            // Without proxy_pass, nginx looks for a file, and the controller's image has none to serve.
            rules.push(Rule::status(when, 404));
        }
        let unconditional = rules.iter().position(|rule| rule.when.len() == 1);
        rules.truncate(unconditional.map_or(usize::MAX, |index| index + 1));
        Ok(Location { directive: directive.clone(), modifier, path, rules })
    }
}

fn location_path(directive: &Directive) -> Converted<(Modifier, String)> {
    let (modifier, path) = match directive.words()[..] {
        [modifier, path] => (modifier, path),
        // nginx also accepts a modifier without a space after it.
        [word] => word.split_at(["~*", "~", "="].iter().find(|one| word.starts_with(**one)).map_or(0, |one| one.len())),
        _ => return Err(directive.invalid()),
    };
    match modifier {
        "~" | "~*" => Ok((Modifier::Regex, conditions::regex(directive, path, modifier == "~*")?)),
        _ if !path.starts_with('/') => Err(directive.unsupported("named locations are not supported")),
        // nginx compares a location with the decoded path.
        _ if path.contains('%') || config::check_matchable(path).is_err() => {
            Err(directive.unsupported("the path is not normalized"))
        }
        "=" => Ok((Modifier::Exact, path.to_owned())),
        "^~" => Ok((Modifier::PreferredPrefix, path.to_owned())),
        "" => Ok((Modifier::Prefix, path.to_owned())),
        _ => Err(directive.invalid()),
    }
}

/// Returns the value that a directive sets for one response header.
fn header_named<'a>(directive: &'a Directive, wanted: &str) -> Option<&'a str> {
    let (name, value) = match (directive.name.as_str(), &directive.arguments[..]) {
        ("add_header", [name, value, ..]) => (name.as_str(), value.as_str()),
        ("more_set_headers", [header]) => header.split_once(':')?,
        _ => return None,
    };
    (name.eq_ignore_ascii_case(wanted) && !value.contains('$')).then_some(value.trim())
}

fn content_type<'a>(directives: &'a [Directive], outer: ContentType<'a>) -> ContentType<'a> {
    let default = directives.iter().find(|directive| directive.name == "default_type");
    ContentType {
        header: directives.iter().find_map(|directive| header_named(directive, "content-type")).or(outer.header),
        default: default.and_then(|directive| directive.arguments.first()).map(String::as_str).or(outer.default),
    }
}

fn descendants(directives: &[Directive]) -> Vec<&Directive> {
    directives.iter().flat_map(|directive| [directive].into_iter().chain(descendants(directive.children()))).collect()
}

/// Returns the variables that the snippet reads.
fn read_variables(directives: &[Directive]) -> BTreeSet<&str> {
    let values = descendants(directives).into_iter().flat_map(|directive| {
        directive.arguments.iter().skip(usize::from(directive.name == "set" || directive.name == "auth_request_set"))
    });
    values.flat_map(|value| variables::split(value)).filter_map(|(_, name)| name).collect()
}

/// Returns the variable that a directive assigns, unless nginx or ingress-nginx reads it.
fn assigned(directive: &Directive) -> Option<&str> {
    let name = directive.arguments.first()?.strip_prefix('$')?;
    RESERVED.iter().all(|prefix| !name.starts_with(prefix)).then_some(name)
}

/// Returns the variables that the snippet sets, with the empty value that they have until then.
fn declared_variables(directives: &[Directive], read: &BTreeSet<&str>) -> Converted<Variables> {
    let declared =
        descendants(directives).into_iter().filter(|directive| directive.name == "set").map(
            |directive| match assigned(directive).filter(|name| read.contains(name)) {
                Some(name) => Ok((name.to_owned(), Some(String::new()))),
                None => Err(directive.unsupported("the variable may be read outside this snippet")),
            },
        );
    declared.collect()
}
