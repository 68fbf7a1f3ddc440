//! A read-only web server for a runs folder: their reports, their files, and a live view of the
//! run in progress.
//!
//! [`access`] decides who may read and which file a path refers to. [`follow`] collects the data
//! for the live view. This module turns requests into responses.

mod access;
mod follow;

use std::io::Read;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{Html, IntoResponse, Redirect, Response};
use tokio::net::TcpListener;
use whitewater_checker::store::run_folder::file_text;
use whitewater_engine::store::Store;

pub(crate) use access::{Access, TOKEN_LENGTH_MIN};
use access::{Admission, COOKIE, ServedFile};
use follow::Follower;

/// The paths of the live page and of the data that it polls.
pub(crate) const LIVE: &str = "/live";
const LIVE_JSON: &str = "/live.json";

/// The content security policy of every page, in addition to its own. A page may only run its
/// inline script and contact this server.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The size limit for a file, because a response is held in memory.
const BYTES_MAX: u64 = 256 << 20;

struct Site {
    root: PathBuf,
    access: Access,
    follower: Mutex<Option<Follower>>,
}

/// Serves a runs folder until the future is dropped.
pub(crate) async fn serve(
    listener: TcpListener,
    root: PathBuf,
    access: Access,
) -> anyhow::Result<()> {
    let site = Arc::new(Site { root, access, follower: Mutex::default() });
    let router = Router::new().fallback(answer).with_state(site);
    axum::serve(listener, router).await.context("serve")
}

async fn answer(State(site): State<Arc<Site>>, request: Request) -> Response {
    let (head, _) = request.into_parts();
    let mut response = respond(&site, &head).await;
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn respond(site: &Arc<Site>, head: &Parts) -> Response {
    let headers = &head.headers;
    let path = head.uri.path();
    match site.access.admit(headers, head.uri.query()) {
        Admission::Granted => {}
        Admission::TokenInUrl => return welcome(path, site.access.token.as_deref()),
        Admission::WrongHost => {
            return refuse(
                StatusCode::FORBIDDEN,
                "the host name in the URL does not belong to this machine; use its IP address \
                 instead",
            );
        }
        Admission::NoToken => {
            let message = "missing or wrong access token; use the URL with ?token=TOKEN that `whitewater \
                 serve` printed";
            return refuse(StatusCode::UNAUTHORIZED, message);
        }
    }
    if ![Method::GET, Method::HEAD].contains(&head.method) {
        return refuse(StatusCode::METHOD_NOT_ALLOWED, "this server is read-only; use GET or HEAD");
    }
    match path {
        LIVE => Html(whitewater_reports::live_page()).into_response(),
        LIVE_JSON => live(site.clone()).await,
        _ => match access::find(&site.root, path) {
            Some(stored) => send(stored, headers).await,
            // There is no index until the first run has finished.
            None if path == "/" => Redirect::to(LIVE).into_response(),
            None => refuse(
                StatusCode::NOT_FOUND,
                "not found: this path is not a report or a file of a run",
            ),
        },
    }
}

fn refuse(status: StatusCode, why: &str) -> Response {
    (status, format!("{why}\n")).into_response()
}

/// Moves the token from the URL into a cookie, so that links and screenshots do not reveal it. The
/// cookie is `SameSite=Lax` so that links from other sites work. That is safe because the server is
/// read-only.
fn welcome(path: &str, token: Option<&str>) -> Response {
    let cookie = format!("{COOKIE}={}; HttpOnly; SameSite=Lax; Path=/", token.unwrap_or_default());
    // A path that starts with two slashes would redirect to another host.
    let to = format!("/{}", path.trim_start_matches('/'));
    let headers = [(header::LOCATION, to), (header::SET_COOKIE, cookie)];
    (StatusCode::SEE_OTHER, headers).into_response()
}

/// Returns the live data of the newest run in progress, or the result of the run that was followed
/// until it finished.
async fn live(site: Arc<Site>) -> Response {
    let look = move || {
        let mut follower = site.follower.lock().unwrap_or_else(PoisonError::into_inner);
        let runs = Store::new(site.root.clone()).list().unwrap_or_default();
        if let Some(running) = runs.into_iter().rev().find(|run| run.is_running())
            && follower.as_ref().is_none_or(|known| known.run() != running.id)
        {
            *follower = Some(Follower::new(running));
        }
        match follower.as_mut() {
            Some(follower) => serde_json::to_string(follower.poll()),
            None => Ok("{}".to_owned()),
        }
    };
    match tokio::task::spawn_blocking(look).await {
        Ok(Ok(text)) => ([(header::CONTENT_TYPE, "application/json")], text).into_response(),
        _ => refuse(StatusCode::INTERNAL_SERVER_ERROR, "failed to read the progress of the run"),
    }
}

/// Sends a file. A compressed file is sent unchanged if the client accepts gzip, as all browsers
/// do.
async fn send(stored: ServedFile, headers: &HeaderMap) -> Response {
    let accepted = headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let takes_gzip = accepted.is_some_and(|accepted| accepted.contains("gzip"));
    let as_gzip = stored.is_compressed && takes_gzip;
    let kind = stored.kind;
    let content = match tokio::task::spawn_blocking(move || read(&stored, as_gzip)).await {
        Ok(Ok(Some(content))) => content,
        Ok(Ok(None)) => {
            let message = "this file is too large to serve; open it directly in the run folder";
            return refuse(StatusCode::PAYLOAD_TOO_LARGE, message);
        }
        _ => return refuse(StatusCode::INTERNAL_SERVER_ERROR, "failed to read this file"),
    };
    let mut response = content.into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    if as_gzip {
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// Reads the response body for a file. Returns `None` if the file is too large.
fn read(stored: &ServedFile, as_gzip: bool) -> anyhow::Result<Option<Vec<u8>>> {
    let mut content = Vec::new();
    let limit = BYTES_MAX + 1;
    match as_gzip {
        true => std::fs::File::open(&stored.path)?.take(limit).read_to_end(&mut content)?,
        false => file_text(&stored.path)?.take(limit).read_to_end(&mut content)?,
    };
    Ok((content.len() as u64 <= BYTES_MAX).then_some(content))
}
