//! `gossip-mgr web`: a live page of all nodes. It shows what the daemon on this node knows, and changes nothing.
//!
//! All users of a machine can connect to a port, and the page shows one user's jobs. So its address has a secret.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;
use axum::Router;
use axum::http::uri::Authority;
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use gossip_checkpoint::agent::wire::random;
use serde::Serialize;

use crate::daemon::control::{self, Request};
use crate::job::list::{self, JobStatus};

/// Where the page's facts come from.
#[derive(Clone, Debug)]
pub struct Sockets {
    /// `control.socket` of the daemon.
    pub control: PathBuf,
    /// `checkpoint.socket`.
    pub checkpoint: PathBuf,
}

/// The facts that the page requests every second.
#[derive(Serialize)]
struct Now<'a> {
    daemon: control::Response,
    /// The daemon's advice in sentences.
    advice: Vec<String>,
    /// None where no agent of checkpoints runs.
    jobs: &'a [JobStatus],
}

/// Serves the page at `listen` until the process ends; `ready` gets its address when it can be opened.
///
/// # Errors
/// If the address cannot be bound.
pub fn run(sockets: &Sockets, listen: SocketAddr, ready: impl FnOnce(&str)) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::bind(listen)
            .await
            .with_context(|| format!("cannot bind TCP {listen}: choose another address with --listen"))?;
        let secret = format!("{:032x}", u128::from_le_bytes(random()?));
        ready(&format!("http://{}/{secret}/", listener.local_addr()?));
        let page =
            Arc::new(Page { sockets: sockets.clone(), jobs: Mutex::default(), is_asking: AtomicBool::new(false) });
        let now = move || {
            let page = Arc::clone(&page);
            async move {
                let answer = tokio::task::spawn_blocking(move || page.now()).await;
                answer.unwrap_or_else(|error| refusal(error.to_string()))
            }
        };
        let app = Router::new()
            .route(&format!("/{secret}/"), get(|| async { Html(include_str!("page.html")) }))
            .route(&format!("/{secret}/now"), get(now))
            .fallback(|| async {
                (StatusCode::FORBIDDEN, "Open the whole address that `gossip-mgr web` has printed.\n")
            })
            .layer(from_fn(only_this_host));
        Ok(axum::serve(listener, app).await?)
    })
}

/// Refuses a foreign name of the host. A site on the web can let its own name lead to this machine.
async fn only_this_host(request: axum::extract::Request, next: Next) -> Response {
    let is_own = |host: &str| {
        let own = nix::unistd::gethostname().unwrap_or_default();
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || host == "localhost" || own.eq_ignore_ascii_case(host)
    };
    let host = request.headers().get(header::HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    match host.is_some_and(|host| is_own(host.host())) {
        true => next.run(request).await,
        false => (StatusCode::FORBIDDEN, "Name this machine by its IP address, its host name, or localhost.\n")
            .into_response(),
    }
}

/// The page, with the jobs as they were when all nodes last answered: it never waits for a node.
struct Page {
    sockets: Sockets,
    jobs: Mutex<Vec<JobStatus>>,
    is_asking: AtomicBool,
}

impl Page {
    fn now(self: &Arc<Self>) -> Response {
        let daemon = match control::ask(&self.sockets.control, &Request::Status) {
            Ok(daemon) => daemon,
            Err(error) => return refusal(error.to_string()),
        };
        if !self.is_asking.swap(true, Ordering::Relaxed) {
            let page = Arc::clone(self);
            let asked = std::thread::Builder::new().spawn(move || {
                let jobs = list::all(&page.sockets.checkpoint).unwrap_or_default().jobs;
                *page.jobs.lock().unwrap_or_else(PoisonError::into_inner) = jobs;
                page.is_asking.store(false, Ordering::Relaxed);
            });
            if asked.is_err() {
                self.is_asking.store(false, Ordering::Relaxed);
            }
        }
        let jobs = self.jobs.lock().unwrap_or_else(PoisonError::into_inner);
        let advice = match &daemon {
            control::Response::Status(status) => status.advice.iter().map(ToString::to_string).collect(),
            _ => Vec::new(),
        };
        match serde_json::to_string(&Now { daemon, advice, jobs: &jobs }) {
            Ok(text) => {
                let header = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
                (header, text).into_response()
            }
            Err(error) => refusal(error.to_string()),
        }
    }
}

/// The page shows the reason.
fn refusal(reason: String) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, reason).into_response()
}
