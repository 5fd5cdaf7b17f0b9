//! A genome chooses the lengths and variants of an object, within the limits that an API server enforces.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use translate::annotations::entries;

use crate::annotations::values;
use crate::support::gateway_api::manifest;
use crate::support::{certificate, prefixed};

/// A choice for each name. A missing one is 0, which gives the shortest length or the first variant.
pub(super) type Genome = BTreeMap<&'static str, usize>;

/// Builds one object from a genome.
pub(super) struct Builder<'a> {
    genome: &'a Genome,
    /// The names that were read, each with its number of choices.
    pub(super) choices: BTreeMap<&'static str, usize>,
    /// The number of list items so far, which makes names unique.
    items: usize,
    items_max: usize,
}

impl Builder<'_> {
    pub(super) fn new(genome: &Genome, items_max: usize) -> Builder<'_> {
        Builder { genome, choices: BTreeMap::new(), items: 0, items_max }
    }

    fn choose(&mut self, name: &'static str, choices: usize) -> usize {
        self.choices.insert(name, choices);
        self.genome.get(name).copied().unwrap_or(0) % choices
    }

    fn has(&mut self, name: &'static str) -> bool {
        self.choose(name, 2) == 1
    }

    /// Returns `min` plus 0, 1, 3, 7 and so on, up to `max`.
    fn length(&mut self, name: &'static str, min: usize, max: usize) -> usize {
        let exponent = self.choose(name, max.ilog2() as usize + 2);
        (min + (1 << exponent) - 1).min(max)
    }

    /// Returns one of `variants`, with a unique number for `#` and a run of up to `max` letters for `~`.
    fn text(&mut self, name: &'static str, variants: &[&str], length: &'static str, max: usize) -> String {
        let variant = variants[self.choose(name, variants.len())];
        variant.replace('#', &self.items.to_string()).replace('~', &"x".repeat(self.length(length, 0, max)))
    }

    fn list<T>(&mut self, name: &'static str, min: usize, max: usize, item: impl Fn(&mut Self) -> T) -> Vec<T> {
        let mut list = Vec::new();
        while list.len() < self.length(name, min, max) && (list.len() < min || self.items < self.items_max) {
            self.items += 1;
            list.push(item(self));
        }
        list
    }

    fn host(&mut self) -> String {
        self.text("host", &["h#~.a.io", "*.h#~.a.io", "h~.a.io", "#_~"], "host length", 55)
    }

    fn service(&mut self) -> String {
        self.text("service", &["s", "s#~"], "service length", 55)
    }

    fn header(&mut self) -> Value {
        json!({"name": format!("x-{}", self.items), "value": self.text("value", &["v~", "\u{1}~"], "value length", 4_000)})
    }

    fn regex(&mut self) -> String {
        let atoms =
            ["a", ".", "()", "a?", "(a|b)", "[^/]+", r"\w{9}", "(a|b){99}", ".{0,999}", "(é|ü){9}", "[a-z]{9000}", "("];
        let atom = atoms[self.choose("atom", atoms.len())];
        let atoms = atom.repeat(self.length("atoms", 1, 1_000 / atom.len()));
        format!("/{}{atoms}", self.items)
    }

    fn path(&mut self) -> String {
        if self.has("regex") {
            return self.regex();
        }
        self.text("path", &["/#~", "/~", "/#~/", "/#%zz~"], "path length", 1_000)
            + &"/a".repeat(self.length("segments", 0, 500))
    }

    pub(super) fn object(&mut self, kind: &str) -> Value {
        let spec = match kind {
            "Ingress" => return self.ingress(),
            "Gateway" => self.gateway(),
            "RoutePolicy" => self.route_policy(),
            "BackendTLSPolicy" => json!({
                "targetRefs": self.list("targets", 1, 16, |it| json!({"group": "", "kind": "Service", "name": it.service()})),
                "validation": {"hostname": "a.io", "caCertificateRefs": self.authorities(8)},
            }),
            _ => self.route(kind),
        };
        manifest(kind, "a", "subject", 1, spec)
    }

    fn ingress(&mut self) -> Value {
        let mut annotations = BTreeMap::new();
        for entry in entries() {
            if !self.has(entry.name) {
                continue;
            }
            let good = values::good(entry);
            let value = match entry.class.map(|class| class.name) {
                Some("HOSTS") => self.list("aliases", 1, 4_000, Builder::host).join(","),
                Some("CIDR") => self.list("networks", 1, 4_000, Builder::network).join(","),
                Some("HDRS" | "LIST") => self.list("names", 1, 4_000, |it| format!("x-{}", it.items)).join(","),
                Some("ORIGINS") => self.list("origins", 1, 4_000, |it| format!("https://{}", it.host())).join(","),
                Some("REGEX") => self.regex(),
                _ if good.contains('/') || good.contains("example") => {
                    let tail = self.text("tail", &["", "~", "$host", ",a"], "tail length", 4_000);
                    good.to_owned() + &tail.repeat(self.length("tails", 1, 4_000 / (1 + tail.len()) + 1))
                }
                _ => good.to_owned(),
            };
            annotations.extend(values::set(entry, &value));
        }
        let mut annotations = prefixed(&json!(annotations));
        if self.has("policy") {
            annotations["scalws.io/policy"] = json!("example");
        }
        let path = |it: &mut Self| {
            let kind = ["ImplementationSpecific", "Prefix", "Exact"][it.choose("path type", 3)];
            json!({"path": it.path(), "pathType": kind, "backend": {"service": {"name": it.service(), "port": {"number": 80}}}})
        };
        let rule = |it: &mut Self| json!({"host": it.host(), "http": {"paths": it.list("paths", 1, 8_000, path)}});
        let tls = |it: &mut Self| {
            let secret = it.text("secret", &["example", "t#~"], "secret length", 200);
            json!({"hosts": it.list("TLS hosts", 0, 8_000, Builder::host), "secretName": secret})
        };
        let spec = json!({
            "ingressClassName": "nginx", "rules": self.list("rules", 1, 8_000, rule), "tls": self.list("TLS", 0, 8_000, tls),
        });
        let mut ingress = manifest("Ingress", "a", "subject", 1, spec);
        ingress["apiVersion"] = json!("networking.k8s.io/v1");
        ingress["metadata"]["annotations"] = annotations;
        ingress
    }

    fn network(&mut self) -> String {
        format!("10.{}.{}.1", self.items / 256 % 256, self.items % 256)
    }

    fn route(&mut self, kind: &str) -> Value {
        let condition = |it: &mut Self| {
            if it.has("regex condition") {
                json!({"name": format!("x-{}", it.items), "type": "RegularExpression", "value": it.regex()})
            } else {
                it.header()
            }
        };
        let matcher = |it: &mut Self| {
            let headers = it.list("conditions", 0, 16, condition);
            let path_type = if it.has("regex") { "RegularExpression" } else { "Exact" };
            match kind {
                "GRPCRoute" => json!({"method": {"type": path_type, "method": it.path()[1..]}, "headers": headers}),
                _ => json!({"path": {"type": path_type, "value": it.path()}, "headers": headers}),
            }
        };
        let filter = |it: &mut Self| match it.choose("filter", 3) {
            0 => json!({"type": "RequestMirror", "requestMirror": {"backendRef": {"name": it.service(), "port": 80}}}),
            1 => {
                json!({"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": it.list("headers", 1, 16, Builder::header)}})
            }
            _ => {
                json!({"type": "ExtensionRef", "extensionRef": {"group": "scalws.io", "kind": "RoutePolicy", "name": "example"}})
            }
        };
        let backend = |it: &mut Self| json!({"name": it.service(), "port": 80, "filters": it.list("backend filters", 0, 16, filter)});
        let rule = |it: &mut Self| {
            // A route has at most 128 matches.
            let matches_max = (128 / it.length("rules", 1, 16)).min(64);
            json!({
                "matches": it.list("matches", 0, matches_max, matcher),
                "filters": it.list("filters", 0, 16, filter),
                "backendRefs": it.list("backends", 1, 16, backend),
            })
        };
        let parent = |it: &mut Self| match it.choose("parent", 4) {
            0 => json!({"name": "g", "sectionName": "l0"}),
            1 => json!({"name": "g"}),
            2 => json!({"name": "g", "sectionName": format!("l{}", it.items % 32)}),
            _ => json!({"name": format!("g{}", it.items)}),
        };
        json!({
            "parentRefs": self.list("parents", 1, 32, parent),
            "hostnames": self.list("hosts", 0, 16, Builder::host),
            "rules": self.list("rules", 1, 16, rule),
        })
    }

    fn authorities(&mut self, max: usize) -> Vec<Value> {
        let name = ["example", "large", "missing"][self.choose("CA", 3)];
        self.list("CAs", 1, max, |_| json!({"group": "", "kind": "ConfigMap", "name": name}))
    }

    fn gateway(&mut self) -> Value {
        let listener = |it: &mut Self| {
            let mut listener =
                json!({"name": format!("l{}", it.items), "hostname": it.host(), "protocol": "HTTP", "port": 80});
            if it.has("TLS") {
                let secret =
                    |it: &mut Self| json!({"name": it.text("secret", &["example", "t#~"], "secret length", 200)});
                listener["tls"] = json!({"certificateRefs": it.list("certificates", 1, 64, secret)});
                listener["protocol"] = json!("HTTPS");
                listener["port"] = json!(443);
            }
            if it.has("own port") {
                listener["port"] = json!(1_000 + it.items % 60_000);
            }
            let labels = it.list("labels", 0, 64, |it| (format!("l{}", it.items), "v"));
            let selector = json!({"matchLabels": BTreeMap::from_iter(labels)});
            listener["allowedRoutes"] = json!({"namespaces": {"from": "Selector", "selector": selector}});
            listener
        };
        let mut spec = json!({"gatewayClassName": "scalws", "listeners": self.list("listeners", 1, 64, listener)});
        if self.has("client certificates") {
            spec["tls"] = json!({"frontend": {"default": {"validation": {"caCertificateRefs": self.authorities(16)}}}});
        }
        spec
    }

    fn route_policy(&mut self) -> Value {
        let values = |it: &mut Self| {
            if it.has("regex") {
                json!({"path": {"regex": it.list("values", 1, 4_000, Builder::regex)}})
            } else {
                json!({"path": {"prefix": it.list("values", 1, 4_000, Builder::path)}})
            }
        };
        let rule =
            |it: &mut Self| json!({"when": it.list("conditions", 1, 16, values), "respond": {"statusCode": 403}});
        let target = |it: &mut Self| json!({"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "name": it.text("target", &["r", "r#~"], "target length", 200)});
        let mut spec = json!({
            "targetRefs": self.list("targets", 1, 16, target),
            "rules": self.list("rules", 0, 256, rule),
            "denySourceRanges": self.list("networks", 0, 8_000, Builder::network),
            "requestHeaders": {"set": self.list("request headers", 0, 64, Builder::header)},
            "responseHeaders": {"set": self.list("response headers", 0, 64, Builder::header)},
        });
        if self.has("basic auth") {
            spec["basicAuth"] = json!({"secretName": "example"});
        }
        if self.has("external auth") {
            spec["externalAuth"] = json!({"url": format!("http://{}.a.svc/", self.service())});
        }
        spec
    }
}

/// Returns the objects that the generated ones refer to, or that refer to them.
pub(super) fn surroundings() -> Vec<Value> {
    let core = |kind: &str, name: &str, field: &str, value: Value| json!({"apiVersion": "v1", "kind": kind, "metadata": {"namespace": "a", "name": name}, field: value});
    let (chain, key) = certificate(&["*.a.io"]);
    let users = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
    // Half of the listeners accept every host, and so copy a route to further ports.
    let listener = |number: usize| match number % 2 {
        0 => {
            json!({"name": format!("l{number}"), "protocol": "HTTP", "port": 80, "hostname": (number > 0).then(|| format!("l{number}.a.io"))})
        }
        _ => json!({"name": format!("l{number}"), "protocol": "HTTP", "port": 8_000 + number}),
    };
    let headers = json!({"set": [{"name": "x-a", "value": "x".repeat(4_000)}]});
    let rules = json!([{"backendRefs": [{"name": "s", "port": 80}]}]);
    vec![
        core("Service", "s", "spec", json!({"ports": [{"port": 80}]})),
        core(
            "Secret",
            "example",
            "stringData",
            json!({"tls.crt": chain, "tls.key": key, "ca.crt": chain, "auth": users}),
        ),
        core("ConfigMap", "example", "data", json!({"ca.crt": chain})),
        core("ConfigMap", "large", "data", json!({"ca.crt": chain.repeat(100)})),
        manifest(
            "Gateway",
            "a",
            "g",
            0,
            json!({"gatewayClassName": "scalws", "listeners": Vec::from_iter((0..16).map(listener))}),
        ),
        manifest("HTTPRoute", "a", "r", 0, json!({"parentRefs": [{"name": "g", "sectionName": "l2"}], "rules": rules})),
        manifest("RoutePolicy", "a", "example", 0, json!({"responseHeaders": headers, "authRequestHeaders": headers})),
    ]
}
