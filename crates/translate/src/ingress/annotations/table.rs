//! Every annotation of ingress-nginx, and what happens to it. Reading, the reference and `scalwsctl migrate` all go by this.

use std::marker::PhantomData;

use super::grammar::*;
use super::variables::*;

/// One annotation.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Its name without prefix.
    pub name: &'static str,
    /// What happens to it.
    pub treatment: Treatment,
    /// The class of its value; none if the value is never read.
    pub class: Option<Class>,
    /// What it does; if it is not honoured, why not and what to write instead.
    pub meaning: &'static str,
    /// The value that holds without it, unless the fleet says otherwise; may be empty.
    pub default: &'static str,
    /// What it has no effect without; may be empty.
    pub needs: &'static str,
    /// How it differs from ingress-nginx on purpose; may be empty.
    pub difference: &'static str,
    /// The first release that treats it so.
    pub since: &'static str,
}

/// What happens to an annotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// It has its effect.
    Honoured(OnBad),
    /// It has none, and no client can tell.
    Harmless,
    /// It has none, and a Warning says so.
    Ignored,
    /// The Ingress is not served, unless the fleet's owner has such annotations ignored.
    Snippet,
    /// The Ingress is not served.
    Refused,
}

/// What a value leads to that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnBad {
    /// The default, and a Warning.
    Default,
    /// The feature is off, and a Warning.
    Off,
    /// The Ingress is not served: the value is about who gets in, or where requests go.
    Refuse,
    /// The same, and an empty value is a bad one.
    Guard,
}

/// Annotations about one thing.
#[derive(Clone, Copy, Debug)]
pub struct Group {
    /// What they are about.
    pub title: &'static str,
    /// They.
    pub entries: &'static [Entry],
}

/// An annotation that is honoured, with the grammar of its value.
pub(super) struct Annotation<G> {
    pub(super) entry: Entry,
    grammar: PhantomData<G>,
}

/// All annotations.
pub fn entries() -> impl Iterator<Item = &'static Entry> {
    TABLE.iter().flat_map(|group| group.entries)
}

/// An annotation by its name without prefix.
pub fn entry(name: &str) -> Option<&'static Entry> {
    entries().find(|entry| entry.name == name)
}

const fn bare(name: &'static str, treatment: Treatment, class: Option<Class>) -> Entry {
    Entry { name, treatment, class, meaning: "", default: "", needs: "", difference: "", since: "0.1.0" }
}

/// Makes a typed constant of each annotation that is honoured, and the list of all.
macro_rules! table {
    ($($title:literal {
        $($constant:ident = $name:literal: $grammar:ty, $on_bad:ident $(, $field:ident: $text:expr)*;)*
        $($other:literal: $treatment:ident, $why:literal;)*
    })*) => {
        $($(pub(super) const $constant: Annotation<$grammar> = Annotation {
            entry: Entry { $($field: $text,)* ..bare($name, Treatment::Honoured(OnBad::$on_bad), Some(<$grammar>::CLASS)) },
            grammar: PhantomData,
        };)*)*

        /// All annotations, by what they are about.
        pub static TABLE: &[Group] = &[$(Group {
            title: $title,
            entries: &[$($constant.entry,)* $(Entry { meaning: $why, ..bare($other, Treatment::$treatment, None) },)*],
        }),*];
    };
}

const TLS: &str = "backend-protocol HTTPS or GRPCS";
const OWN: &str = "it holds for this Ingress alone, not for others with the same host or Service";

table! {
    "Paths and hosts" {
        REWRITE_TARGET = "rewrite-target": Target, Refuse,
            meaning: "replaces the whole path, or redirects with 302 if it is a URL; the paths become regular expressions",
            difference: "a target that cannot be read refuses the Ingress; a query in it is honoured; a result with dot segments is 400";
        USE_REGEX = "use-regex": Bool, Default,
            meaning: "the paths are regular expressions, and all paths of the host match by their beginning, in any case",
            default: "false",
            difference: "paths of Ingresses that did not ask for it stay literal text; lookaround and backreferences are refused";
        APP_ROOT = "app-root": Path, Off,
            meaning: "redirects `/` of the host with 302",
            difference: "the oldest of a host counts, and the access control of its Ingress comes first";
        SERVER_ALIAS = "server-alias": Hosts, Refuse,
            meaning: "more names for the host",
            difference: "those of all Ingresses of the host count, up to 100, but no name that another namespace owns; `~` expressions are refused";
        SSL_PASSTHROUGH = "ssl-passthrough": Bool, Refuse,
            meaning: "TLS for the host goes to the backend as it is", default: "false",
            difference: "needs no flag, goes to endpoints, and address lists hold; with `auth-*` it is refused";
        DEFAULT_BACKEND = "default-backend": Service, Off,
            meaning: "answers while the backend has no endpoint, and makes the error pages";
        CUSTOM_HTTP_ERRORS = "custom-http-errors": Statuses, Default,
            meaning: "answers with these statuses come from the default backend",
            difference: "never for what access control or a limit answers";
        DISABLE_PROXY_INTERCEPT_ERRORS = "disable-proxy-intercept-errors": Bool, Default,
            meaning: "error pages only for errors of the proxy itself", default: "false";
        UPSTREAM_VHOST = "upstream-vhost": Authority, Refuse,
            meaning: "the Host that the backend gets";
        X_FORWARDED_PREFIX = "x-forwarded-prefix": Key, Refuse,
            meaning: "`X-Forwarded-Prefix` of rewritten requests", needs: "rewrite-target";
    }
    "Redirects" {
        SSL_REDIRECT = "ssl-redirect": Bool, Default,
            meaning: "redirects to https if the host has TLS", default: "true";
        FORCE_SSL_REDIRECT = "force-ssl-redirect": Bool, Default,
            meaning: "redirects to https in any case", default: "false",
            difference: "`X-Forwarded-Proto` counts only from trusted peers";
        PRESERVE_TRAILING_SLASH = "preserve-trailing-slash": Bool, Default,
            meaning: "the redirect to https keeps a slash at the end of the path", default: "false";
        PERMANENT_REDIRECT = "permanent-redirect": Url, Refuse,
            meaning: "redirects every request",
            difference: "access control comes first; variables such as `$request_uri` are honoured";
        PERMANENT_REDIRECT_CODE = "permanent-redirect-code": RedirectCode, Default,
            meaning: "its status", default: "301", needs: "permanent-redirect";
        TEMPORAL_REDIRECT = "temporal-redirect": Url, Refuse,
            meaning: "redirects every request, and comes before permanent-redirect",
            difference: "access control comes first; variables such as `$request_uri` are honoured";
        TEMPORAL_REDIRECT_CODE = "temporal-redirect-code": RedirectCode, Default,
            meaning: "its status", default: "302", needs: "temporal-redirect";
        FROM_TO_WWW_REDIRECT = "from-to-www-redirect": Bool, Default,
            meaning: "the twin of the host with or without `www.` redirects to it", default: "false",
            difference: "no twin is made of a name that another namespace owns, and the location has a port only if the client wrote one";
        RELATIVE_REDIRECTS = "relative-redirects": Bool, Default,
            meaning: "redirects to a path have no scheme and host", default: "false";
        PROXY_REDIRECT_FROM = "proxy-redirect-from": Prefix, Off,
            meaning: "what is replaced at the beginning of `Location` and `Refresh`", default: "off";
        PROXY_REDIRECT_TO = "proxy-redirect-to": Replacement, Off,
            meaning: "what by", needs: "proxy-redirect-from";
        "use-port-in-redirects": Ignored, "the port of redirects is a setting of the fleet";
    }
    "Client certificates" {
        AUTH_TLS_SECRET = "auth-tls-secret": Reference, Guard,
            meaning: "the Secret with `ca.crt`, and maybe `ca.crl`, for the whole host",
            difference: "a Secret that cannot be used refuses this Ingress and younger ones of the host, not all; plain http is never let through; \
                the certificates of clients must be of X.509 version 3";
        AUTH_TLS_VERIFY_CLIENT = "auth-tls-verify-client": Verify, Refuse,
            meaning: "who is let in", default: "on", needs: "auth-tls-secret";
        AUTH_TLS_VERIFY_DEPTH = "auth-tls-verify-depth": Depth, Refuse,
            meaning: "the most certificates between client and authority", default: "1", needs: "auth-tls-secret";
        AUTH_TLS_MATCH_CN = "auth-tls-match-cn": Subject, Guard,
            meaning: "must be found in the subject; without `(,|$)` at its end longer names pass too",
            needs: "auth-tls-secret", difference: "refused with optional_no_ca";
        AUTH_TLS_PASS_CERTIFICATE_TO_UPSTREAM = "auth-tls-pass-certificate-to-upstream": Bool, Refuse,
            meaning: "the backend gets `ssl-client-cert`", default: "false", needs: "auth-tls-secret";
        "auth-tls-error-page": Ignored, "a client without a good certificate gets 400";
        "ssl-ciphers": Ignored,
            "only ciphers with forward secrecy and AEAD are spoken; the versions are a setting of the fleet";
        "ssl-prefer-server-ciphers": Harmless, "there is no weak cipher to choose";
    }
    "Access control" {
        ALLOWLIST_SOURCE_RANGE = "allowlist-source-range": Networks, Guard,
            meaning: "all other clients get 403", difference: "`X-Forwarded-For` counts only from trusted peers";
        WHITELIST_SOURCE_RANGE = "whitelist-source-range": Networks, Guard,
            meaning: "the older name of allowlist-source-range",
            difference: "`X-Forwarded-For` counts only from trusted peers";
        DENYLIST_SOURCE_RANGE = "denylist-source-range": Networks, Guard,
            meaning: "these clients get 403", difference: "it holds with `satisfy: any` too";
        SATISFY = "satisfy": Satisfies, Default,
            meaning: "how many of allow list, password and auth-url must agree", default: "all";
        AUTH_TYPE = "auth-type": AuthType, Guard,
            meaning: "asks for a password";
        AUTH_SECRET = "auth-secret": Reference, Guard,
            meaning: "the Secret with the users: bcrypt, apr1, md5-crypt, SHA or sha-crypt", needs: "auth-type",
            difference: "users with DES or plain passwords, bcrypt above cost 14 or sha-crypt above a million rounds never pass";
        AUTH_SECRET_TYPE = "auth-secret-type": IsMap, Refuse,
            meaning: "the key `auth` is an htpasswd file, or each key is a user", default: "auth-file",
            needs: "auth-type";
        AUTH_REALM = "auth-realm": Text, Refuse,
            meaning: "the realm of the challenge", needs: "auth-type";
        AUTH_URL = "auth-url": ServiceUrl, Guard,
            meaning: "a service decides: 2xx lets in, 401 and 403 are passed on, all else is 500",
            difference: "its certificate is verified; `$host` is asked without leaving the proxy";
        AUTH_SIGNIN = "auth-signin": Url, Refuse,
            meaning: "where its 401 leads", needs: "auth-url";
        AUTH_SIGNIN_REDIRECT_PARAM = "auth-signin-redirect-param": Token, Refuse,
            meaning: "the parameter that says where the client came from", default: "rd", needs: "auth-url";
        AUTH_RESPONSE_HEADERS = "auth-response-headers": Headers, Refuse,
            meaning: "headers of its answer for the backend; the client's are removed", needs: "auth-url";
        AUTH_METHOD = "auth-method": Method, Refuse,
            meaning: "the method that it is asked with", default: "GET", needs: "auth-url";
        AUTH_REQUEST_REDIRECT = "auth-request-redirect": Key, Refuse,
            meaning: "`X-Auth-Request-Redirect`, in place of path and query", needs: "auth-url";
        AUTH_PROXY_SET_HEADERS = "auth-proxy-set-headers": Reference, Refuse,
            meaning: "a ConfigMap with more headers for it", needs: "auth-url";
        AUTH_ALWAYS_SET_COOKIE = "auth-always-set-cookie": Bool, Refuse,
            meaning: "its cookies reach the client with every status", default: "false", needs: "auth-url";
        ENABLE_GLOBAL_AUTH = "enable-global-auth": Bool, Default,
            meaning: "the external authentication of the fleet holds", default: "true",
            difference: "false counts only where the fleet's owner allows it";
        "auth-cache-key": Ignored, "the service is asked for every request";
        "auth-cache-duration": Ignored, "the service is asked for every request";
        "auth-keepalive": Harmless, "connections to the service are always kept";
        "auth-keepalive-requests": Harmless, "connections to the service are always kept";
        "auth-keepalive-timeout": Harmless, "connections to the service are always kept";
        "auth-keepalive-share-vars": Harmless, "connections to the service are always kept";
    }
    "Limits" {
        LIMIT_RPS = "limit-rps": Count, Refuse,
            meaning: "requests a second of one address at one proxy, over all paths of the Ingress", default: "0";
        LIMIT_RPM = "limit-rpm": Count, Refuse,
            meaning: "the same for a minute", default: "0";
        LIMIT_BURST_MULTIPLIER = "limit-burst-multiplier": Positive, Default,
            meaning: "so many times the rate pass at once", default: "5";
        LIMIT_CONNECTIONS = "limit-connections": Count, Refuse,
            meaning: "requests under way of one address at one proxy", default: "0";
        LIMIT_ALLOWLIST = "limit-allowlist": Networks, Off,
            meaning: "clients without limits";
        LIMIT_WHITELIST = "limit-whitelist": Networks, Off,
            meaning: "the older name of limit-allowlist";
        "limit-rate": Ignored, "answers are not slowed down";
        "limit-rate-after": Ignored, "answers are not slowed down";
    }
    "Forwarding" {
        BACKEND_PROTOCOL = "backend-protocol": ProtocolAndTls, Refuse,
            meaning: "what the backend speaks; FCGI and AUTO_HTTP are refused", default: "HTTP",
            difference: "with HTTPS and GRPCS the certificate of the backend is verified";
        PROXY_BODY_SIZE = "proxy-body-size": Size, Default,
            meaning: "a larger body gets 413; 0 is without limit", default: "1m";
        PROXY_REQUEST_BUFFERING = "proxy-request-buffering": Switch, Default,
            meaning: "the body is read before a backend is chosen", default: "on",
            difference: "only its first MiB, and never to a disk";
        PROXY_BUFFERING = "proxy-buffering": Switch, Default,
            meaning: "the answer is read ahead of a slow client", default: "off",
            difference: "at most a MiB, and never to a disk";
        PROXY_BUFFER_SIZE = "proxy-buffer-size": Size, Default,
            meaning: "the largest head of an answer; at least 64k, at most 1m", default: "64k";
        PROXY_CONNECT_TIMEOUT = "proxy-connect-timeout": Seconds, Default,
            meaning: "to a connection; at most 75", default: "5";
        PROXY_SEND_TIMEOUT = "proxy-send-timeout": Seconds, Default,
            meaning: "between two writes", default: "60";
        PROXY_READ_TIMEOUT = "proxy-read-timeout": Seconds, Default,
            meaning: "between two reads, of a WebSocket too", default: "60";
        PROXY_NEXT_UPSTREAM = "proxy-next-upstream": Conditions, Default,
            meaning: "what makes another try", default: "error timeout",
            difference: "a request that an endpoint has got is repeated only at another one";
        PROXY_NEXT_UPSTREAM_TRIES = "proxy-next-upstream-tries": Count, Default,
            meaning: "the most tries; 0 and all above 11 are 11", default: "3";
        PROXY_NEXT_UPSTREAM_TIMEOUT = "proxy-next-upstream-timeout": Count, Default,
            meaning: "seconds after which no try begins; 0 is without limit", default: "0";
        PROXY_HTTP_VERSION = "proxy-http-version": HttpVersion, Default,
            meaning: "the version that the backend gets", default: "1.1";
        PROXY_COOKIE_DOMAIN = "proxy-cookie-domain": Pair, Off,
            meaning: "replaces the `Domain` of cookies", default: "off";
        PROXY_COOKIE_PATH = "proxy-cookie-path": Pair, Off,
            meaning: "replaces the beginning of the `Path` of cookies", default: "off";
        CUSTOM_HEADERS = "custom-headers": Reference, Refuse,
            meaning: "a ConfigMap with headers for every answer; the fleet must allow each name";
        SERVICE_UPSTREAM = "service-upstream": Bool, Default,
            meaning: "sends to the cluster IP of the Service", default: "false", difference: OWN;
        MIRROR_TARGET = "mirror-target": ServiceUrl, Refuse,
            meaning: "gets a copy of each request",
            difference: "copies are dropped when it is slow or a body is above 4 MiB; its certificate is verified";
        MIRROR_HOST = "mirror-host": Authority, Refuse,
            meaning: "the Host of the copy", needs: "mirror-target";
        MIRROR_REQUEST_BODY = "mirror-request-body": Switch, Refuse,
            meaning: "the copy has the body", default: "on", needs: "mirror-target";
        "connection-proxy-header": Ignored, "the proxy alone writes Connection";
        "fastcgi-index": Ignored, "FastCGI is not spoken; put an HTTP server before the application";
        "fastcgi-params-configmap": Ignored, "FastCGI is not spoken; put an HTTP server before the application";
        "client-body-buffer-size": Harmless, "buffers grow as they are needed";
        "proxy-buffers-number": Harmless, "buffers grow as they are needed";
        "proxy-busy-buffers-size": Harmless, "buffers grow as they are needed";
        "proxy-max-temp-file-size": Harmless, "nothing is written to a disk";
        "http2-push-preload": Harmless, "nginx and browsers have given up server push";
    }
    "TLS to the backend" {
        PROXY_SSL_SECRET = "proxy-ssl-secret": Reference, Refuse,
            meaning: "`ca.crt` is trusted in place of the system's authorities; `tls.crt` is shown to the backend",
            needs: TLS, difference: OWN;
        PROXY_SSL_VERIFY = "proxy-ssl-verify": Switch, Default,
            meaning: "verifies the backend, the service of auth-url and the mirror", default: "on", needs: TLS,
            difference: "on by default; off counts only where the fleet's owner allows it";
        PROXY_SSL_VERIFY_DEPTH = "proxy-ssl-verify-depth": Depth, Refuse,
            meaning: "the most certificates between backend and authority", needs: TLS;
        PROXY_SSL_NAME = "proxy-ssl-name": HostName, Refuse,
            meaning: "the name that is verified; else upstream-vhost, the external name, or `service.namespace.svc`",
            needs: TLS;
        PROXY_SSL_SERVER_NAME = "proxy-ssl-server-name": Switch, Default,
            meaning: "sends that name as SNI", default: "on", needs: TLS,
            difference: "on by default, and honoured without proxy-ssl-secret";
        PROXY_SSL_PROTOCOLS = "proxy-ssl-protocols": Versions, Refuse,
            meaning: "the versions", default: "TLSv1.2 TLSv1.3", needs: TLS;
        "proxy-ssl-ciphers": Ignored, "only ciphers with forward secrecy and AEAD are spoken";
    }
    "Balancing and affinity" {
        LOAD_BALANCE = "load-balance": IsRoundRobin, Default,
            meaning: "one endpoint after the other, or the less loaded of two", default: "ewma",
            difference: "ewma is the default, and counts requests under way; it holds for this Ingress alone";
        UPSTREAM_HASH_BY = "upstream-hash-by": Key, Off,
            meaning: "consistent hashing of this text",
            difference: "it holds for this Ingress alone, and keys move once when you come from ingress-nginx";
        AFFINITY = "affinity": Cookie, Off,
            meaning: "a cookie keeps a client at its endpoint",
            difference: "it holds for this Ingress alone, and sessions move once when you come from ingress-nginx";
        AFFINITY_MODE = "affinity-mode": IsPersistent, Default,
            meaning: "whether sessions stay when endpoints are added", default: "balanced", needs: "affinity";
        AFFINITY_CANARY_BEHAVIOR = "affinity-canary-behavior": IsLegacy, Default,
            meaning: "whether the cookie keeps a client at or away from the canary", default: "sticky";
        SESSION_COOKIE_NAME = "session-cookie-name": Token, Default,
            meaning: "its name", default: "INGRESSCOOKIE", needs: "affinity";
        SESSION_COOKIE_PATH = "session-cookie-path": CookiePath, Default,
            meaning: "its `Path`; else that of the route, and `/` for a regular expression", needs: "affinity";
        SESSION_COOKIE_DOMAIN = "session-cookie-domain": CookieDomain, Default,
            meaning: "its `Domain`", needs: "affinity";
        SESSION_COOKIE_MAX_AGE = "session-cookie-max-age": Count, Default,
            meaning: "its `Max-Age`", needs: "affinity";
        SESSION_COOKIE_EXPIRES = "session-cookie-expires": Count, Default,
            meaning: "its `Expires`, in seconds from now", needs: "affinity";
        SESSION_COOKIE_SAMESITE = "session-cookie-samesite": Site, Default,
            meaning: "its `SameSite`", needs: "affinity";
        SESSION_COOKIE_SECURE = "session-cookie-secure": Bool, Default,
            meaning: "it is `Secure` without https too", default: "false", needs: "affinity";
        SESSION_COOKIE_CHANGE_ON_FAILURE = "session-cookie-change-on-failure": Bool, Default,
            meaning: "a failed try moves the session", default: "false", needs: "affinity",
            difference: "without it, too, another endpoint answers while that of the session fails";
        "session-cookie-conditional-samesite-none": Harmless, "it is for browsers from before 2020";
        "upstream-hash-by-subset": Ignored, "a key leads to one endpoint";
        "upstream-hash-by-subset-size": Ignored, "a key leads to one endpoint";
    }
    "Canary" {
        CANARY = "canary": Bool, Default,
            meaning: "the Ingress takes some requests of the one with the same host and path", default: "false",
            difference: "only within a namespace, and only for that path, not for all users of its Service; access control that the main lacks refuses it";
        CANARY_BY_HEADER = "canary-by-header": Token, Off,
            meaning: "a header that says always or never", needs: "canary";
        CANARY_BY_HEADER_VALUE = "canary-by-header-value": Text, Off,
            meaning: "what it must say instead", needs: "canary-by-header";
        CANARY_BY_HEADER_PATTERN = "canary-by-header-pattern": Regex, Off,
            meaning: "what must be found in it, if no value is given", needs: "canary-by-header";
        CANARY_BY_COOKIE = "canary-by-cookie": Token, Off,
            meaning: "a cookie that says always or never", needs: "canary";
        CANARY_WEIGHT = "canary-weight": Count, Default,
            meaning: "its share of the other requests", default: "0", needs: "canary";
        CANARY_WEIGHT_TOTAL = "canary-weight-total": Positive, Default,
            meaning: "of so many; at least 100", default: "100", needs: "canary";
    }
    "CORS" {
        ENABLE_CORS = "enable-cors": Bool, Default,
            meaning: "answers preflights, and adds the headers to every answer", default: "false",
            difference: "only an OPTIONS with an allowed Origin and Access-Control-Request-Method is answered before authentication";
        CORS_ALLOW_ORIGIN = "cors-allow-origin": Origins, Off,
            meaning: "who may read answers", default: "*", needs: "enable-cors",
            difference: "a bad value switches CORS off, where ingress-nginx allows everybody";
        CORS_ALLOW_METHODS = "cors-allow-methods": Tokens, Default,
            meaning: "`Access-Control-Allow-Methods`", default: "GET, PUT, POST, DELETE, PATCH, OPTIONS",
            needs: "enable-cors";
        CORS_ALLOW_HEADERS = "cors-allow-headers": Tokens, Default,
            meaning: "`Access-Control-Allow-Headers`",
            default: "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization",
            needs: "enable-cors";
        CORS_EXPOSE_HEADERS = "cors-expose-headers": Tokens, Default,
            meaning: "`Access-Control-Expose-Headers`", needs: "enable-cors";
        CORS_ALLOW_CREDENTIALS = "cors-allow-credentials": Bool, Off,
            meaning: "`Access-Control-Allow-Credentials`", default: "true", needs: "enable-cors";
        CORS_MAX_AGE = "cors-max-age": Count, Default,
            meaning: "`Access-Control-Max-Age`", default: "1728000", needs: "enable-cors";
    }
    "Logs and traces" {
        ENABLE_ACCESS_LOG = "enable-access-log": Bool, Default,
            meaning: "requests have a line in the access log", default: "true";
        ENABLE_OPENTELEMETRY = "enable-opentelemetry": Bool, Default,
            meaning: "each request is a span, if the fleet has a collector", default: "false",
            difference: "spans are sent by OTLP/HTTP, not gRPC";
        OPENTELEMETRY_TRUST_INCOMING_SPAN = "opentelemetry-trust-incoming-span": Bool, Default,
            meaning: "the span joins the client's trace", default: "true", needs: "enable-opentelemetry";
        OPENTELEMETRY_OPERATION_NAME = "opentelemetry-operation-name": Text, Default,
            meaning: "the name of the span", needs: "enable-opentelemetry";
        "enable-rewrite-log": Harmless, "`scalwsctl explain URL` shows how a request is rewritten";
    }
    "Snippets and ModSecurity" {
        "configuration-snippet": Snippet,
            "text of nginx cannot be honoured; use custom-headers, rewrite-target, a redirect or allowlist-source-range";
        "server-snippet": Snippet,
            "text of nginx cannot be honoured; write an Ingress for each location, with its redirect or allow list";
        "auth-snippet": Snippet, "text of nginx cannot be honoured; use auth-proxy-set-headers";
        "stream-snippet": Snippet,
            "text of nginx cannot be honoured; use ssl-passthrough, or a Service of type LoadBalancer";
        "enable-modsecurity": Snippet, "there is no ModSecurity here; put a web application firewall before the fleet";
        "enable-owasp-core-rules": Snippet,
            "there is no ModSecurity here; put a web application firewall before the fleet";
        "modsecurity-snippet": Snippet, "there is no ModSecurity here; put a web application firewall before the fleet";
        "modsecurity-transaction-id": Harmless, "there is no ModSecurity here";
    }
    "Removed from ingress-nginx" {
        "secure-backends": Refused, "write backend-protocol: HTTPS instead";
        "secure-verify-ca-secret": Refused, "write proxy-ssl-secret instead";
        "lua-resty-waf": Snippet, "there is no Lua here; put a web application firewall before the fleet";
    }
}
