//! Connects to S3-compatible storage through the relay's own HTTP client, so that `--outbound-ca` and proxies apply.

mod credentials;
mod transport;
mod variables;

use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use reqwest::Url;
use tokio::runtime::Runtime;

use self::transport::Transport;
use crate::settings::Options;
use crate::util::http_client::Outbound;

/// The Tokio runtime that runs S3 requests for blocking callers. It is created when the first bucket is opened.
pub(super) static RUNTIME: OnceLock<Runtime> = OnceLock::new();

/// The region prefixes of the AWS partitions that have their own domain.
const PARTITION_DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// Opens `s3://BUCKET[/PREFIX]` with the settings in the `AWS_*` variables.
pub(super) fn connect(url: &str, options: &Options) -> anyhow::Result<impl ObjectStore> {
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
    let outbound = Outbound::new(options.outbound_ca.as_deref())?;
    let region = variables::text(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
    let region = region.as_deref().unwrap_or("us-east-1");
    let mut endpoint =
        match variables::url(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"])? {
            Some(url) => url,
            None => amazon_endpoint("s3", region)?,
        };
    let is_virtual_hosted = variables::flag("AWS_VIRTUAL_HOSTED_STYLE_REQUEST")?;
    if is_virtual_hosted {
        prepend_bucket(&mut endpoint, bucket)?;
    }
    let credentials = credentials::provider(options.s3_credentials.as_deref(), region, &outbound)?;
    let client = outbound
        .client(&endpoint)
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(Duration::from_secs(5))
        .read_timeout(Duration::from_secs(60))
        .build()?;
    let builder = AmazonS3Builder::new()
        .with_credentials(credentials)
        .with_bucket_name(bucket)
        .with_region(region)
        .with_endpoint(endpoint.as_str().trim_end_matches('/'))
        .with_virtual_hosted_style_request(is_virtual_hosted)
        // Keep retries short: clients retry too, so their requests should fail quickly during an S3 outage.
        .with_retry(RetryConfig {
            max_retries: 3,
            retry_timeout: Duration::from_secs(15),
            ..RetryConfig::default()
        })
        .with_http_connector(Transport {
            client,
            agent: None,
        });
    RUNTIME.get_or_init(|| {
        tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("the system can start a thread")
    });
    Ok(PrefixStore::new(builder.build()?, Path::parse(prefix)?))
}

fn amazon_endpoint(service: &str, region: &str) -> anyhow::Result<Url> {
    let is_name = region
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || it == '-');
    ensure!(is_name, "AWS_REGION must be a region such as eu-west-1");
    let domain = PARTITION_DOMAINS
        .iter()
        .find(|(prefix, _)| region.starts_with(prefix))
        .map_or("amazonaws.com", |(_, domain)| domain);
    Ok(Url::parse(&format!("https://{service}.{region}.{domain}"))?)
}

/// Turns a service's address into the virtual-hosted address of a bucket.
fn prepend_bucket(endpoint: &mut Url, bucket: &str) -> anyhow::Result<()> {
    let service = endpoint.domain().context(
        "AWS_VIRTUAL_HOSTED_STYLE_REQUEST needs a host name in AWS_ENDPOINT_URL, not an IP address",
    )?;
    let host = format!("{bucket}.{service}");
    // URL parsing lowercases the host, which could then name another bucket.
    ensure!(
        endpoint.set_host(Some(&host)).is_ok() && endpoint.host_str() == Some(&host),
        "the bucket {bucket} cannot be part of a host name; unset AWS_VIRTUAL_HOSTED_STYLE_REQUEST"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_endpoint_has_the_domain_of_the_regions_partition() {
        for (service, region, host) in [
            ("s3", "eu-west-1", "s3.eu-west-1.amazonaws.com"),
            ("s3", "us-gov-west-1", "s3.us-gov-west-1.amazonaws.com"),
            ("s3", "cn-north-1", "s3.cn-north-1.amazonaws.com.cn"),
            (
                "sts",
                "cn-northwest-1",
                "sts.cn-northwest-1.amazonaws.com.cn",
            ),
            ("s3", "eusc-de-east-1", "s3.eusc-de-east-1.amazonaws.eu"),
            ("sts", "us-isob-east-1", "sts.us-isob-east-1.sc2s.sgov.gov"),
        ] {
            let url = amazon_endpoint(service, region).expect(region);
            assert_eq!(url.as_str(), format!("https://{host}/"));
        }
        assert!(amazon_endpoint("s3", "storage.example/").is_err());
    }
}
