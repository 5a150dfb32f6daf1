//! Accepts HTTP connections, and bounds their number and their idle time.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{self, Poll};
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::{CONTENT_TYPE, HeaderName};
use axum::middleware::map_response;
use axum::response::Response;
use axum::serve::Listener;
use hyper::body::{Frame, SizeHint};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tracing::debug;

/// What `CORELOG_LOG` filters by.
const LOG_TARGET: &str = "corelog::console::server";
const DEFAULT_PORT: u16 = 9180;
/// Further connections wait in the socket's backlog.
const MAX_CONNECTIONS: usize = 64;
/// A client that sends no request, or reads nothing of a response, is disconnected after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) const PROMETHEUS_TEXT: [(HeaderName, &str); 1] =
    [(CONTENT_TYPE, "text/plain; version=0.0.4")];

pub(super) fn loopback_address(text: &str) -> Result<SocketAddr, &'static str> {
    match text
        .replace("localhost:", "127.0.0.1:")
        .parse::<SocketAddr>()
    {
        Ok(address) if address.ip().is_loopback() => Ok(address),
        Ok(_) => Err(
            "the console acts with your credentials and has no TLS, so it serves only on \
             loopback: run it on your own machine with `-b HOST:PORT`, or forward its port with \
             `ssh -L 9180:127.0.0.1:9180 HOST`",
        ),
        Err(_) => Err("expected a loopback address and a port, as in 127.0.0.1:9180"),
    }
}

pub(super) async fn bind(chosen: Option<SocketAddr>) -> anyhow::Result<TcpListener> {
    let address = chosen.unwrap_or((Ipv4Addr::LOCALHOST, DEFAULT_PORT).into());
    let bound = match TcpListener::bind(address).await {
        Err(error) if error.kind() == ErrorKind::AddrInUse && chosen.is_none() => {
            TcpListener::bind((address.ip(), 0)).await
        }
        bound => bound,
    };
    bound.with_context(|| format!("cannot listen on {address} (--listen chooses another address)"))
}

/// Serves `--http-listen` in the background, and returns its address.
pub(crate) async fn serve_metrics(
    address: SocketAddr,
    router: Router,
) -> anyhow::Result<SocketAddr> {
    let listener = TcpListener::bind(address).await.with_context(|| {
        format!("cannot listen on {address} (--http-listen chooses another address)")
    })?;
    let address = listener.local_addr()?;
    tokio::spawn(serve(listener, router));
    Ok(address)
}

pub(super) async fn serve(listener: TcpListener, router: Router) {
    serve_within(listener, router, MAX_CONNECTIONS, IDLE_TIMEOUT).await;
}

async fn serve_within(
    mut listener: TcpListener,
    router: Router,
    max_connections: usize,
    idle_timeout: Duration,
) {
    let wake_at_end = async |response: Response| response.map(WakeAtEnd);
    let router = router.layer(map_response(wake_at_end));
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == max_connections {
            connections.join_next().await;
        }
        // Retries transient errors such as EMFILE.
        let (stream, _) = Listener::accept(&mut listener).await;
        let serving = serve_connection(stream, router.clone(), idle_timeout);
        connections.spawn(async {
            if let Err(error) = serving.await {
                debug!(target: LOG_TARGET, %error, "an HTTP connection failed");
            }
        });
    }
}

async fn serve_connection(
    stream: TcpStream,
    router: Router,
    idle_timeout: Duration,
) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_user_timeout(Some(idle_timeout))?;
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(idle_timeout)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    Ok(connection.await?)
}

/// A body that has its connection polled once more when it ends.
///
/// hyper (1.12 and 1.13) polls a pending body again after each flush. If it has ended by then, and
/// the end takes no bytes, as in HTTP/1.0, hyper closes the connection only at its next poll. A
/// channel does not cause one if its receiver sees the end before the sender's thread wakes it.
struct WakeAtEnd(Body);

impl HttpBody for WakeAtEnd {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let frame = Pin::new(&mut self.0).poll_frame(context);
        if matches!(frame, Poll::Ready(None)) {
            context.waker().wake_by_ref();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[test]
    fn only_loopback_addresses_are_accepted() {
        for text in ["127.0.0.1:0", "[::1]:9180", "localhost:9180"] {
            assert!(loopback_address(text).is_ok(), "{text}");
        }
        for text in ["0.0.0.0:9180", "[::]:9180", "192.0.2.1:9180"] {
            assert!(loopback_address(text).is_err_and(|it| it.contains("ssh -L")));
        }
    }

    /// The stream behaves like a channel whose sender is dropped on another thread, between two
    /// polls of the receiver: the second sees the end, and nothing is woken.
    #[tokio::test]
    async fn a_response_ends_when_its_stream_ends_during_a_flush() -> anyhow::Result<()> {
        let respond = async || {
            let line = Poll::Ready(Some(anyhow::Ok("line")));
            let mut polls = [line, Poll::Pending].into_iter();
            let next = move |_: &mut task::Context<'_>| polls.next().unwrap_or(Poll::Ready(None));
            Body::from_stream(futures_util::stream::poll_fn(next))
        };
        let listener = bind(Some("127.0.0.1:0".parse()?)).await?;
        let address = listener.local_addr()?;
        tokio::spawn(serve(listener, Router::new().fallback(respond)));
        for (version, end) in [("1.1", "line\r\n0\r\n\r\n"), ("1.0", "line")] {
            let mut client = TcpStream::connect(address).await?;
            let request = format!("GET / HTTP/{version}\r\nConnection: close\r\n\r\n");
            client.write_all(request.as_bytes()).await?;
            let mut response = String::new();
            let reading = client.read_to_string(&mut response);
            let ended = tokio::time::timeout(Duration::from_secs(20), reading).await;
            ended.with_context(|| format!("the HTTP/{version} response does not end"))??;
            assert!(response.ends_with(end), "{response}");
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_connection_beyond_the_limit_waits_until_a_silent_one_is_closed() -> anyhow::Result<()>
    {
        let (start, idle_timeout) = (Instant::now(), Duration::from_millis(100));
        let listener = bind(Some("127.0.0.1:0".parse()?)).await?;
        let _silent = TcpStream::connect(listener.local_addr()?).await?;
        let mut waiting = TcpStream::connect(listener.local_addr()?).await?;
        waiting.write_all(b"GET / HTTP/1.1\r\n\r\n").await?;
        tokio::spawn(serve_within(listener, Router::new(), 1, idle_timeout));

        // It is silent after its request, so it is closed in turn.
        let mut response = String::new();
        let reading = waiting.read_to_string(&mut response);
        tokio::time::timeout(Duration::from_secs(20), reading).await??;
        assert!(response.starts_with("HTTP/1.1 404"), "{response}");
        assert!(start.elapsed() >= 2 * idle_timeout);
        Ok(())
    }
}
