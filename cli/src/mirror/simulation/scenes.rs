//! Fixed stories for cases that few random ones reach.

use anyhow::Result;

use super::Story;
use super::lines::facts;

/// Returns a story in which every computer has the file `a.md`, with the text.
fn with_note() -> Result<(Story, String)> {
    let mut story = Story::new(1);
    let text = story.new_text();
    story.save(0, "a.md", &text);
    story.settle()?;
    Ok((story, text))
}

fn texts(story: &Story) -> Vec<String> {
    story.computers[0].files().into_values().collect()
}

#[test]
fn edit_that_restores_a_deleted_note_is_not_repeated_after_a_crash() -> Result<()> {
    for writes in 0..8 {
        let (mut story, text) = with_note()?;
        let edited = text + &story.lines.new_line();
        story.computers[0].is_online = false;
        story.save(0, "a.md", &edited);
        let disk = story.computers[1].folder.disk.clone();
        disk.borrow_mut().nodes.remove("a.md");
        for at in [0, 0, 1, 1, 1, 1] {
            story.step(at, false)?;
        }
        story.computers[0].is_online = true;
        story.computers[0].folder.lifetime.0.set(Some(writes));
        story.step(0, false)?;
        story.settle()?;
        assert_eq!(texts(&story), [edited], "killed after {writes} writes");
    }
    Ok(())
}

#[test]
fn renamed_file_is_recognised_by_the_text_of_an_earlier_version() -> Result<()> {
    let (mut story, old) = with_note()?;
    let new = story.new_text();
    story.save(1, "a.md", &new);
    story.settle()?;
    let buffer = old + &story.lines.new_line();
    let disk = story.computers[0].folder.disk.clone();
    disk.borrow_mut().rename("a.md", "b.md")?;
    disk.borrow_mut().write("b.md", buffer.as_bytes(), false);
    story.settle()?;
    let renamed = ("renamed", "a.md".to_owned(), Some("b.md".to_owned()));
    assert!(story.computers[0].actions.contains(&renamed));
    Ok(())
}

#[test]
fn stale_save_that_is_edited_again_before_the_merge_keeps_both_edits() -> Result<()> {
    let (mut story, old) = with_note()?;
    let ticked = old.replacen("[ ]", "[x]", 1);
    story.lines.add_facts(&ticked);
    story.save(1, "a.md", &ticked);
    story.settle()?;
    let stale = old.replacen('\n', " e1n9\n", 1) + &story.lines.new_line();
    story.lines.add_facts(&stale);
    story.save(0, "a.md", &stale);
    story.settle()?;
    assert_eq!(texts(&story), [stale.replacen("[ ]", "[x]", 1)]);
    Ok(())
}

#[test]
fn buffer_that_never_reloads_keeps_every_update_however_often_it_is_saved() -> Result<()> {
    for seed in 0..20 {
        let (mut story, mut buffer) = with_note()?;
        story.random.seed(seed);
        let (mut arrived, mut before) = (Vec::new(), buffer.clone());
        for _ in 0..8 {
            if story.random.bool() {
                arrived.push(story.lines.new_line());
                story.save(
                    1,
                    "a.md",
                    &(texts(&story).concat() + &arrived[arrived.len() - 1]),
                );
                story.settle()?;
            }
            // The user adds a line, takes that back, or saves the same text again.
            match story.random.u8(..3) {
                0 => {
                    before.clone_from(&buffer);
                    buffer = story.lines.add(&buffer, &mut story.random);
                }
                1 => buffer.clone_from(&before),
                _ => {}
            }
            story.save(0, "a.md", &buffer);
            story.settle()?;
            let expected = facts(&(buffer.clone() + &arrived.concat()));
            let found: Vec<_> = texts(&story).iter().map(|it| facts(it)).collect();
            assert_eq!(found, [expected], "seed {seed}");
        }
    }
    Ok(())
}

#[test]
fn buffer_from_between_two_bursts_of_updates_keeps_both() -> Result<()> {
    let (mut story, mut text) = with_note()?;
    let mut buffer = String::new();
    for update in 0..24 {
        if update == 12 {
            buffer.clone_from(&text);
            story.computers[0].now_ms += 10 * 60 * 1_000;
        }
        text += &story.lines.new_line();
        story.save(1, "a.md", &text);
        story.settle()?;
    }
    let line = story.lines.new_line();
    story.save(0, "a.md", &(line.clone() + &buffer));
    story.settle()?;
    assert_eq!(texts(&story), [line + &text]);
    Ok(())
}

#[test]
fn save_in_chunks_with_the_file_closed_between_them_is_one_save() -> Result<()> {
    let (mut story, text) = with_note()?;
    let (edit, update) = (story.lines.new_line(), story.lines.new_line());
    story.save(1, "a.md", &(text.clone() + &update));
    story.publish(1)?;
    let (disk, saved) = (story.computers[0].folder.disk.clone(), edit + &text);
    let ends = saved.match_indices('\n').map(|it| it.0 + 1);
    for end in [0].into_iter().chain(ends.skip(1)) {
        disk.borrow_mut()
            .write("a.md", &saved.as_bytes()[..end], true);
        for _ in 0..3 {
            assert_eq!(disk.borrow().text("a.md"), saved[..end]);
            if end < saved.len() {
                story.step(0, false)?;
            }
        }
    }
    story.settle()?;
    assert_eq!(texts(&story), [saved + &update]);
    Ok(())
}

#[test]
fn stored_edit_wins_over_a_deletion_that_reaches_the_relay_first() -> Result<()> {
    for path in ["a.md", "p.png"] {
        let mut story = Story::new(1);
        let text = story.new_text();
        story.save(0, path, &text);
        story.settle()?;
        let edited = text + &story.lines.new_line();
        story.save(0, path, &edited);
        let author = &mut story.computers[0];
        for _ in 0..4 {
            author.now_ms += 1_000;
            author.scan()?;
            author.sync(&story.relay.logs.borrow(), &mut story.blobs)?;
        }
        assert!(author.actions.iter().any(|it| it.0 == "merged"));
        story.delete(1, path);
        story.publish(1)?;
        assert!(
            story.computers[1]
                .actions
                .iter()
                .any(|it| it.0 == "unlisted")
        );
        story.settle()?;
        assert_eq!(texts(&story), [edited], "{path}");
    }
    Ok(())
}

#[test]
fn similar_file_at_the_path_of_a_deleted_one_keeps_the_edits_of_both_notes() -> Result<()> {
    let (mut story, text) = with_note()?;
    let copy = text.clone() + &story.lines.new_line();
    story.save(0, "b.md", &copy);
    story.settle()?;
    story.computers[0].is_online = false;
    let [remote, local] = [(); 2].map(|()| story.lines.new_line());
    story.save(1, "b.md", &(remote.clone() + &copy));
    story.publish(1)?;
    story.delete(0, "a.md");
    story.rename(0, "b.md", "a.md")?;
    let disk = story.computers[0].folder.disk.clone();
    let edited = copy.clone() + &local;
    disk.borrow_mut().write("a.md", edited.as_bytes(), false);
    story.settle()?;
    // The same files result if the user pastes `b.md` into `a.md` and deletes it.
    assert_eq!(texts(&story), [edited, remote + &copy]);
    Ok(())
}
