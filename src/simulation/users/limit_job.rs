//! A job of the simulated operator that changes the size limit of one group several times. The group runs the state
//! machine `map`, and the limit is part of the group's options.
//!
//! The job first reads the options. For each limit, it then repeats its request until an answer shows that the limit is
//! in force.

use margay_machine::Encode;
use margay_resources::map::Limits;
use margay_types::{GroupId, Random};
use margay_wire::WireError;
use margay_wire::admin::{GroupOptions, OptionsChange, OptionsRequest, read_answer, write_request};

/// The job gives up after this many answers, because it might never succeed. A leader cannot change the options while
/// its log is full, and a log may stay full.
const ANSWERS_MAX: u32 = 60;
/// The limits are drawn below this value, which is so small that a few keys fill the map.
const LIMIT_BYTES_MAX: u64 = 2_000;

/// A job that sets a series of size limits on one group of the machine `map`.
#[derive(Clone, Debug)]
pub struct LimitJob {
    pub(crate) group: GroupId,
    /// The limits that remain to be set, with the next one last. The list is never empty.
    limits: Vec<u64>,
    /// The group's options according to the last answer, or `None` before the first answer.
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

    /// Returns the pause before the next request. The operator asks the nodes round robin, so with a constant pause
    /// this job might always reach the same node.
    pub(crate) fn pause_ns(&self) -> u64 {
        (19 + 31 * u64::from(self.answer_count % 7)) * 1_000_000
    }

    /// Appends the next request to `out`. Before the first answer, the request only reads the options.
    pub(crate) fn write(&self, out: &mut Vec<u8>) -> Result<(), WireError> {
        let change = self
            .seen
            .clone()
            .map(|from| OptionsChange::new(from, self.next_options(), false));
        write_request(out, 1, &OptionsRequest::new(self.group, change))
    }

    /// Returns whether the answer in `output` shows that the next limit is in force.
    pub(crate) fn is_met_by(&self, output: &[u8]) -> bool {
        matches!(read_answer::<OptionsRequest>(output), Ok(Ok(it)) if it.bytes == self.next_options())
    }

    /// Handles the answer in `output`. Returns the updated job, or `None` if the job has ended. An error describes what
    /// is wrong with the answer.
    pub(crate) fn next_job(&self, output: &[u8]) -> Result<Option<Self>, String> {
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

    /// Returns the encoded options that contain the next limit.
    fn next_options(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        Limits {
            state_bytes_max: *self.limits.last().expect("there is at least one"),
        }
        .encode(&mut bytes);
        bytes
    }
}
