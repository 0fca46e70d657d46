//! Checks the versions and authors that relays keep.

use driftwood_crdt::Timeline;
use driftwood_sync::{deletion, Authors, DocumentName};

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
        // Another user may upload a change that came through the other relay.
        if self.servers.len() > 1 {
            return None;
        }
        let lost = server.held_before_loss.as_ref().map(|it| it.of(name));
        let mut insertions = self.monitor.ledger.insertions(name, &version).into_iter();
        insertions.find_map(|(dot, user)| {
            let author = authors.of(dot);
            // Another user may also upload a lost change. The relay does not know which changes it has lost, so any may be unverified.
            let is_right = lost.as_ref().is_some_and(|it| it.contains(dot))
                || author.is_some_and(|it| {
                    (it.verified || lost.is_some()) && Some(&*it.user) == user.map(User::name)
                });
            (!is_right).then(|| format!("{dot:?} by {user:?} is credited to {author:?}"))
        })
    }
}
