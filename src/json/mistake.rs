//! Defines `Mistake`, the error type of this crate. It says what is wrong with a JSON value, and in which field.

use std::fmt::{self, Display};

/// The maximum number of characters of a name or value that an error message quotes.
const QUOTED_CHARACTERS_MAX: usize = 60;

/// An error in an input for a state machine, or in the conversion of a machine's output to JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mistake {
    /// The path to the faulty value, such as `jobs[2].priority`. It is empty if the error concerns the whole input.
    pub field: String,
    /// A description of the error.
    pub reason: String,
}

impl Mistake {
    /// Creates an error that concerns the whole input.
    pub fn new(reason: impl Display) -> Self {
        Self {
            field: String::new(),
            reason: reason.to_string(),
        }
    }

    /// Creates the error for an unknown name. `typed` is the name that the user gave, and `known` has the valid names.
    /// `kind` says what is named, such as "field". The message suggests the most similar valid name, or lists all of
    /// them if none is similar enough.
    pub fn unknown<'a>(kind: &str, typed: &str, known: impl IntoIterator<Item = &'a str>) -> Self {
        let known: Vec<&str> = known.into_iter().collect();
        let typed = abbreviate(typed).to_lowercase();
        let distance = |name: &str| strsim::damerau_levenshtein(&typed, &name.to_lowercase());
        let nearest = known.iter().min_by_key(|name| distance(name));
        Self::new(match nearest {
            None => format!("no such {kind}; there are none"),
            Some(name) if distance(name) <= name.len().div_ceil(3) => {
                format!("no such {kind}; did you mean `{name}`?")
            }
            Some(_) => format!("no such {kind}; there are: {}", known.join(", ")),
        })
    }

    /// Prepends the field `name` to the error's path. Call this when the error occurred inside that field of an object.
    #[must_use]
    pub fn in_field(self, name: &str) -> Self {
        self.with_path_prefix(abbreviate(name))
    }

    /// Prepends a list index to the error's path.
    pub(crate) fn in_item(self, index: usize) -> Self {
        self.with_path_prefix(format!("[{index}]"))
    }

    fn with_path_prefix(mut self, mut prefix: String) -> Self {
        if !self.field.is_empty() && !self.field.starts_with('[') {
            prefix.push('.');
        }
        self.field.insert_str(0, &prefix);
        self
    }
}

/// Truncates `text` to `QUOTED_CHARACTERS_MAX` characters, and appends `..` if it was longer.
pub(crate) fn abbreviate(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}..", &text[..end]),
        None => text.to_owned(),
    }
}

impl Display for Mistake {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.field.as_str() {
            "" => formatter.write_str(&self.reason),
            field => write!(formatter, "{field}: {}", self.reason),
        }
    }
}

impl std::error::Error for Mistake {}

impl serde::de::Error for Mistake {
    fn custom<T: Display>(reason: T) -> Self {
        Self::new(reason)
    }
}
