//! Parses `claimsToHeaders` and `requiredClaims`, which `jwt` and `oidc` share.

use config::RequiredClaim;

use super::fields::{Parsed, claim_name, each, header_name, invalid, non_empty};
use crate::objects::{PolicyClaimHeader, PolicyRequiredClaim};

/// These limits are also in the CRD schema.
const CLAIMS_MAX: usize = 32;
const CLAIM_VALUES_MAX: usize = 64;

/// Returns each claim with its lowercase header.
pub(super) fn headers(at: &str, list: &[PolicyClaimHeader]) -> Parsed<Vec<(String, String)>> {
    each(at, list, CLAIMS_MAX, |at, one| {
        let claim = claim_name(&format!("{at}.claim"), &one.claim)?;
        Ok((claim, header_name(&format!("{at}.header"), &one.header)?))
    })
}

pub(super) fn required(at: &str, list: &[PolicyRequiredClaim]) -> Parsed<Vec<RequiredClaim>> {
    each(at, list, CLAIMS_MAX, |at, one| {
        let values = each(&format!("{at}.values"), &one.values, CLAIM_VALUES_MAX, |at, value| non_empty(at, value))?;
        if values.is_empty() {
            return invalid(&format!("{at}.values"), "at least one is required");
        }
        let claim = claim_name(&format!("{at}.claim"), &one.claim)?;
        Ok(RequiredClaim { claim, values: values.into_iter().collect() })
    })
}
