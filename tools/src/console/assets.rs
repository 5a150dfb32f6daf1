//! Serves the page, `tools/console`. Its files are embedded, but a debug build prefers those of the
//! checkout, or of `CORELOG_CONSOLE_DIR`, so that an edit needs only a reload.

use std::path::Path;

use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::IntoResponse;
use bytes::Bytes;

use super::error::ApiError;

const SOURCE_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/console");

macro_rules! assets {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_bytes!(concat!("../../console/", $name)))),*]
    };
}

const ASSETS: &[(&str, &[u8])] = assets![];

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
    let dir = std::env::var_os("CORELOG_CONSOLE_DIR").unwrap_or_else(|| SOURCE_DIR.into());
    Some(std::fs::read(Path::new(&dir).join(name)).ok()?.into())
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
