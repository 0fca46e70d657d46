//! Checks the versions and authors that relays keep.

use driftwood_crdt::Timeline;
use driftwood_sync::{Authors, DocumentName, deletion};

use crate::server::Server;
use crate::story::User;
use crate::violation::Kind;
use crate::world::World;

impl World {
    pub(crate) fn check_histories(&mut self) {
        let mut wrong = Vec::new();
        for server in &self.servers {
            for (name, timeline, authors) in server.histories() {
                let problem = self.wrong_history(server, &name, &timeline, &authors);
                wrong.extend(problem.map(|it| (Kind::WrongHistory(it), name)));
            }
        }
        for (kind, name) in wrong {
            self.report(self.violation(kind, None, Some(&name)));
        }
    }

    fn wrong_history(
        &self,
        server: &Server,
        name: &DocumentName,
        timeline: &Timeline,
        authors: &Authors,
    ) -> Option<String> {
        let version = server.holds.of(name);
        if deletion::is_discarded(&version) {
            return (!timeline.versions().is_empty())
                .then(|| "a discarded document has versions".into());
        }
        if timeline.version() != version {
            return Some(format!(
                "it ends at {:?} instead of {version:?}",
                timeline.version()
            ));
        }
        for index in 0..timeline.versions().len() {
            let doc = timeline.at(index).expect("the history is intact");
            if let Some(kind) = self.wrong_content(name, &doc) {
                return Some(format!("version {index}: {kind:?}"));
            }
        }
        // After a loss or through the other relay, a change can come from another user.
        let is_direct = self.servers.len() == 1 && server.held_before_loss.is_none();
        let mut insertions = self.monitor.ledger.insertions(name, &version).into_iter();
        insertions.find_map(|(dot, user)| {
            let author = authors.of(dot);
            // A guest's change belongs to the user who adopts it.
            let is_named = author.map(|it| &*it.user) == user.map(User::name)
                || author.is_some() && user == Some(User::Guest);
            let is_right = match author {
                Some(it) if it.verified => is_named,
                _ => !is_direct || is_named && !server.is_owned(name, dot.replica),
            };
            (!is_right).then(|| format!("{dot:?} by {user:?} is credited to {author:?}"))
        })
    }
}
