//! Splits a shell script into commands and words. It knows quotes, variables and comments, and runs nothing.

use std::iter::Peekable;
use std::str::Chars;

/// How deep `${A:-${B:-…}}` may be nested.
const MAX_DEPTH: usize = 16;

/// A part of a word. Each has the number of its line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Part {
    Character(char, usize),
    /// `$NAME`, or `${NAME:-default}`.
    Variable {
        name: String,
        default: Word,
        line: usize,
    },
    /// Something that only a shell can compute, such as `$(command)`.
    Computed(usize),
}

pub(super) type Word = Vec<Part>;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Command {
    /// The words, without leading keywords such as `then`.
    pub(super) words: Vec<Word>,
    pub(super) line: usize,
    /// Whether the command might not run: it is in a branch, a loop, a function or a subshell.
    pub(super) is_conditional: bool,
}

/// Returns the commands of a script.
///
/// # Errors
///
/// Returns the line of a quote or a bracket that is not closed.
pub(super) fn commands(text: &str) -> Result<Vec<Command>, usize> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut reader = Reader { rest: text.chars().peekable(), line: 1 };
    let mut commands = Vec::new();
    let mut nesting = Nesting::default();
    let mut follows_test = false;
    while reader.rest.peek().is_some() {
        let line = reader.line;
        let mut words = reader.words()?;
        let is_nested = nesting.enter(&mut words);
        let end = reader.next();
        let is_test = matches!(end, Some('&' | '|'));
        if !words.is_empty() {
            commands.push(Command { words, line, is_conditional: is_nested || follows_test });
            follows_test = false;
        }
        follows_test |= is_test;
        match end {
            Some('(') => nesting.brackets += 1,
            // The pattern of a `case` has no opening bracket.
            Some(')') => nesting.brackets = nesting.brackets.saturating_sub(1),
            _ => {}
        }
    }
    Ok(commands)
}

/// Returns the text of a word, up to its first variable.
pub(super) fn literal(word: &[Part]) -> String {
    let character =
        |part: &Part| if let Part::Character(character, _) = part { Some(*character) } else { None };
    word.iter().map_while(character).collect()
}

#[derive(Default)]
struct Nesting {
    blocks: usize,
    brackets: usize,
    /// Whether the script may have ended, or has begun a here-document.
    is_lost: bool,
}

impl Nesting {
    /// Removes the keywords that begin a command. Returns whether the command is conditional.
    fn enter(&mut self, words: &mut Vec<Word>) -> bool {
        let mut keywords = 0;
        for word in words.iter() {
            match &*literal(word) {
                "if" | "case" | "for" | "while" | "until" | "select" | "{" => self.blocks += 1,
                "fi" | "esac" | "done" | "}" => self.blocks = self.blocks.saturating_sub(1),
                "then" | "else" | "elif" | "do" | "!" => {}
                "function" => self.blocks += usize::from(words.iter().any(|word| literal(word) == "{")),
                "exit" | "return" => self.is_lost = true,
                _ => break,
            }
            keywords += 1;
        }
        words.drain(..keywords);
        self.is_lost |= words.iter().any(|word| literal(word).starts_with("<<"));
        self.blocks > 0 || self.brackets > 0 || self.is_lost
    }
}

struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        self.rest.next().inspect(|character| self.line += usize::from(*character == '\n'))
    }

    fn next_if(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        self.rest.peek().copied().filter(|character| is_wanted(*character)).and_then(|_| self.next())
    }

    /// Reads up to the end of a command.
    fn words(&mut self) -> Result<Vec<Word>, usize> {
        let ends_command = |character| "\n;&|()".contains(character);
        let mut words = Vec::new();
        loop {
            while self.next_if(|character| character.is_whitespace() && character != '\n').is_some() {}
            if self.rest.peek() == Some(&'#') {
                while self.next_if(|character| character != '\n').is_some() {}
            }
            if self.rest.peek().is_none_or(|character| ends_command(*character)) {
                return Ok(words);
            }
            let word = self.word(&|character| character.is_whitespace() || ends_command(character), 0)?;
            words.extend((!word.is_empty()).then_some(word));
        }
    }

    fn word(&mut self, is_end: &dyn Fn(char) -> bool, depth: usize) -> Result<Word, usize> {
        let mut word = Word::new();
        let mut quote = None;
        let mut opened = self.line;
        while let Some(character) = self.next_if(|character| quote.is_some() || !is_end(character)) {
            match (quote, character) {
                (Some(open), _) if open == character => quote = None,
                (None, '"' | '\'') => {
                    quote = Some(character);
                    opened = self.line;
                }
                (Some('\''), _) => word.push(Part::Character(character, self.line)),
                (_, '\\') => match self.next_if(|next| quote.is_none() || "\"\\$`\n".contains(next)) {
                    Some('\n') => {}
                    escaped => word.push(Part::Character(escaped.unwrap_or('\\'), self.line)),
                },
                (_, '`') => word.push(self.skip_to('`', '`')?),
                (_, '$') => word.push(self.expansion(depth)?),
                _ => word.push(Part::Character(character, self.line)),
            }
        }
        if quote.is_some() { Err(opened) } else { Ok(word) }
    }

    /// Reads what follows a `$`.
    fn expansion(&mut self, depth: usize) -> Result<Part, usize> {
        let line = self.line;
        if self.next_if(|next| next == '(').is_some() {
            return self.skip_to('(', ')');
        }
        let has_braces = self.next_if(|next| next == '{').is_some();
        let name: String =
            std::iter::from_fn(|| self.next_if(|next| next.is_ascii_alphanumeric() || next == '_')).collect();
        let is_named = name.starts_with(|first: char| !first.is_ascii_digit());
        if !has_braces {
            return Ok(match self.rest.peek() {
                _ if is_named => Part::Variable { name, default: Word::new(), line },
                Some('@' | '*' | '#' | '?' | '$' | '!' | '\'') => Part::Computed(line),
                _ if name.is_empty() => Part::Character('$', line),
                _ => Part::Computed(line),
            });
        }
        let has_colon = self.next_if(|next| next == ':').is_some();
        let has_default = self.next_if(|next| next == '-').is_some();
        if !is_named || depth == MAX_DEPTH || !has_default && (has_colon || self.rest.peek() != Some(&'}')) {
            return self.skip_to('{', '}');
        }
        let default = self.word(&|next| next == '}', depth + 1)?;
        self.next().map(|_| Part::Variable { name, default, line }).ok_or(line)
    }

    /// Skips what is enclosed by two signs, after the first of them.
    fn skip_to(&mut self, open: char, close: char) -> Result<Part, usize> {
        let line = self.line;
        let mut depth = 1;
        while depth > 0 {
            match self.next().ok_or(line)? {
                character if character == close => depth -= 1,
                character if character == open => depth += 1,
                _ => {}
            }
        }
        Ok(Part::Computed(line))
    }
}
