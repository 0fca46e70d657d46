//! Refusals end when their cause does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use driftwood_client::crdt::{Doc, Dot, ReplicaId, VersionVector};
use driftwood_client::driver::{Client, Host, Notice, Refusal};
use driftwood_client::{Connection, DocumentName, ErrorCode, Event, Level, Options, now};
use driftwood_sync::{Config, Input, LinkId, NodeId, Role};

use crate::support::{Relay, body, prepend, receive, run};

const DAY_MS: u64 = 86_400_000;

#[test]
fn an_edit_dated_ten_years_ahead_is_uploaded_without_an_error_when_the_clock_is_right() -> Result<()>
{
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let repo = relay.repo("a").await?;
        let name = "diary".try_into()?;
        {
            let mut transaction = repo.storage().transaction()?;
            let lease = transaction.lease()?;
            let mut doc = transaction.load(&name, &lease)?;
            let mut edit = doc.edit(now().as_millis() + 3_650 * DAY_MS);
            edit.text("body").insert(0, "wrong date")?;
            transaction.append(&name, &edit.commit())?;
            transaction.commit()?;
        }
        let diary = repo.doc("diary").await?;
        prepend(&diary, "right date, ")?;
        diary.saved(Level::Relay).await?;

        let copy = relay.repo("b").await?.doc("diary").await?;
        copy.synced().await?;
        assert_eq!(body(&copy), "right date, wrong date");
        Ok(())
    })
}

#[test]
fn a_repo_without_documents_goes_online_when_a_refused_login_succeeds() -> Result<()> {
    run(async |dir| {
        let relay = Relay::with_auth(dir).await?;
        let token = Arc::new(Mutex::new("invalid".to_owned()));
        let current = Arc::clone(&token);
        let options = Options::default().token_callback(move || {
            std::future::ready(anyhow::Ok(current.lock().expect("no panic").clone()))
        });
        let repo = driftwood_client::Repo::open_with(dir.join("a"), options)?;
        let mut events = repo.events();
        repo.connect(&relay.url()).await?;
        receive(&mut events, |it| {
            matches!(it, Event::Connection(Connection::Refused(_)))
        })
        .await;

        *token.lock().expect("no panic") = relay.token("ada", "ada/*:write")?;
        receive(&mut events, |it| {
            matches!(it, Event::Connection(Connection::Online(_)))
        })
        .await;
        Ok(repo.synced().await?)
    })
}

/// Documents on a disk that can still be read, but takes no more writes.
struct FullDisk(BTreeMap<DocumentName, Doc>);

impl Host for FullDisk {
    fn merge(&mut self, _: &DocumentName, _: &Arc<[u8]>, _: LinkId) -> Result<(), Refusal> {
        unreachable!("the relay has no other changes")
    }

    fn append(
        &mut self,
        _: &DocumentName,
        _: &Arc<[u8]>,
        _: &VersionVector,
    ) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn flush(&mut self) -> Result<(), ErrorCode> {
        Err(ErrorCode::StorageFull)
    }

    fn load(
        &mut self,
        name: &DocumentName,
        since: &VersionVector,
        _: &[Dot],
    ) -> Result<Vec<Arc<[u8]>>, ErrorCode> {
        Ok(vec![self.0[name].delta_since(since).encode().into()])
    }

    fn notice(&mut self, _: Notice) {}
}

#[test]
fn a_stored_document_is_uploaded_while_another_cannot_be_stored() -> Result<()> {
    run(async |dir| {
        let relay = Relay::start(dir).await?;
        let (stored, unstored) = (DocumentName::new("stored")?, DocumentName::new("unstored")?);
        let mut doc = Doc::new(ReplicaId::new(1));
        let mut edit = doc.edit(0);
        edit.text("body").insert(0, "text")?;
        let delta = edit.commit().encode().into();
        let version = doc.version().clone();
        let disk = FullDisk([(stored.clone(), doc)].into());
        let mut client = Client::new(Config::new(Role::Client, NodeId(1)), disk);
        for (name, version) in [
            (&stored, version.clone()),
            (&unstored, VersionVector::new()),
        ] {
            client.handle(Input::Open {
                document: name.clone(),
                version,
                own: None,
            });
        }
        client.handle(Input::Local {
            document: unstored.clone(),
            delta,
        });

        client.dial(&relay.url())?;
        while client.node().saved(&stored, Level::Relay) != version {
            client.step().await;
        }
        assert!(client.node().saved(&unstored, Level::Relay).is_empty());
        Ok(())
    })
}
