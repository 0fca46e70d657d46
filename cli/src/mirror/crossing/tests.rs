use anyhow::Context as _;

use super::*;

/// A note with its log. Replicas from 10 upwards are not mirrors.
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

    fn edited(&self, replica: u64, text: &str) -> Result<Self> {
        let (mut doc, file) = (self.doc(replica)?, Markdown::parse(text.as_bytes())?);
        if replica < 10 {
            save(&mut doc, &file, "mirror", 1)?;
        } else {
            let current = Markdown::of(&doc);
            file.write(&mut doc.edit(1), &current)?;
        }
        Ok(Self([&self.0[..], &[doc.edit(1).commit()]].concat()))
    }

    /// Stores a repair, even if another mirror's repair has made it unnecessary.
    fn repaired(&self, replica: u64) -> Result<Self> {
        let mut doc = self.doc(replica)?;
        let resolution = Resolution::from_log(&doc, &self.0).unwrap_or_else(|| Resolution {
            content: Markdown::of(&doc).render(),
            rejected: Vec::new(),
            is_provisional: false,
        });
        resolution.store(&mut doc, "mirror", 1)?;
        Ok(Self([&self.0[..], &[doc.edit(1).commit()]].concat()))
    }

    fn with(mut self, other: &Self) -> Self {
        let new = other.0.iter().filter(|it| !self.0.contains(it));
        let new: Vec<_> = new.cloned().collect();
        self.0.extend(new);
        self
    }

    /// Returns the content that mirrors show, followed by the conflict copies.
    fn files(&self) -> Result<Vec<String>> {
        let doc = self.doc(0)?;
        let files = match Resolution::from_log(&doc, &self.0) {
            Some(it) => [vec![it.content], it.rejected].concat(),
            None => vec![Markdown::of(&doc).render()],
        };
        files
            .into_iter()
            .map(|it| Ok(String::from_utf8(it)?))
            .collect()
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
            Some(merged) => vec![String::from_utf8(merged)?],
            None => vec![first.to_owned(), second.to_owned()],
        };
        for other in [1, 11] {
            let note = Note::new(base)?;
            let (a, b) = (note.edited(other, first)?, note.edited(2, second)?);
            assert_eq!(a.clone().with(&b).files()?, expected);
            assert_eq!(b.with(&a).files()?, expected);
        }
    }
    Ok(())
}

#[test]
fn repairs_that_cross_each_other_come_to_an_end() -> Result<()> {
    for [base, first, second] in PAIRS {
        let note = Note::new(base)?;
        let mut note = note.edited(1, first)?.with(&note.edited(2, second)?);
        let content = note.files()?.remove(0);
        for _ in 0..2 {
            note = note.repaired(1)?.with(&note.repaired(2)?);
            assert_eq!(note.files()?, [content.as_str()]);
        }
        assert_eq!(Resolution::from_log(&note.doc(0)?, &note.0), None);
    }
    Ok(())
}

#[test]
fn repairs_of_different_subsets_do_not_change_the_result() -> Result<()> {
    let note = Note::new("price 100\n")?;
    let texts = ["price 150\n", "price 200\n", "price 109\n"];
    for (third, winner) in [(3, texts[0]), (11, texts[2])] {
        let (a, b) = (note.edited(1, texts[0])?, note.edited(2, texts[1])?);
        let c = note.edited(third, texts[2])?;
        let all = a.clone().with(&b).with(&c);
        let expected = all.files()?;
        assert_eq!((expected[0].as_str(), expected.len()), (winner, 3));
        let parts = [a.clone().with(&b), b.with(&c), c.with(&a)];
        for subset in 1..8 {
            let (mut note, mut copies) = (all.clone(), BTreeSet::new());
            for (bit, part) in (0..).zip(&parts).filter(|it| subset >> it.0 & 1 == 1) {
                copies.extend(part.files()?.split_off(1));
                note = part.repaired(4 + bit)?.with(&note);
            }
            let mut missing = expected.clone();
            missing.retain(|it| it == winner || !copies.contains(it));
            assert_eq!(note.files()?, missing);
        }
    }
    Ok(())
}

#[test]
fn saves_that_arrive_in_whole_states_are_merged() -> Result<()> {
    let note = Note::new("price 100\n")?;
    let mut crossed = note.edited(3, "price 109\n")?;
    for (replica, text) in [(1, "price 150\n"), (2, "price 200\n")] {
        crossed.0.push(note.edited(replica, text)?.doc(0)?.whole());
    }
    assert_eq!(
        crossed.files()?,
        ["price 150\n", "price 200\n", "price 109\n"]
    );
    Ok(())
}

#[test]
fn repair_that_could_not_trace_a_crossing_is_overruled() -> Result<()> {
    let note = Note::new("price 100\n")?;
    let pair = note
        .edited(1, "price 150\n")?
        .with(&note.edited(2, "price 200\n")?);
    let third = note.edited(3, "price 109\n")?;
    let mut blind = third.clone();
    blind.0.push(pair.doc(0)?.whole());
    let mut blind = blind.repaired(3)?;
    let mut informed = pair.with(&third);
    informed.0.extend(blind.0.last().cloned());
    assert_eq!(informed.files()?, ["price 150\n", "price 200\n"]);
    blind.0.extend(informed.repaired(1)?.0.pop());
    assert_eq!(blind.files()?, ["price 150\n"]);
    Ok(())
}

#[test]
fn repair_that_is_uploaded_after_another_has_arrived_is_still_a_repair() -> Result<()> {
    let note = Note::new("price 100\n")?;
    let note = note
        .edited(1, "price 200\n")?
        .with(&note.edited(2, "price 159\n")?);
    let mut first = note.repaired(1)?;
    let both = note.repaired(2)?.with(&first).doc(0)?;
    first.0.push(both.delta_since(first.doc(0)?.version()));
    assert_eq!(first.files()?, ["price 200\n"]);
    Ok(())
}

#[test]
fn series_of_saves_is_one_edit_and_wins_over_a_shorter_one() -> Result<()> {
    let note = Note::new("price 100\n")?;
    let short = note.edited(1, "price 150\n")?.edited(1, "price 151\n")?;
    let long = note.edited(2, "price 200\n")?.edited(2, "price 201\n")?;
    let long = long.edited(2, "price 202\n")?;
    assert_eq!(short.with(&long).files()?, ["price 202\n", "price 151\n"]);
    Ok(())
}

#[test]
fn edit_by_another_client_is_merged_from_the_version_that_it_saw() -> Result<()> {
    let note = Note::new("price 100\n")?;
    let continued = note.edited(1, "price 150\n")?.edited(11, "price 250\n")?;
    let crossed = continued.with(&note.edited(12, "price 109\n")?);
    assert_eq!(
        crossed.files()?,
        ["price 250\n", "price 150\n", "price 109\n"]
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

#[test]
fn save_is_untraceable_only_after_a_checkpoint_with_other_changes() -> Result<()> {
    let note = Note::new("a\n")?;
    let mut doc = note.doc(1)?;
    let receipt = save(&mut doc, &Markdown::parse(b"a\nb\n")?, "mirror", 1)?;
    let saved = note.clone().with(&Note(vec![doc.edit(1).commit()]));
    assert!(!receipt.is_untraceable(&doc, &[doc.whole()]));
    let other = note.edited(11, "c\na\n")?;
    let crossed = saved.with(&other);
    let doc = crossed.doc(0)?;
    assert!(!receipt.is_untraceable(&doc, &crossed.0));
    assert!(receipt.is_untraceable(&doc, &[doc.whole()]));
    let last = crossed.0.get(1).context("the save")?.clone();
    assert!(receipt.is_untraceable(&doc, &[other.doc(0)?.whole(), last]));
    Ok(())
}
