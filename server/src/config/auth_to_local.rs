//! The rules of `security.auth_to_local`, which shorten the names of Kerberos principals as in ZooKeeper's `KerberosName`.

use regex_lite::Regex;

/// A list of rules. The first one that applies decides.
#[derive(Clone, Debug)]
pub(crate) struct Rules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// `DEFAULT`: the first part of a name in the default realm.
    Default,
    /// `RULE:[parts:format](filter)s/from/to/g`, in which all after the brackets is optional.
    Custom { parts: usize, format: String, filter: Option<Regex>, substitution: Option<Substitution> },
}

#[derive(Clone, Debug)]
struct Substitution {
    from: Regex,
    to: String,
    is_repeated: bool,
}

impl Rules {
    /// Returns the rules, or the text from the first one that cannot be read.
    pub(crate) fn parse(text: &str) -> Result<Self, &str> {
        let mut rest = text.trim();
        let mut rules = Vec::new();
        while !rest.is_empty() {
            let (rule, after) = Rule::parse(rest).ok_or(rest)?;
            rules.push(rule);
            rest = after.trim_start();
        }
        Ok(Self(rules))
    }

    /// Returns whether one of the rules is `DEFAULT`.
    #[cfg(feature = "kerberos")]
    pub(crate) fn has_default(&self) -> bool {
        self.0.iter().any(|rule| matches!(rule, Rule::Default))
    }

    /// Returns the short name of a principal. `name` has its realm, and then its parts. Returns `None` if no rule applies, or
    /// if the result is no simple name.
    #[cfg_attr(
        not(any(test, feature = "kerberos")),
        expect(dead_code, reason = "only Kerberos has principals")
    )]
    pub(crate) fn apply(&self, name: &[&str], default_realm: &str) -> Option<String> {
        self.0
            .iter()
            .find_map(|rule| rule.apply(name, default_realm))
            .filter(|short| !short.contains(['/', '@']))
    }
}

impl Rule {
    fn parse(text: &str) -> Option<(Self, &str)> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Some((Self::Default, rest));
        }
        let (head, mut rest) = text.strip_prefix("RULE:[")?.split_once(']')?;
        let (parts, format) = head.split_once(':')?;
        let parts: usize = parts.parse().ok()?;
        fill(format, &vec![""; parts.min(2) + 1])?;
        let mut filter = None;
        let mut substitution = None;
        if let Some(inner) = rest.strip_prefix('(') {
            let (pattern, after) = inner.split_once(')')?;
            filter = Some(Regex::new(&format!("^(?:{pattern})$")).ok()?);
            rest = after;
        }
        if let Some(inner) = rest.strip_prefix("s/") {
            let (from, after) = inner.split_once('/')?;
            let (to, after) = after.split_once('/')?;
            let from = Regex::new(from).ok()?;
            let to = replacement(to, from.captures_len())?;
            let is_repeated = after.starts_with('g');
            substitution = Some(Substitution { from, to, is_repeated });
            rest = after.get(usize::from(is_repeated)..)?;
        }
        Some((Self::Custom { parts, format: format.to_owned(), filter, substitution }, rest))
    }

    fn apply(&self, name: &[&str], default_realm: &str) -> Option<String> {
        let Self::Custom { parts, format, filter, substitution } = self else {
            let is_local = name.first() == Some(&default_realm);
            return if is_local { name.get(1).map(|first| (*first).to_owned()) } else { None };
        };
        if name.len().checked_sub(1) != Some(*parts) {
            return None;
        }
        let text = fill(format, name)?;
        if filter.as_ref().is_some_and(|filter| !filter.is_match(&text)) {
            return None;
        }
        let Some(Substitution { from, to, is_repeated }) = substitution else { return Some(text) };
        Some(from.replacen(&text, usize::from(!is_repeated), to).into_owned())
    }
}

/// Replaces each `$N` in `format` by that part of the name.
fn fill(format: &str, name: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let start = pieces.next()?.to_owned();
    pieces.try_fold(start, |text, piece| {
        let rest = piece.trim_start_matches(|character: char| character.is_ascii_digit());
        Some(text + name.get(piece.strip_suffix(rest)?.parse::<usize>().ok()?)? + rest)
    })
}

/// Converts a replacement from Java's notation. `groups` is the number of groups, with the whole match.
fn replacement(java: &str, groups: usize) -> Option<String> {
    let mut characters = java.chars();
    let mut text = String::new();
    while let Some(character) = characters.next() {
        match character {
            '$' => {
                let group = characters
                    .next()?
                    .to_digit(10)
                    .filter(|group| (*group as usize) < groups && groups <= 10)?;
                text += &format!("${{{group}}}");
            }
            '\\' => text += &characters.next()?.to_string().replace('$', "$$"),
            _ => text.push(character),
        }
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_rule_that_applies_gives_the_short_name() {
        let text = r"RULE:[2:$1@$0](hbase@THERE)s/.*/master/ RULE:[1:$1@$0](.*@THERE)s/(.*)@.*/$1x/RULE:[2:$2](p.p)s/p/\$/g
                     RULE:[1:$1@$0](eve@HERE) DEFAULT";
        let rules = Rules::parse(text).unwrap();
        for (name, short) in [
            (&["THERE", "hbase", "pc"][..], Some("master")),
            (&["THERE", "ann"], Some("annx")),
            (&["THERE", "ann", "pop"], Some("$o$")),
            (&["THERE", "not-hbase", "pc"], None),
            (&["HERE", "eve"], None),
            (&["HERE", "ann", "pc"], Some("ann")),
        ] {
            assert_eq!(rules.apply(name, "HERE").as_deref(), short, "{name:?}");
        }
    }

    #[test]
    fn rule_that_cannot_be_read_is_named() {
        for rule in [
            "RULE:[1:$2]",
            "RULE:[1:$1]([)",
            "RULE:[1:$1]s/a/$1/",
            "RULE:[x:$1]",
            "/L",
            r"RULE:[1:$1](\Qa\E)",
        ] {
            assert_eq!(Rules::parse(&format!("DEFAULT {rule}")).unwrap_err(), rule);
        }
    }
}
