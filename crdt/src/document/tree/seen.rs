//! What a reader sees in a map.

use super::{ContainerId, ContainerTree};
use crate::container::MapBody;
use crate::document::path::{Key, KeyRef, Kind};
use crate::name::KeyString;
use crate::{Dot, LwwMap, MvRegister, Sibling, Timestamp, Value};

/// What a reader sees at a key.
#[derive(Clone, Copy)]
pub(crate) enum Visible<'a> {
    Value(&'a Value),
    Container(ContainerId),
}

/// What stands at a key: the greatest is seen. A container of which only the content survived a deletion comes after all
/// others.
type Precedence = (Option<(Timestamp, Dot)>, Option<Kind>);

impl ContainerTree {
    /// The values of a map in which no container was ever named: then they are all that a reader sees.
    pub(crate) fn plain_values(&self, map: ContainerId) -> Option<&LwwMap<KeyString, Value>> {
        let body = self.map_body(map)?;
        let is_plain = !self.has_children(map) && body.children.is_empty();
        is_plain.then_some(&body.values)
    }

    /// What a reader sees at a key: of a plain value and of the containers there, what was written last.
    pub(crate) fn visible_at(&self, map: ContainerId, key: &str) -> Option<Visible<'_>> {
        if let Some(values) = self.plain_values(map) {
            return values.get(key).map(Visible::Value);
        }
        let body = self.map_body(map)?;
        let value = body.values.register(key).and_then(value_in);
        let containers = self.children_at(map, KeyRef::Name(key));
        let containers = containers
            .filter_map(|(kind, id)| self.container_at(kind, id, || body.mark(key, kind)));
        let all = value.into_iter().chain(containers);
        all.max_by_key(|&(place, _)| place).map(|(_, seen)| seen)
    }

    /// All that a reader sees in a map, in order of keys; O(n).
    pub(crate) fn seen(&self, map: ContainerId) -> Vec<(&str, Visible<'_>)> {
        let Some(MapBody { values, children }) = self.map_body(map) else {
            return Vec::new();
        };
        let values = values.iter();
        let values = values.filter_map(|(key, register)| Some((key.as_str(), value_in(register)?)));
        let (mut values, mut marks) = (values.peekable(), children.iter().peekable());
        let mut all: Vec<(&str, (Precedence, Visible<'_>))> = Vec::new();
        for id in self.children(map) {
            let segment = self.segment_of(id);
            let Key::Name(name) = &segment.key else {
                continue;
            };
            while let Some(value) = values.next_if(|&(key, _)| key <= &**name) {
                all.push(value);
            }
            let here = (&**name, segment.kind);
            let mut mark = None;
            while let Some((_, register)) =
                marks.next_if(|((key, kind), _)| (key.as_str(), *kind) <= here)
            {
                mark = Some(register);
            }
            let container = self.container_at(segment.kind, id, || mark);
            all.extend(container.map(|container| (&**name, container)));
        }
        all.extend(values);
        all.dedup_by(|next, last| {
            let is_same = next.0 == last.0;
            if is_same && next.1 .0 > last.1 .0 {
                last.1 = next.1;
            }
            is_same
        });
        all.into_iter()
            .map(|(key, (_, seen))| (key, seen))
            .collect()
    }

    /// A container in a map, if a reader may see it: it is marked there, or something in it is alive.
    fn container_at<'m>(
        &self,
        kind: Kind,
        id: ContainerId,
        mark: impl FnOnce() -> Option<&'m MvRegister<()>>,
    ) -> Option<(Precedence, Visible<'_>)> {
        let rank = mark().and_then(MvRegister::winner).map(Sibling::rank);
        let is_present = rank.is_some() || self.get(id).live > 0;
        is_present.then_some(((rank, Some(kind)), Visible::Container(id)))
    }
}

fn value_in(register: &MvRegister<Value>) -> Option<(Precedence, Visible<'_>)> {
    let winner = register.winner()?;
    Some(((Some(winner.rank()), None), Visible::Value(&winner.value)))
}
