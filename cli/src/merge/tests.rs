use std::fs;
use std::process::Command;

use fastrand::Rng;

use super::{Kind, text, words};

/// Merges texts in which `|` stands for a line break.
fn merged(base: &str, ours: &str, theirs: &str) -> Option<String> {
    let [base, ours, theirs] = [base, ours, theirs].map(|it| it.replace('|', "\n"));
    text(&base, &ours, &theirs, Kind::Prose).map(|it| it.replace('\n', "|"))
}

#[test]
fn changes_with_a_clear_place_are_combined() {
    for [base, ours, theirs, expected] in [
        ["a|b|", "a 1|b|", "a|b 2|", "a 1|b 2|"],
        ["a|", "a|x|", "a|y|", "a|y|x|"],
        ["a", "a|x", "a|y", "a|y|x"],
        ["a|", "a||x|", "a||y|", "a||y||x|"],
        ["a|b|c|", "a|b 1|", "a|b|c|d|", "a|b 1|d|"],
        [
            "a|",
            "a|```js|x|```|",
            "a|```js|y|```|",
            "a|```js|y|```|```js|x|```|",
        ],
        ["- a|", "- a|  - x|", "- a|- y|", "- a|  - x|- y|"],
        ["# a|", "# a|x|", "# a||# b|y|", "# a|x||# b|y|"],
        [
            "# a|n|[ ] t|# b|[ ] t|",
            "# a|n|[x] t|# b|[ ] t|",
            "# a|[ ] t|# b|[ ] t|",
            "# a|[x] t|# b|[ ] t|",
        ],
        [
            "due 1-2-3 for me|",
            "due 4-2-5 for me|",
            "due 1-2-3 for you|",
            "due 4-2-5 for you|",
        ],
        [
            "[ ] buy milk|",
            "[x] buy milk|",
            "[ ] pay rent|[ ] buy oat milk|",
            "[ ] pay rent|[x] buy oat milk|",
        ],
        [
            "我明天去北京开会|",
            "我后天去北京开会|",
            "我明天去上海开会|",
            "我后天去上海开会|",
        ],
    ] {
        assert_eq!(merged(base, ours, theirs).as_deref(), Some(expected));
    }
}

#[test]
fn change_that_both_sides_made_applies_once() {
    for [base, ours, theirs, expected] in [
        [
            "[ ] milk|eggs|",
            "[x] milk|eggs|",
            "[x] milk|six eggs|",
            "[x] milk|six eggs|",
        ],
        [
            "[ ] milk|",
            "[x] milk|",
            "[x] milk today|",
            "[x] milk today|",
        ],
        ["a|", "a|x|", "a|x|y|", "a|x|y|"],
        ["a|", "a|# Log|x|", "a|# Log|y|", "a|# Log|y|x|"],
    ] {
        assert_eq!(merged(base, ours, theirs).as_deref(), Some(expected));
    }
}

#[test]
fn unclear_changes_are_a_conflict_whichever_side_made_them() {
    for (what, [base, one, other]) in [
        (
            "one word",
            ["meet at six|", "meet at five|", "meet at nine|"],
        ),
        ("one line", ["a|Monday|", "a|Friday|", "a|Sunday|"]),
        ("edit of a deleted line", ["a|b c|", "a|", "a|b c d|"]),
        (
            "tick of a replaced task",
            ["a|[ ] buy milk|", "a|[ ] buy eggs|", "a|[x] buy milk|"],
        ),
        (
            "addition to a deleted section",
            ["a|b|c|d|", "a|d|", "a|b|x|c|d|"],
        ),
        (
            "addition to a moved section",
            ["a|b|c|d|e|", "c|d|e|a|b|", "a|b|x|c|d|e|"],
        ),
        ("addition to a rewritten text", ["a|b|", "x|y|", "a|b|c|"]),
        (
            "one addition in two versions",
            ["a|", "a|[ ] buy milk|", "a|[x] buy milk|"],
        ),
        (
            "two parts of a date",
            ["due 2026-01-15|", "due 2026-02-15|", "due 2026-01-31|"],
        ),
        (
            "two parts of a link",
            [
                "see also [[work/plan]]|",
                "see also [[old/plan]]|",
                "see also [[work/map]]|",
            ],
        ),
        (
            "child of a deleted item",
            ["- a|- b|- c|", "- a|- c|", "- a|- b|  - x|- c|"],
        ),
        (
            "tick of a repeated task in swapped sections",
            [
                "# a|[ ] pay|[ ] go||# b|[ ] pay|[ ] go|",
                "# b|[ ] pay|[ ] go||# a|[ ] pay|[ ] go|",
                "# a|[x] pay|[ ] go||# b|[ ] pay|[ ] go|",
            ],
        ),
        (
            "tick of a repeated task in shifted sections",
            [
                "# mon|[ ] gym||# tue|[ ] gym|",
                "# tue|[ ] gym||# wed|[ ] gym|",
                "# mon|[ ] gym||# tue|[x] gym|",
            ],
        ),
        ("move of a deleted line", ["a|b|c|d|", "b|c|d|", "b|c|d|a|"]),
        (
            "move and tick of a deleted task",
            ["[ ] buy milk|b|c|", "b|c|", "b|c|[x] buy milk|"],
        ),
        (
            "two moves, one with a tick",
            [
                "[ ] buy milk|b|c|d|",
                "b|c|[ ] buy milk|d|",
                "b|c|d|[x] buy milk|",
            ],
        ),
        (
            "one code block",
            ["```|[|1|]|```|", "```|[|1,|2|]|```|", "```|[|1,|3|]|```|"],
        ),
        (
            "code block with an inner fence",
            [
                "````|```|a|b|c|````|",
                "````|```|a 1|b|c|````|",
                "````|```|a|b|c 2|````|",
            ],
        ),
        (
            "one label for two footnotes",
            ["a||b|", "a[^1]||b||[^1]: map|", "a||b[^1]||[^1]: old book|"],
        ),
        (
            "use of a deleted footnote",
            ["a[^1]||b||[^1]: map|", "a||b|", "a[^1]||b[^1]||[^1]: map|"],
        ),
        ("two moves", ["a|b|c|d|e|", "b|c|a|d|e|", "b|c|d|e|a|"]),
        (
            "shared line in different additions",
            ["a|", "a|x|s|", "a|y|s|"],
        ),
    ] {
        assert_eq!(merged(base, one, other), None, "{what}");
        assert_eq!(merged(base, other, one), None, "{what}");
    }
}

#[test]
fn table_rows_merge_only_under_the_columns_that_their_author_saw() {
    let base = "| Item | Price |\n|-|-|\n| Tea | 3 |\n";
    let added = format!("{base}| Milk | 2 |\n");
    for (other, is_merged) in [
        (
            "| Item | Count | Price |\n|-|-|-|\n| Tea | 10 | 3 |\n",
            false,
        ),
        ("| Price | Item |\n|-|-|\n| 3 | Tea |\n", false),
        ("| Item | Cost |\n|-|-|\n| Tea | 3 |\n", true),
        ("| Item  | Price |\n|---|---|\n| Tea   | 3 |\n", true),
        ("| Item | Price |\n|-|-|\n| Tea | 3 |\n| Jam | 4 |\n", true),
    ] {
        for (ours, theirs) in [(&*added, other), (other, &*added)] {
            let merged = text(base, ours, theirs, Kind::Prose);
            assert_eq!(merged.is_some(), is_merged, "{other}");
        }
    }
}

#[test]
fn code_block_in_a_quote_or_a_list_item_is_one_block() {
    for [first, rest] in [
        ["> ", "> "],
        [">> ", "> > "],
        ["- ", "  "],
        ["12) ", "    "],
        ["> 1. * ", ">      "],
        ["+ > ", "  > "],
    ] {
        let block = |a, c| format!("{first}```|{rest}a={a}|{rest}b=2|{rest}c={c}|{rest}```|");
        assert_eq!(merged(&block(1, 3), &block(5, 3), &block(1, 7)), None);
        let two = |a, c| format!("{}x|{}", block(a, 0), block(0, c));
        assert_eq!(merged(&two(1, 3), &two(5, 3), &two(1, 7)), Some(two(5, 7)));
    }
}

#[test]
fn quoted_fence_does_not_close_a_block_and_inline_code_does_not_open_one() {
    let nested = |a, c| format!("```|a={a}|> ```|- ```|c={c}|```|");
    assert_eq!(merged(&nested(1, 3), &nested(5, 3), &nested(1, 7)), None);
    let inline = |a, c| format!("- ```x``` y|a={a}|b|c={c}|```|z|```|");
    let result = merged(&inline(1, 3), &inline(5, 3), &inline(1, 7));
    assert_eq!(result, Some(inline(5, 7)));
}

#[test]
fn separate_code_blocks_and_footnotes_merge() {
    for [base, ours, theirs, expected] in [
        [
            "```|a|```|x|```|b|```|",
            "```|a 1|```|x|```|b|```|",
            "```|a|```|x|```|b 2|```|",
            "```|a 1|```|x|```|b 2|```|",
        ],
        [
            "a||b|",
            "a[^1]||b|[^1]: map|",
            "a||b[^2]|[^2]: book|",
            "a[^1]||b[^2]|[^2]: book|[^1]: map|",
        ],
    ] {
        assert_eq!(merged(base, ours, theirs).as_deref(), Some(expected));
    }
}

/// Returns a base and two edited versions. Each section is edited by one side at most, and untouched headings separate them.
fn random_versions(random: &mut Rng) -> [String; 3] {
    let mut versions = [const { String::new() }; 3];
    let line = |random: &mut Rng| match random.u8(..8) {
        0 => "\n".to_owned(),
        1 => "- [ ] water the plants\n".to_owned(),
        _ => format!("- [ ] task {} of {}\n", random.u32(..), random.u8(..3)),
    };
    for section in 0..random.usize(2..8) {
        let original: Vec<String> = (0..random.usize(..6)).map(|_| line(random)).collect();
        let mut edited = original.clone();
        for _ in 0..random.usize(..4) {
            let at = random.usize(..=edited.len());
            match random.u8(..5) {
                0 if at < edited.len() => drop(edited.remove(at)),
                1 if at < edited.len() => edited[at] = edited[at].replace("[ ]", "[x]"),
                2 if at < edited.len() => edited[at] = line(random),
                3 if at < edited.len() => edited.swap(0, at),
                _ => edited.insert(at, line(random)),
            }
        }
        let editor = random.usize(1..3);
        for (side, version) in versions.iter_mut().enumerate() {
            let lines = if side == editor { &edited } else { &original };
            version.extend([
                format!("# Section {section}\nAbout {section}\n"),
                lines.concat(),
            ]);
        }
    }
    versions
}

#[test]
fn edits_that_do_not_overlap_merge_as_in_git() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let pairs = std::env::var_os("DRIFTWOOD_FULL_SCALE").map_or(500, |_| 5_000);
    let (mut seed, mut compared) = (0, 0);
    while compared < pairs {
        seed += 1;
        let [base, ours, theirs] = random_versions(&mut Rng::with_seed(seed));
        if ours == base || theirs == base {
            continue;
        }
        for (name, text) in [("base", &base), ("ours", &ours), ("theirs", &theirs)] {
            fs::write(folder.path().join(name), text)?;
        }
        let git = Command::new("git")
            .args(["merge-file", "--stdout", "ours", "base", "theirs"])
            .current_dir(&folder)
            .output()?;
        assert!(
            git.status.success(),
            "git reports a conflict for seed {seed}"
        );
        let expected = String::from_utf8(git.stdout)?;
        assert_eq!(
            text(&base, &ours, &theirs, Kind::Prose),
            Some(expected),
            "seed {seed}"
        );
        compared += 1;
    }
    Ok(())
}

#[test]
fn changes_to_two_parts_of_a_value_with_spaces_or_of_a_link_conflict() {
    for [base, ours, theirs] in [
        ["10 May 2027", "10 June 2027", "31 May 2027"],
        ["May 10, 2027", "June 10, 2027", "May 31, 2027"],
        ["28 Feb 2028", "29 Feb 2028", "28 Feb 2029"],
        ["10:30 am", "11:30 am", "10:30 pm"],
        ["1 200 eur", "2 200 eur", "1 500 eur"],
        ["5月10日", "6月10日", "5月31日"],
        ["三百五十円", "四百五十円", "三百六十円"],
        [
            "<my docs/old pic.png>",
            "<our docs/old pic.png>",
            "<my docs/old img.png>",
        ],
        [
            "[[Trip Plans/Day one]]",
            "[[Work Plans/Day one]]",
            "[[Trip Plans/Day two]]",
        ],
    ] {
        assert_eq!(words(base, ours, theirs), None, "{base}");
    }
    let merged = words("- [ ] milk", "- [x] milk", "- [ ] oat milk");
    assert_eq!(merged.as_deref(), Some("- [x] oat milk"));
}

#[test]
fn indented_and_unclosed_blocks_are_never_combined() {
    let merge = |base: &str, ours: &str, theirs: &str| text(base, ours, theirs, Kind::Prose);
    for (base, is_code) in [
        ("text\n\n    a=1\n    b=2\n    c=3\n", true),
        ("~~~\na=1\nb=2\nc=3\n", true),
        ("- item\n\n    a=1\n    b=2\n    c=3\n", false),
    ] {
        let merged = merge(base, &base.replace('1', "5"), &base.replace('3', "7"));
        assert_eq!(merged.is_none(), is_code, "{base}");
    }
    for start in ["[^1]: Smith 2020,\n    page ", "[d]:\n  /"] {
        let [ours, theirs] = ["12", "99"].map(|it| format!("a\n\n{start}{it}\n"));
        assert_eq!(merge("a\n", &ours, &theirs), None, "{start}");
    }
}
