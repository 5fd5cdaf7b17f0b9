//! Each annotation has valid, nearly valid and hostile sample values.

use translate::annotations::{Entry, entry};

use super::fixture::Annotations;

/// Values that are invalid in every class.
pub(crate) const BAD_FOR_ALL: [&str; 4] = ["a\rb", "/a\nb", "1\0", "true\u{1b}[2J"];

/// Metacharacters of nginx, JSON, YAML, shells, URLs, headers and regular expressions, and Unicode lookalikes.
pub(crate) const HOSTILE: [&str; 40] = [
    "\"",
    "'",
    "\\",
    "\n",
    "\r",
    "\r\nx-pwned: 1",
    "\0",
    "\t",
    " ",
    "$",
    "${",
    "$1",
    "$pwned",
    "$http_pwned",
    "{",
    "}",
    ";",
    "#",
    "?",
    "%",
    "%0d%0a",
    "%2f",
    "/../",
    "//",
    "@",
    ",",
    ":",
    "*",
    "(",
    ")",
    "|",
    "(?=",
    "\",\"pwned\":\"",
    "\"}]}{\"",
    "; } server { pwned",
    "\u{430}",
    "\u{ff0f}",
    "\u{202e}",
    "\u{2028}",
    "\u{85}",
];

/// Returns a valid value other than the default.
pub(crate) fn good(entry: &Entry) -> &'static str {
    match (entry.default, entry.class) {
        (_, None) => "true",
        ("true", _) => "false",
        ("on", Some(class)) if class.example == "on" => "off",
        (_, Some(class)) => class.example,
    }
}

/// Returns typical mistakes.
pub(crate) fn almost(entry: &Entry) -> &'static [&'static str] {
    match entry.class.map_or("", |class| class.name) {
        "BOOL" => &["yes", "on", "tRUE", " true", "2"],
        "INT" => &["60s", "-1", "1.5", "1 0", "99999999999999999999"],
        "SIZE" => &["10Mi", "10MB", "1.5m", "4 k", "-1", "m", "99999999999999g"],
        "ENUM" if entry.name == "proxy-ssl-verify" => &["yes", "0", "offf"],
        "ENUM" => &["true", "basicx", "xGET", "GET;", "digest", "FCGI", "AUTO_HTTP", "304", "1.0", "least_conn"],
        "CIDR" => &["10.0.0.0/33", "10.0.0.0/8 10.1.0.0/16", "10.0.0.0/8,office", "010.0.0.1", ","],
        "NAME" | "LIST" => &["a b", "a;b", "a:b"],
        "HDRS" => &["X-User X-Email", "X-User, Content-Length", "*"],
        "CODES" => &["200", "404,5xx", "600"],
        "REF" | "SVC" => &["Example", "a/b/c", "/example", "../example"],
        "HOST" | "DOMAIN" => &["*.example.com", "a b", "https://example.com", "$host"],
        "PATH" => &["app", "/a;Secure", "/$1"],
        "HOSTS" => &["~^www\\d+", "*", "**.example.org", "a.example.org;"],
        "ORIGINS" => {
            &["example.com", "https://example.com/", "https://*example.com", "https://a.test, b", "$http_origin"]
        }
        "REGEX" => &["(", "(a)\\1"],
        "DN" => &["alice", "CN=("],
        "VERSIONS" => &["TLSv1.1", "TLS1.3"],
        "WORDS" => &["error,timeout", "http_501"],
        "URL" => &[
            "example.com",
            "//example.com",
            "javascript:x",
            "https://$http_x/",
            "https://a.test/;b",
            "https://a.test/$x",
        ],
        "SERVICE" => &[
            "/auth",
            "ftp://a.test",
            "http://",
            "http://a..test/",
            "http://a.test:0/",
            "http://a.$host/",
            "http://a.test/#",
        ],
        "TARGET" => &["/$nosuch", "/a b", "/../$1", "/%zz", "/%00", "/${1", "https://$1.a.test/"],
        "CAP" => &["app", "https://a.test/", "//a.test"],
        "VAR" => &["$nosuch", "a b", "$"],
        "KEY" => &["$nosuch", "$", "${host"],
        "TIMES" => &["200", "5m 200", "200 5", "200 5min", "any 5m", "99 5m", "200 5m;", "200 99999999999999999999y"],
        "AUTHORITY" => &["$nosuch", "$http_x", "a.test/b", "a.test:x"],
        "PREFIX" => &["~^http://(.*)", "http://$host/"],
        "TO" => &["/$1/$2/"],
        "PAIR" => &["/a", "~*^/a /b", "/a /b /c"],
        _ => &[],
    }
}

/// Returns the annotations that `of` needs to take effect.
pub(crate) fn context(of: &Entry) -> Annotations {
    let needed: &[&str] = match of.name {
        "auth-type" | "auth-realm" | "auth-secret-type" => &["auth-secret"],
        "auth-signin-redirect-param" => &["auth-signin"],
        "auth-cache-duration" => &["auth-cache-key"],
        "satisfy" => &["auth-secret", "allowlist-source-range"],
        "limit-burst-multiplier" | "limit-allowlist" | "limit-whitelist" => &["limit-rps"],
        "custom-http-errors" => &["default-backend"],
        "disable-proxy-intercept-errors" => &["custom-http-errors"],
        "relative-redirects" => &["app-root"],
        "affinity-canary-behavior" => &["canary"],
        "proxy-redirect-from" => &["proxy-redirect-to"],
        "force-ssl-redirect" => &["ssl-redirect"],
        _ => &[],
    };
    let mut annotations = Annotations::new();
    let mut open: Vec<&Entry> = needed.iter().filter_map(|name| entry(name)).chain(prerequisite(of)).collect();
    while let Some(next) = open.pop() {
        annotations.insert(next.name.to_owned(), good(next).to_owned());
        open.extend(prerequisite(next));
        open.extend(entry("default-backend").filter(|_| next.name == "custom-http-errors"));
    }
    annotations.remove(of.name);
    annotations
}

fn prerequisite(of: &Entry) -> Option<&'static Entry> {
    entry(of.needs.split(' ').next()?)
}

/// Returns the annotation together with its prerequisites.
pub(crate) fn set(entry: &Entry, value: &str) -> Annotations {
    let mut annotations = context(entry);
    annotations.insert(entry.name.to_owned(), value.to_owned());
    annotations
}
