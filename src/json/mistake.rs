//! What is wrong with an input, and where.

use std::fmt::{self, Display};

/// A longer name or value is cut when it is repeated in a message.
const QUOTED_CHARACTERS_MAX: usize = 60;

/// An input that a machine does not take.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Mistake {
    /// The path to the value, such as `jobs[2].priority`. It is empty for the input as a whole.
    pub field: String,
    /// What is wrong there.
    pub reason: String,
}

impl Mistake {
    /// A mistake in the input as a whole.
    pub fn new(reason: impl Display) -> Self {
        Self {
            field: String::new(),
            reason: reason.to_string(),
        }
    }

    /// `typed` is none of the `known` names of its kind. The reason has the nearest one, or all.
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

    /// The same mistake, seen from the object that has the value in this field.
    #[must_use]
    pub fn in_field(self, name: &str) -> Self {
        self.with_path_prefix(abbreviate(name))
    }

    pub(crate) fn in_item(self, index: usize) -> Self {
        self.with_path_prefix(format!("[{index}]"))
    }

    fn with_path_prefix(mut self, mut step: String) -> Self {
        if !self.field.is_empty() && !self.field.starts_with('[') {
            step.push('.');
        }
        self.field.insert_str(0, &step);
        self
    }
}

/// The beginning of a text.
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
