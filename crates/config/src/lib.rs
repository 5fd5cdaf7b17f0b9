//! Defines the proxy configuration as small resources that load independently, without I/O.
//!
//! A resource is a [`Kind`], a [`Name`] and an encoded [`Envelope`]. If its body is invalid, only that resource is not
//! live. `translate` writes these types and `scalwsd` reads them, both with the same validation.
//!
//! - `limits`, `syntax`, `name`: individual values.
//! - `matching`, `body`, `schema_version`, `envelope`: the parts of a resource.
//! - `validate`, `credentials`: the checks that both sides run.
//! - `standalone`: `scalws.yaml`, for a proxy without an agent.
//! - `schema`: the JSON Schema of these types.

mod assigned_hosts;
mod body;
mod credentials;
mod envelope;
pub mod limits;
mod matching;
mod name;
mod schema;
mod schema_version;
mod standalone;
mod syntax;
mod validate;

pub use assigned_hosts::{AssignedHosts, HostPattern};
pub use body::Body;
pub use credentials::certificate::Leaf;
pub use validate::body::check_route;
pub use validate::claims::{check_claims, check_match};
pub use validate::options::{check_compression, read_secret_headers};
pub use validate::rules::{RuleError, check_rules};

pub use body::challenge::{ACME_CHALLENGE_PATH, ChallengeBody, is_challenge_path};
pub use body::changes::{HeaderChanges, PathRewrite};
pub use body::claims::RequiredClaim;
pub use body::forwarding::{
    Affinity, BODY_BYTES_DEFAULT, Balancing, BalancingSettings, Canary, CanaryHeader, CanaryRule, ErrorPages,
    ForwardOptions, Mirror, Replace, Retry, SameSite, ShareChanges,
};
pub use body::host::{CertificateBody, ClientAuth, ClientVerify, HostBody, HostOptions, HostTls};
pub use body::listener::{
    AccessLogFormat, COMPRESSIBLE_TYPES, ClientLimits, Compression, ContentEncoding, Forwarded, ListenerBody,
    ListenerOptions, ListenerProtocol, TlsVersions, UnknownName,
};
pub use body::login_exceptions::LoginExceptions;
pub use body::oidc::{ForwardedToken, OIDC_PATH_PREFIX, Oidc};
pub use body::policy::{
    AuthCache, AuthExemption, AuthMethod, Authentication, BasicAuth, Cors, ExtAuthz, ExternalAuth, Jwks, Jwt,
    JwtIssuer, LimitKey, Limits, PolicyBody, Rate, ResponseHeader, Satisfy,
};
pub use body::pool::{BackendTls, MemberSource, OtherServers, PoolBody, Restriction, SubjectAltName, UpstreamProtocol};
pub use body::route::{
    Action, ForwardAction, FragmentBody, ProxyProtocol, Recording, Redirect, RedirectPath, RouteAction, Share, Span,
    Timeouts, ToHttps,
};
pub use body::rule::{Rule, RuleCondition, RuleTest, TextMatch};
pub use body::setting_source::{Level, Setting, SettingSource};
pub use body::template::{CertificateField, Piece, Template, UrlTemplate};
pub use credentials::ca_bundle::{CaBundleError, ParsedCaBundle, first_crl_to_expire};
pub use credentials::password;
pub use credentials::private_key::{RSA_BITS, bit_length, load_private_key};
pub use envelope::{Claims, Disabled, Envelope, EnvelopeError, Resource};
pub use matching::{HeaderMatch, Match, Method, OrderKey, OrderParts, PathMatch, QueryMatch, ValueMatch};
pub use name::id::{ResourceId, SecretDigest};
pub use name::typed::TypedName;
pub use name::{
    CertificateName, ChallengeName, FragmentName, HostName, Kind, ListenerName, MemberSetName, Name, NameError,
    ObjectRef, PolicyName, PoolName, Transport,
};
pub use schema::schema_json;
pub use schema_version::{ADDITIONS, Addition, SCHEMA_VERSION, schema_version};
pub use standalone::convert::{Standalone, StandaloneFiles};
pub use standalone::{
    FileCertificate, FileDns, FileForward, FileHost, FileListener, FilePath, FilePool, FileRoute, FileShare,
    StandaloneFile,
};
pub use syntax::address;
pub use syntax::automaton::{Case, MatchBudget, OverBudget};
pub use syntax::domain::{Domain, DomainError};
pub use syntax::network::Network;
pub use syntax::path::{
    PathError, UnmatchablePath, check_matchable, compared, decoded, matchable_prefix, normalize, without_controls,
};
pub use syntax::pattern::{Anchoring, Captures, LiteralPrefix, Pattern, PatternCompiler, Rest};
pub use syntax::pattern_error::PatternError;
pub use syntax::text;
pub use validate::{CODE_INVALID, CODE_UNSUPPORTED, Loaded, State, load};
