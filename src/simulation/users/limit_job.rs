//! An operator gives one group of a map one limit after the other.

use margay_machine::Encode;
use margay_resources::map::Limits;
use margay_types::{GroupId, Random};
use margay_wire::WireError;
use margay_wire::admin::{GroupOptions, OptionsChange, OptionsRequest, read_answer, write_request};

/// A leader whose log is full changes nothing, and may stay so.
const ANSWERS_MAX: u32 = 60;
/// A few keys of the clients fill a map of this size.
const LIMIT_BYTES_MAX: u64 = 2_000;

/// The limits that are left.
#[derive(Clone, Debug)]
pub struct LimitJob {
    pub(crate) group: GroupId,
    /// The last one comes first. There is at least one.
    limits: Vec<u64>,
    seen: Option<GroupOptions>,
    answer_count: u32,
}

impl LimitJob {
    pub(crate) fn draw(random: &mut Random, group: GroupId) -> Self {
        let limits = (0..=random.below(8))
            .map(|_| random.below(LIMIT_BYTES_MAX))
            .collect();
        Self {
            group,
            limits,
            seen: None,
            answer_count: 0,
        }
    }

    /// The pauses differ, so that the errand meets all nodes.
    pub(crate) fn pause_ns(&self) -> u64 {
        (19 + 31 * u64::from(self.answer_count % 7)) * 1_000_000
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) -> Result<(), WireError> {
        let change = self
            .seen
            .clone()
            .map(|from| OptionsChange::new(from, self.wanted(), false));
        write_request(out, 1, &OptionsRequest::new(self.group, change))
    }

    /// Does this answer show the next limit in force?
    pub(crate) fn is_met_by(&self, output: &[u8]) -> bool {
        matches!(read_answer::<OptionsRequest>(output), Ok(Ok(it)) if it.bytes == self.wanted())
    }

    /// What is left after this answer; `None` if nothing. The error says what is wrong with the answer.
    pub(crate) fn after(&self, output: &[u8]) -> Result<Option<Self>, String> {
        let in_force = read_answer::<OptionsRequest>(output).map_err(|it| it.to_string())??;
        let mut next = Self {
            seen: Some(in_force),
            answer_count: self.answer_count + 1,
            ..self.clone()
        };
        if self.is_met_by(output) {
            next.limits.pop();
        }
        Ok((!next.limits.is_empty() && next.answer_count < ANSWERS_MAX).then_some(next))
    }

    fn wanted(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        Limits {
            state_bytes_max: *self.limits.last().expect("there is at least one"),
        }
        .encode(&mut bytes);
        bytes
    }
}
