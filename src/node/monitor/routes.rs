//! Maps each path of the node's HTTP port to its response: metrics, health probes, and the status page with its data.
//! All paths are read-only.

use super::exposition::exposition;
use super::node::Node;
use super::probes;
use super::response_cache::ResponseCache;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use margay_engine::codes::program;
use margay_engine::limits::monitor::{METRICS_CACHE_TIME, PAGE_CACHE_TIME};
use margay_tls::HostRule;
use margay_types::ClusterId;
use margay_wire::admin::Formation;
use prometheus_client::encoding::prometheus_text;
use serde_json::{Value, json};
use std::rc::Rc;
use std::thread;
use std::time::Duration;
use tokio::sync::oneshot;

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

/// The static files of the status page, each as its path, content type and content.
const PAGE_FILES: [(&str, &str, &str); 3] = [
    (
        "/",
        "text/html; charset=utf-8",
        include_str!("page/index.html"),
    ),
    (
        "/page/style.css",
        "text/css; charset=utf-8",
        include_str!("page/style.css"),
    ),
    (
        "/page/script.js",
        "text/javascript; charset=utf-8",
        include_str!("page/script.js"),
    ),
];

/// The content security policy of the status page. The page may load resources only from this port. Its script may not
/// insert strings as HTML (Trusted Types).
const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// A blocking function that collects the data of the status page. Its arguments are the cluster's id and the addresses
/// of the nodes to ask. On failure, it returns a message for the user.
pub type DescribeFn = fn(ClusterId, &[String]) -> Result<ClusterDescription, String>;

/// The state of a cluster, as the status page shows it.
pub struct ClusterDescription {
    /// The body of the response to `/page/cluster.json`.
    pub json: String,
    /// The number of Raft groups. The description is cached longer if there are more groups, because it costs more to
    /// collect.
    pub group_count: usize,
}

/// Answers the requests to the HTTP port. `metrics` caches the body of `/metrics`, and `cluster` caches the body of
/// `/page/cluster.json`.
pub(super) struct Routes {
    node: Rc<Node>,
    metrics: Rc<ResponseCache>,
    cluster: Rc<ResponseCache>,
    /// Decides which `Host` headers are accepted.
    hosts: HostRule,
}

impl Routes {
    /// Creates the routes, and starts the tasks that fill the two caches.
    pub(super) fn start(node: Rc<Node>, describe: DescribeFn, hosts: HostRule) -> Rc<Self> {
        let (metrics_node, cluster_node) = (Rc::clone(&node), Rc::clone(&node));
        let metrics = async move || {
            (
                exposition(metrics_node.full_snapshot().await),
                METRICS_CACHE_TIME,
            )
        };
        let cluster = async move || match describe_cluster(&cluster_node, describe).await {
            Ok(it) => (
                it.json,
                PAGE_CACHE_TIME + Duration::from_millis(it.group_count as u64),
            ),
            Err(reason) => (json!({ "error": reason }).to_string(), PAGE_CACHE_TIME),
        };
        Rc::new(Self {
            node,
            metrics: ResponseCache::spawn(metrics),
            cluster: ResponseCache::spawn(cluster),
            hosts,
        })
    }

    /// Answers a plain-text request on a port that requires TLS. The request is refused, unless it is a health probe
    /// and `has_open_probes` is set.
    ///
    /// Such a probe gets only the verdict, such as "not ready". The reasons for the verdict are left out, because they
    /// would reveal details of the cluster.
    pub(super) fn answer_without_tls(
        &self,
        path: &str,
        has_open_probes: bool,
    ) -> Response<Full<Bytes>> {
        if has_open_probes && matches!(path, "/livez" | "/readyz") {
            let (status, verdict, _) = self.probe(path);
            return response(status, TEXT, probes::text(verdict, &[]));
        }
        let text = "this port needs TLS: use https, and see the setting http.tls\n";
        response(StatusCode::BAD_REQUEST, TEXT, text)
    }

    pub(super) async fn answer(&self, head: &Parts) -> Response<Full<Bytes>> {
        let (method, path, host) = (
            &head.method,
            head.uri.path(),
            head.headers.get(header::HOST),
        );
        if self.hosts.refuses(host.map(HeaderValue::as_bytes)) {
            let text = "use localhost or an IP address as the host, or set http.hosts to any\n";
            return response(StatusCode::FORBIDDEN, TEXT, text);
        }
        if method != Method::GET && method != Method::HEAD {
            let text = "this port changes nothing: use GET\n";
            let mut refusal = response(StatusCode::METHOD_NOT_ALLOWED, TEXT, text);
            let allowed = HeaderValue::from_static("GET, HEAD");
            refusal.headers_mut().insert(header::ALLOW, allowed);
            return refusal;
        }
        let ok = StatusCode::OK;
        match path {
            "/metrics" => response(ok, prometheus_text::CONTENT_TYPE, self.metrics.body().await),
            "/livez" | "/readyz" => {
                let (status, verdict, findings) = self.probe(path);
                response(status, TEXT, probes::text(verdict, &findings))
            }
            "/page/node.json" => response(ok, JSON, self.node_json().to_string()),
            "/page/cluster.json" => response(ok, JSON, self.cluster.body().await),
            _ => match PAGE_FILES.iter().find(|(file_path, ..)| *file_path == path) {
                Some((_, content_type, content)) => response(ok, content_type, *content),
                None => {
                    let text = "there is no such path: try /, /metrics, /livez or /readyz\n";
                    response(StatusCode::NOT_FOUND, TEXT, text)
                }
            },
        }
    }

    /// Evaluates the health probe at `path`. Returns the HTTP status, the verdict, and the reasons why the node is not
    /// ready.
    fn probe(&self, path: &str) -> (StatusCode, &'static str, Vec<probes::Finding>) {
        let snapshot = self.node.snapshot();
        let findings = probes::findings(&snapshot);
        let (status, verdict) = match path {
            "/livez" if probes::is_live(&snapshot) => (StatusCode::OK, "live"),
            "/livez" => (StatusCode::SERVICE_UNAVAILABLE, "not live"),
            _ if findings.is_empty() => (StatusCode::OK, "ready"),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "not ready"),
        };
        (status, verdict, findings)
    }

    /// Returns the data about this node for the status page. It uses only the state that the shards (the node's
    /// per-core threads) have last reported, and waits neither for them nor for another node.
    fn node_json(&self) -> Value {
        let snapshot = self.node.snapshot();
        let (name, node) = match snapshot.shard_0_sample().map(|sample| &sample.formation) {
            Some(Formation::Member { name, node, .. }) => (Some(name), Some(node.number())),
            Some(Formation::Blank) | None => (None, None),
        };
        let findings = probes::findings(&snapshot).into_iter().map(|it| {
            let explanation = it.code.explanation();
            json!({
                "code": it.code.to_string(),
                "title": it.code.title(),
                "facts": it.text,
                "meaning": program::short_commands(explanation.meaning),
                "remedy": program::short_commands(explanation.remedy),
            })
        });
        let silent_nodes = snapshot
            .shard_0_sample()
            .into_iter()
            .flat_map(|it| &it.silent_ms);
        let silent_nodes: Vec<Value> = silent_nodes
            .map(|(node, ms)| json!({ "node": node.number(), "silent_ms": ms }))
            .collect();
        json!({
            "silences": silent_nodes,
            "name": name,
            "node": node,
            "findings": findings.collect::<Vec<_>>(),
            "points": self.node.chart().points(),
        })
    }
}

/// Runs the blocking function `describe` on a new thread, and waits for its result.
async fn describe_cluster(node: &Node, describe: DescribeFn) -> Result<ClusterDescription, String> {
    let no_cluster = "this node knows no cluster yet";
    let (cluster, endpoints) = node.endpoints().ok_or(no_cluster)?;
    let (sender, receiver) = oneshot::channel();
    // The thread is not joined, so that a stopping node does not wait for it. It ends when `describe` returns or times
    // out.
    let thread = thread::Builder::new().name("http-page".to_owned());
    let started = thread.spawn(move || drop(sender.send(describe(cluster, &endpoints))));
    started.map_err(|error| format!("cannot start a thread: {error}"))?;
    receiver.await.map_err(|_| "see the log of the node")?
}

fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    for (name, value) in [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, PAGE_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}
