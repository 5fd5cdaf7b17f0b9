//! Lists the questions that only the owner can answer, each with the lines to paste.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use translate::{NamespacedName, ObjectId, ObjectKind, ServiceHost, is_private_name};

use super::backend_tls::BACKEND_TLS;
use super::ingress::NginxIngress;
use super::inventory::Inventory;
use super::nginx::Nginx;
use super::plan::Plan;
use super::report::{Compatibility, Decision, DecisionOption, Report};
use crate::output::sanitize;

const IN_VALUES: &str = "merge this into values.yaml";

fn decision(about: &str, question: &str, affects: Vec<String>, options: &[(&str, String)]) -> Decision {
    let options = options.iter().map(|(when, lines)| DecisionOption { when: (*when).to_owned(), lines: lines.clone() });
    Decision { about: about.to_owned(), question: question.to_owned(), affects, options: options.collect() }
}

/// Returns the YAML that sets `value` at a dotted path below `fleet.settings`.
fn setting(path: &str, value: &str) -> String {
    let keys = ["fleet", "settings"].into_iter().chain(path.split('.')).enumerate();
    let lines = Vec::from_iter(keys.map(|(depth, key)| format!("{}{key}:", "  ".repeat(depth))));
    format!("{} {value}", lines.join("\n"))
}

fn reference(ingress: &NamespacedName) -> String {
    format!("Ingress/{ingress}")
}

/// Adds `names` to a list in `tenancy`, and returns those that it did not have.
fn allow(plan: &mut Plan, field: &str, names: impl IntoIterator<Item = String>) -> Vec<String> {
    let list = plan.values["fleet"]["settings"]["tenancy"][field].as_array().cloned().unwrap_or_default();
    let mut seen: BTreeSet<String> = list.iter().filter_map(Value::as_str).map(str::to_ascii_lowercase).collect();
    let added = Vec::from_iter(names.into_iter().filter(|name| seen.insert(name.to_ascii_lowercase())));
    if !added.is_empty() {
        plan.values["fleet"]["settings"]["tenancy"][field] =
            list.into_iter().chain(added.iter().map(|name| json!(name))).collect();
    }
    added
}

/// Allows the response headers that the converted snippets change.
pub(super) fn allow_response_headers(plan: &mut Plan) {
    let changes = plan.objects.iter().filter_map(|policy| policy["spec"]["responseHeaders"].as_object());
    let entries = changes.flat_map(|changes| changes.values()).filter_map(Value::as_array).flatten();
    let names: BTreeSet<String> =
        entries.filter_map(|entry| entry.as_str().or(entry["name"].as_str())).map(str::to_owned).collect();
    let added = allow(plan, "allowedResponseHeaders", names);
    if added.is_empty() {
        return;
    }
    let question = format!(
        "Snippets changed these response headers: {}. The values allow every namespace to change them. Is that \
         acceptable?",
        added.join(", ")
    );
    let all = setting(
        "tenancy.allowedResponseHeaders",
        &plan.values["fleet"]["settings"]["tenancy"]["allowedResponseHeaders"].to_string(),
    );
    let options = [
        ("Yes: values.yaml already has this", all),
        (
            "No: remove the header from this list and from the RoutePolicies, or their Ingresses return 503",
            String::new(),
        ),
    ];
    plan.decisions.push(decision("response-headers", &question, Vec::new(), &options));
}

/// Allows ExternalName Services in the namespaces whose Ingresses use one.
pub(super) fn allow_external_names(inventory: &Inventory, nginx: &Nginx, plan: &mut Plan) {
    if nginx.flags.get("--disable-svc-external-name").is_some_and(|value| super::keys::parse_bool(value) == Some(true))
    {
        return;
    }
    let mut ingresses = nginx.ingresses(inventory).selected;
    ingresses.retain(|ingress| {
        let mut names = ingress.services().map(|service| &*service.name).chain([ingress.value("default-backend")]);
        names.any(|name| {
            let id = ObjectId::new(ObjectKind::Service, NamespacedName::new(&*ingress.key().namespace, name));
            inventory.get(&id).is_some_and(|service| service["spec"]["type"] == "ExternalName")
        })
    });
    let added = allow(plan, "externalNames", ingresses.iter().map(|ingress| ingress.key().namespace.to_string()));
    if added.is_empty() {
        return;
    }
    let question = "An ExternalName Service can expose any server that the proxies reach, including those of other \
                    namespaces. The values allow them where Ingresses use one. Do you trust these namespaces?";
    let options = [
        ("Yes: values.yaml already has this", setting("tenancy.externalNames", &json!(added).to_string())),
        ("No: remove the namespace from this list; paths to its ExternalName Services return 503", String::new()),
    ];
    let affects = ingresses.iter().map(|ingress| reference(ingress.key())).collect();
    plan.decisions.push(decision("external-names", question, affects, &options));
}

/// Allows the authentication services that are neither public nor in the namespace of their Ingress.
pub(super) fn allow_login_services(inventory: &Inventory, nginx: &Nginx, plan: &mut Plan) {
    let ingresses = nginx.ingresses(inventory).selected;
    let own_hosts: BTreeSet<&str> = ingresses.iter().flat_map(NginxIngress::hosts).collect();
    let mut targets = BTreeSet::new();
    let mut affects = Vec::new();
    for ingress in &ingresses {
        if let Some(target) = login_service(inventory, &own_hosts, ingress) {
            targets.insert(target);
            affects.push(reference(ingress.key()));
        }
    }
    let added = allow(plan, "subrequestTargets", targets);
    if added.is_empty() {
        return;
    }
    let question = "Ingresses name a server in auth-url that is outside their namespace and may have a private \
         address. \
                    The values let every namespace send any request to it. Are all of these shared login services?";
    let options = [
        ("Yes: values.yaml already has this", setting("tenancy.subrequestTargets", &json!(added).to_string())),
        ("No: remove the server from this list; the Ingresses that use it fail, unless it is public", String::new()),
    ];
    plan.decisions.push(decision("login-services", question, affects, &options));
}

/// Returns the entry in `subrequestTargets` that the `auth-url` of an Ingress needs. A host of an Ingress is among
/// them, because the load balancer may be private.
fn login_service(inventory: &Inventory, own_hosts: &BTreeSet<&str>, ingress: &NginxIngress) -> Option<String> {
    let url = ingress.value("auth-url");
    let host = translate::annotations::url_host(url)?;
    // `NAME.NAMESPACE` looks like a public domain, but nobody sends credentials to one without TLS.
    let is_plain = url.starts_with("http://") && !is_private_name(&host) && !own_hosts.contains(&*host);
    if let Some(ServiceHost { service, is_cluster_name }) = ServiceHost::parse(&host)
        && (is_cluster_name
            || is_plain
            || inventory.get(&ObjectId::new(ObjectKind::Service, service.clone())).is_some())
    {
        return (service.namespace != ingress.key().namespace).then(|| service.to_string());
    }
    let is_private = match host.parse() {
        Ok(address) => !config::address::is_public(address),
        Err(_) => is_private_name(&host) || own_hosts.contains(&*host),
    };
    is_private.then_some(host)
}

/// Asks about the ReferenceGrants that tenants' `auth-tls-secret` annotations have caused.
pub(super) fn client_cas(affects: Vec<String>) -> Decision {
    let question = "Ingresses use a client CA from another namespace, so the manifests have a ReferenceGrant in that \
                    namespace. Does its owner agree?";
    let options = [
        ("Yes: keep the manifests", String::new()),
        ("No: remove the ReferenceGrant; the hosts of those Ingresses return 503", String::new()),
    ];
    decision("client-cas", question, affects, &options)
}

/// Puts the decisions that follow from the report's results in front of those of the plan.
pub(super) fn add_open(report: &mut Report, plan: &Plan, prefix: &str) {
    let open = [trusted_proxies(report), backend_tls(report, prefix), omitted_directives(plan), proxy_protocol(report)];
    report.decisions.splice(..0, open.into_iter().flatten());
}

fn trusted_proxies(report: &Report) -> Option<Decision> {
    let keys = ["use-forwarded-headers", "enable-real-ip"];
    report
        .settings
        .iter()
        .find(|remark| remark.result == Compatibility::NeedsDecision && keys.contains(&&*remark.about))?;
    let question = "ingress-nginx accepted X-Forwarded-For from everyone, so any client could choose its address and \
                    bypass allow lists and limits. The values trust no one. Is there an HTTP proxy or CDN in front?";
    let options = [
        (&*format!("Yes: {IN_VALUES}, with its CIDRs"), setting("forwarded.trustedProxies", "[CIDR, CIDR]")),
        ("No, clients connect directly or through a TCP load balancer: keep the values", String::new()),
    ];
    Some(decision("trusted-proxies", question, Vec::new(), &options))
}

fn proxy_protocol(report: &Report) -> Option<Decision> {
    let peers = report.values["fleet"]["settings"]["proxyProtocolSourceRanges"].as_array()?;
    peers.iter().filter_map(Value::as_str).find(|peer| peer.ends_with("/0"))?;
    let question = "As in ingress-nginx, every peer may send a PROXY protocol header and so choose its address. Can \
                    anything but your load balancer reach the proxies?";
    let options = [
        (
            &*format!("Yes: {IN_VALUES}, with the load balancer's CIDRs"),
            setting("proxyProtocolSourceRanges", "[CIDR, CIDR]"),
        ),
        ("No: keep the values", String::new()),
    ];
    Some(decision("proxy-protocol", question, Vec::new(), &options))
}

fn backend_tls(report: &Report, prefix: &str) -> Option<Decision> {
    let objects = report.objects.iter().filter(|object| {
        object.remarks.iter().any(|remark| remark.about == BACKEND_TLS && remark.result == Compatibility::NeedsDecision)
    });
    let affects = Vec::from_iter(objects.map(|object| object.reference.clone()));
    affects.first()?;
    let mut namespaces: BTreeSet<&str> = affects.iter().filter_map(|reference| reference.split('/').nth(1)).collect();
    let allowed = report.values["fleet"]["settings"]["tenancy"]["unverifiedBackends"].as_array();
    namespaces.extend(allowed.into_iter().flatten().filter_map(Value::as_str));
    let question = "ingress-nginx accepted any certificate from HTTPS backends. ScalWS verifies it, so requests fail \
                    until you choose one of these for each Ingress. Which CA signed the backend's certificate?";
    let name = format!("{prefix}/proxy-ssl-name: NAME-IN-THE-CERTIFICATE");
    let options = [
        (
            "A private CA, or it is self-signed: store that certificate as ca.crt in a Secret, and add these \
             annotations",
            format!("{prefix}/proxy-ssl-secret: NAMESPACE/SECRET\n{name}"),
        ),
        ("A public CA: add this annotation", name.clone()),
        (
            "Unknown, and you accept that anyone on the pod network could impersonate the backend: add the annotation, \
             and merge the rest into values.yaml",
            format!(
                "{prefix}/proxy-ssl-verify: \"off\"\n---\n{}",
                setting("tenancy.unverifiedBackends", &json!(namespaces).to_string())
            ),
        ),
    ];
    Some(decision(BACKEND_TLS, question, affects.clone(), &options))
}

fn omitted_directives(plan: &Plan) -> Option<Decision> {
    plan.droppable.first()?;
    let question = "Some snippets are not converted because they cache responses or change response bodies. Do the \
                    applications work without that?";
    let flags = Vec::from_iter(plan.droppable.iter().map(|name| format!("--omit '{name}'")));
    let options = [
        ("Yes: run migrate again with these flags", flags.join(" ")),
        ("No: move that function to the application or a CDN first", String::new()),
    ];
    Some(decision("omitted-directives", question, Vec::new(), &options))
}

/// Renders the decisions as Markdown, which is also readable in a terminal.
pub(super) fn markdown(decisions: &[Decision]) -> String {
    let mut text = String::new();
    for Decision { about, question, affects, options } in decisions {
        text += &format!("## {about}\n\n{}\n\n", sanitize(question));
        if !affects.is_empty() {
            text += &format!("Affects {}.\n\n", sanitize(&affects.join(", ")));
        }
        for DecisionOption { when, lines } in options {
            text += &format!("{when}{}\n\n", if lines.is_empty() { "." } else { ":" });
            text.extend(lines.lines().map(|line| format!("    {}\n", sanitize(line))));
            text += if lines.is_empty() { "" } else { "\n" };
        }
    }
    text
}
