use driftwood_crdt::{Delta, ReplicaId};

use super::*;

/// A note with its log. Replicas from 10 upwards are apps.
#[derive(Clone)]
struct Note(Vec<Delta>);

impl Note {
    fn new(text: &str) -> Result<Self> {
        Self(Vec::new()).edited(10, text)
    }

    fn doc(&self, replica: u64) -> Result<Doc> {
        let mut doc = Doc::new(ReplicaId::new(replica));
        doc.keep_tombstones(true);
        for delta in &self.0 {
            doc.merge(delta)?;
        }
        Ok(doc)
    }

    fn changed(&self, replica: u64, change: impl FnOnce(&mut Doc) -> Result<()>) -> Result<Self> {
        let mut doc = self.doc(replica)?;
        change(&mut doc)?;
        Ok(Self([&self.0[..], &[doc.edit(1).commit()]].concat()))
    }

    fn edited(&self, replica: u64, text: &str) -> Result<Self> {
        let file = Markdown::parse(text.as_bytes())?;
        self.changed(replica, |doc| {
            if replica < 10 {
                return save(doc, &file, 1);
            }
            let current = Markdown::of(doc);
            Ok(file.write(&mut doc.edit(1), &current)?)
        })
    }

    /// Stores a repair, even if another mirror's repair has made it unnecessary.
    fn repaired(&self, replica: u64, memory: &Memory) -> Result<Self> {
        let resolution = self.resolution(memory)?;
        self.changed(replica, |doc| resolution.store(doc, 1))
    }

    fn with(mut self, other: &Self) -> Self {
        let new = other.0.iter().filter(|it| !self.0.contains(it));
        let new: Vec<_> = new.cloned().collect();
        self.0.extend(new);
        self
    }

    fn compacted(&self) -> Result<Self> {
        Ok(Self(vec![self.doc(0)?.whole()]))
    }

    fn resolution(&self, memory: &Memory) -> Result<Resolution> {
        let doc = self.doc(0)?;
        let found = Resolution::find(&doc, History(&self.0), memory);
        Ok(found.unwrap_or_else(|| Resolution::with_content(Markdown::of(&doc).render())))
    }

    /// Returns the content of the resolution, followed by the conflict copies.
    fn files_with(&self, memory: &Memory) -> Result<Vec<String>> {
        let found = self.resolution(memory)?;
        let files = [vec![found.content], found.rejected].concat().into_iter();
        files.map(|it| Ok(String::from_utf8(it)?)).collect()
    }

    /// Returns the files according to a mirror that has not edited the note.
    fn files(&self) -> Result<Vec<String>> {
        assert!(!self.resolution(&Memory::default())?.is_partial);
        self.files_with(&Memory::default())
    }
}

fn memory(before: &str, after: &str) -> Memory {
    let [before, after] = [before, after].map(Vec::from);
    Memory {
        edits: vec![OwnEdit { before, after }],
        is_unconfirmed: true,
        file: None,
    }
}

const PAIRS: [[&str; 3]; 8] = [
    ["due 05-10\n", "due 06-10\n", "due 05-31\n"],
    ["[ ] buy milk\n", "[x] buy milk\n", "[x] buy milk\n"],
    ["[ ] buy milk\n", "[x] buy milk\n", "[ ] buy oat milk\n"],
    ["buy milk\nrent\n", "buy oat milk\nrent\n", "rent\n"],
    ["buy milk\nrent\n", "rent\n", "buy oat milk\nrent\n"],
    ["a\n", "a\nb\n", "a\nb\n"],
    ["a\nb\nc\nd\n", "b\nc\na\nd\n", "b\nc\nd\na\n"],
    [
        "---\nis: new\n---\n",
        "---\nis: old\n---\n",
        "---\nis: gone\n---\n",
    ],
];

#[test]
fn crossed_edits_end_as_offline_edits_do_in_either_order_of_arrival() -> Result<()> {
    for [base, first, second] in PAIRS {
        let offline = markdown::merge(base.as_bytes(), second.as_bytes(), first.as_bytes());
        let expected = match offline {
            Some(merged) => BTreeSet::from([String::from_utf8(merged)?]),
            None => [first, second].map(str::to_owned).into(),
        };
        for other in [1, 11] {
            let note = Note::new(base)?;
            let (a, b) = (note.edited(other, first)?, note.edited(2, second)?);
            let files = a.clone().with(&b).files()?;
            assert_eq!(b.with(&a).files()?, files);
            assert!(
                other == 1 || files.len() == 1 || files[0] == first,
                "the app wins"
            );
            assert_eq!(BTreeSet::from_iter(files), expected);
        }
    }
    Ok(())
}

#[test]
fn repairs_that_cross_each_other_come_to_an_end() -> Result<()> {
    let bystander = Memory::default();
    for [base, first, second] in PAIRS {
        let note = Note::new(base)?;
        let mut note = note.edited(1, first)?.with(&note.edited(2, second)?);
        let content = note.files()?.remove(0);
        for _ in 0..2 {
            note = note
                .repaired(1, &bystander)?
                .with(&note.repaired(2, &bystander)?);
            assert_eq!(note.files()?, [content.as_str()]);
        }
        let (doc, memory) = (note.doc(0)?, memory(base, &content));
        assert_eq!(Resolution::find(&doc, History(&[]), &memory), None);
    }
    Ok(())
}

#[test]
fn repairs_of_different_subsets_keep_each_typed_text_and_no_other() -> Result<()> {
    let note = Note::new("tea for 100 eur\n")?;
    let texts = [
        "tea for 150 eur\n",
        "tea for 200 eur\n",
        "tea for 109 eur\n",
    ];
    for third in [3, 11] {
        let (a, b) = (note.edited(1, texts[0])?, note.edited(2, texts[1])?);
        let c = note.edited(third, texts[2])?;
        let all = a.clone().with(&b).with(&c);
        let parts = [a.clone().with(&b), b.with(&c), c.with(&a)];
        for subset in 0..8 {
            let (mut note, mut files) = (all.clone(), BTreeSet::new());
            for (bit, part) in (0..).zip(&parts).filter(|it| subset >> it.0 & 1 == 1) {
                files.extend(part.files()?.split_off(1));
                note = part.repaired(4 + bit, &Memory::default())?.with(&note);
            }
            files.extend(note.files()?);
            assert_eq!(files, texts.map(str::to_owned).into());
        }
    }
    Ok(())
}

#[test]
fn saves_that_arrive_in_whole_states_are_merged() -> Result<()> {
    let note = Note::new("tea for 100 eur\n")?;
    let mut crossed = note.edited(3, "tea for 109 eur\n")?;
    for (replica, text) in [(1, "tea for 150 eur\n"), (2, "tea for 200 eur\n")] {
        crossed.0.push(note.edited(replica, text)?.doc(0)?.whole());
    }
    assert_eq!(
        crossed.files()?,
        [
            "tea for 150 eur\n",
            "tea for 200 eur\n",
            "tea for 109 eur\n"
        ]
    );
    Ok(())
}

#[test]
fn crossing_in_a_checkpoint_is_repaired_by_one_author_and_completed_by_the_other() -> Result<()> {
    let [base, first, second] = [
        "tea for 100 eur\n",
        "tea for 150 eur\n",
        "tea for 209 eur\n",
    ];
    let note = Note::new(base)?;
    let note = note
        .edited(1, first)?
        .with(&note.edited(2, second)?)
        .compacted()?;
    let bystander = note.resolution(&Memory::default())?;
    assert!(bystander.is_partial && !bystander.is_own);

    let note = note.repaired(1, &memory(base, first))?.compacted()?;
    assert_eq!(note.files()?, [first]);
    let other = memory(base, second);
    assert!(note.resolution(&other)?.is_own);
    assert_eq!(note.files_with(&other)?, [first, second]);
    assert_eq!(note.repaired(2, &other)?.files_with(&other)?, [first]);
    Ok(())
}

#[test]
fn change_outside_the_file_does_not_make_the_character_merge_a_conflict_copy() -> Result<()> {
    let [base, ours] = ["tea for 100 eur\n", "tea for 150 eur\n"];
    let note = Note::new(base)?;
    let note = note
        .edited(1, ours)?
        .with(&note.edited(2, "tea for 200 eur\n")?);
    let note = note.changed(11, |doc| {
        doc.edit(1).map("other").set("key", true)?;
        Ok(())
    })?;
    assert_eq!(note.compacted()?.files_with(&memory(base, ours))?, [ours]);
    let typed = note.edited(11, "tea for 250 eur\nmilk\n")?.compacted()?;
    assert_eq!(typed.files_with(&memory(base, ours))?.len(), 2);
    Ok(())
}

#[test]
fn repair_that_lacked_a_text_does_not_undo_it_in_a_later_save() -> Result<()> {
    let [base, first, second] = [
        "a 1\n\nb 1\n\nc 1\n",
        "a 2\n\nb 1\n\nc 1\n",
        "a 2\n\nb 2\n\nc 1\n",
    ];
    let note = Note::new(base)?;
    let (saved, other) = (note.edited(1, first)?, "a 3\n\nb 1\n\nc 1\n");
    let blind = saved.clone().with(&note.edited(2, other)?);
    let repair = blind
        .compacted()?
        .repaired(2, &memory(base, other))?
        .0
        .pop();
    let mut all = saved.edited(1, second)?.with(&blind);
    all.0.extend(repair);
    let files = BTreeSet::from_iter(all.files_with(&memory(first, second))?);
    assert_eq!(files, [second, other].map(str::to_owned).into());
    Ok(())
}

#[test]
fn repairs_that_delete_different_copies_of_a_doubled_line_keep_one() -> Result<()> {
    let note = Note::new("a\n")?;
    let note = note.edited(1, "a\nb\n")?.with(&note.edited(2, "a\nb\n")?);
    let repair = |replica, line: usize| {
        note.changed(replica, |doc| {
            doc.edit(1).text(BODY).delete(line * 2..line * 2 + 2)?;
            Resolution::with_content(b"a\nb\n".into()).store(doc, 1)
        })
    };
    let both = repair(1, 1)?.with(&repair(2, 2)?);
    assert_eq!(both.files_with(&memory("a\nb\nb\n", "a\nb\n"))?, ["a\nb\n"]);
    Ok(())
}

#[test]
fn crossed_edits_of_different_lines_merge_without_a_log() -> Result<()> {
    let note = Note::new("a 1\n\nb 1\n")?;
    let own = memory("a 1\n\nb 1\n", "a 2\n\nb 1\n");
    for other in [2, 11] {
        let both = note
            .edited(1, "a 2\n\nb 1\n")?
            .with(&note.edited(other, "a 1\n\nb 3\n")?);
        let repaired = both.compacted()?.repaired(1, &own)?.compacted()?;
        assert_eq!(repaired.files()?, ["a 2\n\nb 3\n"]);
        assert!(!record::has_missing(
            &repaired.doc(0)?,
            &VersionVector::new()
        ));
    }
    Ok(())
}

#[test]
fn unchecked_save_that_overlaps_an_app_in_a_checkpoint_is_a_conflict() -> Result<()> {
    let [base, ours] = ["tea for 100 eur\n", "tea for 150 eur\n"];
    let note = Note::new(base)?;
    let note = note
        .edited(1, ours)?
        .with(&note.edited(11, "tea for 109 eur\n")?)
        .compacted()?;
    let mut own = memory(base, ours);
    assert_eq!(note.files_with(&own)?, [ours, "tea for 159 eur\n"]);
    // After the check, an app that changed 150 to 159 is the likelier cause of this state.
    own.is_unconfirmed = false;
    assert_eq!(note.files_with(&own)?, ["tea for 159 eur\n"]);
    Ok(())
}

#[test]
fn save_that_is_uploaded_after_another_has_arrived_is_still_merged() -> Result<()> {
    let note = Note::new("tea for 100 eur\n")?;
    let mut first = note.edited(1, "tea for 200 eur\n")?;
    let both = note.edited(2, "tea for 150 eur\n")?.with(&first).doc(0)?;
    first.0.push(both.delta_since(first.doc(0)?.version()));
    assert_eq!(first.files()?, ["tea for 200 eur\n", "tea for 150 eur\n"]);
    Ok(())
}

#[test]
fn save_is_a_head_in_any_note_but_not_after_a_restore() -> Result<()> {
    let plain = Note(Vec::new()).changed(10, |doc| {
        doc.edit(1).text(BODY).insert(0, "a\n")?;
        Ok(())
    })?;
    let old = plain.changed(1, |doc| save(doc, &Markdown::of(doc), 1))?;
    assert_eq!(Head::all(&old.doc(0)?).len(), 1);
    let mut doc = old.edited(1, "b\n")?.doc(1)?;
    doc.revert_to(&old.doc(0)?, 2)?;
    assert!(Head::all(&doc).is_empty());
    Ok(())
}

#[test]
fn series_of_saves_is_one_edit_and_wins_over_a_shorter_one() -> Result<()> {
    let note = Note::new("tea for 100 eur\n")?;
    let short = note
        .edited(1, "tea for 150 eur\n")?
        .edited(1, "tea for 151 eur\n")?;
    let long = note
        .edited(2, "tea for 200 eur\n")?
        .edited(2, "tea for 201 eur\n")?;
    let long = long.edited(2, "tea for 202 eur\n")?;
    assert_eq!(
        short.with(&long).files()?,
        ["tea for 202 eur\n", "tea for 151 eur\n"]
    );
    Ok(())
}

#[test]
fn edit_by_another_client_is_merged_from_the_version_that_it_saw() -> Result<()> {
    let note = Note::new("tea for 100 eur\n")?;
    let continued = note
        .edited(1, "tea for 150 eur\n")?
        .edited(11, "tea for 250 eur\n")?;
    let crossed = continued.with(&note.edited(12, "tea for 109 eur\n")?);
    assert_eq!(
        crossed.files()?,
        [
            "tea for 250 eur\n",
            "tea for 150 eur\n",
            "tea for 109 eur\n"
        ]
    );
    Ok(())
}

#[test]
fn typing_after_a_crossing_is_kept() -> Result<()> {
    let note = Note::new("due 05-10\n\nend\n")?;
    let [ours, theirs] = ["due 06-10\n\nend\n", "due 05-31\n\nend\n"];
    let note = note.edited(1, ours)?.with(&note.edited(11, theirs)?);
    let elsewhere = note.edited(11, "due 06-31\n\nthe end\n")?;
    assert_eq!(elsewhere.files()?, ["due 05-31\n\nthe end\n", ours]);
    let corrected = note.edited(11, "due 07-01\n\nend\n")?;
    assert_eq!(corrected.files()?, ["due 07-01\n\nend\n", ours, theirs]);
    Ok(())
}

#[test]
fn edits_of_other_clients_that_cross_only_each_other_are_left_alone() -> Result<()> {
    let note = Note::new("due\n")?.edited(1, "due 05-10\n")?;
    let (a, b) = (
        note.edited(11, "due 06-10\n")?,
        note.edited(12, "due 05-31\n")?,
    );
    assert_eq!(a.with(&b).files()?, ["due 06-31\n"]);
    Ok(())
}
