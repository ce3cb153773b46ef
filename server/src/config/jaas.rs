//! Parses a JAAS file: `Section { module.Class required name="value" …; };`.
//!
//! Comments and escapes are those of Java's `StreamTokenizer`. Unlike there, a value without quotes may be a path or a number.

use std::collections::BTreeMap;
use std::str::Chars;

/// The options of all modules in one section. The values include passwords.
pub(crate) type Options = BTreeMap<String, String>;

#[derive(PartialEq, Eq)]
enum Token {
    Text(String),
    Sign(char),
}

/// Returns the value of a Java property.
pub(crate) type Property<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Returns the options of `section`, or `None` if there is no such section. Replaces each `${name}` in them by that property.
///
/// # Errors
///
/// Returns the number of the first wrong line, and what was expected there. No text of the file is quoted.
pub(crate) fn section(
    text: &str,
    section: &str,
    property: Property<'_>,
) -> Result<Option<Options>, (usize, &'static str)> {
    let mut parser = Parser { rest: text, whole: text };
    let mut found = None;
    while let Some(token) = parser.next()? {
        let Token::Text(name) = token else { return Err(parser.error("the name of a section")) };
        parser.expect('{', "`{` after the name of the section")?;
        let mut options = Options::new();
        while let Some(_class) = parser.text_or('}', "the class of a module, or `}`")? {
            parser.text_or('\0', "`required` after the class")?;
            while let Some(option) = parser.text_or(';', "an option, or `;` after the last one")? {
                parser.expect('=', "`=` after the name of the option")?;
                let value = parser.value()?;
                if name == section {
                    let unknown = "the value of its `${…}`; write the value there, or set the property with -D in JVMFLAGS";
                    options.insert(option, expand(&value, property).ok_or_else(|| parser.error(unknown))?);
                }
            }
        }
        parser.expect(';', "`;` after `}`")?;
        if name == section {
            found = Some(options);
        }
    }
    Ok(found)
}

/// Returns `None` if a property is not set. As in Java, `${/}` is a slash, and `${{…}}` stays as it is.
fn expand(mut rest: &str, property: Property<'_>) -> Option<String> {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, after)) = after.split_once('}')
    {
        text += before;
        text += &match name {
            "/" | "file.separator" => "/".to_owned(),
            _ if name.starts_with('{') => format!("${{{name}}}"),
            _ => property(name)?,
        };
        rest = after;
    }
    Some(text + rest)
}

/// Reads what follows a backslash.
fn escape(characters: &mut Chars<'_>) -> Option<char> {
    let first = characters.next()?;
    let Some(mut code) = first.to_digit(8) else {
        let mut known = "abfnrtv".chars().zip("\x07\x08\x0c\n\r\t\x0b".chars());
        return Some(known.find(|(letter, _)| *letter == first).map_or(first, |(_, meant)| meant));
    };
    for _ in 0..if first <= '3' { 2 } else { 1 } {
        let Some(digit) = characters.clone().next().and_then(|next| next.to_digit(8)) else { break };
        code = code * 8 + digit;
        characters.next();
    }
    char::from_u32(code)
}

struct Parser<'a> {
    whole: &'a str,
    rest: &'a str,
}

impl Parser<'_> {
    fn error(&self, expected: &'static str) -> (usize, &'static str) {
        let read = self.whole.strip_suffix(self.rest).unwrap_or_default();
        (read.trim_end().lines().count().max(1), expected)
    }

    fn expect(&mut self, sign: char, expected: &'static str) -> Result<(), (usize, &'static str)> {
        if self.next()? == Some(Token::Sign(sign)) { Ok(()) } else { Err(self.error(expected)) }
    }

    /// Returns the next text, or `None` at the sign `end`.
    fn text_or(
        &mut self,
        end: char,
        expected: &'static str,
    ) -> Result<Option<String>, (usize, &'static str)> {
        match self.next()? {
            Some(Token::Text(text)) => Ok(Some(text)),
            Some(Token::Sign(sign)) if sign == end => Ok(None),
            _ => Err(self.error(expected)),
        }
    }

    /// Returns the value of an option.
    fn value(&mut self) -> Result<String, (usize, &'static str)> {
        self.skip_comments(false);
        let has_quotes = self.rest.starts_with(['"', '\'']);
        let Some(Token::Text(value)) = self.token()? else { return Err(self.error("a value in quotes")) };
        // For Java, such a slash begins a comment. So the users behind it do not exist.
        let line = self.rest.split(['\r', '\n']).next().unwrap_or_default();
        if !has_quotes && value.contains('/') && line.contains("user_") {
            return Err(self.error("quotes around the value that has a slash"));
        }
        Ok(value)
    }

    fn next(&mut self) -> Result<Option<Token>, (usize, &'static str)> {
        self.skip_comments(true);
        let has_quotes = self.rest.starts_with(['"', '\'']);
        match self.token()? {
            Some(Token::Text(word)) if !has_quotes && word.contains('/') => {
                Err(self.error("quotes around the word that has a slash"))
            }
            token => Ok(token),
        }
    }

    fn token(&mut self) -> Result<Option<Token>, (usize, &'static str)> {
        let mut characters = self.rest.chars();
        let token = match characters.next() {
            None => return Ok(None),
            Some(sign @ ('{' | '}' | ';' | '=')) => Token::Sign(sign),
            Some(quote @ ('"' | '\'')) => {
                let mut text = String::new();
                loop {
                    match characters.next() {
                        Some(end) if end == quote => break Token::Text(text),
                        Some('\\') => text.extend(escape(&mut characters)),
                        Some(character) if character != '\n' => text.push(character),
                        _ => return Err(self.error("a closing quote")),
                    }
                }
            }
            Some(_) => {
                let end = self.rest.find(|c: char| c.is_whitespace() || "{};=\"'".contains(c));
                let word = self.rest.split_at(end.unwrap_or(self.rest.len())).0;
                let comment = ["//", "/*"].iter().filter_map(|start| word.find(start)).min();
                let (word, rest) = self.rest.split_at(comment.unwrap_or(word.len()));
                characters = rest.chars();
                Token::Text(word.to_owned())
            }
        };
        self.rest = characters.as_str();
        if matches!(&token, Token::Text(text) if text.contains(char::REPLACEMENT_CHARACTER)) {
            return Err(self.error("a valid encoding; save the file as UTF-8"));
        }
        Ok(Some(token))
    }

    /// In Java a single slash begins a comment too. Here it does only if `at_any_slash`.
    fn skip_comments(&mut self, at_any_slash: bool) {
        loop {
            self.rest = self.rest.trim_start();
            let after = match self.rest.strip_prefix("/*") {
                Some(comment) => comment.split_once("*/"),
                None if self.rest.starts_with(if at_any_slash { "/" } else { "//" }) => {
                    self.rest.split_once(['\r', '\n'])
                }
                None => return,
            };
            self.rest = after.map_or_default(|(_, rest)| rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn undecodable_password_is_refused_with_its_line() {
        let text = "// \u{fffd}\nServer { a.B required\n user_ann=\"gr\u{fffd}n\"; };";
        assert_matches!(section(text, "Server"), Err((3, expected)) if expected.contains("UTF-8"));
    }

    fn section(text: &str, name: &str) -> Result<Option<Options>, (usize, &'static str)> {
        super::section(text, name, &|name| (name == "known").then(|| "x".to_owned()))
    }

    #[test]
    fn comments_escapes_and_properties_are_read_as_in_java() {
        for (options, expected) in [
            (r#"user_a="\t\101\60\477\q""#, "user_a=\tA0'7q"),
            (r#"user_a="${known}${/}${{b}}${c""#, "user_a=x/${{b}}${c"),
            ("b=true// user_a=\"x\"\r", "b=true"),
            ("b=true/* user_a=\"x\" */ c=d", "b=true c=d"),
            ("b=true /*/ user_a=\"x\" */", "b=true"),
            ("b=true / user_a=\"x\"\n", "b=true"),
            ("keyTab=/etc/own principal=zk/host", "keyTab=/etc/own principal=zk/host"),
        ] {
            let found =
                section(&format!("Server {{ a.B required {options}; }};"), "Server").unwrap().unwrap();
            let found: Vec<_> = found.iter().map(|(name, value)| format!("{name}={value}")).collect();
            assert_eq!(found.join(" "), expected);
        }
    }

    #[test]
    fn options_of_the_section_are_found() {
        let text = "/* users */ Client { a.B required password=\"no\"; };\r\n\r\nServer { // the server\r\n  a.B required\r\n  \
                    user_ann = \"p;//\\\"w\" \"user_b c\"='d' useKeyTab=true;\r\n};\r\n";
        let found = section(text, "Server").unwrap().unwrap();
        let found: Vec<_> = found.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(found, ["useKeyTab=true", "user_ann=p;//\"w", "user_b c=d"]);
        assert_eq!(section(text, "Other"), Ok(None));
    }

    #[test]
    fn mistake_is_named_with_its_line() {
        for (text, line, expected) in [
            ("Server {\n a.B required\n user_a=\"x\"\n};", 4, "an option, or `;` after the last one"),
            ("Server {\n a.B required\n user_a=\"x;\n};", 3, "a closing quote"),
            ("Server {\n a.B required;\n}\n", 3, "`;` after `}`"),
            ("Server {\n a.B required b=c/ user_a=\"x\"\n;};", 2, "quotes around the value that has a slash"),
            ("Server {\n a.B required/ user_a=\"x\"\n;};", 2, "quotes around the word that has a slash"),
            (
                "Server {\n a.B required\n user_a=\"${b}\";};",
                3,
                "the value of its `${…}`; write the value there, or set the property with -D in JVMFLAGS",
            ),
            ("user_a=x", 1, "`{` after the name of the section"),
        ] {
            assert_eq!(section(text, "Server"), Err((line, expected)), "{text}");
        }
    }
}
