//! A login on another fleet answers only its own namespace unless its host is assigned, also between releases.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use e2e::http_client::get;
use e2e::operator::Operator;
use e2e::process::{Options, Up};
use e2e::shop::ingress;
use tempfile::TempDir;

/// The login hosts, each with the namespace that serves it. The applications are in `shop`, and reach a login through
/// a Service whose name is its host.
const LOGINS: [(&str, &str); 3] = [("own", "shop"), ("central", "platform"), ("foreign", "platform")];

const LOGIN_FLEET: &str = "
apiVersion: scalws.io/v1alpha1
kind: ProxyFleet
metadata: {name: default, namespace: scalws}
spec:
  workload: {kind: Deployment, name: proxies}
  settings: {tenancy: {domains: [{host: central.shop.svc, namespaces: [platform]}]}}
";

/// One fleet with its own controller.
struct Fleet {
    up: Up,
    directory: TempDir,
}

impl Fleet {
    fn start(documents: &[String], programs: Option<PathBuf>) -> Result<Fleet> {
        let directory = tempfile::tempdir()?;
        let manifests = directory.path().join("manifests");
        fs::create_dir(&manifests)?;
        fs::write(manifests.join("all.yaml"), documents.join("\n---\n"))?;
        let options = Options { replicas: 1, programs, ..Options::default() };
        let up = Up::start(&manifests, &directory.path().join("state"), &options)?;
        up.wait()?;
        Ok(Fleet { up, directory })
    }
}

fn annotated(ingress: &str, annotations: &str) -> String {
    ingress.replacen("metadata: {", &format!("metadata: {{annotations: {{{annotations}}}, "), 1)
}

/// Returns a Service and its endpoint on loopback.
fn service(namespace: &str, name: &str, port: u16) -> [String; 2] {
    let metadata = format!("name: {name}, namespace: {namespace}");
    [
        format!(
            "apiVersion: v1\nkind: Service\nmetadata: {{{metadata}}}\nspec: {{selector: {{a: b}}, ports: [{{port: 80}}]}}"
        ),
        format!(
            "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\n\
             metadata: {{{metadata}, labels: {{kubernetes.io/service-name: {name}}}}}\n\
             addressType: IPv4\nports: [{{port: {port}}}]\nendpoints: [{{addresses: [127.0.0.1]}}]"
        ),
    ]
}

/// A rule admits every request in place of a login service.
fn login_objects() -> Vec<String> {
    let mut documents = vec![LOGIN_FLEET.to_owned()];
    for namespace in ["shop", "platform"] {
        documents.extend(service(namespace, "unused", 9));
        documents.push(format!(
            "apiVersion: scalws.io/v1alpha1\nkind: RoutePolicy\nmetadata: {{name: admit, namespace: {namespace}}}\n\
             spec: {{rules: [{{when: [{{methods: [GET]}}], respond: {{statusCode: 200}}}}]}}"
        ));
    }
    for (name, namespace) in LOGINS {
        let login = ingress(namespace, name, &format!("{name}.shop.svc"), "unused", 80);
        documents.push(annotated(&login, "scalws.io/policy: admit"));
    }
    documents
}

/// Returns the status of each application, which redirects the requests that its login admits.
async fn statuses(of_applications: Option<PathBuf>, of_logins: Option<PathBuf>) -> Result<[u16; 3]> {
    let logins = Fleet::start(&login_objects(), of_logins)?;
    let mut documents = Vec::new();
    for (name, _) in LOGINS {
        documents.extend(service("shop", name, logins.up.file().http));
        let annotations = format!(
            "nginx.ingress.kubernetes.io/auth-url: 'http://{name}.shop.svc/auth', \
             nginx.ingress.kubernetes.io/temporal-redirect: 'https://admitted.test/'"
        );
        documents.push(annotated(&ingress("shop", name, &format!("{name}.test"), name, 80), &annotations));
    }
    let applications = Fleet::start(&documents, of_applications)?;

    let mut statuses = [0; 3];
    for (status, (name, _)) in statuses.iter_mut().zip(LOGINS) {
        *status = get(applications.up.file().http, &format!("{name}.test"), "/").await?.status.as_u16();
    }
    Ok(statuses)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_on_another_fleet_answers_its_own_namespace_and_on_an_assigned_host() -> Result<()> {
    let statuses = statuses(None, None).await?;
    ensure!(statuses == [302, 302, 500], "{statuses:?}");
    Ok(())
}

#[test]
fn why_prints_the_missing_entry_on_the_routes_of_a_policy_and_of_global_auth() -> Result<()> {
    let fleet = LOGIN_FLEET.replace("settings: {", "settings: {globalAuth: {url: 'http://global.test/'}, ");
    let policy = "apiVersion: scalws.io/v1alpha1\nkind: RoutePolicy\nmetadata: {name: login, namespace: shop}\n\
                  spec: {externalAuth: {url: 'http://sso.test/'}}";
    let mut documents = vec![
        fleet,
        policy.to_owned(),
        annotated(&ingress("shop", "app", "shop.test", "unused", 80), "scalws.io/policy: login"),
        ingress("platform", "sso", "sso.test", "unused", 80),
        ingress("platform", "global", "global.test", "unused", 80),
    ];
    documents.extend(["shop", "platform"].into_iter().flat_map(|namespace| service(namespace, "unused", 9)));
    let fleet = Fleet::start(&documents, None)?;

    let line = format!("why ingress/shop/app --state {}", fleet.directory.path().join("state").display());
    let entries = ["{host: sso.test, namespaces: [platform]}", "{host: global.test, namespaces: [platform]}"];
    let text = Operator::new(None)?.run(&line, 0, &[])?.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(entries.iter().all(|entry| text.contains(entry)), "{text}");
    Ok(())
}

/// `cargo xtask nightly upgrade` runs these.
mod nightly {
    mod upgrade {
        use anyhow::{Context, Result, ensure};
        use e2e::machine::programs::Programs;

        /// Returns the programs with those in `old` from the previous release.
        fn programs(old: &[&str]) -> Result<Programs> {
            let tree = std::env::var("SCALWS_UPGRADE_FROM").context("run `cargo xtask nightly upgrade`")?;
            let lines = Vec::from_iter(old.iter().map(|name| format!("program='{tree}/target/debug/{name}'")));
            Programs::new(&Vec::from_iter(old.iter().copied().zip(lines.iter().map(String::as_str))))
        }

        #[tokio::test(flavor = "multi_thread")]
        async fn logins_that_follow_the_rule_work_between_any_releases_of_proxies_and_controllers() -> Result<()> {
            let mixes: [&[&str]; 3] = [&[], &["scalws-controller"], &["scalws-agent", "scalwsd"]];
            for of_applications in mixes {
                for of_logins in mixes {
                    let (sender, receiver) = (programs(of_applications)?, programs(of_logins)?);
                    let [own, central, _] = super::super::statuses(sender.dir(), receiver.dir()).await?;
                    ensure!(
                        [own, central] == [302, 302],
                        "{own} and {central}, old: {of_applications:?} {of_logins:?}"
                    );
                }
            }
            Ok(())
        }
    }
}
