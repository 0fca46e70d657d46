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
            note = note.edited(1, &content)?.with(&note.edited(2, &content)?);
            assert_eq!(note.files()?, [content.as_str()]);
        }
        assert_eq!(Resolution::from_log(&note.doc(0)?, &note.0), None);
    }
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
