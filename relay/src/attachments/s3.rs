//! Connects to S3-compatible storage through the relay's own HTTP client, so that `--outbound-ca` and proxies apply.
//!
//! Credentials come only from the environment. The relay never asks an instance metadata service.

use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{ensure, Context as _};
use async_trait::async_trait;
use http_body_util::BodyExt as _;
use object_store::aws::AmazonS3Builder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use reqwest::{Body, Url};
use tokio::runtime::Runtime;

use crate::util::http_client::{FetchError, Outbound};

/// Drives the requests of blocking callers. It exists once a bucket has been opened.
pub(super) static RUNTIME: OnceLock<Runtime> = OnceLock::new();

/// Opens `s3://BUCKET[/PREFIX]` with the settings in the `AWS_*` variables.
pub(super) fn connect(url: &str, outbound: &Outbound) -> anyhow::Result<impl ObjectStore> {
    let location = url.strip_prefix("s3://").unwrap_or_default();
    let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
    let is_name = !bucket.is_empty()
        && bucket
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || ".-_".contains(it));
    ensure!(
        is_name && !prefix.contains(['?', '#']),
        "--attachments must be s3://BUCKET or s3://BUCKET/PREFIX"
    );
    let required = |name| {
        variable(&[name])
            .with_context(|| format!("--attachments needs the environment variable {name}"))
    };
    let region =
        variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| "us-east-1".into());
    let endpoint = variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"])
        .unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    let endpoint = Url::parse(&endpoint)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && url.password().is_none());
    let endpoint =
        endpoint.context("AWS_ENDPOINT_URL must be an http or https URL without a password")?;
    let client = outbound
        .client(&endpoint)
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(Duration::from_secs(5))
        .read_timeout(Duration::from_secs(60))
        .build()?;
    let mut builder = AmazonS3Builder::new()
        .with_access_key_id(required("AWS_ACCESS_KEY_ID")?)
        .with_secret_access_key(required("AWS_SECRET_ACCESS_KEY")?)
        .with_bucket_name(bucket)
        .with_region(region)
        .with_endpoint(endpoint)
        // Clients retry too, so an outage should fail their requests quickly.
        .with_retry(RetryConfig {
            max_retries: 3,
            retry_timeout: Duration::from_secs(15),
            ..RetryConfig::default()
        })
        .with_http_connector(Transport(client));
    if let Some(token) = variable(&["AWS_SESSION_TOKEN"]) {
        builder = builder.with_token(token);
    }
    RUNTIME.get_or_init(|| {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("the system can start a thread")
    });
    Ok(PrefixStore::new(builder.build()?, Path::parse(prefix)?))
}

/// The first of these environment variables that is not empty.
fn variable(names: &[&str]) -> Option<String> {
    names
        .iter()
        .filter_map(|name| Some(std::env::var(name).ok()?.trim().to_owned()))
        .find(|value| !value.is_empty())
}

#[derive(Debug, Clone)]
struct Transport(reqwest::Client);

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let request = request.map(Body::wrap).try_into().map_err(http_error)?;
        let response = hyper::Response::from(self.0.execute(request).await.map_err(http_error)?);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(http_error))))
    }
}

/// `object_store` retries an interrupted request only if it is idempotent.
fn http_error(error: reqwest::Error) -> HttpError {
    let kind = if error.is_connect() {
        HttpErrorKind::Connect
    } else {
        HttpErrorKind::Interrupted
    };
    HttpError::new(kind, FetchError::from(error))
}
