//! The chart and the push protocol must work with a proxy of the previous release. These tests need none of its
//! binaries. The configuration is checked in `crates/translate/tests/it/previous_release`.

mod chart;
mod protocol;
