//! Lists the cluster's binaries, their Go packages and their build flags.

/// The modules that the programs are built from, relative to the root of the repository.
pub(super) const FOLDER: &str = "e2e/cluster";

/// The kind of cluster to build.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Mode {
    /// The API alone: objects, RBAC, tokens, leases.
    ControlPlane,
    /// Nodes with real containers too.
    Nodes,
}

/// A binary built from a Go package.
#[derive(Clone, Copy, Debug)]
pub(super) struct Program {
    /// The output path below `bin`. An image's binary has its own directory, which becomes the image root.
    pub(super) path: &'static str,
    /// The Go package.
    pub(super) package: &'static str,
    /// The directory of its go.mod under [`FOLDER`]; empty for the cluster module.
    pub(super) module: &'static str,
}

const fn program(path: &'static str, package: &'static str) -> Program {
    Program { path, package, module: "" }
}

/// All binaries, starting with the control plane.
pub(super) const ALL: [Program; 12] = [
    program("etcd", "go.etcd.io/etcd/server/v3"),
    program("kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver"),
    program("kubectl", "k8s.io/kubernetes/cmd/kubectl"),
    program("kube-controller-manager", "k8s.io/kubernetes/cmd/kube-controller-manager"),
    program("kube-scheduler", "k8s.io/kubernetes/cmd/kube-scheduler"),
    program("kubelet", "k8s.io/kubernetes/cmd/kubelet"),
    program("kube-proxy", "k8s.io/kubernetes/cmd/kube-proxy"),
    program("images/pause/pause", "./images/pause"),
    program("images/hello/hello", "./images/hello"),
    program("images/coredns/coredns", "./images/coredns"),
    // These need other versions of the same modules.
    Program { module: "h2spec", ..program("h2spec", "github.com/summerwind/h2spec/cmd/h2spec") },
    Program { module: "helm", ..program("helm", "helm.sh/helm/v3/cmd/helm") },
];

/// The ACME test CA. It is not in [`ALL`], so that a new version does not rebuild Kubernetes.
pub(super) const PEBBLE: Program =
    Program { module: "pebble", ..program("pebble", "github.com/letsencrypt/pebble/v2/cmd/pebble") };

/// The controllers and the HTTP-01 solver of cert-manager.
pub(super) const CERT_MANAGER: [Program; 2] = [
    Program { module: "cert-manager", ..program("cert-manager", "./controller") },
    Program { module: "cert-manager", ..program("acmesolver", "./acmesolver") },
];

/// The OpenTelemetry Collector, with its OTLP receiver.
pub(super) const OTELCOL: Program = Program { module: "otelcol", ..program("otelcol", "./") };

/// An external authentication service.
pub(super) const OAUTH2_PROXY: Program =
    Program { module: "oauth2-proxy", ..program("oauth2-proxy", "github.com/oauth2-proxy/oauth2-proxy/v7") };

/// The example firewall, and the program that prints the requests to test it with.
pub(super) const FIREWALL: [Program; 2] = [
    Program { module: "../../examples/firewall", ..program("firewall", "./") },
    Program { module: "crs-requests", ..program("crs-requests", "./") },
];

/// The controller that `scalwsctl migrate verify` compares ScalWS with.
pub(super) const INGRESS_NGINX: Program =
    Program { module: "ingress-nginx", ..program("ingress-nginx", "k8s.io/ingress-nginx/cmd/nginx") };

/// Standard tools that read the status of our objects.
pub(super) const STATUS_TOOLS: [Program; 2] = [
    Program { module: "status-tools", ..program("gwctl", "sigs.k8s.io/gwctl") },
    Program { module: "status-tools", ..program("kstatus", "./kstatus") },
];

/// Publishes the addresses of Ingresses in DNS.
pub(super) const EXTERNAL_DNS: Program =
    Program { module: "external-dns", ..program("external-dns", "sigs.k8s.io/external-dns") };

/// Runs canary releases of a Deployment.
pub(super) const FLAGGER: Program =
    Program { module: "flagger", ..program("flagger", "github.com/fluxcd/flagger/cmd/flagger") };

/// Runs canary releases of a Rollout.
pub(super) const ARGO_ROLLOUTS: Program = Program {
    module: "argo-rollouts",
    ..program("argo-rollouts", "github.com/argoproj/argo-rollouts/cmd/rollouts-controller")
};

/// How many of [`ALL`] are the control plane.
const CONTROL_PLANE: usize = 3;

impl Mode {
    /// Returns the required binaries in build order.
    pub(super) fn programs(self) -> &'static [Program] {
        match self {
            Mode::ControlPlane => &ALL[..CONTROL_PLANE],
            Mode::Nodes => &ALL,
        }
    }
}

/// The build environment. Static binaries run in empty images, and a high `GOGC` speeds up the compiler.
pub(super) const ENVIRONMENT: [(&str, &str); 3] = [("CGO_ENABLED", "0"), ("GOGC", "400"), ("GOWORK", "off")];

/// The arguments of `go` up to the linker flags. Debug information and inlining are disabled to shorten the build.
pub(super) const FLAGS: [&str; 5] =
    ["build", "-trimpath", "-buildvcs=false", "-gcflags=all=-dwarf=false -l", "-ldflags"];

/// Returns the arguments of `go`, except output and package. `kubernetes` is the version that the servers report, such
/// as v1.37.2.
pub(super) fn arguments(kubernetes: &str) -> Vec<String> {
    let mut numbers = kubernetes.trim_start_matches('v').split('.');
    let major = numbers.next().unwrap_or_default();
    let minor = numbers.next().unwrap_or_default();
    let values = [
        ("gitVersion", kubernetes),
        ("gitMajor", major),
        ("gitMinor", minor),
        ("gitTreeState", "clean"),
        ("gitCommit", "unknown"),
        ("buildDate", "2026-01-01T00:00:00Z"),
    ];
    let mut linker = String::from("-s -w");
    for package in ["k8s.io/component-base/version", "k8s.io/client-go/pkg/version"] {
        for (name, value) in values.iter() {
            linker += &format!(" -X {package}.{name}={value}");
        }
    }
    FLAGS.into_iter().map(str::to_owned).chain([linker]).collect()
}

/// The version of Kubernetes that a go.mod requires.
pub(super) fn kubernetes(go_mod: &str) -> Option<&str> {
    let required = go_mod.lines().filter_map(|line| {
        let mut words = line.trim().trim_start_matches("require ").split_whitespace();
        (words.next() == Some("k8s.io/kubernetes")).then(|| words.next()).flatten()
    });
    required.into_iter().find(|version| version.starts_with('v'))
}

#[cfg(test)]
mod tests {
    use super::{ALL, INGRESS_NGINX, Mode, OAUTH2_PROXY, PEBBLE, arguments, kubernetes};

    #[test]
    fn servers_report_the_version_in_go_mod() {
        let go_mod = std::fs::read_to_string(crate::repository::root().join(super::FOLDER).join("go.mod")).unwrap();
        let version = kubernetes(&go_mod).expect("go.mod requires Kubernetes");
        let linker = arguments(version).pop().unwrap();
        assert!(linker.contains(&format!("k8s.io/component-base/version.gitVersion={version} ")), "{linker}");
        assert!(linker.contains("k8s.io/client-go/pkg/version.gitMajor=1 "), "{linker}");
    }

    #[test]
    fn the_control_plane_is_the_api_its_store_and_its_client() {
        let names: Vec<_> = Mode::ControlPlane.programs().iter().map(|program| program.path).collect();
        assert_eq!(names, ["etcd", "kube-apiserver", "kubectl"]);
        assert_eq!(Mode::Nodes.programs().len(), ALL.len());
    }

    #[test]
    fn every_program_is_named_in_tools_go_or_is_ours() {
        let folder = crate::repository::root().join(super::FOLDER);
        for program in ALL.into_iter().chain([PEBBLE, INGRESS_NGINX, OAUTH2_PROXY]) {
            let tools = std::fs::read_to_string(folder.join(program.module).join("tools.go")).unwrap();
            let ours = program.package.strip_prefix("./").is_some_and(|path| folder.join(path).is_dir());
            assert!(ours || tools.contains(&format!("\"{}\"", program.package)), "{program:?}");
        }
    }
}
