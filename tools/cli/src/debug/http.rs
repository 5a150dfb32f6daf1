//! Reads a node's `/health` and `/metrics`, which it serves even while it waits for a quorum.

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::cluster::describe::nodes::NODE_TIMEOUT;

const RESPONSE_BYTES_MAX: u64 = 64 << 20;
const WRONG_PORT: &str = "the response is not that of a node's `http.listen`";

#[derive(Serialize)]
pub(super) struct Pages {
    health: Health,
    metrics: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Health {
    status: String,
    #[serde(default)]
    reasons: Vec<String>,
    #[serde(default)]
    notices: Vec<String>,
}

pub(super) async fn read(address: &str) -> anyhow::Result<Pages> {
    Ok(Pages {
        health: serde_json::from_str(&get(address, "/health").await?).context(WRONG_PORT)?,
        metrics: samples(&get(address, "/metrics").await?),
    })
}

/// The lines of a `/metrics` page that are no comments.
pub(super) fn samples(page: &str) -> Vec<String> {
    page.lines()
        .filter(|it| !it.starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// Returns the body, whatever the status. With HTTP/1.0 it has no chunks.
async fn get(address: &str, path: &str) -> anyhow::Result<String> {
    let mut response = Vec::new();
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        let request = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        stream
            .take(RESPONSE_BYTES_MAX)
            .read_to_end(&mut response)
            .await
    };
    let length = timeout(NODE_TIMEOUT, exchange)
        .await
        .context("the node does not respond")??;
    ensure!(
        (length as u64) < RESPONSE_BYTES_MAX,
        "{path} is too large: lower `metrics.series.max`"
    );
    let response = String::from_utf8_lossy(&response);
    let (_, body) = response.split_once("\r\n\r\n").context(WRONG_PORT)?;
    Ok(body.to_owned())
}
