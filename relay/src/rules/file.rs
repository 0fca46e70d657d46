//! Reads the rules file and its schemas, and notices their changes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use driftwood_net::text::read_small;
use jsonschema::{Retrieve, Uri};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::Value as Json;
use toml::Spanned;

use super::schema::{BASE_URI, Schema};
use super::verdict::TEXT_BYTES_MAX;
use super::{Action, Condition, Pattern, Rule, Rules, Section, Summary};
use crate::settings::encryption::EncryptedNames;
use crate::util::file_watch::{FileStamp, settled_change, stamp};
use crate::util::syntax::{json_problem, toml_problem};

/// Returns the text of a file.
pub(crate) type Read = Arc<dyn Fn(&Path) -> io::Result<String> + Send + Sync>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    /// It is required, so that a truncated file does not turn the rules off.
    documents: Option<Vec<SectionText>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SectionText {
    names: Spanned<String>,
    schema: Option<Spanned<PathBuf>>,
    summary: Option<Spanned<BTreeSet<String>>>,
    #[serde(default)]
    rule: Vec<RuleText>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleText {
    on: Spanned<Vec<Action>>,
    allow: Spanned<String>,
    message: Spanned<String>,
}

/// The file of `--rules`.
pub(crate) struct RulesFile {
    path: PathBuf,
    encrypted: EncryptedNames,
    /// The files of the last attempt to load, each as it was just before it was read.
    stamps: BTreeMap<PathBuf, Option<FileStamp>>,
}

impl RulesFile {
    pub(crate) fn new(path: &Path, encrypted: EncryptedNames) -> Self {
        Self {
            path: path.to_owned(),
            encrypted,
            stamps: BTreeMap::new(),
        }
    }

    /// Reads the rules. An error names the file, the line and the cause. Blocks.
    pub(crate) fn load(&mut self) -> Result<Rules, String> {
        let stamps = Arc::new(Mutex::new(BTreeMap::new()));
        let noted = Arc::clone(&stamps);
        let read: Read = Arc::new(move |path| {
            let mut noted = noted.lock().unwrap_or_else(PoisonError::into_inner);
            noted.entry(path.to_owned()).or_insert_with(|| stamp(path));
            read_small(path)
        });
        let rules = parse(&self.path, &read, &self.encrypted);
        self.stamps = std::mem::take(&mut stamps.lock().unwrap_or_else(PoisonError::into_inner));
        rules
    }

    /// Waits until the file or one of its schemas has changed.
    pub(crate) async fn changed(&self) {
        settled_change(&self.stamps).await;
    }
}

/// Compiles the rules file at `path`. Its schemas are relative to it.
pub(crate) fn parse(path: &Path, read: &Read, encrypted: &EncryptedNames) -> Result<Rules, String> {
    let name = path.display();
    let text = read(path).map_err(|error| format!("cannot read {name}: {error}"))?;
    let source = Source {
        path,
        text: &text,
        read,
    };
    let file: File = toml::from_str(&text).map_err(|error| match toml_problem(&text, &error) {
        Some(problem) => format!("{name}: {problem}"),
        None => source.error(error.span().unwrap_or_default(), error.message()),
    })?;
    let sections = file.documents.ok_or_else(|| {
        format!("{name} has no [[documents]] table; for no rules, write `documents = []`")
    })?;
    let mut rules = Rules::default();
    for section in sections {
        source.add_section(&mut rules, section, encrypted)?;
    }
    Ok(rules)
}

struct Source<'a> {
    path: &'a Path,
    text: &'a str,
    read: &'a Read,
}

impl Source<'_> {
    fn line(&self, span: Range<usize>) -> usize {
        self.text[..span.start].split('\n').count()
    }

    fn error(&self, span: Range<usize>, cause: &str) -> String {
        format!("{}, line {}: {cause}", self.path.display(), self.line(span))
    }

    fn add_section(
        &self,
        all: &mut Rules,
        SectionText {
            names,
            schema,
            summary,
            rule,
        }: SectionText,
        encrypted: &EncryptedNames,
    ) -> Result<(), String> {
        let at_names = |cause: &str| self.error(names.span(), cause);
        if encrypted.contains(names.get_ref()) {
            return Err(at_names(
                "the relay cannot read documents whose names contain `.e2ee/`, so it cannot judge them; remove this table",
            ));
        }
        let is_judged = schema.is_some() || !rule.is_empty();
        if !is_judged && summary.is_none() {
            return Err(at_names(
                "add a `schema`, a `summary` or a [[documents.rule]] table",
            ));
        }
        let names: Pattern = names
            .get_ref()
            .parse()
            .map_err(|it: String| at_names(&it))?;
        if let Some(roots) = summary {
            if roots.get_ref().is_empty() {
                let cause =
                    "`summary` is empty; list the roots that a row needs, such as [\"meta\"]";
                return Err(self.error(roots.span(), cause));
            }
            let (names, roots) = (names.clone(), roots.into_inner());
            all.summaries.push(Summary { names, roots });
        }
        if !is_judged {
            return Ok(());
        }
        let schema = schema
            .map(|it| (self.schema(it.get_ref())).map_err(|cause| self.error(it.span(), &cause)));
        let rules = rule.into_iter().map(|it| self.rule(it, &names));
        all.sections.push(Arc::new(Section {
            schema: schema.transpose()?,
            rules: rules.collect::<Result<_, _>>()?,
            names,
        }));
        Ok(())
    }

    fn schema(&self, relative: &Path) -> Result<Schema, String> {
        let path = self.path.with_file_name("").join(relative);
        let files = SchemaFiles {
            folder: path.with_file_name(""),
            read: Arc::clone(self.read),
        };
        let schema = files.json(&path)?;
        Schema::compile(&schema, files).map_err(|cause| format!("{}: {cause}", path.display()))
    }

    fn rule(&self, rule: RuleText, names: &Pattern) -> Result<Rule, String> {
        let RuleText { on, allow, message } = rule;
        if on.get_ref().is_empty() {
            let cause = "`on` is empty; list create, update, delete or restore";
            return Err(self.error(on.span(), cause));
        }
        if !(1..=TEXT_BYTES_MAX).contains(&message.get_ref().len()) {
            let cause = format!("`message` must have 1 to {TEXT_BYTES_MAX} bytes");
            return Err(self.error(message.span(), &cause));
        }
        let condition = Condition::compile(allow.get_ref(), names);
        Ok(Rule {
            on: on.into_inner(),
            allow: condition.map_err(|it| self.error(allow.span(), &format!("`allow`: {it}")))?,
            message: message.into_inner(),
            line: self.line(allow.span()),
        })
    }
}

/// Resolves a `$ref` to a file in the schema's folder.
struct SchemaFiles {
    folder: PathBuf,
    read: Read,
}

impl SchemaFiles {
    fn json(&self, path: &Path) -> Result<Json, String> {
        let name = path.display();
        let text = (self.read)(path).map_err(|error| format!("cannot read {name}: {error}"))?;
        serde_json::from_str(&text).map_err(|error| {
            let problem = json_problem(&text).unwrap_or_else(|| error.to_string());
            format!("{name}: {problem}")
        })
    }
}

impl Retrieve for SchemaFiles {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Json, Box<dyn std::error::Error + Send + Sync>> {
        let relative = uri.as_str().strip_prefix(BASE_URI).ok_or(
            "the relay downloads no schemas; refer to a file in the same folder, from a schema without `$id`",
        )?;
        let relative = percent_decode_str(relative).decode_utf8()?;
        Ok(self.json(&self.folder.join(&*relative))?)
    }
}
