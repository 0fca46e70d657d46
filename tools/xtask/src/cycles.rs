//! Checks that the files of one module do not import each other in a circle.
//!
//! A path counts as an import of the last file that it names. Declaring a submodule is no import.

use crate::layers::{after_item, is, is_cfg_test, tokens_of};
use anyhow::Result;
use proc_macro2::{TokenStream, TokenTree};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A module's path from the crate root.
type Module = Vec<String>;

/// Returns a message if the files of the top-level `module` of the crate at `folder` have an import cycle.
pub(crate) fn violation(folder: &Path, module: &str) -> Result<Option<String>> {
    let mut graph = Graph {
        source: folder.join("src"),
        imports: BTreeMap::new(),
    };
    let root = vec![module.to_owned()];
    graph.read(&root)?;
    let mut done = BTreeSet::new();
    let cycle = (graph.imports.keys()).find_map(|start| graph.cycle(&mut vec![start], &mut done));
    Ok(cycle.map(|cycle| format!("{}: import cycle: {cycle}", graph.file(&root).display())))
}

struct Graph {
    source: PathBuf,
    imports: BTreeMap<Module, BTreeSet<Module>>,
}

impl Graph {
    fn file(&self, module: &[String]) -> PathBuf {
        self.source.join(module.join("/")).with_extension("rs")
    }

    fn read(&mut self, module: &Module) -> Result<()> {
        self.imports.insert(module.clone(), BTreeSet::new());
        self.scan(module, tokens_of(&self.file(module))?)
    }

    fn scan(&mut self, own: &Module, tokens: TokenStream) -> Result<()> {
        let tokens: Vec<_> = tokens.into_iter().collect();
        let mut rest = &tokens[..];
        loop {
            rest = match rest {
                [] => return Ok(()),
                [hash, attribute, item @ ..] if is(hash, "#") && is_cfg_test(attribute) => {
                    after_item(item)
                }
                [keyword, name, end, tail @ ..] if is(keyword, "mod") && is(end, ";") => {
                    self.read(&[own.clone(), vec![name.to_string()]].concat())?;
                    tail
                }
                [TokenTree::Ident(_), a, b, ..] if is(a, ":") && is(b, ":") => {
                    self.path(own, own.clone(), rest)
                }
                [TokenTree::Group(group), tail @ ..] => {
                    self.scan(own, group.stream())?;
                    tail
                }
                [_, tail @ ..] => tail,
            };
        }
    }

    /// Records a path that continues from `target`. Returns the tokens after it.
    fn path<'t>(
        &mut self,
        own: &Module,
        mut target: Module,
        path: &'t [TokenTree],
    ) -> &'t [TokenTree] {
        match path.first() {
            Some(TokenTree::Group(list)) => {
                let list: Vec<_> = list.stream().into_iter().collect();
                for path in list.split(|token| is(token, ",")) {
                    self.path(own, target.clone(), path);
                }
                return &path[1..];
            }
            Some(name) if is(name, "crate") => target.clear(),
            Some(name) if is(name, "super") => drop(target.pop()),
            Some(name) if is(name, "self") => {}
            Some(name) => target.push(name.to_string()),
            None => return path,
        }
        if let [_, a, b, tail @ ..] = path
            && is(a, ":")
            && is(b, ":")
        {
            return self.path(own, target, tail);
        }
        while !self.file(&target).is_file() && target.pop().is_some() {}
        if target != *own {
            self.imports.entry(own.clone()).or_default().insert(target);
        }
        &path[1..]
    }

    /// Searches from the last module of `trail`. `done` holds the modules that lead to no cycle.
    fn cycle<'g>(
        &'g self,
        trail: &mut Vec<&'g Module>,
        done: &mut BTreeSet<&'g Module>,
    ) -> Option<String> {
        let (&last, earlier) = trail.split_last()?;
        if let Some(start) = earlier.iter().position(|&module| module == last) {
            let names: Vec<_> = trail[start..].iter().map(|it| it.join("::")).collect();
            return Some(names.join(" -> "));
        }
        if !done.contains(last) {
            for next in self.imports.get(last).into_iter().flatten() {
                trail.push(next);
                if let Some(cycle) = self.cycle(trail, done) {
                    return Some(cycle);
                }
                trail.pop();
            }
            done.insert(last);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// Checks a module `top` whose file `a` imports `b`, with extra code in `top` and in `b`.
    fn check(top: &str, b: &str) -> Option<String> {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        fs::create_dir_all(folder.path().join("src/top")).unwrap();
        write("src/top.rs", &format!("mod a; mod b; {top}"));
        write("src/top/a.rs", "use super::b::B;");
        write("src/top/b.rs", b);
        violation(folder.path(), "top").unwrap()
    }

    #[test]
    fn every_form_of_import_can_close_a_cycle() {
        for code in [
            "use crate::top::a::A;",
            "use super::{b::B, a::{self, A}};",
            "fn f() { println!(\"{}\", super::a::A::B); }",
        ] {
            let found = check("", code).expect(code);
            assert!(found.ends_with("top::a -> top::b -> top::a"), "{found}");
        }
        for top in ["use self::a::A;", "fn f() { a::g() }"] {
            let found = check(top, "use super::Top;").expect(top);
            assert!(found.ends_with("top -> top::a -> top::b -> top"), "{found}");
        }
    }

    #[test]
    fn declarations_comments_and_tests_are_no_imports() {
        let code = "use super::Top; use other::a::A;
            /// See [`super::a`].
            fn f() {}
            #[cfg(test)] use super::a::A;";
        assert_eq!(check("", code), None);
    }
}
