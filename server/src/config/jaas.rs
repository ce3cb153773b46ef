//! Parses a JAAS file: `Section { module.Class required name="value" …; };`.

use std::collections::BTreeMap;

/// The options of all modules in one section. The values include passwords.
pub(crate) type Options = BTreeMap<String, String>;

#[derive(PartialEq, Eq)]
enum Token {
    Text(String),
    Sign(char),
}

/// Returns the options of `section`, or `None` if there is no such section.
///
/// # Errors
///
/// Returns the number of the first wrong line, and what was expected there. No text of the file is quoted.
pub(crate) fn section(text: &str, section: &str) -> Result<Option<Options>, (usize, &'static str)> {
    let (mut parser, mut found) = (Parser { rest: text.trim_start_matches('\u{feff}'), whole: text }, None);
    while let Some(token) = parser.next()? {
        let Token::Text(name) = token else { return Err(parser.error("the name of a section")) };
        parser.expect('{', "`{` after the name of the section")?;
        let mut options = Options::new();
        while let Some(_class) = parser.text_or('}', "the class of a module, or `}`")? {
            parser.text_or('\0', "`required` after the class")?;
            while let Some(name) = parser.text_or(';', "an option, or `;` after the last one")? {
                parser.expect('=', "`=` after the name of the option")?;
                options.extend(parser.text_or('\0', "a value in quotes")?.map(|value| (name, value)));
            }
        }
        parser.expect(';', "`;` after `}`")?;
        if name == section {
            found = Some(options);
        }
    }
    Ok(found)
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

    fn next(&mut self) -> Result<Option<Token>, (usize, &'static str)> {
        self.skip_comments();
        let mut characters = self.rest.chars();
        let token = match characters.next() {
            None => return Ok(None),
            Some(sign @ ('{' | '}' | ';' | '=')) => Token::Sign(sign),
            Some(quote @ ('"' | '\'')) => {
                let mut text = String::new();
                loop {
                    match characters.next() {
                        Some(end) if end == quote => break Token::Text(text),
                        Some('\\') => text.extend(characters.next()),
                        Some(character) if character != '\n' => text.push(character),
                        _ => return Err(self.error("a closing quote")),
                    }
                }
            }
            Some(_) => {
                let end = self.rest.find(|c: char| c.is_whitespace() || "{};=\"'".contains(c));
                let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
                characters = rest.chars();
                Token::Text(word.to_owned())
            }
        };
        self.rest = characters.as_str();
        Ok(Some(token))
    }

    fn skip_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start();
            let end = match self.rest.get(..2) {
                Some("//") => "\n",
                Some("/*") => "*/",
                _ => return,
            };
            self.rest = self.rest.split_once(end).map_or("", |(_, rest)| rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_the_section_are_found() {
        let text = "\u{feff}/* users */ Client { a.B required password=\"no\"; };\r\n\r\nServer { // the server\r\n  a.B required\r\n  \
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
            ("user_a=x", 1, "`{` after the name of the section"),
        ] {
            assert_eq!(section(text, "Server"), Err((line, expected)), "{text}");
        }
    }
}
