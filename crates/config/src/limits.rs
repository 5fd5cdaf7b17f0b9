//! Defines the size limits of a configuration, which are checked before any expensive work.

/// The maximum size of a resource, including envelope and body.
pub const RESOURCE_BYTES_MAX: usize = 8 << 20;
/// The maximum size of a body.
pub const BODY_BYTES_MAX: usize = 1 << 20;
/// The maximum length of an encoded resource name.
pub const NAME_BYTES_MAX: usize = 1024;
/// The maximum number of matches per fragment.
pub const MATCHES_MAX: usize = 10_000;
/// The maximum number of listeners per fragment.
pub const LISTENERS_MAX: usize = 1_024;
/// The maximum number of source objects per resource.
pub const ORIGINS_MAX: usize = 10_000;
/// The maximum length of a path, pattern or value in a match.
pub const MATCH_TEXT_BYTES_MAX: usize = 8 << 10;
/// The maximum size of one compiled regex. See [`crate::Pattern::bytes`].
pub const PATTERN_BYTES_MAX: usize = 1 << 20;
/// The steps that all regex searches of one request may take. See [`crate::MatchBudget`].
pub const MATCH_STEPS_MAX: usize = 1_500_000;
/// The memory budget for all compiled regexes of one fragment.
pub const FRAGMENT_PATTERN_BYTES_MAX: usize = 16 << 20;
/// The maximum length of a method (RFC 9110 sets no limit).
pub const METHOD_BYTES_MAX: usize = 64;
/// The maximum number of header conditions, and of query conditions, per match.
pub const CONDITIONS_MAX: usize = 64;
/// The maximum length of the rank in an order key.
pub const RANK_NUMBERS_MAX: usize = 16;
/// The maximum length of a header name.
pub const HEADER_NAME_BYTES_MAX: usize = 256;
/// The maximum length of a header value (Gateway API, `HTTPHeader.value`, allows 4,096).
pub const HEADER_VALUE_BYTES_MAX: usize = 8 << 10;
/// The maximum number of entries in each list of header changes.
pub const HEADER_CHANGES_MAX: usize = 256;
/// The maximum number of shares per route.
pub const SHARES_MAX: usize = 1_000;
/// The maximum number of mirrors per route.
pub const MIRRORS_MAX: usize = 64;
/// The maximum number of subject alternative names that a pool accepts.
pub const SUBJECT_ALT_NAMES_MAX: usize = 64;
/// The maximum size of a request body that is kept in memory for a retry or an authorization service.
pub const KEPT_BODY_BYTES_MAX: u32 = 1 << 20;
/// The maximum weight of a share (Gateway API, `BackendRef.weight`).
pub const WEIGHT_MAX: u32 = 1_000_000;
/// The maximum number of certificates per host.
pub const CERTIFICATES_MAX: usize = 1_000;
/// The maximum number of policies per route.
pub const POLICIES_MAX: usize = 64;
/// The maximum number of rules per policy.
pub const RULES_MAX: usize = 64;
/// The maximum number of conditions per rule.
pub const RULE_CONDITIONS_MAX: usize = 16;
/// The maximum size of the response body of a rule.
pub const RULE_BODY_BYTES_MAX: usize = 4 << 10;
/// The memory budget for all compiled regexes of one policy.
pub const POLICY_PATTERN_BYTES_MAX: usize = 4 << 20;
/// The maximum size of a JSON Web Key Set.
pub const JWKS_BYTES_MAX: usize = 64 << 10;
/// The maximum number of pieces per template.
pub const PIECES_MAX: usize = 64;
/// The highest response head limit that a route can configure.
pub const RESPONSE_HEAD_BYTES_MAX: u32 = 1 << 20;
/// The maximum number of retries.
pub const RETRIES_MAX: u8 = 10;
/// The maximum timeout, low enough that sums of timeouts cannot overflow a clock.
pub const TIMEOUT_MS_MAX: u64 = 1_000_000_000_000;
/// The maximum length of an error message about a resource.
pub const MESSAGE_CHARS_MAX: usize = 1_000;
