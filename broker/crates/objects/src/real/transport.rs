//! The HTTP client for the `object_store` crate, which allocates whatever length a response claims.
//! So every response but an object's contents is limited in size and [checked](super::answers)
//! first.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::TryStreamExt;
use http::{Method, StatusCode};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService, ReqwestConnector,
};
use object_store::{Certificate, ClientOptions};

use super::answers::{self, WrongAnswer};
use super::checksum::Checksum;

/// Twice a page of Azure's 5,000 names, each of the greatest length.
const ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// GCS and R2 take one write a second for a key, and answer others with status 429. All of the
/// library's retries would fall into that second.
const THROTTLED_WRITE_PAUSE: Duration = Duration::from_secs(1);

/// Marks a request for an object, whose caller bounds the answer.
#[derive(Clone, Copy)]
pub(super) struct Download;

#[derive(Debug)]
pub(super) struct CheckingConnector {
    /// Trusted beside the system's.
    pub(super) authorities: Vec<Certificate>,
}

impl HttpConnector for CheckingConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let authorities = self.authorities.iter().cloned();
        let options = authorities.fold(options.clone(), ClientOptions::with_root_certificate);
        let client = ReqwestConnector::default().connect(&options)?;
        Ok(HttpClient::new(CheckingClient(client)))
    }
}

#[derive(Debug)]
struct CheckingClient(HttpClient);

/// What a request asks for, as far as the check of its answer differs.
enum Call {
    Download,
    List,
    Copy,
    /// With the request's body, as is the next.
    S3Delete(String),
    AzureDelete(String),
    Other,
}

impl Call {
    fn of(request: &HttpRequest) -> Self {
        let query = request.uri().query().unwrap_or_default();
        let asks = |method, parameter| {
            request.method() == method && query.split('&').any(|it| it == parameter)
        };
        let body = || {
            let bytes = request.body().as_bytes();
            String::from_utf8_lossy(bytes.map_or(&[][..], |it| it)).into_owned()
        };
        if request.extensions().get::<Download>().is_some() {
            Self::Download
        } else if asks(Method::GET, "list-type=2") || asks(Method::GET, "comp=list") {
            Self::List
        } else if request.headers().contains_key("x-amz-copy-source") {
            Self::Copy
        } else if asks(Method::POST, "delete") {
            Self::S3Delete(body())
        } else if asks(Method::POST, "comp=batch") {
            Self::AzureDelete(body())
        } else {
            Self::Other
        }
    }
}

#[async_trait]
impl HttpService for CheckingClient {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(checksum) = request.extensions_mut().remove::<Checksum>() {
            let added = checksum.add_to(&mut request).await;
            added.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        }
        let (call, writes) = (Call::of(&request), !request.method().is_safe());
        let response = self.0.execute(request).await.map_err(retried_if_reset)?;
        let (mut head, body) = response.into_parts();
        if head.status.is_success() && matches!(call, Call::Download) {
            return Ok(HttpResponse::from_parts(head, body));
        }
        let body = read(body).await?;
        if writes && head.status == StatusCode::TOO_MANY_REQUESTS {
            tokio::time::sleep(THROTTLED_WRITE_PAUSE).await;
        }
        let text = || String::from_utf8_lossy(&body);
        let checked = match call {
            _ if !head.status.is_success() => Ok(None),
            Call::Download => Ok(None),
            Call::Other => answers::credentials(&text()).map(|()| None),
            Call::List => answers::listing(&text()).map(Some),
            Call::Copy => answers::copy(&text()).map(|()| None),
            Call::S3Delete(request) => answers::s3_delete(&request, &text()).map(Some),
            Call::AzureDelete(request) => answers::azure_delete(&request, &text()).map(|()| None),
        };
        let body = match checked {
            Ok(replacement) => replacement.map_or(body, String::into_bytes),
            // The library retries this status, and then reports the body.
            Err(WrongAnswer::Failed) => {
                head.status = StatusCode::INTERNAL_SERVER_ERROR;
                body
            }
            Err(wrong) => return Err(HttpError::new(HttpErrorKind::Decode, wrong)),
        };
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

/// A server may close an idle connection just as it is reused. The library would then repeat neither
/// a bulk delete nor a conditional put, though both are safe to repeat.
fn retried_if_reset(error: HttpError) -> HttpError {
    match error.kind() {
        HttpErrorKind::Interrupted => HttpError::new(HttpErrorKind::Request, error),
        _ => error,
    }
}

async fn read(body: HttpResponseBody) -> Result<Vec<u8>, HttpError> {
    let (mut chunks, mut bytes) = (body.bytes_stream(), Vec::new());
    while let Some(chunk) = chunks.try_next().await? {
        if bytes.len() + chunk.len() > ANSWER_BYTES_MAX {
            let wrong = WrongAnswer::TooLong(ANSWER_BYTES_MAX);
            return Err(HttpError::new(HttpErrorKind::Decode, wrong));
        }
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}
