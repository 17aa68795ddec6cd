//! Rewrites regular expressions from RE2's syntax, which Kafka's protocol uses, to that of the
//! crate `regex-lite`. Malformed parts are copied, so that the compiler reports them.

/// The characters of topic names as items of a class, each with its Unicode category and script.
const NAME_CHARACTERS: [(&str, &str, &str); 6] = [
    ("A-Z", "Lu", "Latin"),
    ("a-z", "Ll", "Latin"),
    ("0-9", "Nd", "Common"),
    (".", "Po", "Common"),
    ("_", "Pc", "Common"),
    (r"\-", "Pd", "Common"),
];

/// The categories and scripts that Kafka accepts.
const UNICODE_CLASSES: &str = "\
    Any Arabic Armenian Avestan Balinese Bamum Batak Bengali Bopomofo Brahmi Braille Buginese \
    Buhid C Canadian_Aboriginal Carian Cc Cf Cham Cherokee Co Common Coptic Cs Cuneiform Cypriot \
    Cyrillic Deseret Devanagari Egyptian_Hieroglyphs Ethiopic Georgian Glagolitic Gothic Greek \
    Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic Inherited \
    Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada Katakana Kayah_Li \
    Kharoshthi Khmer L Lao Latin Lepcha Limbu Linear_B Lisu Ll Lm Lo Lt Lu Lycian Lydian M \
    Malayalam Mandaic Mc Me Meetei_Mayek Mn Mongolian Myanmar N Nd New_Tai_Lue Nko Nl No Ogham \
    Ol_Chiki Old_Italic Old_Persian Old_South_Arabian Old_Turkic Oriya Osmanya P Pc Pd Pe Pf \
    Phags_Pa Phoenician Pi Po Ps Rejang Runic S Samaritan Saurashtra Sc Shavian Sinhala Sk Sm So \
    Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham Tai_Viet Tamil Telugu Thaana \
    Thai Tibetan Tifinagh Ugaritic Unknown Vai Yi Z Zl Zp Zs";

/// Rewrites an expression for any text. Unicode classes such as `\pL` remain unsupported.
///
/// ```
/// assert_eq!(synod_wire::re2::for_text(r"[\w-.]{"), r"[\w\-\.]\{");
/// ```
pub fn for_text(pattern: &str) -> String {
    Rewriter { rest: pattern, output: String::new(), is_for_topics: false }.run()
}

/// Rewrites an expression for topic names. A Unicode class becomes those of its characters that
/// a name can have.
pub fn for_topics(pattern: &str) -> String {
    Rewriter { rest: pattern, output: String::new(), is_for_topics: true }.run()
}

struct Rewriter<'a> {
    rest: &'a str,
    output: String,
    is_for_topics: bool,
}

impl Rewriter<'_> {
    fn run(mut self) -> String {
        while let Some(next) = self.rest.chars().next() {
            if let Some(quoted) = self.rest.strip_prefix(r"\Q") {
                let text;
                (text, self.rest) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
                text.chars().for_each(|it| self.push_literal(it));
            } else if let Some(items) = self.unicode_class() {
                self.output.extend(["[", &items, "]"]);
            } else if self.copy_prefix("[") {
                self.class();
            } else if next == '\\' || next == '{' && !starts_with_count(self.rest) {
                self.character();
            } else {
                self.copy(next.len_utf8());
            }
        }
        self.output
    }

    /// In RE2 classes do not nest, and a `-` is literal unless it is between two characters.
    fn class(&mut self) {
        self.copy_prefix("^");
        while !self.rest.is_empty() {
            if let Some(items) = self.unicode_class() {
                self.output.push_str(&items);
            } else if let Some(length) = named_class_length(self.rest) {
                self.copy(length);
            } else {
                self.character();
                if !self.rest.starts_with("-]") && self.copy_prefix("-") {
                    self.character();
                }
            }
            if self.copy_prefix("]") {
                return;
            }
        }
    }

    /// Rewrites one literal character or escape sequence.
    fn character(&mut self) {
        let is_octal = |it: &&u8| matches!(it, b'0'..=b'7');
        match self.rest.as_bytes() {
            [b'\\', b'0', ..] | [b'\\', b'1'..=b'7', b'0'..=b'7', ..] => {
                let digits = self.rest.as_bytes()[1..].iter().take(3).take_while(is_octal);
                let code = digits.clone().fold(0, |code, it| 8 * code + u32::from(it - b'0'));
                self.output.push_str(&format!(r"\x{{{code:x}}}"));
                self.rest = &self.rest[1 + digits.count()..];
            }
            [b'\\', b'x' | b'u' | b'U', b'{', ..] => {
                self.copy(self.rest.find('}').map_or(self.rest.len(), |at| at + 1));
            }
            [b'\\', b'x', a, b, ..] if a.is_ascii_hexdigit() && b.is_ascii_hexdigit() => {
                self.copy(4)
            }
            [b'\\', letter, ..] if letter.is_ascii_alphanumeric() => self.copy(2),
            [b'\\'] => self.copy(1),
            _ => {
                let mut chars = self.rest.strip_prefix('\\').unwrap_or(self.rest).chars();
                if let Some(literal) = chars.next() {
                    self.push_literal(literal);
                }
                self.rest = chars.as_str();
            }
        }
    }

    /// Takes `\pL`, `\p{Lu}` or a negation of them, and returns it as items of a class.
    fn unicode_class(&mut self) -> Option<String> {
        let (escape, rest) = self.rest.split_at_checked(2).filter(|_| self.is_for_topics)?;
        let is_negated = [r"\p", r"\P"].iter().position(|it| *it == escape)? == 1;
        let (name, rest) = match rest.strip_prefix('{') {
            Some(rest) => split_name(rest, "}")?,
            None => rest.split_at_checked(1)?,
        };
        let (name, is_negated) =
            name.strip_prefix('^').map_or((name, is_negated), |name| (name, !is_negated));
        UNICODE_CLASSES.split(' ').find(|it| *it == name)?;
        self.rest = rest;
        let members = NAME_CHARACTERS.iter().filter(|(_, category, script)| {
            (category.starts_with(name) || [*script, "Any"].contains(&name)) != is_negated
        });
        // A class cannot be empty, and no name has this character.
        Some(members.map(|it| it.0).chain([r"\x00"]).collect())
    }

    fn push_literal(&mut self, literal: char) {
        // `\<` and `\>` would be word boundaries.
        if literal == ' ' || literal.is_ascii_punctuation() && !"<>".contains(literal) {
            self.output.push('\\');
        }
        self.output.push(literal);
    }

    fn copy(&mut self, length: usize) {
        self.output.push_str(&self.rest[..length]);
        self.rest = &self.rest[length..];
    }

    fn copy_prefix(&mut self, prefix: &str) -> bool {
        self.rest.starts_with(prefix).then(|| self.copy(prefix.len())).is_some()
    }
}

/// Whether `text`, which starts with a brace, starts with `{1}`, `{1,}` or `{1,2}`.
fn starts_with_count(text: &str) -> bool {
    let rest = text[1..].trim_start_matches(|it: char| it.is_ascii_digit() || it == ',');
    let inner = &text[1..text.len() - rest.len()];
    let (min, max) = inner.split_once(',').unwrap_or((inner, ""));
    let is_plain = |number: &str| number == "0" || !number.starts_with('0');
    rest.starts_with('}') && !min.is_empty() && !max.contains(',') && is_plain(min) && is_plain(max)
}

/// The length of a leading class such as `\w` or `[:alpha:]`.
fn named_class_length(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'\\', letter, ..] if b"dDsSwW".contains(letter) => Some(2),
        _ => split_name(text.strip_prefix("[:")?, ":]").map(|(_, rest)| text.len() - rest.len()),
    }
}

/// The name of a class, and the text behind its `end`.
fn split_name<'a>(text: &'a str, end: &str) -> Option<(&'a str, &'a str)> {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_alphabetic() || "^_".contains(it));
    Some((&text[..text.len() - rest.len()], rest.strip_prefix(end)?))
}
