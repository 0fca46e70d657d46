//! Rules such as `users/{sub}/*: write`, which turn a token's claims into grants.
//!
//! A claim can only fill its own path segment: a value that contains `/` matches nothing, and a `*`
//! in a value is an ordinary character.

use std::str::FromStr;

use driftwood_sync::{Grant, Right, Scope};
use serde_json::Value;

use crate::auth::RightArgument;

/// The maximum number of grants from one rule. A rule with several list-valued claims yields one grant per combination.
const GRANTS_MAX: usize = 1_024;

/// One `--auth-rule`.
pub(crate) struct Rule {
    /// For each placeholder, the literal text that precedes it and its claim name.
    parts: Vec<(String, String)>,
    tail: String,
    is_prefix: bool,
    right: Right,
    /// The `history` flag of the rule's grants.
    pub(super) history: Option<bool>,
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = |problem: &str| format!("`{text}`: {problem}");
        let (pattern, right) = text
            .rsplit_once(':')
            .filter(|(pattern, _)| !pattern.trim().is_empty())
            .ok_or_else(|| invalid("expected PATTERN:RIGHT, such as `users/{sub}/*:write`"))?;
        let RightArgument { right, history } =
            (right.trim().parse()).map_err(|problem: String| invalid(&problem))?;
        let mut rest = pattern.trim();
        if rest.strip_suffix('*').unwrap_or(rest).contains('*') {
            return Err(invalid("`*` is allowed only at the end"));
        }
        let mut parts = Vec::new();
        while rest.contains(['{', '}']) {
            let split = rest
                .split_once('}')
                .and_then(|(head, after)| Some((head.split_once('{')?, after)));
            let ((literal, claim), after) = split
                .filter(|((_, claim), _)| !claim.is_empty() && !claim.contains('{'))
                .ok_or_else(|| invalid("expected a claim name in braces, such as {sub}"))?;
            if !after.is_empty() && !after.starts_with('/') {
                return Err(invalid(
                    "a placeholder must end its path segment, or `ada` could match the documents of `adam`",
                ));
            }
            parts.push((literal.to_owned(), claim.to_owned()));
            rest = after;
        }
        Ok(Self {
            parts,
            tail: rest.trim_end_matches('*').to_owned(),
            is_prefix: rest.ends_with('*'),
            right,
            history,
        })
    }
}

impl Rule {
    /// One grant for each combination of claim values; none if a claim is missing.
    pub(super) fn grants(&self, claims: &Value) -> Vec<Grant> {
        let mut names = vec![String::new()];
        for (literal, claim) in &self.parts {
            let values = values(claims, claim);
            let longer = names.iter().flat_map(|name| {
                values
                    .iter()
                    .map(move |value| format!("{name}{literal}{value}"))
            });
            names = longer.take(GRANTS_MAX).collect();
        }
        let scope = if self.is_prefix {
            Scope::Prefix
        } else {
            Scope::Name
        };
        names
            .into_iter()
            .map(|name| Grant {
                scope: scope((name + &self.tail).into()),
                right: self.right,
            })
            .collect()
    }
}

/// Returns the usable values of the claim `name`. A name such as `org.id` selects a nested claim, unless a top-level
/// claim has exactly that name.
fn values(claims: &Value, name: &str) -> Vec<String> {
    let nested = || name.split('.').fold(claims, |value, key| &value[key]);
    let values = match claims.get(name).unwrap_or_else(nested) {
        Value::Array(values) => values,
        value => std::slice::from_ref(value),
    };
    values
        .iter()
        .filter_map(|value| match value {
            Value::String(text) if !text.is_empty() && !text.contains('/') => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_value_in_a_rule_cannot_add_path_segments_or_wildcards() {
        let claims = serde_json::json!({
            "sub": "auth0|7", "star": "*", "o": {"id": 4}, "https://a.example/org": "acme",
            "cognito:groups": ["red", "", "red/private", "{sub}", null],
        });
        let (name, prefix) = (
            |it: &str| Scope::Name(it.into()),
            |it: &str| Scope::Prefix(it.into()),
        );
        for (rule, expected) in [
            ("users/{sub}/*: write", vec![prefix("users/auth0|7/")]),
            ("*:read", vec![prefix("")]),
            ("{star}:read", vec![name("*")]),
            ("{missing}/*:read", vec![]),
            (
                "org-{o.id}/{https://a.example/org}:read",
                vec![name("org-4/acme")],
            ),
            (
                "{cognito:groups}/*:read",
                vec![prefix("red/"), prefix("{sub}/")],
            ),
        ] {
            let grants = rule.parse::<Rule>().expect(rule).grants(&claims);
            assert_eq!(
                grants
                    .into_iter()
                    .map(|grant| grant.scope)
                    .collect::<Vec<_>>(),
                expected
            );
        }
    }

    #[test]
    fn malformed_and_ambiguous_rules_are_refused() {
        for rule in [
            "a",
            ":read",
            "a:own",
            "a:read+own",
            "{sub}*:read",
            "{a}-{b}:read",
            "{sub:read",
            "}{:read",
            "{}:read",
            "*/a:read",
        ] {
            assert!(rule.parse::<Rule>().is_err(), "{rule}");
        }
    }
}
