//! Explains the settings of a route that do not affect where a request goes: header changes, timeouts, retries
//! and compression, each with the level that supplied it.

use config::{
    Action, Balancing, Compression, ForwardAction, HeaderChanges, Level, ObjectRef, Piece, RouteAction, Setting, Share,
    Timeouts,
};

use super::{Explainer, Stage};

impl Explainer<'_> {
    pub(super) fn settings(&mut self, route: &RouteAction) {
        self.headers("response", &route.response_headers);
        let version = route.proxy_protocol.map(|version| format!("{version:?}"));
        self.setting(route, Setting::ProxyProtocol, Stage::Settings, "PROXY protocol", version);
        let Action::Forward(forward) = &route.action else { return };
        self.headers("request", &forward.request_headers);
        for (share, changes) in forward.shares.iter().zip(&forward.options.share_changes) {
            let Share::Pool { name, .. } = share else { continue };
            let pool = self.resources.pool(name).name;
            self.headers(&format!("request to {pool}"), &changes.request_headers);
            self.headers(&format!("response from {pool}"), &changes.response_headers);
        }
        let timeouts = &forward.timeouts;
        let idle_ms = timeouts.idle_ms.unwrap_or(Timeouts::IDLE_MS);
        for (setting, name, limit, default_ms) in [
            (Setting::RequestTimeout, "request", timeouts.request_ms, 0),
            (Setting::BackendRequestTimeout, "backend request", timeouts.attempt_ms, 0),
            (Setting::ConnectTimeout, "connect", timeouts.connect_ms, Timeouts::CONNECT_MS),
            (Setting::SendTimeout, "send", timeouts.send_ms, idle_ms),
            (Setting::IdleTimeout, "idle", timeouts.idle_ms, idle_ms),
        ] {
            // A level may have set the value that is also the default.
            let is_set = has_source(route, setting);
            let limit = limit.or(is_set.then_some(default_ms));
            let limit = limit.filter(|limit| *limit > 0).map(|limit| format!("{limit} ms"));
            self.setting(route, setting, Stage::Timeouts, name, limit);
        }
        let name = format!("up to {}", forward.retries);
        self.setting(route, Setting::Retry, Stage::Retries, &name, retries(forward));
        // The step of the pool shows the algorithm too.
        if has_source(route, Setting::LoadBalancing) {
            let algorithm = Some(balancing(&forward.options.balancing));
            self.setting(route, Setting::LoadBalancing, Stage::Settings, "load balancing", algorithm);
        }
        let seconds = forward.options.slow_start_seconds;
        let slow_start = (seconds > 0).then(|| format!("{seconds} s"));
        self.setting(route, Setting::SlowStart, Stage::Settings, "slow start", slow_start);
        let errors = forward.options.eject_after_errors;
        let ejection = (errors > 0).then(|| format!("after {errors} consecutive 5xx"));
        self.setting(route, Setting::EjectAfterErrors, Stage::Settings, "ejection", ejection);
        if has_source(route, Setting::BackendAddress) {
            let has_cluster_ip = forward.shares.iter().filter_map(Share::pool).any(translate::uses_cluster_ip);
            let address = if has_cluster_ip { "cluster IP" } else { "endpoints" };
            self.setting(route, Setting::BackendAddress, Stage::Settings, "backend address", Some(address.to_owned()));
        }
        // The step of the error backend shows the statuses.
        if has_source(route, Setting::ErrorPages) {
            let backend = forward.options.error_pages.as_ref().map(|pages| self.resources.pool(&pages.pool).name);
            self.setting(route, Setting::ErrorPages, Stage::Settings, "error pages", backend);
        }
        let compression = forward.options.compression.as_deref().and_then(compression);
        self.setting(route, Setting::Compression, Stage::Settings, "compression", compression);
    }

    /// Records a setting with its source. Without a `value`, it is shown only if a level has set it.
    fn setting(&mut self, route: &RouteAction, setting: Setting, stage: Stage, name: &str, value: Option<String>) {
        let Some(source) = route.sources.iter().find(|source| source.settings.contains(&setting)) else {
            if let Some(value) = value {
                self.record(stage, name, &[], value);
            }
            return;
        };
        let level = match source.level {
            Level::Fleet => "the fleet",
            Level::Gateway => "the Gateway",
            Level::ListenerSet => "the ListenerSet",
            Level::Listener => "the listener",
            Level::Route => "the route",
            Level::Rule => "the rule",
            Level::Filter => "a filter of the rule",
            Level::Own => "the route's own fields or annotations",
        };
        let by_policy = if source.level == Level::Own { "" } else { "a policy of " };
        let policy = source.policy.clone().map(|(namespace, name)| ObjectRef {
            kind: "RoutePolicy".to_owned(),
            namespace,
            name,
        });
        let value = value.as_deref().unwrap_or("off");
        self.record(stage, name, policy.as_slice(), format!("{value}; set by {by_policy}{level}"));
    }

    /// Omits the values, which may be credentials.
    fn headers(&mut self, message: &str, HeaderChanges { remove, set, add }: &HeaderChanges) {
        let mut changes: Vec<_> = remove.iter().map(|name| format!("removes {name}")).collect();
        changes.extend(set.iter().map(|(name, _)| format!("sets {name}")));
        changes.extend(add.iter().map(|(name, _)| format!("adds {name}")));
        if !changes.is_empty() {
            self.record(Stage::Headers, message, &[], changes.join(", "));
        }
    }
}

fn has_source(route: &RouteAction, setting: Setting) -> bool {
    route.sources.iter().any(|source| source.settings.contains(&setting))
}

fn retries(ForwardAction { retries, options, .. }: &ForwardAction) -> Option<String> {
    let retry = &options.retry;
    let failures = [(retry.on_error, "a connection error"), (retry.on_timeout, "a timeout")];
    let mut causes: Vec<_> = failures.iter().filter(|(is_on, _)| *is_on).map(|(_, it)| (*it).to_owned()).collect();
    causes.extend(retry.on_status.iter().map(|status| format!("status {status}")));
    let backoff = if retry.backoff_ms > 0 { format!("; backoff {} ms", retry.backoff_ms) } else { String::new() };
    (*retries > 0 && !causes.is_empty()).then(|| format!("after {}{backoff}", causes.join(", ")))
}

fn balancing(balancing: &Balancing) -> String {
    match balancing {
        Balancing::LeastLoaded => "least loaded".to_owned(),
        Balancing::RoundRobin => "round robin".to_owned(),
        Balancing::Cookie(_) => "session affinity".to_owned(),
        Balancing::Hash(key) => match &key.0[..] {
            [Piece::Header(name)] => format!("hash of header {name}"),
            [Piece::Cookie(name)] => format!("hash of cookie {name}"),
            [Piece::ClientAddress] => "hash of the client address".to_owned(),
            _ => "consistent hashing".to_owned(),
        },
    }
}

fn compression(Compression { encodings, min_bytes, .. }: &Compression) -> Option<String> {
    let names: Vec<_> = encodings.iter().map(|encoding| format!("{encoding:?}").to_lowercase()).collect();
    (!names.is_empty()).then(|| format!("{} from {min_bytes} bytes", names.join(", ")))
}
