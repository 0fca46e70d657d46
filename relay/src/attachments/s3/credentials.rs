//! The sources of `--s3-credentials`.
//!
//! The operator names one source, and the relay never tries another. By default it therefore contacts neither a
//! metadata service nor STS. `object_store` fetches temporary credentials, and renews them five minutes before they
//! expire.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider,
};
use object_store::{CredentialProvider, RetryConfig, StaticCredentialProvider};
use reqwest::{ClientBuilder, Url};

use super::transport::{ContainerAgent, Transport, token_header};
use super::variables;
use crate::util::http_client::Outbound;

const INSTANCE_METADATA: &str = "http://169.254.169.254";
const ECS_AGENT: &str = "http://169.254.170.2";

/// Creates the credential provider for `source` and checks its environment variables. No request is sent until the
/// credentials are first used.
pub(super) fn provider(
    source: Option<&str>,
    region: &str,
    outbound: &Outbound,
) -> Result<AwsCredentialProvider> {
    let name = source.unwrap_or("environment");
    let source = match name {
        "environment" => return from_environment(),
        "web-identity" => Source::web_identity(region, outbound),
        "container" => Source::container(outbound),
        "instance" => Source::instance(outbound),
        _ => bail!(
            "--s3-credentials must be environment, web-identity, container or instance, not `{name}`"
        ),
    };
    source
        .and_then(|source| source.provider(name))
        .with_context(|| format!("--s3-credentials {name}"))
}

fn from_environment() -> Result<AwsCredentialProvider> {
    let required = |name| {
        variables::text(&[name]).with_context(|| {
            format!("--attachments needs the environment variable {name}, or a role through --s3-credentials")
        })
    };
    Ok(Arc::new(StaticCredentialProvider::new(AwsCredential {
        key_id: required("AWS_ACCESS_KEY_ID")?,
        secret_key: required("AWS_SECRET_ACCESS_KEY")?,
        token: variables::text(&["AWS_SESSION_TOKEN"]),
    })))
}

/// A service that issues temporary credentials.
struct Source {
    /// A store builder, used only to obtain the credential provider. `object_store` picks the provider from the
    /// builder's settings, and exposes it only through a store.
    builder: AmazonS3Builder,
    endpoint: Url,
    client: ClientBuilder,
    agent: Option<ContainerAgent>,
    advice: &'static str,
}

impl Source {
    fn web_identity(region: &str, outbound: &Outbound) -> Result<Self> {
        let required = |name| {
            variables::text(&[name]).with_context(|| format!("set the environment variable {name}"))
        };
        let endpoint = match variables::url(&["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"])? {
            Some(url) => url,
            None => super::amazon_endpoint("sts", region)?,
        };
        ensure!(
            protects_secrets(&endpoint),
            "the identity token would travel unencrypted; set AWS_ENDPOINT_URL_STS to an https URL"
        );
        let session = variables::text(&["AWS_ROLE_SESSION_NAME"]);
        Ok(Self {
            builder: AmazonS3Builder::new()
                .with_config(
                    Key::WebIdentityTokenFile,
                    required("AWS_WEB_IDENTITY_TOKEN_FILE")?,
                )
                .with_config(Key::RoleArn, required("AWS_ROLE_ARN")?)
                .with_config(
                    Key::RoleSessionName,
                    session.as_deref().unwrap_or("driftwood-relay"),
                )
                .with_config(Key::StsEndpoint, endpoint.as_str()),
            client: outbound.client(&endpoint),
            endpoint,
            agent: None,
            advice: "check AWS_WEB_IDENTITY_TOKEN_FILE, AWS_ROLE_ARN and the role's trust policy",
        })
    }

    fn container(outbound: &Outbound) -> Result<Self> {
        let endpoint = container_url(
            variables::text(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]).as_deref(),
            variables::url(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"])?,
        )?;
        let token = variables::text(&["AWS_CONTAINER_AUTHORIZATION_TOKEN"]).map(|text| {
            token_header(&text).context("AWS_CONTAINER_AUTHORIZATION_TOKEN must hold one line")
        });
        let agent = ContainerAgent {
            token: token.transpose()?,
            url: endpoint.clone(),
            token_file: variables::text(&["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]),
        };
        Ok(Self {
            builder: AmazonS3Builder::new().with_config(Key::ContainerCredentialsRelativeUri, "/"),
            client: outbound.client(&endpoint).no_proxy(),
            endpoint,
            agent: Some(agent),
            advice: "check the task role or pod identity, and AWS_CONTAINER_AUTHORIZATION_TOKEN or its _FILE",
        })
    }

    fn instance(outbound: &Outbound) -> Result<Self> {
        let endpoint = match variables::url(&["AWS_EC2_METADATA_SERVICE_ENDPOINT"])? {
            Some(url) => url,
            None => Url::parse(INSTANCE_METADATA)?,
        };
        Ok(Self {
            builder: AmazonS3Builder::new()
                .with_metadata_endpoint(endpoint.as_str().trim_end_matches('/')),
            client: outbound.client(&endpoint).no_proxy(),
            endpoint,
            agent: None,
            advice: "check that the instance has a role and, in a container, a metadata hop limit of at least 2",
        })
    }

    fn provider(self, name: &str) -> Result<AwsCredentialProvider> {
        let origin = self.endpoint.origin().ascii_serialization();
        let transport = Transport {
            client: self
                .client
                .redirect(reqwest::redirect::Policy::none())
                .timeout(Duration::from_secs(5))
                .build()?,
            agent: self.agent,
        };
        let store = self
            .builder
            .with_bucket_name("unused")
            .with_retry(RetryConfig {
                max_retries: 2,
                ..RetryConfig::default()
            })
            .with_http_connector(transport)
            .build()?;
        Ok(Arc::new(Explained {
            provider: Arc::clone(store.credentials()),
            context: format!(
                "--s3-credentials {name} got no credentials from {origin}; {}",
                self.advice
            ),
            origin,
        }))
    }
}

/// The URL of the credentials agent. ECS provides only a path, and EKS Pod Identity a full URL.
fn container_url(path: Option<&str>, url: Option<Url>) -> Result<Url> {
    if let Some(path) = path {
        ensure!(
            path.starts_with('/'),
            "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must start with a slash"
        );
        return Ok(Url::parse(&format!("{ECS_AGENT}{path}"))?);
    }
    let url = url.context("neither AWS_CONTAINER_CREDENTIALS_RELATIVE_URI nor AWS_CONTAINER_CREDENTIALS_FULL_URI is set; give the task a role, or the pod an identity")?;
    ensure!(
        protects_secrets(&url),
        "the credentials would travel unencrypted; set AWS_CONTAINER_CREDENTIALS_FULL_URI to an https URL or an agent on this host"
    );
    Ok(url)
}

/// Whether secrets may be sent to `url`: it must use HTTPS, loopback, or an address that AWS reserves for container
/// credentials services.
fn protects_secrets(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_agent = host.parse().is_ok_and(|address| match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.segments().starts_with(&[0xfd00, 0xec2]),
    });
    url.scheme() == "https" || is_agent || driftwood_net::is_loopback(host)
}

/// Adds context to credential errors, to distinguish them from errors of the bucket.
#[derive(Debug)]
struct Explained {
    provider: AwsCredentialProvider,
    context: String,
    origin: String,
}

#[async_trait]
impl CredentialProvider for Explained {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.provider.get_credential().await.map_err(|error| {
            let cause = match error {
                object_store::Error::Generic { source, .. } => source.to_string(),
                error => error.to_string(),
            };
            // `object_store` names the ECS agent, although the transport has sent the request to the configured address.
            let cause = cause.replace(&format!("{ECS_AGENT}/"), &format!("{}/", self.origin));
            object_store::Error::Generic {
                store: "S3",
                source: format!("{}: {cause}", self.context).into(),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_credentials_url_must_be_https_or_a_local_address() {
        let full = |url| container_url(None, Url::parse(url).ok());
        for url in [
            "http://169.254.170.23/v1/credentials",
            "http://[fd00:ec2::23]/v1/credentials",
            "http://localhost:8080/",
            "https://credentials.example/",
        ] {
            assert_eq!(full(url).expect(url).as_str(), url);
        }
        for url in [
            "http://credentials.example/",
            "http://192.0.2.1/",
            "http://[2001:db8::1]/",
        ] {
            assert!(
                full(url)
                    .expect_err(url)
                    .to_string()
                    .contains("unencrypted")
            );
        }
        let task = container_url(Some("/v2/credentials/1"), None).expect("a path");
        assert_eq!(task.as_str(), "http://169.254.170.2/v2/credentials/1");
        assert!(container_url(Some("@credentials.example/"), None).is_err());
        assert!(container_url(None, None).is_err());
    }
}
