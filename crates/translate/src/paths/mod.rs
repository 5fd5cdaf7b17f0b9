//! From the paths of an Ingress to matches and their order, on a host in regex mode or not (ADR 0059).

mod expression;
mod order;
mod pcre;

pub(crate) use expression::{Expression, Expressions, beginning, looks_like_one};
pub(crate) use order::{Placing, exact_root, fence, matches, whole_host};
