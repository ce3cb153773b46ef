use std::collections::BTreeMap;

use thiserror::Error;

/// An option that a command accepts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    /// The name without the dash: a letter or a word.
    pub(super) name: &'static str,
    /// Whether the option needs a value.
    pub(super) takes_value: bool,
}

/// Makes an option without a value.
pub(super) const fn switch(name: &'static str) -> Flag {
    Flag { name, takes_value: false }
}

/// Makes an option with a value.
pub(super) const fn valued(name: &'static str) -> Flag {
    Flag { name, takes_value: true }
}

/// The options of a command call, and its positional arguments in order.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct ParsedArgs {
    options: BTreeMap<&'static str, String>,
    option_order: Vec<&'static str>,
    positional: Vec<String>,
}

/// Why options are invalid. The messages are those of zkCli, without the leading Java class name.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub(super) enum BadFlag {
    #[error("Unrecognized option: {0}")]
    Unknown(String),
    #[error("Missing argument for option: {0}")]
    NoValue(&'static str),
    #[error("The option '{0}' was specified twice; give it once")]
    Twice(&'static str),
    #[error(
        "The option '{second}' was specified but an option from this group has already been selected: '{first}'"
    )]
    Both { first: &'static str, second: &'static str },
}

impl ParsedArgs {
    /// Parses the words after a command's name. Options may be anywhere. Options of one letter can be joined (`-es`), and a value can follow
    /// its letter directly (`-v3`). `--` ends the options. A negative number is an argument and not an option.
    pub(super) fn parse(flags: &[Flag], words: &[String]) -> Result<Self, BadFlag> {
        let mut parsed = Self::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            match word.strip_prefix('-') {
                None | Some("") => parsed.positional.push(word.clone()),
                Some("-") => parsed.positional.extend(words.by_ref().cloned()),
                Some(name) => match flags.iter().find(|flag| flag.name == name) {
                    Some(flag) => parsed.parse_flag(*flag, &mut words, flags)?,
                    None if name.parse::<f64>().is_ok() => parsed.positional.push(word.clone()),
                    None => parsed.parse_joined(word, name, &mut words, flags)?,
                },
            }
        }
        Ok(parsed)
    }

    /// Returns an error if more than one option of the group was given.
    pub(super) fn at_most_one(&self, group: &[&str]) -> Result<(), BadFlag> {
        let mut selected = self.option_order.iter().filter(|name| group.contains(name));
        match (selected.next(), selected.next()) {
            (Some(first), Some(second)) => Err(BadFlag::Both { first, second }),
            _ => Ok(()),
        }
    }

    /// Returns whether the option was given.
    pub(super) fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    /// Returns the option's value, if it was given.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Returns the positional argument with this index, counted from 0.
    pub(super) fn arg(&self, index: usize) -> Option<&str> {
        self.positional.get(index).map(String::as_str)
    }

    /// Returns the number of positional arguments.
    pub(super) fn arg_count(&self) -> usize {
        self.positional.len()
    }

    fn parse_flag<'a>(
        &mut self,
        flag: Flag,
        words: &mut (impl Iterator<Item = &'a String> + Clone),
        flags: &[Flag],
    ) -> Result<(), BadFlag> {
        let value = if flag.takes_value {
            let is_flag = |word: &str| {
                word.strip_prefix('-').is_some_and(|name| flags.iter().any(|flag| flag.name == name))
            };
            match words.clone().next() {
                Some(word) if !is_flag(word) => words.next().cloned().unwrap_or_default(),
                _ => return Err(BadFlag::NoValue(flag.name)),
            }
        } else {
            String::new()
        };
        self.insert_option(flag.name, value)
    }

    fn parse_joined<'a>(
        &mut self,
        word: &str,
        letters: &str,
        words: &mut (impl Iterator<Item = &'a String> + Clone),
        flags: &[Flag],
    ) -> Result<(), BadFlag> {
        for (at, letter) in letters.char_indices() {
            let mut buffer = [0; 4];
            let name: &str = letter.encode_utf8(&mut buffer);
            let Some(flag) = flags.iter().find(|flag| flag.name == name).copied() else {
                return Err(BadFlag::Unknown(word.to_owned()));
            };
            let rest = letters.get(at + letter.len_utf8()..).unwrap_or_default();
            if flag.takes_value && !rest.is_empty() {
                return self.insert_option(flag.name, rest.to_owned());
            }
            self.parse_flag(flag, words, flags)?;
        }
        Ok(())
    }

    fn insert_option(&mut self, name: &'static str, value: String) -> Result<(), BadFlag> {
        match self.options.insert(name, value.clone()) {
            None => self.option_order.push(name),
            Some(earlier) if earlier != value => return Err(BadFlag::Twice(name)),
            Some(_) => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: &[Flag] = &[switch("s"), switch("e"), valued("v"), valued("add")];

    fn parse(words: &str) -> Result<ParsedArgs, BadFlag> {
        let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
        ParsedArgs::parse(FLAGS, &words)
    }

    #[test]
    fn options_may_be_anywhere() {
        for words in ["-s -v 3 /a b", "/a -s b -v 3", "/a b -sv 3", "/a b -v3 -s", "-sv3 -- /a b"] {
            let parsed = parse(words).unwrap();
            assert_eq!(
                (parsed.has("s"), parsed.has("e"), parsed.value("v")),
                (true, false, Some("3")),
                "{words}"
            );
            assert_eq!(
                (parsed.arg(0), parsed.arg(1), parsed.arg_count()),
                (Some("/a"), Some("b"), 2),
                "{words}"
            );
        }
        assert_eq!(parse("-add server.1=a:1:2 -v -1").unwrap().value("v"), Some("-1"));
    }

    #[test]
    fn negative_numbers_and_words_after_a_double_dash_are_arguments() {
        let parsed = parse("/a -5 - -- -s").unwrap();
        assert_eq!((parsed.arg(1), parsed.arg(2), parsed.arg(3)), (Some("-5"), Some("-"), Some("-s")));
        assert!(!parsed.has("s"));
    }

    #[test]
    fn unknown_options_and_missing_values_are_reported() {
        assert_eq!(parse("-x /a").unwrap_err().to_string(), "Unrecognized option: -x");
        assert_eq!(parse("-sx /a").unwrap_err().to_string(), "Unrecognized option: -sx");
        assert_eq!(parse("/a -v").unwrap_err().to_string(), "Missing argument for option: v");
        assert_eq!(parse("-v -s /a").unwrap_err().to_string(), "Missing argument for option: v");
    }

    #[test]
    fn two_options_of_one_group_are_refused_in_the_given_order() {
        let both = parse("-e -s").unwrap().at_most_one(&["s", "e"]).unwrap_err();
        assert_eq!(
            both.to_string(),
            "The option 's' was specified but an option from this group has already been selected: 'e'"
        );
        assert_eq!(parse("-e -v 1").unwrap().at_most_one(&["s", "e"]), Ok(()));
    }
}
