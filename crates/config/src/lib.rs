//! The typed ScalWS configuration: what a proxy serves, as small resources that load one by one.
//!
//! A resource is a [`Kind`], a [`Name`] and the bytes of one [`Envelope`]. The envelope always loads; what it carries
//! (the *body*) may be refused by a proxy, and then only that resource is not live. `translate` writes these types,
//! `scalwsd` reads them with the same code, and nothing in between looks inside.
//!
//! No I/O, no clock, no randomness.

mod body;
mod certificate;
mod check_body;
mod check_claims;
mod check_options;
mod credentials;
mod domain;
mod envelope;
mod forwarding;
mod kinds;
pub mod limits;
mod listening;
mod load;
mod matching;
mod name;
mod network;
mod path;
mod pattern;
mod policy;
mod reference;
mod references;
mod resource;
mod schema;
mod standalone;
mod standalone_resources;
mod template;
pub mod text;
mod typed_name;

pub use body::Body;
pub use certificate::Leaf;
pub use check_claims::{check_claims, check_match};

pub use credentials::ca_bundle::{CaBundleError, ParsedCaBundle};
pub use credentials::password;
pub use domain::{Domain, DomainError};
pub use envelope::{Claims, Disabled, Envelope, EnvelopeError, ObjectRef};
pub use forwarding::{
    Affinity, BODY_BYTES_DEFAULT, Balancing, Canary, CanaryHeader, CanaryRule, ErrorPages, ForwardOptions, Mirror,
    Replace, Retry, SameSite,
};
pub use kinds::{
    Action, BackendTls, CertificateBody, ClientAuth, ClientVerify, ForwardAction, FragmentBody, HeaderChanges,
    HostBody, HostTls, ListenerBody, ListenerProtocol, MemberSource, PathRewrite, PoolBody, Redirect, RedirectPath,
    RouteAction, Share, Timeouts, ToHttps, UnknownName, UpstreamProtocol,
};
pub use limits::SCHEMA_VERSION;
pub use listening::{AccessLogFormat, Forwarded, ListenerOptions, Recording, Span, TlsVersions, Traces};
pub use load::{CODE_INVALID, CODE_UNSUPPORTED, Loaded, State, load};
pub use matching::{HeaderMatch, Match, Method, OrderKey, OrderParts, PathMatch, QueryMatch, ValueMatch};
pub use name::{
    CertificateName, FragmentName, HostName, Kind, ListenerName, MemberSetName, Name, NameError, PolicyName, PoolName,
    Transport,
};
pub use network::Network;
pub use path::{PathError, UnmatchablePath, check_matchable, compared, decoded, matchable_prefix, normalize};
pub use pattern::{Captures, LiteralPrefix, Pattern, Rest};
pub use policy::{AuthMethod, BasicAuth, Cors, ExternalAuth, Limits, PolicyBody, Rate, Satisfy};
pub use reference::{reference_markdown, schema_json};
pub use resource::{Resource, ResourceId, SecretDigest};
pub use standalone::{
    FileCertificate, FileDns, FileForward, FileHost, FileListener, FilePath, FilePool, FileRoute, FileShare,
    StandaloneFile,
};
pub use standalone_resources::{Standalone, StandaloneFiles};
pub use template::{Piece, Template, UrlTemplate};
pub use typed_name::TypedName;
