//! Checks that the modules of a crate import only from their own layer and from lower ones.
//!
//! A crate lists its top-level modules, lowest first, under `package.metadata.driftwood.layers` in its manifest.
//! Because the order is total, passing the check also means that no import cycle crosses a layer.
//! The check reads tokens, so it sees paths inside macros and ignores comments. `#[cfg(test)]` code is exempt.

use anyhow::{Context, Result, anyhow};
use proc_macro2::{Delimiter, TokenStream, TokenTree};
use std::fs;
use std::path::{Path, PathBuf};

/// Returns one message for each violation in the crate at `folder`.
pub(crate) fn violations(folder: &Path) -> Result<Vec<String>> {
    let manifest = folder.join("Cargo.toml");
    let layers = declared_layers(&read(&manifest)?.parse()?).with_context(|| {
        let manifest = manifest.display();
        format!("{manifest} has no package.metadata.driftwood.layers")
    })?;
    let mut checker = Checker {
        source: folder.join("src"),
        layers,
        module: Vec::new(),
        violations: Vec::new(),
    };
    checker.file(&folder.join("src/lib.rs"))?;
    Ok(checker.violations)
}

fn read(file: &Path) -> Result<String> {
    fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}

pub(crate) fn tokens_of(file: &Path) -> Result<TokenStream> {
    let tokens = read(file)?.parse();
    tokens.map_err(|error| anyhow!("{}: {error}", file.display()))
}

fn declared_layers(manifest: &toml::Table) -> Option<Vec<String>> {
    let metadata = manifest.get("package")?.get("metadata")?;
    let layers = metadata.get("driftwood")?.get("layers")?;
    layers.clone().try_into().ok()
}

struct Checker {
    source: PathBuf,
    layers: Vec<String>,
    /// The path of the module being read, from the crate root.
    module: Vec<String>,
    violations: Vec<String>,
}

impl Checker {
    fn file(&mut self, file: &Path) -> Result<()> {
        self.scan(file, tokens_of(file)?)
    }

    fn scan(&mut self, file: &Path, tokens: TokenStream) -> Result<()> {
        let tokens: Vec<_> = tokens.into_iter().collect();
        let mut rest = &tokens[..];
        loop {
            rest = match rest {
                [] => return Ok(()),
                [hash, attribute, item @ ..] if is(hash, "#") && is_cfg_test(attribute) => {
                    after_item(item)
                }
                [keyword, name @ TokenTree::Ident(_), body, tail @ ..] if is(keyword, "mod") => {
                    self.submodule(file, name, body)?;
                    tail
                }
                [first, colon, _, tail @ ..] if is(first, "crate") && is(colon, ":") => {
                    self.path(file, 0, tail)
                }
                [first, colon, _, ..] if is(first, "super") && is(colon, ":") => {
                    self.path(file, self.module.len(), rest)
                }
                [TokenTree::Group(group), tail @ ..] => {
                    self.scan(file, group.stream())?;
                    tail
                }
                [_, tail @ ..] => tail,
            };
        }
    }

    fn submodule(&mut self, file: &Path, name: &TokenTree, body: &TokenTree) -> Result<()> {
        if self.module.is_empty() && self.rank(&name.to_string()).is_none() {
            self.report(file, name, "is missing from the layers in Cargo.toml");
        }
        self.module.push(name.to_string());
        let folder = self.source.join(self.module.join("/"));
        match body {
            TokenTree::Group(body) => self.scan(file, body.stream())?,
            _ if folder.join("mod.rs").is_file() => self.file(&folder.join("mod.rs"))?,
            _ => self.file(&folder.with_extension("rs"))?,
        }
        self.module.pop();
        Ok(())
    }

    /// Checks a path that starts `depth` modules below the crate root. Returns the tokens after its first name.
    fn path<'t>(&mut self, file: &Path, depth: usize, path: &'t [TokenTree]) -> &'t [TokenTree] {
        match path {
            [first, _, _, tail @ ..] if is(first, "super") => {
                return self.path(file, depth.saturating_sub(1), tail);
            }
            [TokenTree::Group(list), ..] => {
                let list: Vec<_> = list.stream().into_iter().collect();
                for path in list.split(|token| is(token, ",")) {
                    self.path(file, depth, path);
                }
            }
            [target, ..] if depth == 0 => self.import(file, target),
            _ => {}
        }
        path.get(1..).unwrap_or_default()
    }

    /// Checks a use of `target`, an item of the crate root.
    fn import(&mut self, file: &Path, target: &TokenTree) {
        let Some(own) = self.module.first().and_then(|layer| self.rank(layer)) else {
            return;
        };
        let problem = match self.rank(&target.to_string()) {
            Some(rank) if rank <= own => return,
            Some(_) => format!("is a higher layer than `{}`", self.layers[own]),
            None => "is imported through lib.rs; name the module that defines it".to_owned(),
        };
        self.report(file, target, &problem);
    }

    fn rank(&self, module: &str) -> Option<usize> {
        self.layers.iter().position(|layer| layer == module)
    }

    fn report(&mut self, file: &Path, token: &TokenTree, problem: &str) {
        let (file, line) = (file.display(), token.span().start().line);
        let violation = format!("{file}:{line}: `{token}` {problem}");
        self.violations.push(violation);
    }
}

pub(crate) fn is(token: &TokenTree, text: &str) -> bool {
    match token {
        TokenTree::Ident(ident) => ident == text,
        TokenTree::Punct(punct) => text.chars().eq([punct.as_char()]),
        _ => false,
    }
}

pub(crate) fn is_cfg_test(attribute: &TokenTree) -> bool {
    let text = attribute.to_string().replace(' ', "");
    text == "[cfg(test)]" || text.starts_with("[cfg(all(test,")
}

/// Skips one item, statement or field.
pub(crate) fn after_item(tokens: &[TokenTree]) -> &[TokenTree] {
    // A comma ends a field. It does not end an item such as a function, where it may separate generic parameters.
    let mut is_item = false;
    let end = tokens.iter().position(|token| {
        let keywords = ["fn", "impl", "struct", "enum", "trait", "type", "let"];
        is_item |= keywords.iter().any(|keyword| is(token, keyword));
        matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace)
            || is(token, ";")
            || (is(token, ",") && !is_item)
    });
    end.map_or(&[], |end| &tokens[end + 1..])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a crate with the given extra code in `lib.rs` and in `middle/part.rs`.
    fn check(root: &str, part: &str) -> Vec<String> {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        fs::create_dir_all(folder.path().join("src/middle")).unwrap();
        let layers = "package.metadata.driftwood.layers = ['low', 'middle', 'high']";
        write("Cargo.toml", layers);
        let modules = "mod low {} mod middle; mod high {} pub use crate::high::A;";
        write("src/lib.rs", &format!("{modules} {root}"));
        write("src/middle.rs", "mod part;");
        write("src/middle/part.rs", part);
        violations(folder.path()).unwrap()
    }

    #[test]
    fn every_form_of_upward_import_is_reported() {
        for code in [
            "use crate::high::A;",
            "use crate::{low::{B, C}, high::{self, A}};",
            "use super::super::high::*;",
            "use super::{super::high::A, B};",
            "mod inner { use super::super::super::high; }",
            "fn f() { println!(\"{}\", crate::high::A); }",
            "struct S { #[cfg(test)] a: u8, b: crate::high::A }",
            "#[cfg(test)] mod tests; #[cfg(not(test))] use crate::high;",
        ] {
            let found = check("", &format!("\n{code}"));
            assert_eq!(found.len(), 1, "{code}");
            assert!(found[0].ends_with("part.rs:2: `high` is a higher layer than `middle`"));
        }
    }

    #[test]
    fn downward_imports_and_imports_in_comments_or_tests_are_allowed() {
        let code = "use crate::{low::A, middle::B}; use super::high;
            /// See [`crate::high`].
            pub(crate) fn f() {}
            #[cfg(test)] fn g<A, B>() { crate::high::f() }";
        assert_eq!(check("#[cfg(test)] mod tests;", code), [""; 0]);
    }

    #[test]
    fn re_exports_and_undeclared_modules_cannot_hide_an_import() {
        assert!(check("", "use crate::A;")[0].contains("`A` is imported through lib.rs"));
        assert!(check("", "use crate::*;")[0].contains("`*` is imported through lib.rs"));
        assert!(check("mod extra {}", "")[0].contains("`extra` is missing from the layers"));
    }
}
