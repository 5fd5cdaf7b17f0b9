//! Builds the paths and queries of list and watch requests.

use std::sync::Arc;

use super::kinds::Kind;
use super::types::Request;

/// The `Accept` value for full objects.
pub(super) const FULL_OBJECTS: &str = "application/json";
/// The `Accept` value for metadata only.
pub(super) const METADATA: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// The set of objects that one watch covers.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) kind: &'static Kind,
    /// None for the whole cluster.
    pub(crate) namespace: Option<Arc<str>>,
    /// The label selector.
    pub(crate) selector: Option<Arc<str>>,
    pub(crate) field_selector: Option<Arc<str>>,
}

impl Scope {
    fn target(&self, api_version: &str, query: &[(&str, &str)]) -> String {
        let root = if self.kind.group.is_empty() { "/api" } else { "/apis" };
        let mut target = format!("{root}/{api_version}");
        if let Some(namespace) = &self.namespace {
            target.push_str("/namespaces/");
            target.extend(form_urlencoded::byte_serialize(namespace.as_bytes()));
        }
        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(query)
            .extend_pairs(self.selector.as_deref().map(|selector| ("labelSelector", selector)))
            .extend_pairs(self.field_selector.as_deref().map(|selector| ("fieldSelector", selector)))
            .finish();
        format!("{target}/{}?{query}", self.kind.plural)
    }

    /// Returns the request target. Lists omit `resourceVersion`, which makes them consistent reads.
    pub(super) fn request(&self, api_version: &str, request: &Request) -> String {
        match request {
            Request::Page { limit, continue_token } => self.page(api_version, *limit, continue_token.as_deref()),
            Request::Watch { from, seconds } => {
                let from = from.as_ref().map(ToString::to_string);
                let seconds = seconds.to_string();
                let mut query = vec![("watch", "true"), ("allowWatchBookmarks", "true"), ("timeoutSeconds", &*seconds)];
                match &from {
                    Some(from) => query.push(("resourceVersion", from)),
                    None => query.extend([("sendInitialEvents", "true"), ("resourceVersionMatch", "NotOlderThan")]),
                }
                self.target(api_version, &query)
            }
        }
    }

    /// Returns the request target for a page of a list.
    pub(super) fn page(&self, api_version: &str, limit: u32, continue_token: Option<&str>) -> String {
        let limit = limit.to_string();
        let mut query = vec![("limit", &*limit)];
        query.extend(continue_token.map(|token| ("continue", token)));
        self.target(api_version, &query)
    }
}

#[cfg(test)]
mod tests {
    use super::super::kinds::KINDS;
    use super::*;
    use crate::source::version::Version;

    #[test]
    fn requests_are_what_the_api_server_understands() {
        let scope = |name: &str, namespace: Option<&str>, selector: Option<&str>| Scope {
            kind: KINDS.iter().find(|kind| kind.name == name).unwrap(),
            namespace: namespace.map(Into::into),
            selector: selector.map(Into::into),
            field_selector: None,
        };
        let page = scope("Secret", Some("shop"), Some("a in (b,c)")).page("v1", 250, Some("t=="));
        assert_eq!(page, "/api/v1/namespaces/shop/secrets?limit=250&continue=t%3D%3D&labelSelector=a+in+%28b%2Cc%29");
        let ingresses = scope("Ingress", None, None);
        let follow = |from| ingresses.request("networking.k8s.io/v1", &Request::Watch { from, seconds: 9 });
        assert_eq!(
            follow(Some(Version::Number(7))),
            "/apis/networking.k8s.io/v1/ingresses?watch=true&allowWatchBookmarks=true&timeoutSeconds=9&resourceVersion=7"
        );
        assert!(follow(None).ends_with("&sendInitialEvents=true&resourceVersionMatch=NotOlderThan"));
    }
}
