//! Serves the page, `tools/console`. Its files are embedded, but a debug build prefers those of the
//! checkout, so that an edit needs only a reload.

use std::path::Path;

use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::IntoResponse;
use bytes::Bytes;

use super::error::ApiError;

const SOURCE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../console");

macro_rules! assets {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_bytes!(concat!("../../../console/", $name)))),*]
    };
}

const ASSETS: &[(&str, &[u8])] = assets![
    "api.js",
    "app.js",
    "icon.svg",
    "index.html",
    "keys.js",
    "look.css",
    "parts/chart.js",
    "parts/controls.js",
    "parts/numbers.js",
    "parts/parts.css",
    "parts/replicas.js",
    "parts/table.js",
    "parts/text.js",
    "parts/time.js",
    "records/bytes.js",
    "records/detail.js",
    "records/list.js",
    "records/records.css",
    "records/status.js",
    "records/stream.js",
    "records/tab.js",
    "resources.js",
    "route.js",
    "screens/brokers.js",
    "screens/cores.js",
    "screens/group.js",
    "screens/groups.js",
    "screens/overview.js",
    "screens/reset.js",
    "screens/topic.js",
    "screens/topics.js",
    "screens/traffic.js",
    "screens/transactions.js",
    "token.js",
    "vendor/lit-html/directive-helpers.js",
    "vendor/lit-html/directive.js",
    "vendor/lit-html/directives/repeat.js",
    "vendor/lit-html/lit-html.js",
    "vendor/uplot/uPlot.iife.min.js",
    "vendor/uplot/uPlot.min.css",
    "view.js",
];

pub(super) async fn serve(uri: Uri) -> Result<impl IntoResponse, ApiError> {
    let name = match uri.path().trim_start_matches('/') {
        "" => "index.html",
        name => name,
    };
    let missing = || ApiError::new(StatusCode::NOT_FOUND, format!("there is no /{name}"));
    let content_type = content_type(name).ok_or_else(missing)?;
    let body = edited(name).or_else(|| embedded(name));
    Ok(([(CONTENT_TYPE, content_type)], body.ok_or_else(missing)?))
}

/// `None` for a name that cannot belong to the page, such as one that leaves its directory.
fn content_type(name: &str) -> Option<&'static str> {
    let is_foreign = |part: &str| {
        part.starts_with('.') || part == "node_modules" || part.ends_with(".config.js")
    };
    match name.rsplit_once('.')?.1 {
        _ if name.split('/').any(is_foreign) => None,
        "html" => Some("text/html; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}

fn embedded(name: &str) -> Option<Bytes> {
    let (_, bytes) = ASSETS.iter().find(|(it, _)| *it == name)?;
    Some(Bytes::from_static(bytes))
}

fn edited(name: &str) -> Option<Bytes> {
    if !cfg!(debug_assertions) {
        return None;
    }
    Some(std::fs::read(Path::new(SOURCE_DIR).join(name)).ok()?.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_page_is_embedded() -> anyhow::Result<()> {
        let mut paths = vec![Path::new(SOURCE_DIR).to_owned()];
        while let Some(path) = paths.pop() {
            let name = path.strip_prefix(SOURCE_DIR)?.to_string_lossy();
            if path.is_dir() {
                paths.extend(path.read_dir()?.flatten().map(|it| it.path()));
            } else if content_type(&name).is_some() {
                assert!(embedded(&name).is_some(), "add {name} to ASSETS");
            }
        }
        Ok(())
    }

    #[test]
    fn the_page_has_at_most_250_kb() {
        let bytes: usize = ASSETS.iter().map(|(_, bytes)| bytes.len()).sum();
        assert!(bytes <= 250_000, "{bytes}");
    }

    #[test]
    fn no_name_leaves_the_directory() {
        assert_eq!(content_type("screens/../../app.js"), None);
    }
}
