//! Provides a worker with a volume, a socket keeper and two listeners, and constructors for resources.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use config::{
    Action, Body, CertificateBody, CertificateName, Claims, Envelope, ForwardAction, FragmentBody, FragmentName,
    HeaderChanges, HostBody, HostName, HostTls, Kind, ListenerBody, ListenerName, ListenerProtocol, Match,
    MemberSetName, MemberSource, Name, ObjectRef, OrderKey, PathMatch, PolicyName, PoolBody, PoolName, Resource,
    ResourceId, RouteAction, SecretDigest, Share, Timeouts, Transport, UnknownName, UpstreamProtocol,
};
use process::sockets::Keeper;
use proxy_api::admin::{NotLive, ReloadRequest, ReloadResponse};
use proxy_api::record::encode_transaction;
use proxy_api::{CONFIG_FILE, Digest, JournalFile, JournalReader, KEYS_DIR, Key, MEMBERS_FILE, Record, Tree, digest};
use scalwsd::app::Worker;
use scalwsd::budget::{Budget, Limits};
use scalwsd::listener::Sockets;
use scalwsd::protocol::body::Buffers;
use scalwsd::reload::{ReloadError, Source};
use scalwsd::resource::Keys;
use scalwsd::telemetry::Telemetry;
use scalwsd::telemetry::access_log::Destination;
use scalwsd::upstream::dns::AddressRules;

/// A change of the volume.
pub(crate) enum Edit {
    Put(Resource),
    Remove(ResourceId),
    /// A kind, name and body that are written without validation.
    Unchecked(&'static str, &'static str, &'static str),
}

pub(crate) struct Fixture {
    pub(crate) dir: tempfile::TempDir,
    pub(crate) keeper: Keeper,
    pub(crate) worker: Worker,
    pub(crate) http: u16,
    pub(crate) https: u16,
    journal: JournalFile,
    tree: Tree,
    commit: u64,
}

const JOURNAL: &str = "j1";
/// How long a stream outlives its route.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);

impl Fixture {
    /// With a listener for HTTP and one for TLS, and nothing else.
    pub(crate) async fn new() -> Fixture {
        Fixture::with_log(Destination::Off).await
    }

    pub(crate) async fn with_log(log: Destination) -> Fixture {
        Fixture::start(Telemetry::new(&log).unwrap(), Limits::of_process(), 1 << 30).await
    }

    /// With these `OTEL_*` variables.
    pub(crate) async fn with_tracing(variables: &[(&str, &str)]) -> Fixture {
        let lookup = |name: &str| variables.iter().find(|one| one.0 == name).map(|one| one.1.to_owned());
        let settings = otlp::Settings::read("scalws-proxy", &lookup).unwrap();
        Fixture::start(without_log().with_tracing(settings), Limits::of_process(), 1 << 30).await
    }

    /// With these budgets in bytes for buffering bodies.
    pub(crate) async fn with_buffers(memory: u64, disk: u64) -> Fixture {
        Fixture::start(without_log(), Limits { buffer_bytes: memory, ..Limits::of_process() }, disk).await
    }

    /// As a process with this memory limit in bytes and this many file descriptors.
    pub(crate) async fn with_limits(memory: u64, descriptors: u64) -> Fixture {
        Fixture::start(without_log(), Limits::new(memory, descriptors), 1 << 30).await
    }

    /// With this instead of [`DRAIN_TIMEOUT`].
    pub(crate) async fn with_drain_timeout(drain_timeout: Duration) -> Fixture {
        Fixture::start_with(without_log(), Limits::of_process(), 1 << 30, drain_timeout).await
    }

    async fn start(telemetry: Telemetry, limits: Limits, disk: u64) -> Fixture {
        Fixture::start_with(telemetry, limits, disk, DRAIN_TIMEOUT).await
    }

    async fn start_with(telemetry: Telemetry, limits: Limits, disk: u64, drain_timeout: Duration) -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("buffers")).unwrap();
        let budget = Budget::new(limits, Arc::clone(&telemetry.metrics.budget));
        let buffers = Buffers::new(budget, dir.path().join("buffers"), disk);
        let keeper = Keeper::new();
        let (http, https) = (keeper.pin(0).unwrap(), keeper.pin(0).unwrap());
        let listener = tokio::net::UnixListener::bind(dir.path().join("keeper")).unwrap();
        let serving = keeper.clone();
        tokio::spawn(async move { serving.serve(listener).await });
        std::fs::create_dir(dir.path().join(KEYS_DIR)).unwrap();
        let mut journal = JournalFile::open(&dir.path().join(CONFIG_FILE)).unwrap();
        let mut line = Vec::new();
        Record::Journal { id: JOURNAL.to_owned() }.encode_into(&mut line);
        journal.append(&line).unwrap();
        let worker = start(dir.path().to_owned(), telemetry, buffers, drain_timeout).await;
        let mut fixture = Fixture { dir, keeper, worker, http, https, journal, tree: Tree::default(), commit: 0 };
        let listeners = [listener_on(http, ListenerProtocol::Http), listener_on(https, ListenerProtocol::Tls)];
        fixture.commit(listeners).await;
        fixture
    }

    /// Starts a second worker on the same volume and keeper, as after a crash.
    pub(crate) async fn another_worker(&self) -> Worker {
        start(self.dir.path().to_owned(), without_log(), Buffers::none(), DRAIN_TIMEOUT).await
    }

    /// Commits, reloads and accepts.
    pub(crate) async fn commit(&mut self, edits: impl IntoIterator<Item = Edit>) -> ReloadResponse {
        let request = self.write(edits);
        let response = self.worker.loader.reload(&request).await.unwrap();
        assert_eq!(response.root, self.tree.root());
        self.accept();
        response
    }

    /// Commits edits and returns the expected reload error. The next commit starts from the accepted state.
    pub(crate) async fn commit_rejected(&mut self, edits: impl IntoIterator<Item = Edit>) -> ReloadError {
        let (accepted, len) = (self.tree.clone(), self.journal.len());
        let request = self.write(edits);
        let error = self.worker.loader.reload(&request).await.unwrap_err();
        self.tree = accepted;
        self.journal.truncate(len).unwrap();
        error
    }

    /// Writes a transaction up to its commit.
    pub(crate) fn write(&mut self, edits: impl IntoIterator<Item = Edit>) -> ReloadRequest {
        self.commit += 1;
        let mut records = Vec::new();
        for edit in edits {
            let (key, body, secrets) = match edit {
                Edit::Put(Resource { id, bytes, secrets }) => {
                    let secrets = secrets.iter().map(|s| s.0.parse().unwrap()).collect();
                    (Key::new(id.kind.as_str(), id.name.as_str()), bytes, secrets)
                }
                Edit::Unchecked(kind, name, body) => (Key::new(kind, name), body.into(), Vec::new()),
                Edit::Remove(id) => {
                    let key = Key::new(id.kind.as_str(), id.name.as_str());
                    self.tree.remove(&key);
                    records.push(Record::Remove { key });
                    continue;
                }
            };
            self.tree.insert(key.clone(), digest::leaf(&key, &body));
            records.push(Record::Put { key, secrets: secrets.into(), body });
        }
        let mut lines = Vec::new();
        encode_transaction(records, self.commit, (1, self.commit), self.tree.root(), &mut lines);
        self.journal.append(&lines).unwrap();
        ReloadRequest { journal: Some(JOURNAL.to_owned()), commit: Some(self.commit) }
    }

    /// Accepts the last transaction.
    pub(crate) fn accept(&mut self) {
        let mut line = Vec::new();
        Record::Accepted { id: self.commit }.encode_into(&mut line);
        self.journal.append(&line).unwrap();
    }

    /// Sets the members of a pool's set.
    pub(crate) fn members(&self, service: &str, members: &[&str]) -> Digest {
        let members = members.iter().map(|m| Arc::from(*m)).collect();
        self.worker.members.put(set_name(service).to_name().as_str(), members).unwrap()
    }

    /// A pool with members, a host on the HTTP listener, and a route for all its paths.
    pub(crate) async fn serve(&mut self, domain: &str, members: &[&str], change: impl FnOnce(&mut ForwardAction)) {
        self.members(domain, members);
        let mut forward = forward_to(domain);
        change(&mut forward);
        let http = self.http;
        let edits = [
            pool(domain, UpstreamProtocol::Http1),
            host(http, domain, None),
            fragment(&[http], domain, vec![("/", act(Action::Forward(forward)))]),
        ];
        let response = self.commit(edits).await;
        assert_eq!(response.not_live, []);
    }

    /// Adds a self-signed certificate for a DNS name, under that name, and returns it in DER.
    pub(crate) async fn self_signed(&mut self, name: &str) -> Vec<u8> {
        let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let key = self.write_key(&made.signing_key.serialize_pem());
        self.commit([certificate(name, &made.cert.pem(), key)]).await;
        made.cert.der().to_vec()
    }

    /// Writes a key file as the agent does.
    pub(crate) fn write_key(&self, pem: &str) -> SecretDigest {
        let digest = SecretDigest(Digest::of(pem.as_bytes()).to_string().into());
        std::fs::write(self.dir.path().join(KEYS_DIR).join(&*digest.0), pem).unwrap();
        digest
    }

    /// Returns the value of a sample, such as `streams_active{protocol="tcp"}`.
    pub(crate) fn metric(&self, sample: &str) -> u64 {
        let (text, prefix) = (self.worker.proxy.metrics().text(), format!("scalwsd_{sample} "));
        text.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap_or_else(|| panic!("{text}")).parse().unwrap()
    }

    pub(crate) fn not_live(&self) -> Vec<NotLive> {
        self.worker.loader.config().not_live
    }
}

fn without_log() -> Telemetry {
    Telemetry::new(&Destination::Off).unwrap()
}

async fn start(volume: PathBuf, telemetry: Telemetry, buffers: Arc<Buffers>, drain_timeout: Duration) -> Worker {
    let client = process::sockets::Client::connect(volume.join("keeper")).await.unwrap();
    let (reader, accepted) = JournalReader::open(&volume.join(CONFIG_FILE)).unwrap();
    let rules = AddressRules { allow_loopback: true, own: Vec::new() };
    let source = Source::Volume(Box::new(reader));
    let keys = Keys::Directory(volume.join(KEYS_DIR));
    let worker = Worker::new(source, keys, Sockets::Keeper(client), rules, telemetry, buffers, drain_timeout).unwrap();
    worker.loader.load_volume(accepted, Some(volume.join(MEMBERS_FILE))).await.unwrap();
    worker
}

pub(crate) fn put(kind: Kind, name: Name, claims: Option<Claims>, body: &Body) -> Edit {
    Edit::Put(Envelope::with_body(ResourceId { kind, name }, Vec::new(), claims, body))
}

pub(crate) fn listener_on(port: u16, protocol: ListenerProtocol) -> Edit {
    let body = ListenerBody::of(protocol);
    put(Kind::Listener, ListenerName::tcp(port).to_name(), None, &Body::Listener(body))
}

/// Returns a TLS listener with a default certificate.
pub(crate) fn listener_with_default(port: u16, certificate: &str) -> Edit {
    let body = ListenerBody {
        protocol: ListenerProtocol::Tls,
        unknown_name: UnknownName::Default,
        default_certificate: Some(certificate_name(certificate)),
        options: Default::default(),
    };
    put(Kind::Listener, ListenerName::tcp(port).to_name(), None, &Body::Listener(body))
}

pub(crate) fn host(port: u16, domain: &str, tls: Option<HostTls>) -> Edit {
    put(
        Kind::Host,
        host_id(port, domain).name,
        None,
        &Body::Host(HostBody { owner: "t".to_owned(), tls, options: Default::default() }),
    )
}

/// A host with the options that translation gives to a listener of a Gateway.
pub(crate) fn gateway_listener(port: u16, domain: &str, mut tls: Option<HostTls>) -> Edit {
    if let Some(HostTls::Terminate { fallback, .. }) = &mut tls {
        *fallback = UnknownName::Refuse;
    }
    let options =
        config::HostOptions { strict_sni: true, omit_hsts: true, grpc_errors: true, routes_health_checks: true };
    let body = Body::Host(HostBody { owner: "t".to_owned(), tls, options });
    put(Kind::Host, host_id(port, domain).name, None, &body)
}

pub(crate) fn host_id(port: u16, domain: &str) -> ResourceId {
    let name = HostName { listener: ListenerName::tcp(port), domain: domain.parse().unwrap() };
    ResourceId { kind: Kind::Host, name: name.to_name() }
}

pub(crate) fn terminate(certificates: &[&str]) -> Option<HostTls> {
    Some(HostTls::Terminate {
        certificates: certificates.iter().map(|name| certificate_name(name)).collect(),
        fallback: UnknownName::Default,
        client_auth: None,
    })
}

pub(crate) fn certificate_name(name: &str) -> CertificateName {
    CertificateName { namespace: "t".to_owned(), name: name.to_owned() }
}

pub(crate) fn certificate(name: &str, chain: &str, key: SecretDigest) -> Edit {
    let body = Body::Certificate(CertificateBody { chain: chain.to_owned(), key });
    put(Kind::Certificate, certificate_name(name).to_name(), None, &body)
}

pub(crate) fn set_name(service: &str) -> MemberSetName {
    MemberSetName { namespace: "t".to_owned(), service: service.to_owned(), port: 80, transport: Transport::Tcp }
}

pub(crate) fn pool_name(service: &str) -> PoolName {
    PoolName { namespace: "t".to_owned(), service: service.to_owned(), port: 80, variant: String::new() }
}

pub(crate) fn pool(service: &str, protocol: UpstreamProtocol) -> Edit {
    pool_named(&pool_name(service), protocol)
}

pub(crate) fn pool_named(name: &PoolName, protocol: UpstreamProtocol) -> Edit {
    let body = PoolBody {
        members: MemberSource::Set(set_name(&name.service)),
        protocol,
        tls: None,
        restriction: None,
        other_servers: None,
    };
    put(Kind::Pool, name.to_name(), None, &Body::Pool(body))
}

pub(crate) fn pool_id(service: &str) -> ResourceId {
    ResourceId { kind: Kind::Pool, name: pool_name(service).to_name() }
}

pub(crate) fn policy_name(name: &str) -> PolicyName {
    PolicyName { namespace: "t".to_owned(), name: name.to_owned(), variant: String::new() }
}

pub(crate) fn policy(name: &str, body: &serde_json::Value) -> Edit {
    put(Kind::Policy, policy_name(name).to_name(), None, &Body::Policy(serde_json::from_value(body.clone()).unwrap()))
}

/// Returns the table of a fleet that assigns these hosts to the namespace of the test's routes.
pub(crate) fn assignments(hosts: &[&str]) -> Edit {
    let mut table = config::AssignedHosts::default();
    for host in hosts {
        table.insert(config::HostPattern::Host(host), Some(vec!["t".to_owned()]));
    }
    let name = PolicyName { variant: PolicyName::ASSIGNED_HOSTS.to_owned(), ..policy_name("fleet") };
    put(Kind::Policy, name.to_name(), None, &Body::Policy(table.to_policy()))
}

pub(crate) fn forward_to(service: &str) -> ForwardAction {
    ForwardAction {
        shares: vec![Share::Pool { name: pool_name(service), weight: 1 }],
        path: None,
        host: None,
        request_headers: HeaderChanges::default(),
        timeouts: Timeouts::default(),
        retries: 2,
        options: Box::new(config::ForwardOptions::streaming()),
    }
}

pub(crate) fn act(action: Action) -> RouteAction {
    RouteAction::of(action)
}

pub(crate) fn fragment_id(domain: &str) -> ResourceId {
    let source = ObjectRef { kind: "Ingress".to_owned(), namespace: "t".to_owned(), name: domain.replace('*', "w") };
    ResourceId {
        kind: Kind::Fragment,
        name: FragmentName { source, domain: domain.parse().unwrap(), variant: String::new() }.to_name(),
    }
}

pub(crate) fn claims(ports: &[u16], domain: &str, paths: &[PathMatch]) -> Claims {
    let mut listeners: Vec<ListenerName> = ports.iter().map(|port| ListenerName::tcp(*port)).collect();
    listeners.sort_unstable();
    let matches = paths.iter().enumerate().map(|(number, path)| {
        let (class, length) = match path {
            PathMatch::Exact(path) => (3, path.len()),
            PathMatch::Regex(_) => (2, 0),
            PathMatch::Prefix(path) => (1, path.len()),
        };
        let key = OrderKey {
            rank: vec![class, length as u32],
            created: 0,
            tie: ("t".to_owned(), domain.to_owned(), number as u32),
        };
        Match { path: path.clone(), method: None, headers: Vec::new(), query: Vec::new(), key }
    });
    Claims {
        listeners,
        host: domain.parse().unwrap(),
        hostname: None,
        exclusive: false,
        trusted: Vec::new(),
        closes_namespace: false,
        grpc: false,
        matches: matches.collect(),
    }
}

/// A fragment whose matches are prefixes.
pub(crate) fn fragment(ports: &[u16], domain: &str, routes: Vec<(&str, RouteAction)>) -> Edit {
    let paths: Vec<_> = routes.iter().map(|(path, _)| PathMatch::Prefix((*path).to_owned())).collect();
    fragment_of(ports, domain, &paths, routes.into_iter().map(|(_, action)| action).collect())
}

pub(crate) fn fragment_of(ports: &[u16], domain: &str, paths: &[PathMatch], actions: Vec<RouteAction>) -> Edit {
    let body = Body::Fragment(FragmentBody { actions });
    put(Kind::Fragment, fragment_id(domain).name, Some(claims(ports, domain, paths)), &body)
}

/// A resource with this text as its body.
pub(crate) fn raw(id: ResourceId, claims: Option<Claims>, body: &str) -> Edit {
    let body = serde_json::value::RawValue::from_string(body.to_owned()).unwrap();
    let envelope = Envelope { v: 1, origin: Vec::new(), claims, disabled: None, body: Some(body) };
    Edit::Put(Resource { id, bytes: serde_json::to_vec(&envelope).unwrap().into(), secrets: Vec::new() })
}
