//! Lets `object_store` send its requests through the relay's HTTP client.

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Body, Client, Request, Url};

use crate::util::http_client::FetchError;

#[derive(Debug, Clone)]
pub(super) struct Transport {
    pub(super) client: Client,
    /// If set, every request is redirected to this container credentials service.
    pub(super) agent: Option<ContainerAgent>,
}

/// The service that issues a container's credentials.
///
/// `object_store`'s EKS provider sends a token, but panics if the token file ends with a newline. Its ECS provider
/// sends no token and has a fixed host. The relay uses the ECS provider, and sets the URL and the token here.
#[derive(Debug, Clone)]
pub(super) struct ContainerAgent {
    pub(super) url: Url,
    /// The file is read for each request, and takes precedence over `token`.
    pub(super) token_file: Option<String>,
    pub(super) token: Option<HeaderValue>,
}

impl ContainerAgent {
    fn address(&self, request: &mut Request) -> Result<(), FetchError> {
        request.url_mut().clone_from(&self.url);
        let from_file = self.token_file.as_deref().map(read_token).transpose()?;
        if let Some(token) = from_file.or_else(|| self.token.clone()) {
            request.headers_mut().insert(AUTHORIZATION, token);
        }
        Ok(())
    }
}

fn read_token(path: &str) -> Result<HeaderValue, FetchError> {
    let text = driftwood_net::text::read(path)
        .map_err(|error| FetchError(format!("cannot read the token file '{path}': {error}")))?;
    token_header(&text)
        .ok_or_else(|| FetchError(format!("the token file '{path}' must hold one line")))
}

/// Returns `None` if the text cannot be the value of a header.
pub(super) fn token_header(text: &str) -> Option<HeaderValue> {
    let mut token = HeaderValue::from_str(text.trim()).ok()?;
    token.set_sensitive(true);
    Some(token)
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut request = Request::try_from(request.map(Body::wrap)).map_err(http_error)?;
        if let Some(agent) = &self.agent {
            agent
                .address(&mut request)
                .map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        }
        let response = self.client.execute(request).await.map_err(http_error)?;
        Ok(hyper::Response::from(response)
            .map(|body| HttpResponseBody::new(body.map_err(http_error))))
    }
}

/// Classifies a `reqwest` error for `object_store`, which retries an interrupted request only if it is idempotent.
fn http_error(error: reqwest::Error) -> HttpError {
    let kind = if error.is_connect() {
        HttpErrorKind::Connect
    } else {
        HttpErrorKind::Interrupted
    };
    HttpError::new(kind, FetchError::from(error))
}
