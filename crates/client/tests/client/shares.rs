//! A guest's workspace of the documents that an authorization endpoint shares one by one.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use driftwood_client::{ChangeKind, ErrorCode, Options};
use serde_json::{Value, json};

use crate::support::{Relay, body, prepend, receive, run};

/// Pairs of a name and a right.
type Shares = Arc<Mutex<Vec<(&'static str, &'static str)>>>;

/// Starts an authorization endpoint, and returns its URL.
fn start_endpoint(shares: Shares) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}/", listener.local_addr()?);
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The relay cancels a request when its document closes.
            let _ = answer(stream, &shares);
        }
    });
    Ok(url)
}

fn answer(mut stream: TcpStream, shares: &Shares) -> Result<()> {
    let (mut reader, mut line, mut length) = (BufReader::new(&stream), String::new(), 0);
    while reader.read_line(&mut line)? > "\r\n".len() {
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
        line.clear();
    }
    let question: Value = serde_json::from_reader(reader.take(length))?;
    let shares = shares.lock().unwrap().clone();
    let found = shares
        .iter()
        .find(|(name, _)| question["document"] == *name);
    let documents = shares
        .iter()
        .map(|(name, right)| json!({ "name": name, "right": right }));
    let reply = json!({ "right": found.map_or("none", |it| it.1), "documents": documents.collect::<Vec<_>>() });
    Ok(write!(
        stream,
        "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{reply}"
    )?)
}

#[test]
fn guest_workspace_follows_grants_and_revocations() -> Result<()> {
    run(async |dir| {
        let (mut relay, shares) = (Relay::with_auth(dir).await?, Shares::default());
        let url = start_endpoint(Arc::clone(&shares))?;
        relay
            .restart_with(&["--authorize-url", &url, "--authorize-cache-seconds", "1"])
            .await?;
        let login = |user, grant| anyhow::Ok(Options::default().token(relay.token(user, grant)?));
        let owner = relay.repo_with("a", login("ada", "*:write")?).await?;
        for name in ["issues/1", "issues/2", "issues/3"] {
            prepend(&owner.doc(name).await?, name)?;
        }
        owner.synced().await?;

        let guest = relay.repo_with("b", login("guest", "help:read")?).await?;
        let issues = guest.workspace("issues/").await?;
        issues.synced().await?;
        assert!(issues.names().await?.is_empty());

        let mut changes = issues.changes();
        *shares.lock().unwrap() = vec![("issues/1", "read"), ("issues/2", "write")];
        receive(&mut changes, |it| it.kind == ChangeKind::Created).await;
        issues.synced().await?;
        let names = issues.names().await?;
        assert_eq!(names, ["issues/1".try_into()?, "issues/2".try_into()?]);
        assert_eq!(body(&issues.open("issues/1").await?), "issues/1");

        let result = issues
            .update(&names, |edit, _| edit.text("body").insert(0, "new "))
            .await;
        let Err(driftwood_client::Error::Update(result)) = result else {
            anyhow::bail!("the update did not fail: {result:?}");
        };
        assert_eq!(result.updated, names[1..]);
        assert_eq!(result.failed[0].1.code(), Some(ErrorCode::Forbidden));
        issues.synced().await?;

        shares.lock().unwrap().remove(0);
        receive(&mut changes, |it| it.kind == ChangeKind::Removed).await;
        assert_eq!(issues.names().await?, names[1..]);
        issues.synced().await?;
        Ok(())
    })
}
